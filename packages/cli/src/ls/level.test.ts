/** Compares the folding of keys into a level with a model that looks at every key. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import { type KeySource, levelOf } from "./level.ts";

/** Serves keys that are given as sorted Latin-1 strings. */
class ListedKeys implements KeySource {
  isAtEnd = false;
  isClosed = false;
  readCount = 0;
  #left: string[];
  readonly #chunkLength: () => number;

  constructor(keys: readonly string[], chunkLength: () => number) {
    this.#left = [...keys];
    this.#chunkLength = chunkLength;
  }

  async next(): Promise<{ key: Buffer }[]> {
    const chunk = this.#left.splice(0, this.#chunkLength());
    this.readCount += chunk.length;
    this.isAtEnd = this.#left.length === 0;
    return chunk.map((key) => ({ key: Buffer.from(key, "latin1") }));
  }

  skipTo(key: Uint8Array): void {
    const first = Buffer.from(key).toString("latin1");
    this.#left = this.#left.filter((each) => each >= first);
  }

  close(): void {
    this.isClosed = true;
  }
}

async function listed(source: KeySource, prefix: string, keysBeforeSkip?: number): Promise<string[]> {
  const lines: string[] = [];
  for await (const entries of levelOf(source, Buffer.from(prefix, "latin1"), keysBeforeSkip)) {
    assert.notEqual(entries.length, 0);
    for (const { type, name } of entries) lines.push(`${type} ${name.toString("latin1")}`);
  }
  return lines;
}

property("a level has each key and each common prefix once and in order, whatever is skipped", async (round) => {
  for (const random of round.cases(200)) {
    // "." and "0" are the bytes on both sides of the slash.
    const letter = () => random.pick(["/", "/", ".", "0", "\x00", "\xff"]);
    const word = () => random.list(random.pick([0, 1, 2, 3, 4]), letter).join("");
    const prefix = word();
    const keys = [...new Set(random.list(40, () => prefix + word()))].sort();

    const expected = keys.map((key) => {
      const [first, ...deeper] = key.slice(prefix.length).split("/");
      return deeper.length === 0 ? `key ${key}` : `prefix ${prefix}${first}/`;
    });

    const source = new ListedKeys(keys, () => random.pick([1, 2, 3, 10]));
    assert.deepEqual(await listed(source, prefix, random.pick([1, 2, 5])), [...new Set(expected)]);
    assert.ok(source.isClosed);
  }
});

test("only the first thousand keys of a large group are read", async () => {
  const group = Array.from({ length: 10_000 }, (_, i) => `a/${10_000 + i}`);
  const source = new ListedKeys([...group, "a0"], () => 100);

  assert.deepEqual(await listed(source, ""), ["prefix a/", "key a0"]);
  assert.equal(source.readCount, 1001);
});
