import assert from "node:assert/strict";
import { test } from "node:test";
import type { Ahead } from "@quorate/client/recipes";
import { WaitNotifier } from "./lock-helpers.ts";

const holder: Ahead = { key: "a/1", createRevision: 2, hasLease: true, value: "", text: "a/1" };
const data: Ahead = { ...holder, key: "a/b", hasLease: false, text: "a/b" };

test("a lock holder is reported once after a long wait, and a key without a lease immediately", ({ mock }) => {
  mock.timers.enable({ apis: ["setTimeout"] });
  for (const isQuiet of [false, true]) {
    const told: string[] = [];
    const waitNotifier = new WaitNotifier((text) => told.push(text), isQuiet);
    waitNotifier.onWait(holder);
    assert.deepEqual(told, []);
    waitNotifier.onWait(data);
    assert.deepEqual(told.splice(0), ["waiting: a/b\n"]);
    waitNotifier.onWait(holder);
    mock.timers.tick(5_000);
    waitNotifier.onWait({ ...holder, createRevision: 3 });
    assert.deepEqual(told, isQuiet ? [] : ["waiting: a/1\n"]);
  }
  const ended = new WaitNotifier(() => assert.fail("nobody waits"));
  ended.onWait(holder);
  ended.end();
  mock.timers.tick(5_000);
});
