import assert from "node:assert/strict";
import { test } from "node:test";
import { UnavailableError } from "../errors.ts";
import { FakeWaitQueue } from "../testing/fake-store.ts";
import { lock, tryLock } from "./lock.ts";
import type { Ahead } from "./wait-queue.ts";

test("a lock without a name is rejected, rather than shared by all callers that omit the name", async () => {
  for (const name of ["", undefined, null, 7]) {
    await assert.rejects(lock(new FakeWaitQueue().store, name as string), /needs a name/);
  }
});

test("a caller that fails to read the lock leaves the wait queue, also with a shared lease", async () => {
  const waitQueue = new FakeWaitQueue();
  // The key is created, and then the read of the other waiters fails.
  waitQueue.faults = ["answer lost", null, new UnavailableError("down", { code: "UNAVAILABLE", retryable: true })];
  await assert.rejects(tryLock(waitQueue.store, "jobs", { lease: waitQueue.lease(1n) }), UnavailableError);
  await waitQueue.settle();
  assert.deepEqual(waitQueue.keys, []);
});

test("onWait and the timeout error report that a blocking key has no lease", async () => {
  const waitQueue = new FakeWaitQueue();
  waitQueue.cluster.write({ "jobs/leader": "a secret" });
  const heard: string[] = [];
  const options = { lease: waitQueue.lease(1n), timeout: 10_000, onWait: (ahead: Ahead) => heard.push(ahead.text) };
  const waiting = assert.rejects(lock(waitQueue.store, "jobs", options), (error: Error) => {
    assert.equal(error.message, `the wait took longer than 10000 ms: ${heard[0]}`);
    return true;
  });
  await waitQueue.settle(100);
  waitQueue.platform.pass(10_000);
  await waiting;
  const text =
    'the key "jobs/leader" is ahead since revision 2. It has no lease, so it stays until somebody deletes it';
  assert.deepEqual(heard, [text]);
  const onWait = (ahead: Ahead): void => void heard.push(ahead.key);
  assert.equal(await tryLock(waitQueue.store, "jobs", { lease: waitQueue.lease(2n), onWait }), undefined);
  assert.deepEqual(heard, [text, "jobs/leader"]);
});

test("onWait reports the holder's value, and then the next holder", async () => {
  const waitQueue = new FakeWaitQueue();
  const held = await lock(waitQueue.store, "jobs", { lease: waitQueue.lease(1n), value: "host a" });
  const next = lock(waitQueue.store, "jobs", { lease: waitQueue.lease(2n), value: "host b" });
  await waitQueue.settle(10);
  const heard: Ahead[] = [];
  const last = lock(waitQueue.store, "jobs", { lease: waitQueue.lease(3n), onWait: (ahead) => heard.push(ahead) });
  await waitQueue.settle(10);
  assert.deepEqual(heard, []);
  await waitQueue.settle(100);
  await held.close();
  await waitQueue.settle(200);
  await (await next).close();
  await waitQueue.settle();
  await (await last).close();
  assert.deepEqual(
    heard.map(({ key, value, hasLease }) => [key, value, hasLease]),
    [
      ["jobs/1", "host a", true],
      ["jobs/2", "host b", true],
    ],
  );
  assert.deepEqual([held.state, waitQueue.keys], ["lost", []]);
});

test("with standsAgain, a waiter requeues when its lease is lost, also while no member responds", async () => {
  const waitQueue = new FakeWaitQueue();
  const leader = await waitQueue.join(waitQueue.lease(1n));
  let id = 2n;
  const away = new UnavailableError("down", { code: "UNAVAILABLE", retryable: true });
  const lease = async () => {
    if (id++ === 3n) throw away;
    return waitQueue.lease(id, 10);
  };
  Object.assign(waitQueue.store, { lease });
  const held = lock(waitQueue.store, "jobs", { standsAgain: true });
  const refused = assert.rejects(
    lock(waitQueue.store, "jobs", { lease: waitQueue.lease(100n, 10), standsAgain: true }),
    {
      name: "LeaseLostError",
    },
  );
  await waitQueue.settle();
  waitQueue.cluster.write({ "jobs/3": null, "jobs/64": null });
  waitQueue.platform.pass(10_000);
  await refused;
  await waitQueue.settle(200);
  assert.deepEqual(waitQueue.keys, ["jobs/1", "jobs/5"]);
  await leader.leave();
  await waitQueue.settle(200);
  assert.equal((await held).key, "jobs/5");
});
