import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";
import { localTimeText } from "@quorate/platform/formats";
import { property } from "@quorate/platform/testing";
import * as fc from "fast-check";
import { CommandError } from "../command/errors.ts";
import { pastSpanOf, pastTimeOf, unambiguousTimeText } from "./time-arguments.ts";

const zone = process.env.TZ;
beforeEach(() => {
  process.env.TZ = "Europe/Berlin";
});
after(() => {
  if (zone === undefined) delete process.env.TZ;
  else process.env.TZ = zone;
});

/** The Monday morning after daylight saving time began. */
const NOW = Date.parse("2026-03-30T09:15:00+02:00");

function inUtc(typed: string, nowMs = NOW): string {
  const { firstMs, lastMs } = pastSpanOf("until", typed, nowMs);
  return [firstMs, lastMs].map((timeMs) => new Date(timeMs).toISOString().slice(5, -1)).join(" ");
}

test("times, dates and durations are interpreted in the local time zone", () => {
  const meant = {
    "2026-03-30 09:15:00": ["now", " NOW ", "9:15", "0s", "9:15am", "today 07:15 UTC"],
    "2026-03-30 09:00:00": ["9am", "9 AM", "9 a.m.", "9am today", "monday 9:00", "15 minutes ago", "15 MIN"],
    "2026-03-30 08:15:00": ["1h", "-1h", "\u22121h", "now-1h", "now - 1 hour", "an hour ago"],
    "2026-03-30 08:00:00": ["06:00Z", "6am gmt", "07:00+01", "11:30 +0530", "7:00 UTC+1", "20:00-10:00"],
    "2026-03-30 07:45:00": ["1H30M", "1h 30m", "1.5h"],
    "2026-03-30 00:00:00": ["today", "midnight", "12am", "Monday", "2026/3/30", "20260330"],
    "2026-03-29 23:30:05": ["23:30:05", "11:30:05pm"],
    "2026-03-29 12:00:00": ["noon", "12pm", "yesterday  12:00", "yesterday at noon", "2026-03-29T12"],
    "2026-03-29 00:00:00": [" Yesterday ", "sunday"],
    "2026-03-28 18:00:00": [
      "2026-03-28T12:00:00.250-05:00",
      "2026-03-28T17:00:00,123456789+00:00",
      "2026-03-28 17:00:00.5 +0000 UTC",
      "20260328T170000Z",
      "@1774717200",
      "1774717200",
      "1774717200.25",
      "1774717200250",
    ],
    "2026-03-28 08:15:00": ["2d"],
    "2026-03-23 10:00:00": ["monday 10am"],
    "2026-03-01 00:00:00": ["2026-3-1", "2026-03"],
  };
  for (const [shown, spellings] of Object.entries(meant)) {
    for (const typed of spellings) assert.equal(localTimeText(pastTimeOf("since", typed, NOW)), shown, typed);
  }
});

test("a time spans one unit of its last field", () => {
  assert.equal(inUtc("2026-02"), "01-31T23:00:00.000 02-28T22:59:59.999");
  assert.equal(inUtc("2026-03-28"), "03-27T23:00:00.000 03-28T22:59:59.999");
  assert.equal(inUtc("2026-03-28 UTC"), "03-28T00:00:00.000 03-28T23:59:59.999");
  assert.equal(inUtc("2026-03-28T18"), "03-28T17:00:00.000 03-28T17:59:59.999");
  assert.equal(inUtc("9am"), "03-30T07:00:00.000 03-30T07:00:59.999");
  assert.equal(inUtc("09:00:01"), "03-30T07:00:01.000 03-30T07:00:01.999");
  assert.equal(inUtc("09:00:01.2"), "03-30T07:00:01.200 03-30T07:00:01.299");
  assert.equal(inUtc("@1774717200"), "03-28T17:00:00.000 03-28T17:00:00.999");
  assert.equal(inUtc("1h"), "03-30T06:15:00.000 03-30T06:15:00.000");
});

test("days and times stay correct across daylight saving time changes", () => {
  assert.equal(inUtc("yesterday"), "03-28T23:00:00.000 03-29T21:59:59.999");
  assert.equal(inUtc("yesterday 02:30"), "03-29T01:00:00.000 03-29T00:59:59.999");
  const autumn = Date.parse("2026-10-25T12:00:00Z");
  assert.equal(inUtc("today", autumn), "10-24T22:00:00.000 10-25T22:59:59.999");
  assert.equal(inUtc("02:30", autumn), "10-25T00:30:00.000 10-25T01:30:59.999");
  assert.equal(inUtc("02:30", Date.parse("2026-10-25T01:10:00Z")), "10-25T00:30:00.000 10-25T00:30:59.999");
  // In Chile, daylight saving time changes at midnight.
  process.env.TZ = "America/Santiago";
  assert.equal(inUtc("2026-09-06", autumn), "09-06T04:00:00.000 09-07T02:59:59.999");
  assert.equal(inUtc("2026-04-04", autumn), "04-04T03:00:00.000 04-05T03:59:59.999");
});

test("invalid and future times are rejected, with examples and the cause", () => {
  const causes = {
    "M may mean months or minutes": ["1M", "-3M", "2 M ago", "1M2D"],
    "months and years differ in length": ["1 month", "1mo", "2y", "a month ago", "last year"],
    "the smallest unit is s": ["5ms"],
    "a number needs a unit": ["5", "0200", "-6", "1774717200250000"],
    "no clock shows that time": ["24:00", "9:60", "13pm", "0am"],
    "has no such date": ["2026-02-30", "2026-13", "1969-12-31"],
    "no time zone has that offset": ["09:00+25:00"],
    "year-month-day": ["03/04/2026", "24.12.2026", "Dec 24", "Sat Mar 28 13:26:39 UTC 2026"],
    "write a time zone as UTC": ["09:00 CET", "9am PST", "2026-03-28 09:00 Europe/Berlin"],
    "that is in the future": ["+1h", "tomorrow", "in 2 hours", "now+1h"],
    "takes a time, a date or a duration": ["", "soon", "z", "@", "2026-03-289", "2026-03-28-1"],
  };
  for (const [cause, texts] of Object.entries(causes)) {
    for (const typed of texts) assert.throws(() => pastTimeOf("since", typed, NOW), RegExp(cause), typed);
  }
  assert.throws(() => pastTimeOf("until", "today 10:00", NOW), /--until 2026-03-30 10:00:00 is in the future/);
});

/** Time zone transitions: by one hour, at midnight, by half an hour, and by a whole day. */
const CHANGES = [
  ["Europe/Berlin", "2025-03-30T01:00Z"],
  ["Europe/Berlin", "2025-10-26T01:00Z"],
  ["America/Santiago", "2025-04-06T03:00Z"],
  ["America/Santiago", "2025-09-07T04:00Z"],
  ["America/Havana", "2025-11-02T05:00Z"],
  ["Australia/Lord_Howe", "2025-04-05T15:00Z"],
  ["Australia/Lord_Howe", "2025-10-04T15:30Z"],
  ["Pacific/Apia", "2011-12-30T10:00Z"],
  ["Asia/Kathmandu", "2025-12-31T18:15Z"],
] as const;

property(
  "a time that is shown, cut off behind any field, names a span around it that begins and ends with that text",
  async (round) => {
    const distances = fc.oneof(fc.integer({ min: -7_200_000, max: 7_200_000 }), fc.integer({ min: -3e8, max: 3e8 }));
    for (const [timeZone, change] of CHANGES) {
      process.env.TZ = timeZone;
      // The Swedish locale formats dates as ISO 8601.
      const { format } = new Intl.DateTimeFormat("sv-SE", { timeZone, dateStyle: "short", timeStyle: "medium" });
      const check = fc.property(distances, fc.constantFrom(7, 10, 13, 16, 19), (distanceMs, length) => {
        const timeMs = Date.parse(change) + distanceMs;
        const shownAt = (ms: number): string => format(ms).slice(0, length);
        const typed = shownAt(timeMs);
        assert.equal(localTimeText(timeMs), format(timeMs));
        const { firstMs, lastMs } = pastSpanOf("until", typed, NOW);
        assert.ok(firstMs <= timeMs && timeMs <= lastMs, typed);
        const isTyped = [firstMs - 1, firstMs, lastMs, lastMs + 1].map((ms) => shownAt(ms) === typed);
        assert.deepEqual(isTyped, [false, true, true, false], typed);
        const secondMs = timeMs - (timeMs % 1000);
        const exact = pastSpanOf("until", unambiguousTimeText(timeMs), NOW);
        assert.deepEqual(exact, { firstMs: secondMs, lastMs: secondMs + 999 });
      });
      await fc.assert(check, round.runs(100));
    }
  },
);

property("any text is a time that has begun, or is refused", async (round) => {
  const words =
    "1 9 23 2026 1774717200 99999999999999999999 : - / + . , @ h d M t z am pm now ago utc noon yesterday monday";
  const check = fc.property(fc.array(fc.constantFrom(" ", ...words.split(" "))), (pieces) => {
    const span = round.attempt(() => pastSpanOf("since", pieces.join(""), NOW), CommandError);
    if (span !== undefined) assert.ok(span.firstMs >= 1 && span.firstMs <= NOW && span.lastMs >= span.firstMs - 1);
  });
  await fc.assert(check, round.runs(2000));
});
