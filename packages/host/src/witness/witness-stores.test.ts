import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import "../testing/no-aws.ts";
import { witnessDirectory } from "../testing/witness-records.ts";
import { IDLE_TIMEOUT_MS, OPERATION_TIMEOUT_MS, PENDING_MAX, WitnessStores } from "./witness-stores.ts";

function open(t: TestContext) {
  const timers = new ManualPlatform();
  const stores = new WitnessStores({ timers, log: silentLog });
  const workers: ChildProcess[] = [];
  const started = (message: unknown): void => void workers.push((message as { process: ChildProcess }).process);
  subscribe("child_process", started);
  t.after(() => {
    unsubscribe("child_process", started);
    stores.close();
  });
  return { timers, stores, workers, store: stores.at(witnessDirectory(t)) };
}

test("a worker stays while it is used, survives the signals that stop a member, and is stopped when idle", async (t) => {
  const { timers, workers, store } = open(t);
  assert.equal(workers.length, 0);
  await store.list();
  for (const signal of ["SIGINT", "SIGTERM"]) {
    process.kill(workers[0]!.pid!, signal);
    timers.pass(IDLE_TIMEOUT_MS - 1);
    await store.list();
  }
  assert.equal(workers.length, 1);
  timers.pass(IDLE_TIMEOUT_MS);
  assert.ok(workers[0]!.killed);
});

test("a worker exits when its parent is gone, and a dead worker is replaced", async (t) => {
  const { workers, store } = open(t);
  await store.list();
  workers[0]!.disconnect();
  await once(workers[0]!, "exit");
  assert.deepEqual(await store.list(), []);
});

test("a hung worker has a bounded queue, blocks no other location, and is replaced", async (t) => {
  const { timers, stores, workers, store } = open(t);
  const hung = Array.from({ length: PENDING_MAX }, () => assert.rejects(store.list(), /did not respond within 10s/));
  workers[0]!.kill("SIGSTOP");
  await assert.rejects(store.list(), /operations already wait/);
  assert.deepEqual(await stores.at(witnessDirectory(t)).list(), []);
  timers.pass(OPERATION_TIMEOUT_MS);
  await Promise.all(hung);
  assert.deepEqual(await store.list(), []);
});

test("killed workers that have not exited do not pile up", async (t) => {
  const { timers, workers, store } = open(t);
  // No exit is reported before this test yields to the event loop.
  const failures = Array.from({ length: 6 }, (_, index) => {
    const failure = assert.rejects(store.list(), index < 4 ? /did not respond/ : /cannot be killed/);
    timers.pass(OPERATION_TIMEOUT_MS);
    return failure;
  });
  await Promise.all(failures);
  assert.equal(workers.length, 4);
});

test("closing rejects pending and later operations, and leaves no timer", async (t) => {
  const { timers, stores, store } = open(t);
  const pending = store.list();
  stores.close();
  await assert.rejects(pending, /stopping/);
  await assert.rejects(store.list(), /stopping/);
  assert.equal(timers.timerCount, 0);
});

test("an invalid location starts no worker, and is not echoed", async (t) => {
  const { stores, workers } = open(t);
  for (const location of ["", "relative", "nfs://ann:hunter2@host/a", "s3://ann:hunter2@vault"]) {
    await assert.rejects(stores.at(location).list(), ({ message }: Error) => !message.includes("hunter2"));
  }
  assert.equal(workers.length, 0);
});
