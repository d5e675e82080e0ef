import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { newWitnessRecord } from "./record.ts";
import { StorageClient, type WitnessStorage } from "./storage-client.ts";

test("a member does not write over a record that the Raft log shows to be rolled back, and never uses it again", () => {
  const record = newWitnessRecord({ clusterId: 1n, witnessId: 2n });
  const storage: WitnessStorage = { read: (done) => done(record), compareAndSwap: () => assert.fail("it writes") };
  let replicated = 0;
  const options = { ...record, storage, electionTicks: 10, log: silentLog, replicatedSequence: () => replicated };
  const client = new StorageClient(options, () => {});
  client.read();
  replicated = 1;
  client.write({ ...record, sequence: 1 }, () => {});
  client.tick();
  assert.deepEqual([client.problem, client.isReady], ["rolled back", false]);
});

test("after a failure, the next operation waits for a tick", () => {
  const storage: WitnessStorage = { read: (done) => done(new Error("refused")), compareAndSwap: () => {} };
  const options = { clusterId: 1n, witnessId: 2n, storage, electionTicks: 10, log: silentLog };
  const client = new StorageClient({ ...options, replicatedSequence: () => 0 }, () => {});
  client.read();
  assert.equal(client.isReady, false);
  client.tick();
  assert.equal(client.isReady, true);
});
