import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type Answer, decode, encode, type OptAnswer, type Question } from "dns-packet";
import * as fc from "fast-check";
import { respond } from "./messages.ts";
import type { Resolution } from "./resolver.ts";

const QUESTION: Question = { name: "www.example.local", type: "A", class: "IN" };
const ADDRESS: Answer = { name: "www.example.local", type: "A", ttl: 300, data: "10.0.0.1" };

function edns(udpPayloadSize: number, ednsVersion = 0): OptAnswer {
  return {
    type: "OPT",
    name: ".",
    udpPayloadSize,
    ednsVersion,
    extendedRcode: 0,
    flags: 0,
    flag_do: false,
    options: [],
  };
}

/** Returns a resolver that answers each question with `count` addresses. */
function resolveTo(count: number): () => Resolution {
  return () => ({ rcode: 0, answers: Array<Answer>(count).fill(ADDRESS) });
}

describe("a response", () => {
  const query = encode({ type: "query", id: 7, questions: [QUESTION] });

  it("echoes the question and the ID", () => {
    const asked = { ...QUESTION, name: "wWw.eXample.LOCAL" };
    const response = decode(respond(encode({ type: "query", id: 7, questions: [asked] }), resolveTo(1))!);
    assert.deepEqual([response.id, response.questions, response.answers!.length], [7, [asked], 1]);
    assert(response.flag_qr && response.flag_aa && !response.flag_tc);
  });

  it("has at most 512 bytes over UDP, and is flagged as truncated", () => {
    const response = respond(query, resolveTo(100))!;
    assert(response.length <= 512);
    assert(decode(response).flag_tc);
    assert.equal(decode(response).answers!.length, 14);
  });

  it("uses the size that the client advertises by EDNS", () => {
    const response = respond(
      encode({ type: "query", questions: [QUESTION], additionals: [edns(1232)] }),
      resolveTo(100),
    )!;
    assert(response.length <= 1232 && response.length > 1180);
    assert(decode(response).flag_tc);
    assert.equal(decode(response).additionals![0]!.type, "OPT");
  });

  it("is complete over TCP", () => {
    const response = decode(respond(query, resolveTo(100), 65_535)!);
    assert(!response.flag_tc);
    assert.equal(response.answers!.length, 100);
  });

  it("reports the supported EDNS version if the query has another", () => {
    const response = decode(
      respond(encode({ type: "query", questions: [QUESTION], additionals: [edns(1232, 1)] }), resolveTo(1))!,
    );
    const [options] = response.additionals as OptAnswer[];
    assert.deepEqual([options!.extendedRcode, options!.ednsVersion, response.answers], [1, 0, []]);
  });
});

describe("a packet that is not a query", () => {
  const query = encode({ type: "query", id: 7, questions: [QUESTION] });
  const withHeader = (offset: number, value: number): Buffer => {
    const packet = Buffer.from(query);
    packet.writeUInt16BE(value, offset);
    return packet;
  };
  const packets = {
    "an empty one": Buffer.alloc(0),
    "one cut off": query.subarray(0, -1),
    "a response": encode({ type: "response", questions: [QUESTION] }),
    "one without a question": withHeader(4, 0),
    "one with more questions than there are": withHeader(4, 65_535),
    "one with answers": withHeader(6, 1),
    "a name with a dot in a label": Buffer.from(query.toString("latin1").replace("\x03www\x07", "\x0bwww."), "latin1"),
    "a name that is no text": Buffer.from(query.toString("latin1").replace("www", "\xff\xfe\xfd"), "latin1"),
  };
  for (const [name, packet] of Object.entries(packets)) {
    it(`gets no response: ${name}`, () => assert.equal(respond(packet, resolveTo(1)), undefined));
  }

  it("never crashes the server", async () => {
    const noise = fc.uint8Array({ maxLength: 80 }).map((bytes) => Buffer.from(bytes));
    const damaged = fc
      .tuple(fc.constantFrom(query, encode({ questions: [QUESTION], additionals: [edns(1232)] })), fc.nat(60), noise)
      .map(([packet, offset, bytes]) =>
        Buffer.concat([packet.subarray(0, offset), bytes, packet.subarray(offset + bytes.length)]),
      );
    await fc.assert(
      fc.property(fc.oneof(noise, damaged), (packet) => {
        const response = respond(packet, resolveTo(1));
        if (response === undefined) return;
        assert.equal(response.readUInt16BE(), packet.readUInt16BE());
        assert.equal(decode(response).questions!.length, 1);
      }),
      { numRuns: 1_000, seed: 1 },
    );
  });
});
