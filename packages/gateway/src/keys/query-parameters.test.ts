import assert from "node:assert/strict";
import { test } from "node:test";
import { secondsOf } from "./query-parameters.ts";

test("durations such as 30s, 5m and 1h30m are parsed", () => {
  const times = { "30": 30, "30s": 30, "5m": 300, "1h30m": 5400, "7d": 604_800, "1d2h3m4s": 93_784, "0m5s": 5 };
  for (const [text, seconds] of Object.entries(times)) assert.equal(secondsOf(text, "ttl"), seconds, text);
  for (const text of ["", "0", "0s", "-1", "1.5h", "30 s", "s", "5s1m", "1w", "9".repeat(20)]) {
    assert.throws(() => secondsOf(text, "ttl"), /at least one second/, text);
  }
});
