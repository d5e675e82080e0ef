/** A follower installs the leader's snapshot in a container that cannot hold its old keys and the new ones. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { CompactionRequest, CompactionResponse, RangeRequest, RangeResponse } from "@quorate/api/messages";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { ALL_KEYS, type SmallCluster, smallCluster } from "./small-cluster.ts";

const OPTIONS = { skip: withoutMemoryCgroups(), timeout: 540_000 };
const KEY_COUNT = 800_000;
let compactRevision = 1;

/** The leader discards entries soon, so that a follower needs a snapshot after missing a few. */
function forgetfulCluster(t: TestContext): Promise<SmallCluster> {
  return smallCluster(t, 256, { flags: ["--snapshot-catchup-entries=10"] });
}

/** Resolves with the number of keys that the follower has after it has missed `work`. */
async function countAfterMissing(cluster: SmallCluster, work: () => Promise<unknown>): Promise<number> {
  const { process, calls } = await cluster.stopOneDuring(async () => {
    await work();
    for (let i = 0; i < 100; i++) await cluster.calls.put("other");
    // A physical compaction waits for a flush, after which the leader discards the entries.
    await cluster.calls.unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, {
      revision: ++compactRevision,
      physical: true,
    });
  });

  const { count } = await calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, {
    ...ALL_KEYS,
    countOnly: true,
  });
  assert.match(process.log, /too little memory to load the snapshot beside the old keys/);
  cluster.assertNoneKilled();
  return count;
}

test(
  "a follower with 800,000 keys in 256 MiB installs a snapshot of them, and one of their deletion",
  OPTIONS,
  async (t) => {
    const cluster = await forgetfulCluster(t);
    await cluster.fill(KEY_COUNT);

    assert.equal(await countAfterMissing(cluster, async () => {}), KEY_COUNT);
    assert.equal(await countAfterMissing(cluster, () => cluster.deleteAll()), 0);
  },
);
