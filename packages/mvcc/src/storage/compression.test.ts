import assert from "node:assert/strict";
import { test } from "node:test";
import { property, sweep } from "@quorate/platform/testing";
import { Rng, recordBytes } from "../backend/testing/records.ts";
import { Compressor, Decompressor, DICTIONARY_BYTES_MAX } from "./compression.ts";

/** Generates a record of random length from random bytes, runs, self-repetitions and pieces of earlier records. */
function madeUp(rng: Rng, earlier: readonly Buffer[]): Buffer {
  let record = Buffer.alloc(0);
  for (let left = 1 + rng.below(12); left > 0; left--) {
    const length = 1 + rng.below([6, 40, 400, 5000][rng.below(4)]!);
    const from = [record, earlier[rng.below(earlier.length)] ?? record][rng.below(2)]!;
    const start = rng.below(2) === 0 ? record.length : rng.below(from.length + 1);
    const pieces = [
      recordBytes(rng, length),
      Buffer.alloc(length, recordBytes(rng, 1 + rng.below(7))),
      from.subarray(start, start + length),
    ];
    record = Buffer.concat([record, pieces[Math.min(rng.below(4), 2)]!]);
  }
  return record;
}

property("every record round-trips, with any later version of the dictionary and across restarts", (round) => {
  for (const { seed } of round.cases(sweep({ quick: 2, thorough: 12 }))) {
    const rng = new Rng(seed);
    let compressor = new Compressor(new Uint8Array(0));
    const records: Buffer[] = [];
    const compressed: (Buffer | null)[] = [];
    for (let i = 0; i < 300 * (1 + (seed % 4) ** 2); i++) {
      if (rng.below(100) === 0) compressor = new Compressor(compressor.dictionary);
      const record = madeUp(rng, records);
      const length = compressor.compress(Buffer.concat([Buffer.alloc(3), record]), 3, 3 + record.length);
      records.push(record);
      compressed.push(length < 0 ? null : Buffer.from(compressor.output.subarray(0, length)));
    }
    assert.ok(compressor.dictionary.length <= DICTIONARY_BYTES_MAX);
    assert.ok(compressed.filter(Boolean).length > records.length / 2);
    const decompressor = new Decompressor(compressor.dictionary);
    const start = decompressor.recordStart;
    for (const [i, bytes] of compressed.entries()) {
      const { length } = records[i]!;
      const decompressed =
        bytes && decompressor.decompress(bytes, 0, bytes.length, length)!.subarray(start, start + length);
      assert.ok(decompressed === null || decompressed.equals(records[i]!), `seed ${seed}, record ${i}`);
    }
  }
});

property("decompressing arbitrary bytes either fails or succeeds, but never throws", (round) => {
  const rng = new Rng(round.seed);
  const decompressor = new Decompressor(recordBytes(rng, 500));
  let rejectedCount = 0;
  for (const chance of round.cases(24_000)) {
    const bytes = recordBytes(rng, chance.below(30));
    if (decompressor.decompress(bytes, 0, bytes.length, chance.below(100)) === null) rejectedCount++;
  }
  assert.ok(rejectedCount > 12_000);
});

test("bytes that read as a NaN, an infinity, a subnormal or -0 keep their bits, also in optimized code", () => {
  const floats = ["010000000000f07f", "fffff7fffffff7ff", "000000000000f0ff", "0100000000000000", "0000000000000080"];
  const rng = new Rng(1);
  const compressor = new Compressor(new Uint8Array(0));
  const cases = Array.from({ length: 200 }, () => {
    const words = Array.from({ length: 40 }, () => Buffer.from(floats[rng.below(floats.length)]!, "hex"));
    const record = Buffer.concat([recordBytes(rng, rng.below(9)), ...words]);
    const length = compressor.compress(record, 0, record.length);
    return length < 0 ? [] : { record, stored: Buffer.from(compressor.output.subarray(0, length)) };
  }).flat();
  assert.ok(cases.length > 20);

  const decompressor = new Decompressor(compressor.dictionary);
  const start = decompressor.recordStart;
  for (let round = 0; round < 100; round++) {
    for (const { record, stored } of cases) {
      const bytes = decompressor.decompress(stored, 0, stored.length, record.length)!;
      assert.ok(bytes.subarray(start, start + record.length).equals(record));
    }
  }
});

test("a large record decompresses correctly", () => {
  const compressor = new Compressor(new Uint8Array(0));
  const record = Buffer.alloc(1_500_000, recordBytes(new Rng(1), 70_001));
  const length = compressor.compress(record, 0, record.length);
  const decompressor = new Decompressor(compressor.dictionary);
  const start = decompressor.recordStart;
  assert.ok(
    decompressor
      .decompress(compressor.output, 0, length, record.length)!
      .subarray(start, start + record.length)
      .equals(record),
  );
});

test("random data, and very small or very large records, are stored uncompressed", () => {
  const compressor = new Compressor(recordBytes(new Rng(1), DICTIONARY_BYTES_MAX));
  for (const record of [recordBytes(new Rng(2), 5000), Buffer.alloc(20), Buffer.alloc(3 * 1024 * 1024)]) {
    assert.equal(compressor.compress(record, 0, record.length), -1);
  }
});

test("a record type that appears late in a file gets its share of the dictionary", () => {
  const rng = new Rng(1);
  const compressor = new Compressor(new Uint8Array(0));
  const sizeOfNext = (template: Uint8Array): number => {
    const record = Buffer.concat([recordBytes(rng, 16), template]);
    return compressor.compress(record, 0, record.length);
  };
  const [early, late] = [recordBytes(rng, 200), recordBytes(rng, 10_000)];
  for (let i = 0; i < 5000; i++) sizeOfNext(early);
  for (let i = 0; i < 3; i++) sizeOfNext(late);
  assert.ok(sizeOfNext(late) > 0 && sizeOfNext(late) < 50);
});

test("encrypted values do not keep records of another size from being compressed", () => {
  const rng = new Rng(1);
  const compressor = new Compressor(new Uint8Array(0));
  const text = Buffer.alloc(400, "renewTime");
  for (let i = 0; i < 20; i++) {
    for (let j = 0; j < 37; j++) compressor.compress(recordBytes(rng, 5000), 0, 5000);
    assert.ok(compressor.compress(text, 0, text.length) > 0);
  }
});

test("compression resumes after a long run of incompressible records of the same size", () => {
  const rng = new Rng(1);
  const compressor = new Compressor(recordBytes(rng, DICTIONARY_BYTES_MAX));
  for (let i = 0; i < 3000; i++) compressor.compress(recordBytes(rng, 4096), 0, 4096);
  const text = Buffer.alloc(4096, "renewTime");
  const lengths = Array.from({ length: 100 }, () => compressor.compress(text, 0, text.length));
  assert.ok(lengths.slice(4096 / 64).every((length) => length > 0));
});

test("large records share a buffer only while it is kept", () => {
  const compressor = new Compressor(new Uint8Array(0));
  const records = [300_000, 200_000, 100].map((sizeBytes) => {
    const record = Buffer.alloc(sizeBytes, String(sizeBytes));
    const length = compressor.compress(record, 0, sizeBytes);
    return { record, stored: Buffer.from(compressor.output.subarray(0, length)) };
  });
  const decompressor = new Decompressor(compressor.dictionary);
  const bufferOf = ({ record, stored }: (typeof records)[number]) => {
    const buffer = decompressor.decompress(stored, 0, stored.length, record.length)!;
    assert.ok(buffer.subarray(decompressor.recordStart, decompressor.recordStart + record.length).equals(record));
    return buffer;
  };
  decompressor.keepLargeWindow(true);
  assert.equal(new Set(records.map(bufferOf)).size, 1);
  decompressor.keepLargeWindow(false);
  assert.equal(new Set(records.map(bufferOf)).size, 3);
});
