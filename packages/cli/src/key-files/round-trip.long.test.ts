import assert from "node:assert/strict";
import { test } from "node:test";
import { FORMATS, type Format, HEADER_START, KeyFileError, TRAILER } from "@quorate/key-files/key-file";
import { refusalOf } from "@quorate/key-files/writer";
import { parse as parseEnv } from "dotenv";
import * as fc from "fast-check";
import { parse as parseYaml } from "yaml";
import { type Pair, read, write } from "./testing/files.ts";
import { parseSimpleSection } from "./yaml-reader.ts";
import { SectionParser } from "./yaml-sections.ts";

const SEED = 20_270_102;
const fragment = fc.oneof(
  fc.constantFrom("a", "n", "e", "1", "0", " ", "\n"),
  fc.constantFrom(..."\t\r\0\x85\xa0\u2028\ufeff\ufffdé😀-?:,[]{}#&*!|>'\"%@`\\$=~._+"),
  fc.constantFrom("<<", "---", "...", ": ", " #", "\n  ", "null", "0x", "2001-01-01", HEADER_START, TRAILER),
);
const text = fc.string({ unit: fragment, maxLength: 6 });
const bytes = fc.oneof(
  { weight: 20, arbitrary: text.map((part) => Buffer.from(part)) },
  { weight: 3, arbitrary: fc.uint8Array().map((array) => Buffer.from(array)) },
  { weight: 1, arbitrary: text.map((part) => Buffer.from(part + "k".repeat(1100))) },
);

function pairsFor(format: Format): fc.Arbitrary<Pair[]> {
  const key = format === "env" ? fc.stringMatching(/^[a-z_.-]{1,4}$/).map((name) => Buffer.from(name)) : bytes;
  const pair = fc.tuple(key, bytes).filter(([name, value]) => refusalOf(format, name, value) === null);
  return fc.uniqueArray(pair, { selector: ([name]) => name.toString() });
}

const saving = fc.constantFrom<(file: string) => string | Buffer>(
  (file) => file,
  (file) => file.replace(/[^\S\n]+$/gm, "").trimEnd(),
  (file) => `\ufeff${file.replaceAll("\n", "\r\n")}`,
  (file) => Buffer.from(`\ufeff${file}`, "utf16le"),
  (file) => Buffer.from(`\ufeff${file}`, "utf16le").swap16(),
  (file) => "\n".repeat(4090) + file,
);

async function pairsOrRefusal(file: Buffer): Promise<Pair[] | null> {
  try {
    return (await read(file)).pairs;
  } catch (error) {
    assert.ok(error instanceof KeyFileError);
    return null;
  }
}

for (const format of FORMATS) {
  test(`${format} keeps every byte, however the file is saved, named and split`, async () => {
    const name = fc.constantFrom("", "a.json", "a.yaml", ".env");
    const options = fc.record({ name, chunkBytes: fc.integer({ min: 1, max: 200 }) });
    const property = fc.property(pairsFor(format), bytes, saving, options, async (pairs, prefix, save, how) => {
      const result = await read(save(write(format, pairs, prefix)), how);
      assert.deepEqual(result.pairs, pairs);
      assert.deepEqual(result.exportedPrefix, format === "json" ? null : prefix);
    });
    await fc.assert(property, { seed: SEED, numRuns: 500 });
  });

  test(`${format} that is cut at any byte never gives only some keys, also next to another export`, async () => {
    const smallPairs = pairsFor(format).filter((pairs) => write(format, pairs).length < 250);
    const property = fc.property(smallPairs, async (pairs) => {
      const whole = Buffer.from(write(format, pairs));
      for (let length = 1; length < whole.length - 1; length++) {
        const cut = whole.subarray(0, length);
        assert.deepEqual((await pairsOrRefusal(cut)) ?? [], []);
        assert.equal(await pairsOrRefusal(Buffer.concat([cut, whole])), null);
        assert.equal(await pairsOrRefusal(Buffer.concat([whole, cut])), null);
      }
    });
    await fc.assert(property, { seed: SEED, numRuns: 10 });
  });

  test(`another parser of ${format} reads an export alike`, async () => {
    const parsers: Record<Format, (file: string) => unknown[][]> = {
      yaml: (file) => [...(parseYaml(file, { version: "1.1", mapAsMap: true }) ?? [])],
      json: (file) => Object.entries(JSON.parse(file)),
      env: (file) => Object.entries(parseEnv(file)),
    };
    const normalized = (pairs: unknown[][]) => pairs.map((pair) => JSON.stringify(pair.map(String))).sort();
    const property = fc.property(pairsFor(format), (pairs) => {
      assert.deepEqual(normalized(parsers[format](write(format, pairs))), normalized(pairs));
    });
    await fc.assert(property, { seed: SEED, numRuns: 500 });
  });
}

test("the fast path reads a section as the library does", async () => {
  const inline = fc.tuple(fc.constantFrom("", "", "'", '"'), text).map(([quote, inner]) => quote + inner + quote);
  const block = fc.tuple(fc.constantFrom("|\n  a", "|-\n  ", "|\n  a\n  "), text).map((parts) => parts.join(""));
  const name = fc.oneof(
    fc.constant("a"),
    inline,
    inline.map((scalar) => `? ${scalar}\n`),
  );
  const property = fc.property(name, fc.oneof(inline, block), (key, value) => {
    const section = `${key}: ${value}`;
    const isHandledEarlier = /[\r\0]|^\.\.\.\s/.test(section);
    const field = isHandledEarlier ? null : parseSimpleSection(section, 1);
    if (field !== null) assert.deepEqual([field], new SectionParser().parse(section, 1));
  });
  await fc.assert(property, { seed: SEED, numRuns: 10_000 });
});

test("a value of 1.5 MiB is kept in each style", async () => {
  for (const filling of ["a", "a\n", "\0", "\xff", '"']) {
    const pairs: Pair[] = [[Buffer.alloc(2000, "k"), Buffer.alloc(1.5 * 1024 * 1024, filling, "latin1")]];
    assert.deepEqual((await read(write("yaml", pairs))).pairs, pairs);
  }
});

test("what is too large to read whole is refused", async () => {
  await assert.rejects(read(`a:\n${"  b: 1\n".repeat(30_000)}`), /too large/);
  await assert.rejects(read(`a: "${"\\q".repeat(200_000)}"`), /too large/);
  await assert.rejects(read(`{"a":[${"1,".repeat(250_000)}1]}`), /too large/);
  await assert.rejects(read(`a: ${"b".repeat(17 * 1024 * 1024)}`), /16 MiB/);
});
