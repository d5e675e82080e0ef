import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import {
  Entry,
  EntryType,
  encodeMessage,
  type Index,
  MalformedMessage,
  Message,
  MessageType,
  type Term,
} from "@quorate/raft";
import * as fc from "fast-check";
import {
  AppendDecoder,
  AppendEncoder,
  EncodedEntries,
  encodeFrame,
  type FrameDecoder,
  type FrameEncoder,
  isLinkHeartbeat,
  MalformedFrame,
  MessageDecoder,
  MessageEncoder,
} from "./message-frames.ts";
import { FrameTooLarge } from "./receive-buffer.ts";

const LOCAL = 2n;
const REMOTE = 1n;

function append(term: number, logTerm: number, index: number, commit: number, sizes: readonly number[]): Message {
  const message = new Message(MessageType.App, LOCAL, REMOTE);
  message.term = term as Term;
  message.logTerm = logTerm as Term;
  message.index = index as Index;
  message.commit = commit as Index;
  message.entries = sizes.map(
    (size, i) => new Entry(EntryType.Normal, term as Term, (index + 1 + i) as Index, Buffer.alloc(size, i + 1)),
  );
  return message;
}

function encodeAll(encoder: FrameEncoder, messages: readonly Message[]): Buffer {
  return Buffer.concat(
    messages.map((message) => {
      const into = Buffer.alloc(encoder.maxBytes(message, encodeMessage(message).length));
      return into.subarray(0, encoder.write(message, into, 0));
    }),
  );
}

function decodeAll(decoder: FrameDecoder, bytes: Buffer, cuts: readonly number[]): Message[] {
  const messages: Message[] = [];
  let start = 0;
  for (const end of [...cuts, bytes.length]) {
    // Copy the bytes into a separate chunk, as the network would deliver them.
    decoder.push(Buffer.from(bytes.subarray(start, end)));
    start = end;
    for (let message = decoder.next(); message !== null; message = decoder.next()) messages.push(message);
  }
  return messages;
}

/** Formats messages for comparison, regardless of whether an entry's data is a view or a copy. */
function shown(messages: readonly Message[]): string[] {
  return messages.map((each) => Buffer.from(encodeMessage(each)).toString("hex"));
}

test("the encoded frames match those captured from etcd", () => {
  const message = new MessageEncoder();
  assert.equal(message.linkHeartbeat.toString("hex"), "00000000000000020808");
  const appends = new AppendEncoder(new EncodedEntries());
  assert.equal(appends.linkHeartbeat.toString("hex"), "00");
  const first = encodeAll(appends, [append(3, 2, 6131, 6130, [])]);
  assert.equal(first.toString("hex").slice(0, 18), `02${(first.length - 9).toString(16).padStart(16, "0")}`);
  // logTerm differs from the stream's term, so this message needs a full frame too. The next one is a continuation.
  encodeAll(appends, [append(3, 3, 6131, 6130, [])]);
  assert.equal(
    encodeAll(appends, [append(3, 3, 6131, 6131, [])]).toString("hex"),
    "01000000000000000000000000000017f3",
  );
});

test("an older member's link heartbeat, with its zero fields encoded, is recognized", () => {
  const old = Buffer.from("0808100018002000280030004000500058006200", "hex");
  const decoder = new MessageDecoder();
  decoder.push(Buffer.concat([Buffer.from("0000000000000014", "hex"), old]));
  assert.ok(isLinkHeartbeat(decoder.next()!));
  assert.equal(decoder.next(), null);
});

const someAppends = fc
  .array(
    fc.record({
      continues: fc.boolean(),
      termGrows: fc.boolean(),
      skips: fc.nat(3),
      commit: fc.nat(1000),
      sizes: fc.array(fc.integer({ min: 0, max: 300 }), { maxLength: 4 }),
    }),
    { maxLength: 8 },
  )
  .map((steps) => {
    let term = 1;
    let index = 0;
    return steps.map(({ continues, termGrows, skips, commit, sizes }) => {
      const logTerm = term;
      if (!continues) {
        index += skips;
        if (termGrows) term++;
      }
      const message = append(term, continues ? term : logTerm, index, commit, sizes);
      index += sizes.length;
      return message;
    });
  });

property("a msgapp stream cut anywhere gives back the messages that were put in", async (round) => {
  await fc.assert(
    fc.property(someAppends, fc.array(fc.nat(), { maxLength: 6 }), (messages, points) => {
      const bytes = encodeAll(new AppendEncoder(new EncodedEntries()), messages);
      const cuts = points.map((each) => each % (bytes.length + 1)).sort((a, b) => a - b);
      assert.deepEqual(shown(decodeAll(new AppendDecoder(LOCAL, REMOTE), bytes, cuts)), shown(messages));
    }),
    round.runs(100),
  );
});

test("both framings decode correctly when the input is split at any byte", () => {
  const messages = [
    append(1, 0, 0, 0, [3, 0]),
    append(1, 1, 2, 1, [5]),
    append(1, 1, 3, 3, []),
    append(2, 1, 3, 3, [1]),
  ];
  for (const [encoder, decoder] of [
    [new AppendEncoder(new EncodedEntries()), () => new AppendDecoder(LOCAL, REMOTE)],
    [new MessageEncoder(), () => new MessageDecoder()],
  ] as const) {
    const bytes = encodeAll(encoder, messages);
    for (let cut = 0; cut <= bytes.length; cut++) {
      assert.deepEqual(shown(decodeAll(decoder(), bytes, [cut])), shown(messages));
    }
    assert.deepEqual(shown(decodeAll(decoder(), bytes, [...bytes.keys()])), shown(messages));
  }
});

test("a large entry that is sent without copying produces the same stream, and the surrounding messages stay in order", () => {
  const large = 2 * 1024 * 1024;
  // The first large entry continues the stream. The second has a new term, and does not.
  const messages = [
    append(1, 1, 0, 0, [5]),
    append(1, 1, 1, 1, [large]),
    append(1, 1, 2, 2, [7]),
    append(2, 1, 3, 3, [large]),
    append(2, 2, 4, 4, [9, 9]),
  ];
  for (const [encoder, decoder] of [
    [new AppendEncoder(new EncodedEntries()), () => new AppendDecoder(LOCAL, REMOTE)],
    [new MessageEncoder(), () => new MessageDecoder()],
  ] as const) {
    const pieces = messages.map((message) => {
      const { data } = message.entries[0]!;
      if (data.length < large) return encodeAll(encoder, [message]);
      const { head, tail } = encoder.splitFrame(message);
      return Buffer.concat([head, data, tail]);
    });
    const bytes = Buffer.concat(pieces);
    for (const step of [1000, 65_536, 3_000_000]) {
      const cuts = Array.from({ length: Math.floor(bytes.length / step) }, (_, i) => (i + 1) * step);
      const decoded = decodeAll(decoder(), bytes, cuts);
      assert.equal(decoded.length, messages.length);
      for (const [i, message] of decoded.entries()) {
        assert.ok(Buffer.compare(encodeMessage(message), encodeMessage(messages[i]!)) === 0, `${i}, by ${step}`);
      }
    }
  }
});

test("entries sent to several followers are encoded once, and different entries miss the cache", () => {
  const encoded = new EncodedEntries();
  const [one, two] = [new AppendEncoder(encoded), new AppendEncoder(encoded)];
  const opening = append(1, 1, 0, 0, []);
  encodeAll(one, [opening]);
  encodeAll(two, [opening]);
  const shared = append(1, 1, 0, 0, [10, 20]);
  const bytes = encodeAll(one, [shared]);
  assert.ok(encoded.of(shared.entries) !== null);
  assert.ok(encoded.of([...shared.entries]) !== null, "another list of the same entries is the same");
  assert.deepEqual(encodeAll(two, [shared]), bytes);
  assert.equal(encoded.of(shared.entries.slice(1)), null);
  assert.equal(encoded.of(append(1, 1, 0, 0, [10, 20]).entries), null);
  encoded.forget();
  assert.equal(encoded.of(shared.entries), null);
});

for (const [what, make, hex, error] of [
  ["a message longer than the limit", () => new MessageDecoder(100), "0000000000000065", FrameTooLarge],
  ["a length beyond 2^53", () => new MessageDecoder(), "ffffffffffffffff", FrameTooLarge],
  ["a message that is none", () => new MessageDecoder(), "0000000000000002ffff", MalformedMessage],
  ["more entries than fit", () => new AppendDecoder(LOCAL, REMOTE), "010000000020000000", FrameTooLarge],
  [
    "an entry that is too long",
    () => new AppendDecoder(LOCAL, REMOTE),
    "0100000000000000010000000040000000",
    FrameTooLarge,
  ],
  [
    "an entry that is none",
    () => new AppendDecoder(LOCAL, REMOTE),
    "0100000000000000010000000000000001ff",
    MalformedMessage,
  ],
  ["a message that is too long", () => new AppendDecoder(LOCAL, REMOTE), "020000000040000000", FrameTooLarge],
  ["a frame of no known type", () => new AppendDecoder(LOCAL, REMOTE), "03", MalformedFrame],
] as const) {
  test(`${what} is rejected with a specific error`, () => {
    const decoder = make();
    decoder.push(Buffer.from(hex, "hex"));
    assert.throws(() => decoder.next(), error);
  });
}

test("a frame that declares a large length uses no memory until its bytes arrive", () => {
  const decoder = new MessageDecoder();
  const before = process.memoryUsage().arrayBuffers;
  decoder.push(Buffer.from("000000001fffffff", "hex"));
  assert.equal(decoder.next(), null);
  assert.ok(process.memoryUsage().arrayBuffers - before < 1024 * 1024);
});

test("the bytes after a message can be retrieved unchanged", () => {
  const decoder = new MessageDecoder();
  const message = append(1, 0, 0, 0, [4]);
  decoder.push(Buffer.concat([encodeFrame(message), Buffer.from("rest")]));
  decoder.push(Buffer.from("more"));
  assert.deepEqual(shown([decoder.next()!]), shown([message]));
  assert.equal(Buffer.concat(decoder.takeRest()).toString(), "restmore");
  assert.ok(decoder.isEmpty);
});

property("a damaged stream gives the same messages and the same refusal however it is cut", (round) => {
  const messages = [append(1, 0, 0, 0, [3, 0]), append(1, 1, 2, 1, [5, 130]), append(2, 1, 4, 3, [1])];
  const framings = [
    [encodeAll(new AppendEncoder(new EncodedEntries()), messages), () => new AppendDecoder(LOCAL, REMOTE)],
    [encodeAll(new MessageEncoder(), messages), () => new MessageDecoder()],
  ] as const;
  const readBy = (decoder: FrameDecoder, chunks: readonly Buffer[]): [Message[], boolean | undefined] => {
    const read: Message[] = [];
    const take = (chunk: Buffer): boolean => {
      decoder.push(chunk);
      for (let message = decoder.next(); message !== null; message = decoder.next()) read.push(message);
      return true;
    };
    return [read, round.attempt(() => chunks.every(take), FrameTooLarge, MalformedFrame, MalformedMessage)];
  };
  for (const chance of round.cases(500)) {
    const [good, newDecoder] = chance.pick(framings);
    const bytes = chance.mutated(good);
    assert.deepEqual(readBy(newDecoder(), chance.chunks(bytes)), readBy(newDecoder(), [bytes]));
  }
});
