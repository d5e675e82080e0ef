import assert from "node:assert/strict";
import { test } from "node:test";
import { FilePrefetcher } from "./file-prefetcher.ts";

test("every prefetch completes asynchronously, even for a missing file", async () => {
  const prefetcher = new FilePrefetcher();
  let endedCount = 0;
  const paths = [import.meta.filename, `${import.meta.filename}.absent`, import.meta.dirname];
  const ending = Array.from({ length: 30 }, (_, i) =>
    new Promise<void>((done) => prefetcher.add(paths[i % 3]!, i, 1024, done)).then(() => endedCount++),
  );
  await Promise.resolve();
  assert.equal(endedCount, 0);
  await Promise.all(ending);
  assert.equal(endedCount, 30);
});
