import assert from "node:assert/strict";
import { test } from "node:test";
import { PutRequest } from "@quorate/api/messages";
import { KEY_OFFSET, KeySlots, NO_SLOT } from "./key-slots.ts";

test("a slot keeps its key until it is released, in any order, and all room is then reused", () => {
  const slots = new KeySlots();
  const held: { readonly slot: number; readonly key: string }[] = [];
  let count = 0;
  const take = (key = `${count++}/`.padEnd(count % 127, "k")): boolean => {
    const request = PutRequest.encode({ key: Buffer.from(key) });
    const slot = slots.take(true, request, 0, request.length);
    if (slot !== NO_SLOT) held.push({ slot, key });
    return slot !== NO_SLOT;
  };
  const release = (i: number): void => {
    const { slot, key } = held.splice(i, 1)[0]!;
    assert.equal(Buffer.from(slots.bytes.buffer, slot + KEY_OFFSET, slots.keyLength(slot)).toString(), key);
    slots.release(slot);
  };
  const longest = "k".repeat(126);
  for (let i = 0; i < 30_000; i++) {
    assert.ok(take());
    // The number of calls in progress keeps rising and falling to zero.
    if (held.length > i % 300) while (held.length > i % 7) release((i * 7919) % held.length);
  }
  for (let round = 0; round < 2; round++) {
    while (held.length > 0) release(held.length - 1);
    while (take(longest));
    assert.ok(held.length > 8192 - 32 && held.length <= 8192);
  }
});
