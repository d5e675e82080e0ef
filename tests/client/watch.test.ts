/** Watches and replicas on real clusters: every change once and in order, while members fail and history is compacted. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CompactionRequest, CompactionResponse } from "@quorate/api/messages";
import {
  CompactedError,
  compare,
  connect,
  put,
  type Store,
  TimeoutError,
  UnavailableError,
  UnknownOutcomeError,
} from "@quorate/client";
import type { Cluster } from "../harness/cluster.ts";
import { sleep, until } from "../harness/processes.ts";
import { endpointsOf, onBothStores } from "./test-clusters.ts";

async function compact(cluster: Cluster, revision: number): Promise<void> {
  const { calls } = await cluster.leader();
  await calls.unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, { revision, physical: true });
}

/** Returns the sum of a metric over all running members. */
async function metric(cluster: Cluster, name: string): Promise<number> {
  const texts = await Promise.all(
    cluster.running.map(async ({ clientUrl }) => (await fetch(`${clientUrl}/metrics`)).text()),
  );
  return texts.reduce((sum, text) => sum + Number(new RegExp(`^${name} (\\S+)$`, "m").exec(text)?.[1] ?? 0), 0);
}

/** Writes pairs of keys, each pair in one transaction, twenty at least, until told to stop. */
async function writePairs(store: Store, prefix: string, isStopped: () => boolean): Promise<void> {
  let count = 0;
  while (count < 20 || !isStopped()) {
    const number = String(count);
    try {
      await store
        .txn()
        .then(put(`${prefix}a`, number), put(`${prefix}b`, number))
        .commit();
      count++;
    } catch (error) {
      // Whether or not the write was applied, the watches must match the store.
      if (![UnknownOutcomeError, UnavailableError, TimeoutError].some((kind) => error instanceof kind)) throw error;
    }
  }
}

onBothStores({ size: 3 }, (clusters) => {
  test("watches deliver each transaction once, atomically and in order, while members are killed and paused", () =>
    clusters.with(async (cluster) => {
      await using writer = connect(endpointsOf(cluster));
      await using reader = connect(endpointsOf(cluster));
      const { readRevision } = await reader.get("pairs/");
      const watches = [1, 2, 3].map((i) =>
        reader.watch("pairs/", { from: readRevision + 1, bufferBytes: i === 1 ? 2000 : undefined }),
      );
      let isStopped = false;
      const writing = writePairs(writer, "pairs/", () => isStopped);
      const following = watches.map(async (watch) => {
        const revisions: number[] = [];
        for await (const batch of watch.batches()) {
          assert.deepEqual(
            batch.map(({ key }) => key),
            ["pairs/a", "pairs/b"],
          );
          revisions.push(batch.revision);
          if (batch[0]!.value === "end") break;
        }
        return revisions;
      });
      const leader = await cluster.leader();
      await leader.end("SIGKILL");
      await sleep(500);
      await leader.start();
      await cluster.untilHealthy();
      const paused = await cluster.leader();
      paused.pause();
      await sleep(1000);
      paused.resume();
      isStopped = true;
      await writing;
      await cluster.untilHealthy();
      // The condition makes it safe to repeat the write if an election hides its outcome.
      const end = writer
        .txn()
        .if(compare("pairs/a", "value", "!=", "end"))
        .then(put("pairs/a", "end"), put("pairs/b", "end"));
      await until("the last pair is written", () =>
        end.commit().catch((error: unknown) => {
          if (!(error instanceof UnknownOutcomeError)) throw error;
          return null;
        }),
      );
      const { revision, version } = await reader.get("pairs/a");
      const all = Array.from({ length: version }, (_, i) => revision - version + 1 + i);
      for (const revisions of await Promise.all(following)) assert.deepEqual(revisions, all);
    }));

  test("a watch whose history was compacted fails, or lists the keys again if resync is enabled", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await store.put("old/gone", "1");
      const { revision } = await store.put("old/kept", "1");
      await store.delete("old/gone");
      const last = await store.put("old/kept", "2");
      await compact(cluster, last.revision);
      await assert.rejects(store.watch("old/", { from: revision + 1 }).next(), CompactedError);
      const [batch] = await firstOf(store.watch("old/", { from: revision + 1, resync: true }).batches(), 1);
      assert.equal(batch!.isResync, true);
      assert.deepEqual(
        batch!.map(({ key, value }) => [key, value]),
        [["old/kept", "2"]],
      );
    }));

  test("closed watches leave no watchers on the members, however they are closed", () =>
    clusters.with(async (cluster) => {
      const watchers = "etcd_debugging_mvcc_watcher_total";
      const untilWatchers = (count: number): Promise<boolean> =>
        until(`the members have ${count} watchers`, async () => (await metric(cluster, watchers)) === count);
      // The members may not have noticed yet that the client of the previous test is gone.
      await untilWatchers(0);
      const store = connect(endpointsOf(cluster));
      const controller = new AbortController();
      const left = store.watch("ends/");
      const closed = store.watch("ends/");
      const aborted = store.watch("ends/", { signal: controller.signal });
      const forgotten = store.watch("ends/");
      await Promise.all([left, closed, aborted, forgotten].map((watch) => watch.started()));
      await store.put("ends/a", "1");
      assert.equal(await metric(cluster, watchers), 4);
      for await (const _event of left) break;
      closed.close();
      controller.abort();
      await untilWatchers(1);
      await store.close();
      await untilWatchers(0);
      await forgotten.next();
      await assert.rejects(forgotten.next());
    }));

  test("a replica reflects writes, and stays fresh when there are none", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await using other = connect(endpointsOf(cluster));
      await store.put("flags/a", "on");
      await using flags = await store.replica("flags/", { checkEvery: 100 });
      assert.deepEqual([...flags], [["flags/a", "on"]]);
      await other.put("flags/b", "on");
      await other.delete("flags/a");
      await flags.sync();
      assert.deepEqual([...flags], [["flags/b", "on"]]);
      // Writes to other keys send the replica no events, but it must still learn that it is up to date.
      const { revision } = await other.put("elsewhere", "1");
      while (flags.revision < revision) await sleep(20);
      while (flags.staleness > 1000) await sleep(20);
    }));
});

async function firstOf<Item>(items: AsyncIterable<Item>, count: number): Promise<Item[]> {
  const first: Item[] = [];
  for await (const item of items) if (first.push(item) === count) break;
  return first;
}
