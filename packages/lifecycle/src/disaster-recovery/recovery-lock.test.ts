import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import * as fc from "fast-check";
import { RECOVERY_LOCK_MS, RecoveryLock, takeRecoveryLocks } from "./recovery-lock.ts";

test("the holder can reacquire a lock immediately, and another command can after it has expired", () => {
  const lock = new RecoveryLock(0);
  assert.equal(lock.take("a", 0, false).kind, "granted");
  assert.equal(lock.take("a", 1000, false).kind, "granted");
  assert.deepEqual(lock.take("b", RECOVERY_LOCK_MS, false), { kind: "held", holder: "a", remainingMs: 1000 });
  assert.equal(lock.take("b", RECOVERY_LOCK_MS + 1000, false).kind, "granted");
  assert.equal(lock.take("a", RECOVERY_LOCK_MS + 1000, false).kind, "held");
});

test("a new cluster that still waits for members is locked, but only until the lock expires", () => {
  const lock = new RecoveryLock(5000);
  assert.deepEqual(lock.take("a", 6000, true), { kind: "held", holder: null, remainingMs: RECOVERY_LOCK_MS - 1000 });
  assert.equal(lock.take("a", 5000 + RECOVERY_LOCK_MS, true).kind, "granted");
});

test("a command aborts at a member that is in a new cluster or is unreachable", async () => {
  const members = [{ id: 1n, name: "m1" }];
  assert.match((await takeRecoveryLocks(members, async () => ({ kind: "replaced" })))!, /taken m1 into a new cluster/);
  const unreachable = { kind: "unreachable", message: "refused" } as const;
  assert.equal(await takeRecoveryLocks(members, async () => unreachable), "m1 no longer answers (refused)");
});

property(
  "of commands that see the same members exactly one goes on, however their requests interleave",
  async (round) => {
    const order = fc.shuffledSubarray([1n, 2n, 3n], { minLength: 3 });
    const holds = fc.property(fc.scheduler(), fc.tuple(order, order, order), async (scheduler, orders) => {
      const locks = new Map([1n, 2n, 3n].map((id) => [id, new RecoveryLock(0)]));
      const commands = orders.map((ids, i) =>
        takeRecoveryLocks(
          ids.map((id) => ({ id, name: `m${id}` })),
          ({ id }) => scheduler.schedule(Promise.resolve()).then(() => locks.get(id)!.take(`holder ${i}`, 0, false)),
        ),
      );
      const problems = await scheduler.waitFor(Promise.all(commands));
      assert.equal(problems.filter((problem) => problem === null).length, 1);
    });
    await fc.assert(holds, round.runs(100));
  },
);
