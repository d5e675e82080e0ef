import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestIds } from "./request-ids.ts";

test("request IDs never decrease, whatever the date at process start", () => {
  // 2^41 milliseconds after 1970, a 40-bit timestamp wraps around.
  for (const startMs of [0, 2 ** 39 - 1, 2 ** 40 - 1, 2 ** 41 - 1, Date.UTC(2039, 8, 7, 15, 47, 35)]) {
    const ids = new RequestIds(1n, startMs);
    let last = 0;
    for (let i = 0; i < 100_000; i++) {
      const id = ids.next();
      assert.ok(id > last && id < 2 ** 47 + 2 ** 40, `${startMs}`);
      last = id;
    }
  }
});
