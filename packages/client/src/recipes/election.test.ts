import assert from "node:assert/strict";
import { test } from "node:test";
import { json } from "../keys/codec.ts";
import { FakeWaitQueue } from "../testing/fake-store.ts";
import { election, whileLeader } from "./election.ts";

test("candidates' values use the election's codec, and each candidate has its own lease by default", async () => {
  const waitQueue = new FakeWaitQueue();
  const codec = json<{ readonly cores: number }>();
  const workers = election(waitQueue.store, "jobs", { codec, lease: waitQueue.lease(1n) });
  const chief = await workers.campaign({ cores: 8 });
  assert.equal(chief.key, "jobs/1");
  const seen = workers.observe();
  const next = async (): Promise<number | undefined> => {
    const news = seen.next();
    await waitQueue.settle();
    return (await news).value?.value.cores;
  };
  assert.equal(await next(), 8);
  await chief.proclaim({ cores: 4 });
  assert.equal(await next(), 4);
  const successor = workers.campaign({ cores: 2 }, { lease: waitQueue.lease(2n) });
  await waitQueue.settle();
  await chief.resign();
  assert.equal(await next(), 2);
  assert.equal((await successor).key, "jobs/2");
  await assert.rejects(workers.campaign(Number as never), { name: "CodecError" });
});

test("an undefined campaign option falls back to the election's", async () => {
  const waitQueue = new FakeWaitQueue();
  const leadership = await election(waitQueue.store, "jobs", { lease: waitQueue.lease(7n) }).campaign("a", {
    lease: undefined,
  });
  assert.equal(leadership.key, "jobs/7");
});

test("a candidate that was partitioned for longer than its TTL campaigns again", async () => {
  const waitQueue = new FakeWaitQueue();
  const leader = await waitQueue.join(waitQueue.lease(1n));
  let id = 2n;
  Object.assign(waitQueue.store, { lease: async () => waitQueue.lease(id++, 10) });
  const done = whileLeader(waitQueue.store, "jobs", ({ key }) => key);
  await waitQueue.settle();
  assert.deepEqual(waitQueue.keys, ["jobs/1", "jobs/2"]);
  waitQueue.cluster.write({ "jobs/2": null });
  waitQueue.platform.pass(10_000);
  await waitQueue.settle(200);
  assert.deepEqual(waitQueue.keys, ["jobs/1", "jobs/3"]);
  await leader.leave();
  await waitQueue.settle(200);
  assert.equal(await done, "jobs/3");
});

test("a task that resigns is run again with a greater token", async () => {
  const waitQueue = new FakeWaitQueue();
  let id = 1n;
  Object.assign(waitQueue.store, { lease: async () => waitQueue.lease(id++, 10) });
  const tokens: number[] = [];
  const done = whileLeader(waitQueue.store, "jobs", async (leadership) => {
    tokens.push(leadership.token);
    if (tokens.length > 1) return;
    await leadership.resign();
    waitQueue.cluster.write({ [leadership.key]: null });
  });
  await waitQueue.settle(200);
  await done;
  assert.equal(tokens.length, 2);
  assert.ok(tokens[1]! > tokens[0]!);
});
