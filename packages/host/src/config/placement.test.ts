import assert from "node:assert/strict";
import { test } from "node:test";
import { settingsOfFile } from "../testing/config-file-settings.ts";
import { placementOf } from "./placement.ts";
import { parseArguments } from "./read-config.ts";
import { SettingValues } from "./settings.ts";

const of = (...flags: string[]) => placementOf(new SettingValues(parseArguments(flags)));

test("a member has no priority and no zone unless flags or a file set them", () => {
  const expected = { leaderPriority: 1000, zone: "eu-west-1a" };
  assert.deepEqual([of(), of("--leader-priority=0", "--zone=")], [{}, {}]);
  assert.deepEqual(of("--leader-priority", "1000", "--zone", "eu-west-1a"), expected);
  assert.deepEqual(
    placementOf(new SettingValues(settingsOfFile({ "leader-priority": 1000, zone: "eu-west-1a" }))),
    expected,
  );
});

test("a priority out of range or on an observer, and a malformed zone, are rejected", () => {
  for (const typed of ["-1", "1001"]) assert.throws(() => of(`--leader-priority=${typed}`), /must be from 0 to 1000/);
  for (const typed of ["high", "1.5"]) assert.throws(() => of(`--leader-priority=${typed}`), /leader-priority/);
  assert.throws(() => of("--leader-priority=1", "--observer"), /an observer never leads/);
  for (const typed of ["a b", "a\nb", "--name", "$(ZONE)", "z".repeat(64)])
    assert.throws(() => of(`--zone=${typed}`), /--zone takes up to 63/);
});
