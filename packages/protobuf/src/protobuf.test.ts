// covers: MV-08, GR-04
import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import * as fc from "fast-check";
import {
  BOUND_MAX,
  int64FromHalves,
  Reader,
  uint64FromHalves,
  varintSize,
  varintSizeBig,
  varintSizeHalves,
  Writer,
  writeBound,
  writeVarint,
  writeVarintBig,
  writeVarintHalves,
} from "./index.ts";

/** A naive reference implementation: seven bits at a time, using bigint. */
function naiveVarint(value: bigint): Buffer {
  const out: number[] = [];
  let rest = BigInt.asUintN(64, value);
  while (rest >= 0x80n) {
    out.push(Number(rest & 0x7fn) | 0x80);
    rest >>= 7n;
  }
  out.push(Number(rest));
  return Buffer.from(out);
}

/** Each power of two and its neighbours, in both signs. */
const edges: bigint[] = [];
for (let bit = 0n; bit <= 64n; bit++) {
  for (const near of [-1n, 0n, 1n]) edges.push(2n ** bit + near, -(2n ** bit) + near);
}

/** Every run draws the same messages, so that a failure can be repeated. */

function readerOf(hex: string | Uint8Array): Reader {
  const bytes = typeof hex === "string" ? Buffer.from(hex.replaceAll(" ", ""), "hex") : hex;
  const reader = new Reader();
  reader.reset(bytes, 0, bytes.length);
  return reader;
}

const room = Buffer.alloc(32);

property("varints are written in every dress as the twin writes them", async (round) => {
  const check = (value: bigint): void => {
    const expected = naiveVarint(value);
    assert.deepEqual(room.subarray(0, writeVarintBig(room, 0, value)), expected);
    assert.equal(varintSizeBig(value), expected.length);
    const unsigned = BigInt.asUintN(64, value);
    const high = Number(unsigned >> 32n);
    const low = Number(unsigned & 0xffff_ffffn);
    assert.deepEqual(room.subarray(0, writeVarintHalves(room, 0, high, low)), expected);
    assert.equal(varintSizeHalves(high, low), expected.length);
    assert.equal(uint64FromHalves(high, low), unsigned);
    assert.equal(int64FromHalves(high, low), BigInt.asIntN(64, value));
    if (Number.isSafeInteger(Number(value))) {
      assert.deepEqual(room.subarray(0, writeVarint(room, 0, Number(value))), expected);
      assert.equal(varintSize(Number(value)), expected.length);
    }
  };
  for (const edge of edges) check(edge);
  await fc.assert(fc.property(fc.bigInt({ min: -(2n ** 63n), max: 2n ** 64n - 1n }), check), round.runs(300));
});

property("varints are read in every dress as they were written", async (round) => {
  const check = (value: bigint): void => {
    const bytes = naiveVarint(value);
    const signed = BigInt.asIntN(64, value);
    const unsigned = BigInt.asUintN(64, value);
    assert.equal(readerOf(bytes).int64Big(), signed);
    assert.equal(readerOf(bytes).uint64Big(), unsigned);
    assert.equal(readerOf(bytes).int32(), Number(BigInt.asIntN(32, value)));
    assert.equal(readerOf(bytes).uint32(), Number(BigInt.asUintN(32, value)));
    assert.equal(readerOf(bytes).bool(), unsigned !== 0n);
    if (Number.isSafeInteger(Number(signed))) assert.equal(readerOf(bytes).int64(), Number(signed));
    else assert.throws(() => readerOf(bytes).int64(), { kind: "InexactInteger" });
    if (Number.isSafeInteger(Number(unsigned))) assert.equal(readerOf(bytes).uint64(), Number(unsigned));
    else assert.throws(() => readerOf(bytes).uint64(), { kind: "InexactInteger" });
    const clamped = signed > BigInt(BOUND_MAX) ? BOUND_MAX : signed < -BigInt(BOUND_MAX) ? -BOUND_MAX : Number(signed);
    assert.equal(readerOf(bytes).bound(), clamped);
    const halves = readerOf(bytes);
    assert.equal(BigInt(halves.lowerHalf()) + (BigInt(halves.upperHalf()) << 32n), unsigned);
  };
  for (const edge of edges) check(edge);
  await fc.assert(fc.property(fc.bigInt({ min: -(2n ** 63n), max: 2n ** 64n - 1n }), check), round.runs(300));
});

property("a bound goes out as it came, its ends as the ends of int64", async (round) => {
  await fc.assert(
    fc.property(fc.maxSafeInteger(), (value) => {
      const end = writeBound(room, 0, value);
      assert.equal(readerOf(room.subarray(0, end)).bound(), value);
    }),
    round.runs(300),
  );
  assert.equal(room.toString("hex", 0, writeBound(room, 0, BOUND_MAX)), "ffffffffffffffff7f");
  assert.equal(room.toString("hex", 0, writeBound(room, 0, -BOUND_MAX)), "80808080808080808001");
});

test("numbers that are not safe integers are not written", () => {
  for (const value of [2 ** 53, -(2 ** 53), 0.5, Number.NaN, Number.POSITIVE_INFINITY]) {
    assert.throws(() => writeVarint(room, 0, value), { kind: "InexactInteger" }, String(value));
  }
});

test("a varint of more than 64 bits is rejected", () => {
  assert.equal(readerOf("ffffffffffffffffff01").uint64Big(), 2n ** 64n - 1n);
  for (const hex of ["ffffffffffffffffff02", "ffffffffffffffffffff01", "80808080808080808080808001"]) {
    assert.throws(() => readerOf(hex).uint64Big(), { kind: "MalformedMessage", offset: 0 }, hex);
  }
});

test("a truncated number or length is rejected at the offset where it stops", () => {
  assert.throws(() => readerOf("").int64(), { kind: "MalformedMessage", offset: 0 });
  assert.throws(() => readerOf("ff ff").int64(), { kind: "MalformedMessage", offset: 2 });
  assert.throws(() => readerOf("05 61 62").bytes(), { kind: "MalformedMessage", offset: 0 });
  assert.throws(() => readerOf("ff ff ff ff ff ff ff ff ff 01").bytes(), { kind: "MalformedMessage" });
  assert.equal(Buffer.from(readerOf("02 61 62").bytes()).toString(), "ab");
});

test("reading stops at the end of the message, not of the buffer", () => {
  const reader = new Reader();
  const bytes = Buffer.from("0561626364650a", "hex");
  reader.reset(bytes, 0, 5);
  assert.throws(() => reader.bytes(), { kind: "MalformedMessage" });
  assert.throws(() => reader.reset(bytes, 0, 8), { kind: "BrokenInvariant" });
});

test("tags are read, and invalid ones are rejected", () => {
  assert.equal(readerOf("0a").tag(), 0x0a);
  assert.equal(readerOf("a206").tag(), 100 * 8 + 2);
  assert.equal(readerOf("fdffffff0f").tag(), 0xffff_fffd);
  for (const hex of ["00", "07", "8000", "8080808010", "ffffffffffffffff7f"]) {
    assert.throws(() => readerOf(hex).tag(), { kind: "MalformedMessage" }, hex);
  }
});

test("unknown fields of every wire type are skipped; unknown wire types and unterminated groups are rejected", () => {
  for (const [hex, left] of [
    ["08 ffff03 aa", 1],
    ["0a 02 6162 aa bb", 2],
    ["09 0102030405060708 aa", 1],
    ["0d 01020304", 0],
    ["0b 0c aa", 1],
    ["a306 0801 0a026162 1b 0d01020304 1c a406 aa", 1],
    // Inside a group, a field number may exceed the usual maximum.
    ["0b f8ffffff3f 05 0c", 0],
  ] as const) {
    const reader = readerOf(hex);
    reader.skip(reader.tag());
    assert.equal(reader.end - reader.position, left, hex);
    assert.equal(reader.isCanonical, false);
  }
  for (const hex of [
    ...["0c", "0e 00", "0f 00", "09 01020304050607", "0d 010203", "0a 05 6162"],
    ...["0b", "0b 14", "0b 13 0c 14", "0b 00 0c", "0b 0e 0c", "0b 0a 02 0c", "0b f8ffffff7f 05 0c"],
  ]) {
    assert.throws(
      () => {
        const reader = readerOf(hex);
        reader.skip(reader.tag());
      },
      { kind: "MalformedMessage" },
      hex,
    );
  }
});

test("messages and groups may nest as deep as in Go's decoder, and no deeper", () => {
  const descend = (depth: number): void => {
    const reader = readerOf("0a00");
    reader.moveTo(0, 2, depth);
    assert.equal(reader.tag(), 0x0a);
    reader.enter();
  };
  descend(9_999);
  assert.throws(() => descend(10_000), { kind: "MalformedMessage", message: /deeper than 10000/ });
  const skipGroups = (count: number): void => {
    const reader = readerOf(Buffer.concat([Buffer.alloc(count, 0x0b), Buffer.alloc(count, 0x0c)]));
    reader.skip(reader.tag());
    assert.equal(reader.position, reader.end);
  };
  skipGroups(10_001);
  assert.throws(() => skipGroups(10_002), { kind: "MalformedMessage", message: /10000 groups/ });
});

test("an overlong varint is read, and marked as not canonical", () => {
  for (const [hex, isCanonical] of [
    ["05", true],
    ["8500", false],
    ["ff7f", true],
    ["80808000", false],
    ["ffffffffffffffffff01", true],
  ] as const) {
    const reader = readerOf(hex);
    reader.uint64Big();
    assert.equal(reader.isCanonical, isCanonical, hex);
  }
  const bool = readerOf("02");
  assert.equal(bool.bool(), true);
  assert.equal(bool.isCanonical, false);
  const wide = readerOf("8180808010");
  assert.equal(wide.int32(), 1);
  assert.equal(wide.isCanonical, false);
});

test("an embedded message gets the right length prefix at any size", () => {
  for (const size of [0, 1, 127, 128, 129, 16383, 16384, 70_000]) {
    const writer = new Writer(16);
    const outer = writer.begin(0x0a);
    const inner = writer.begin(100 * 8 + 2);
    writer.raw(Buffer.alloc(size, 7), 0, size);
    writer.finish(inner);
    writer.finish(outer);
    writer.byte(0x42);

    const reader = readerOf(writer.copy());
    assert.equal(reader.tag(), 0x0a);
    const afterOuter = reader.enter();
    assert.equal(reader.tag(), 100 * 8 + 2);
    const bytes = reader.bytes();
    assert.equal(bytes.length, size);
    assert.ok(bytes.every((byte) => byte === 7));
    reader.leave(afterOuter);
    assert.equal(reader.tag(), 0x42);
    assert.equal(reader.isCanonical, true);
  }
});

test("a writer grows, resets, and returns copies that stay valid", () => {
  const writer = new Writer(4);
  writer.stringField(0x0a, "grüße");
  writer.varintBig(-1n);
  writer.bytesField(0x12, Buffer.from("xbytesx"), 1, 6);
  const first = writer.copy();
  assert.equal(Buffer.from(first).toString("hex"), "0a076772c3bcc39f65ffffffffffffffffff0112056279746573");
  assert.deepEqual(Buffer.from(writer.bytes()), Buffer.from(first));
  writer.reset();
  writer.stringField(0x0a, "");
  assert.equal(Buffer.from(writer.bytes()).toString("hex"), "0a00");
  assert.equal(Buffer.from(first).toString("hex").slice(0, 4), "0a07");
});

test("a message too large for a gRPC frame throws MessageTooLarge before memory is allocated", () => {
  assert.throws(() => new Writer(16).ensure(2 ** 31), { kind: "MessageTooLarge" });
});
