import assert from "node:assert/strict";
import { test } from "node:test";
import { property, sweep } from "@quorate/platform/testing";
import * as fc from "fast-check";
import { CloseCode, FrameReader, frameOf, Opcode } from "./frame-reader.ts";

const MASK = [0x12, 0x34, 0x56, 0x78];

/** Encodes a masked frame, as a client sends it. */
function frame(opcode: number, payload: Buffer | string, isFinal = true): Buffer {
  const bytes = Buffer.from(payload);
  const whole = frameOf(opcode, isFinal, bytes);
  const header = whole.subarray(0, whole.length - bytes.length);
  header[1]! |= 0x80;
  return Buffer.concat([header, Buffer.from(MASK), bytes.map((byte, i) => byte ^ MASK[i % 4]!)]);
}

/** Feeds the chunks to a frame reader, and returns the callbacks that it makes. */
function told(chunks: readonly Buffer[]): string[] {
  const said: string[] = [];
  let message = "";
  const sink = {
    received: (bytes: Buffer) => {
      message += bytes.toString("latin1");
    },
    messageEnded: () => {
      said.push(`message ${message}`);
      message = "";
    },
    ping: (bytes: Buffer) => said.push(`ping ${bytes}`),
    closed: (code: number | null) => said.push(`closed ${code}`),
  };
  const reader = new FrameReader(sink);
  for (const chunk of chunks) {
    for (let at = 0; at < chunk.length;) at = reader.read(chunk, at, 1);
  }
  return said;
}

test("a message in several frames, with a ping between them, arrives intact", () => {
  const frames = [
    frame(Opcode.Text, "one ", false),
    frame(Opcode.Ping, "are you there"),
    frame(Opcode.Continuation, "two"),
    frame(Opcode.Binary, ""),
    frame(Opcode.Close, Buffer.from([0x03, 0xe9])),
    frame(Opcode.Text, "too late"),
  ];
  assert.deepEqual(told(frames), ["ping are you there", "message one two", "message ", "closed 1001"]);
});

for (const [what, bytes, code] of [
  ["without a mask", Buffer.from([0x81, 1, 0x61]), CloseCode.ProtocolError],
  ["with an extension nobody agreed on", Buffer.from([0xc1, 0x80, 0, 0, 0, 0]), CloseCode.ProtocolError],
  ["with an unknown opcode", frame(3, ""), CloseCode.ProtocolError],
  ["that continues nothing", frame(Opcode.Continuation, "a"), CloseCode.ProtocolError],
  [
    "that begins a message inside another",
    Buffer.concat([frame(Opcode.Text, "a", false), frame(Opcode.Text, "b")]),
    CloseCode.ProtocolError,
  ],
  ["with half a ping", frame(Opcode.Ping, "a", false), CloseCode.ProtocolError],
  ["with a long ping", frame(Opcode.Ping, "a".repeat(126)), CloseCode.ProtocolError],
  ["with a length of 2^63", Buffer.from([0x81, 0xff, 0x80, 0, 0, 0, 0, 0, 0, 0, 1, 2, 3, 4]), CloseCode.ProtocolError],
  ["that closes", frame(Opcode.Close, ""), null],
  ["that closes with a code", frame(Opcode.Close, Buffer.from([0x0f, 0xa0, 0x61])), 4000],
  ["that closes with half a code", frame(Opcode.Close, "a"), CloseCode.ProtocolError],
  [
    "that closes with a code that nobody may send",
    frame(Opcode.Close, Buffer.from([3, 0xee])),
    CloseCode.ProtocolError,
  ],
] as const) {
  test(`a frame ${what} closes the connection`, () => {
    assert.deepEqual(told([bytes]), [`closed ${code}`]);
  });
}

property("messages arrive whole, however their bytes are cut", async (round) => {
  const sizes = fc.array(fc.integer({ min: 0, max: 70_000 }), { maxLength: 4 });
  const cuts = fc.array(fc.integer({ min: 1, max: 40_000 }), { minLength: 1, maxLength: 20 });
  const arrives = fc.property(sizes, cuts, (messageSizes, cutSizes) => {
    const messages = messageSizes.map((size, i) => String.fromCharCode(97 + i).repeat(size));
    const bytes = Buffer.concat(messages.map((message) => frame(Opcode.Text, message)));
    const chunks: Buffer[] = [];
    for (let at = 0, i = 0; at < bytes.length; i++) {
      const size = cutSizes[i % cutSizes.length]!;
      chunks.push(bytes.subarray(at, at + size));
      at += size;
    }
    assert.deepEqual(
      told(chunks),
      messages.map((message) => `message ${message}`),
    );
  });
  await fc.assert(arrives, round.runs(sweep({ quick: 25, thorough: 100 })));
});

property("damaged frames tell the same however their bytes are cut, and nothing after the end", (round) => {
  for (const chance of round.cases(500)) {
    const payload = (): string => "x".repeat(chance.pick([0, 1, 5, 125, 126, 300]));
    const frames = [
      frame(Opcode.Text, payload(), false),
      frame(chance.pick([Opcode.Ping, Opcode.Pong]), "there?"),
      frame(Opcode.Continuation, payload()),
      frame(Opcode.Binary, ""),
      frame(Opcode.Close, Buffer.from([0x03, 0xe8])),
    ];
    const bytes = chance.mutated(Buffer.concat(frames));
    const said = round.attempt(() => told(chance.chunks(bytes)))!;
    assert.deepEqual(said, told([bytes]));
    assert.ok(said.slice(0, -1).every((each) => !each.startsWith("closed")));
  }
});
