import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { newWitnessRecord } from "./record.ts";
import { StorageClient, type WitnessStorage } from "./storage-client.ts";

const IDENTITY = { clusterId: 1n, witnessId: 2n };

for (const [what, result, isReady, after] of [
  ["an outage", new Error("EIO"), true, "unchecked"],
  ["a rollback", newWitnessRecord(IDENTITY), false, "rolled back"],
] as const) {
  test(`old data stays the problem through ${what}, until the member has caught up`, () => {
    const results = ["old data" as const, result];
    const storage: WitnessStorage = { read: (done) => done(results.shift()!), compareAndSwap: () => {} };
    const client = new StorageClient(
      { ...IDENTITY, storage, electionTicks: 10, log: silentLog, replicatedSequence: () => 1 },
      () => {},
    );
    while (results.length > 0) {
      client.read();
      client.tick();
    }
    assert.deepEqual([client.problem, client.isReady], ["old data", isReady]);
    client.caughtUp();
    assert.equal(client.problem, after);
  });
}
