import assert from "node:assert/strict";
import { test } from "node:test";
import { AHEAD_BYTES_MAX, AHEAD_COUNT_MAX, fetchAhead } from "./fetch-ahead.ts";

const CASES = [
  { sizeBytes: 1, aheadCount: AHEAD_COUNT_MAX },
  { sizeBytes: AHEAD_BYTES_MAX / 2, aheadCount: 2 },
  { sizeBytes: AHEAD_BYTES_MAX * 2, aheadCount: 1 },
];

for (const { sizeBytes, aheadCount } of CASES) {
  test(`files of ${sizeBytes} bytes are fetched ${aheadCount} at a time, until the consumer stops`, async () => {
    const signals: AbortSignal[] = [];
    const files = Array.from({ length: 200 }, () => ({ sizeBytes }));
    const results = fetchAhead(files, async (_, signal) => signals.push(signal));

    await results.next();
    assert.equal(signals.length, aheadCount);

    await results.next();
    await results.return(undefined);
    assert.equal(signals.length, aheadCount + 1);
    assert.ok(signals.every(({ aborted }) => aborted));
  });
}
