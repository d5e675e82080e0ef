import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { StoreError } from "../errors.ts";
import { type ByteRange, type KeySelection, KeySpace } from "./key-space.ts";

const random = new SeededRandom(14);
/** Edge-case bytes for prefixes and for etcd's range encoding. */
const BYTES = [0x00, 0x01, 0x61, 0x62, 0xfe, 0xff];

function randomName(lengthMax: number): Buffer {
  return Buffer.from(Array.from({ length: random.below(lengthMax + 1) }, () => BYTES[random.below(BYTES.length)]!));
}

function randomSelection(): KeySelection {
  switch (random.below(4)) {
    case 0:
      return { key: randomName(3) };
    case 1:
      return { prefix: randomName(2) };
    case 2:
      return { from: randomName(3) };
    default:
      return { from: randomName(3), to: randomName(3) };
  }
}

/** The reference model: whether a selection includes a name. */
function isSelected(selection: Exclude<KeySelection, string>, name: Buffer): boolean {
  if (name.length === 0) return false;
  if ("key" in selection) return name.equals(selection.key as Buffer);
  if ("prefix" in selection) return name.subarray(0, selection.prefix.length).equals(selection.prefix as Buffer);
  const { from, to } = selection;
  return Buffer.compare(name, from as Buffer) >= 0 && (to === undefined || Buffer.compare(name, to as Buffer) < 0);
}

/** Whether etcd would include a key in a byte range. */
function isInRange({ key, rangeEnd }: ByteRange, stored: Buffer): boolean {
  if (rangeEnd.length === 0) return stored.equals(key);
  const isWithoutEnd = rangeEnd.length === 1 && rangeEnd[0] === 0;
  return Buffer.compare(stored, key) >= 0 && (isWithoutEnd || Buffer.compare(stored, rangeEnd) < 0);
}

test("a selection is exactly the keys it names, all of them inside the namespace", () => {
  for (let i = 0; i < 20_000; i++) {
    const prefix = randomName(2);
    const space = new KeySpace(prefix);
    const selection = randomSelection() as Exclude<KeySelection, string>;
    const stored = random.below(2) === 0 ? randomName(5) : Buffer.concat([prefix, randomName(3)]);
    const isInside = stored.subarray(0, prefix.length).equals(prefix);
    const expected = isInside && isSelected(selection, stored.subarray(prefix.length));
    let range: ByteRange;
    try {
      range = space.range(selection);
    } catch (error) {
      assert.ok(error instanceof StoreError);
      assert.equal(expected, false);
      continue;
    }
    const shown = JSON.stringify({ prefix, selection, stored });
    assert.equal(isInRange(range, stored), expected, shown);
  }
});

test("`after` continues a listing after a key, within its prefix", () => {
  const space = new KeySpace("app/");
  const range = space.range({ prefix: "a", after: "ab" });
  assert.equal(isInRange(range, Buffer.from("app/ab")), false);
  assert.equal(isInRange(range, Buffer.from("app/ab\0")), true);
  assert.equal(isInRange(range, Buffer.from("app/b")), false);
  assert.throws(() => space.range({ prefix: "a", after: "b" }), /"b" does not begin with "a"/);
});

test("a nested namespace adds both prefixes", () => {
  const space = new KeySpace("a/").inner("b/");
  assert.equal(Buffer.from(space.key("c")).toString(), "a/b/c");
  assert.equal(space.name(Buffer.from("a/b/c")), "c");
});

test("a key that UTF-8 cannot encode is rejected rather than altered", () => {
  assert.throws(() => new KeySpace("").key("half \ud800"), /not valid Unicode/);
  assert.throws(() => new KeySpace("").key(""), /must not be empty/);
});
