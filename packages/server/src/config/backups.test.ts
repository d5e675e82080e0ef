import assert from "node:assert/strict";
import { test } from "node:test";
import { type Config, configOf } from "./config.ts";

function configWith(settings: Readonly<Record<string, string>>): Config {
  return configOf(new Map(Object.entries(settings)), false);
}

test("a place is enough: a backup each hour, all of a day, and one a day for thirty", () => {
  assert.equal(configWith({}).backups, null);
  assert.deepEqual(configWith({ "backup-to": "s3://vault/a/" }).backups, {
    place: "s3://vault/a",
    everyMs: 3_600_000,
    keep: { allMs: 86_400_000, thinned: [{ periodMs: 86_400_000, count: 30 }] },
  });
});

test("an interval may be in days, or as Go writes durations", () => {
  const everyMsOf = (text: string): unknown => configWith({ "backup-to": "/b", "backup-every": text }).backups?.everyMs;
  assert.deepEqual(["1d", "1h30m"].map(everyMsOf), [86_400_000, 5_400_000]);
});

test("values that make no sense are refused by their flag's name", () => {
  const refused = {
    "backup-to": ["gs://vault"],
    "backup-every": ["", "0", "-1h", "10ms", "5", "hourly"],
    "backup-keep": ["", "7", "0h", "30d,24h", "24h,1d", "24h,", "1.5h", "1y", "12m"],
  };
  for (const [name, texts] of Object.entries(refused)) {
    for (const text of texts) {
      assert.throws(
        () => configWith({ "backup-to": "/b", [name]: text }),
        { kind: "Config", message: new RegExp(`^--${name}`) },
        text,
      );
    }
  }
});

test("an interval without a place is warned of", () => {
  assert.deepEqual(configWith({ "backup-every": "5m" }).notices, ["--backup-every has no effect without --backup-to"]);
});
