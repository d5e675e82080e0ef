import assert from "node:assert/strict";
import { test } from "node:test";
import { UnavailableError } from "../errors.ts";
import { FakeLine } from "../testing/fake-store.ts";
import { lock, tryLock } from "./lock.ts";
import type { Ahead } from "./wait-queue.ts";

test("a lock without a name is refused, and not shared by all who forgot theirs", async () => {
  for (const name of ["", undefined, null, 7]) {
    await assert.rejects(lock(new FakeLine().store, name as string), /needs a name/);
  }
});

test("who fails to learn whether a lock is free leaves the line, also with a shared lease", async () => {
  const line = new FakeLine();
  // The place was taken, and then no member could be asked who else is there.
  line.faults = ["answer lost", null, new UnavailableError("down", { code: "UNAVAILABLE", retryable: true })];
  await assert.rejects(tryLock(line.store, "jobs", { lease: line.lease(1n) }), UnavailableError);
  await line.settle();
  assert.deepEqual(line.keys, []);
});

test("who waits for ordinary data hears that it never goes, and so does who gives up", async () => {
  const line = new FakeLine();
  line.cluster.write({ "jobs/leader": "a secret" });
  const heard: string[] = [];
  const options = { lease: line.lease(1n), timeout: 10_000, onWait: (ahead: Ahead) => heard.push(ahead.text) };
  const waiting = assert.rejects(lock(line.store, "jobs", options), (error: Error) => {
    assert.equal(error.message, `the wait took longer than 10000 ms: ${heard[0]}`);
    return true;
  });
  await line.settle(100);
  line.world.pass(10_000);
  await waiting;
  const text =
    'the key "jobs/leader" is ahead since revision 2. It has no lease, so it stays until somebody deletes it';
  assert.deepEqual(heard, [text]);
  const onWait = (ahead: Ahead): void => void heard.push(ahead.key);
  assert.equal(await tryLock(line.store, "jobs", { lease: line.lease(2n), onWait }), undefined);
  assert.deepEqual(heard, [text, "jobs/leader"]);
});

test("who waits for long hears what the holder says of itself, and of the next one", async () => {
  const line = new FakeLine();
  const held = await lock(line.store, "jobs", { lease: line.lease(1n), value: "host a" });
  const next = lock(line.store, "jobs", { lease: line.lease(2n), value: "host b" });
  await line.settle(10);
  const heard: Ahead[] = [];
  const last = lock(line.store, "jobs", { lease: line.lease(3n), onWait: (ahead) => heard.push(ahead) });
  await line.settle(10);
  assert.deepEqual(heard, []);
  await line.settle(100);
  await held.close();
  await line.settle(200);
  await (await next).close();
  await line.settle();
  await (await last).close();
  assert.deepEqual(
    heard.map(({ key, value, hasLease }) => [key, value, hasLease]),
    [
      ["jobs/1", "host a", true],
      ["jobs/2", "host b", true],
    ],
  );
  assert.deepEqual([held.state, line.keys], ["lost", []]);
});

test("who is to stand again takes a new place when the old one is lost, also while no member answers", async () => {
  const line = new FakeLine();
  const leader = await line.join(line.lease(1n));
  let id = 2n;
  const away = new UnavailableError("down", { code: "UNAVAILABLE", retryable: true });
  const lease = async () => {
    if (id++ === 3n) throw away;
    return line.lease(id, 10);
  };
  Object.assign(line.store, { lease });
  const held = lock(line.store, "jobs", { standsAgain: true });
  const refused = assert.rejects(lock(line.store, "jobs", { lease: line.lease(100n, 10), standsAgain: true }), {
    name: "LeaseLostError",
  });
  await line.settle();
  line.cluster.write({ "jobs/3": null, "jobs/64": null });
  line.world.pass(10_000);
  await refused;
  await line.settle(200);
  assert.deepEqual(line.keys, ["jobs/1", "jobs/5"]);
  await leader.leave();
  await line.settle(200);
  assert.equal((await held).key, "jobs/5");
});
