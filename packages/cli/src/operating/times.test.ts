import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import fc from "fast-check";
import { pastTimeOf, timeText } from "./times.ts";

const zone = process.env.TZ;
before(() => {
  process.env.TZ = "Europe/Berlin";
});
after(() => {
  if (zone === undefined) delete process.env.TZ;
  else process.env.TZ = zone;
});

/** The morning after the clocks were put forward. */
const NOW = Date.parse("2026-03-30T09:15:00+02:00");

test("times, dates and durations mean what they say where they are typed", () => {
  const meant = {
    "02:00": "2026-03-30 02:00:00",
    "9:15": "2026-03-30 09:15:00",
    "23:30:05": "2026-03-29 23:30:05",
    "06:00Z": "2026-03-30 08:00:00",
    " Yesterday ": "2026-03-29 00:00:00",
    "yesterday  18:00": "2026-03-29 18:00:00",
    today: "2026-03-30 00:00:00",
    "2026-3-1": "2026-03-01 00:00:00",
    "2026-03-28T12:00:00.250-05:00": "2026-03-28 18:00:00",
    "1h": "2026-03-30 08:15:00",
    "1H30M": "2026-03-30 07:45:00",
    "3 hours ago": "2026-03-30 06:15:00",
    "2d": "2026-03-28 08:15:00",
  };
  for (const [typed, shown] of Object.entries(meant))
    assert.equal(timeText(pastTimeOf("since", typed, NOW)), shown, typed);
});

test("what means no time is refused with examples, and so is the future", () => {
  for (const typed of ["", "5", "24:00", "2026-02-30", "1 month", "5ms", "soon", "-1h", "03/04/2026"]) {
    assert.throws(() => pastTimeOf("since", typed, NOW), /--since takes a time, a date or a duration/, typed);
  }
  assert.throws(() => pastTimeOf("at", "today 10:00", NOW), /--at 2026-03-30 10:00:00 is yet to come/);
});

test("a time that is shown can be typed, and anything else is a past time or refused", () => {
  const pieces = fc.constantFrom("1", "23", "2026", ":", "-", " ", "h", "d", "t", "z", "+", ".", "yesterday");
  const check = fc.property(fc.integer({ min: 86_400, max: NOW / 1000 }), fc.array(pieces), (seconds, typed) => {
    const shown = timeText(seconds * 1000);
    assert.equal(timeText(pastTimeOf("since", shown, NOW)), shown);
    try {
      assert.ok(pastTimeOf("since", typed.join(""), NOW) <= NOW);
    } catch (error) {
      assert.equal((error as { kind?: string }).kind, "Command");
    }
  });
  fc.assert(check, { seed: 1, numRuns: 500 });
});
