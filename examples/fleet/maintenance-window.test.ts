import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpen } from "./maintenance-window.ts";

const at = (time: string): Date => new Date(`2026-12-${time}`); // the 24th is a Thursday

test("a window is open from its first second to its last", () => {
  assert.equal(isOpen("02:00-04:00", at("24T01:59:59")), false);
  assert.equal(isOpen("02:00-04:00", at("24T02:00:00")), true);
  assert.equal(isOpen("02:00-04:00", at("24T03:59:59")), true);
  assert.equal(isOpen("02:00-04:00", at("24T04:00:00")), false);
});

test("a window over midnight belongs to the day on which it begins", () => {
  assert.equal(isOpen("Thu 22:00-06:00", at("24T23:00:00")), true);
  assert.equal(isOpen("Thu 22:00-06:00", at("25T05:00:00")), true);
  assert.equal(isOpen("Thu 22:00-06:00", at("24T05:00:00")), false);
  assert.equal(isOpen("00:00-24:00", at("24T12:00:00")), true);
});

test("several windows are parsed in the forms that people write", () => {
  const windows = "sat 2:00 – 4:00,\n THURSDAY 12:30:15-13:00,";
  assert.equal(isOpen(windows, at("26T03:00:00")), true);
  assert.equal(isOpen(windows, at("24T12:30:15")), true);
  assert.equal(isOpen(windows, at("25T12:45:00")), false);
});

test("without a window rebooting is always allowed, and a malformed window is quoted in the error", () => {
  assert.equal(isOpen(undefined, at("24T12:00:00")), true);
  assert.equal(isOpen("\n", at("24T12:00:00")), true);
  for (const wrong of ["at night", "25:00-26:00", "02:60-04:00", "Xyz 02:00-04:00", "02:00"]) {
    assert.throws(() => isOpen(wrong, at("24T12:00:00")), {
      message: new RegExp(`^"${wrong}" is no maintenance window`),
    });
  }
});
