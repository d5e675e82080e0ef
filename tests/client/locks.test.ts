/**
 * Tests locks and elections on real clusters with failing members and holders, and their interoperability with etcd's
 * Go client.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect, put, type Store, UnknownOutcomeError } from "@quorate/client";
import {
  acquire,
  election,
  lock,
  type Permit,
  readLock,
  tryLock,
  whileLeader,
  writeLock,
} from "@quorate/client/recipes";
import type { Cluster } from "../harness/cluster.ts";
import { NODE, RunningCommand } from "../harness/processes.ts";
import { goClient, withoutGoClient } from "../harness/third-party-clients.ts";
import { endpointsOf, onBothStores } from "./test-clusters.ts";

/** Evaluated before any cluster starts, because it blocks this process. */
const MISSING = withoutGoClient();
const GO = MISSING === false ? goClient() : "";
const beside = { skip: MISSING };

onBothStores({ size: 3 }, (clusters) => {
  test("a holder that resumes after its lease expired knows that the lock is lost, and the store rejects its token", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      using holder = new RunningCommand(NODE, [
        join(import.meta.dirname, "lock-holder-process.ts"),
        endpointsOf(cluster).join(","),
        "paused",
      ]);
      const token = Number((await holder.untilLineStartsWith("holds")).split(" ")[1]);
      holder.child.kill("SIGSTOP");
      // The holder reads this line as soon as it resumes.
      holder.write("who holds the lock?\n");
      await using mine = await lock(store, "paused");
      assert.ok(mine.token > token);
      const written = await store.txn().if(mine.held).then(put("guarded", "mine")).commit();
      assert.equal(written.succeeded, true);
      holder.child.kill("SIGCONT");
      await holder.untilLineStartsWith("refused");
      assert.deepEqual(holder.printed.slice(1), ["lost", "refused"]);
      assert.equal((await store.get("guarded")).value, "mine");
    }));

  test("a lock stays with its holder when the leader is killed, and later passes to the waiter", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const first = await lock(store, "kept", { ttl: "5s" });
      const second = lock(store, "kept", { ttl: "5s" });
      await untilWaiting(store, "kept/", 2);
      const third = lock(store, "kept", { ttl: "5s" });
      await (await cluster.leader()).end("SIGKILL");
      await cluster.leader();
      assert.equal(await tryLock(store, "kept"), undefined);
      assert.equal(first.signal.aborted, false);
      await first.close();
      const next = await second;
      assert.ok(next.token > first.token);
      await next.close();
      await (await third).close();
    }));

  test("the next leader reruns the leader's task when leadership is revoked", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const tokens: number[] = [];
      const result = await whileLeader(store, "work", async (leadership) => {
        tokens.push(leadership.token);
        if (tokens.length === 2) return "done";
        const lost = new Promise((resolve) => leadership.signal.addEventListener("abort", resolve));
        await store.delete(leadership.key);
        await lost;
        return "interrupted";
      });
      assert.equal(result, "done");
      assert.ok(tokens[1]! > tokens[0]!);
    }));

  test("a waiter that gives up leaves no key, and the queue order is kept", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const first = await lock(store, "line");
      const enough = new AbortController();
      const second = lock(store, "line", { signal: enough.signal });
      await untilWaiting(store, "line/", 2);
      const third = lock(store, "line");
      await untilWaiting(store, "line/", 3);
      enough.abort(new Error("enough"));
      await assert.rejects(second, /enough/);
      await untilWaiting(store, "line/", 2);
      await assert.rejects(lock(store, "line", { timeout: 1 }), { name: "TimeoutError" });
      assert.equal(await tryLock(store, "line"), undefined);
      await first.close();
      await (await third).close();
      await untilWaiting(store, "line/", 0);
    }));

  test("waiters that share a lease take turns, and stop waiting when the lease is gone", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const lease = await store.lease({ ttl: "10s" });
      const first = await lock(store, "together", { lease });
      const second = lock(store, "together", { lease });
      await untilWaiting(store, "together/", 2);
      await first.close();
      const held = await second;
      const third = lock(store, "together", { lease });
      await untilWaiting(store, "together/", 2);
      await Promise.all([lease.close(), assert.rejects(third, { name: "ClosedError" })]);
      assert.equal(held.state, "lost");
    }));

  test("a lock is acquired once even if the response was lost, and not again by a delayed attempt", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await using lease = await store.lease({ ttl: "10s" });
      const attempt = loseNextAnswer(store);
      const held = await lock(store, "once", { lease });
      assert.equal(await tryLock(store, "once"), undefined);
      await held.close();
      await attempt.again();
      await (await lock(store, "once")).close();
    }));

  test("a semaphore admits as many holders as it has permits, in arrival order", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const order: number[] = [];
      const taken: Promise<Permit>[] = [];
      for (let i = 0; i < 6; i++) {
        taken.push(acquire(store, "permits", { permits: 2 }));
        taken[i]!.then(() => order.push(i));
        await untilWaiting(store, "permits/", i + 1);
      }
      await Promise.all(taken.slice(0, 2));
      assert.equal(order.length, 2);
      for (const [i, permit] of taken.entries()) {
        await (await permit).close();
        // Two waiters that are admitted together may be notified in either order.
        await taken[i + 2];
        assert.equal(order.length, Math.min(i + 3, taken.length));
      }
      assert.deepEqual(order.slice(2), [2, 3, 4, 5]);
    }));

  test("Go's Mutex and ours wait for each other", beside, () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const ours = await lock(store, "shared");
      using go = goProgram(cluster, "lock", "shared");
      await untilWaiting(store, "shared/", 2);
      assert.deepEqual(go.printed, []);
      await ours.close();
      await go.untilLineStartsWith("locked");
      const waiting = lock(store, "shared");
      await untilWaiting(store, "shared/", 2);
      assert.equal(await tryLock(store, "shared"), undefined);
      go.write("unlock\n");
      await (await waiting).close();
      await go.untilLineStartsWith("unlocked");
    }),
  );

  test("Go's Election and ours follow each other, and observers see both", beside, () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const primary = election(store, "primary");
      const ours = await primary.campaign("ours");
      const seen = primary.observe();
      assert.equal((await seen.next()).value!.value, "ours");
      using go = goProgram(cluster, "elect", "primary", "go's");
      await untilWaiting(store, "primary/", 2);
      await ours.proclaim("ours again");
      assert.equal((await seen.next()).value!.value, "ours again");
      await ours.resign();
      await go.untilLineStartsWith("elected");
      const leader = (await seen.next()).value!;
      assert.equal(leader.value, "go's");
      assert.ok(leader.token > ours.token);
      const next = primary.campaign("ours at last");
      await untilWaiting(store, "primary/", 2);
      go.write("go's news\n");
      assert.equal((await seen.next()).value!.value, "go's news");
      go.write("\n");
      assert.equal((await seen.next()).value!.value, "ours at last");
      await (await next).resign();
      await seen.return();
    }),
  );

  test("Go's RWMutex and our read-write lock admit readers together and writers exclusively", beside, () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const reader = await readLock(store, "book");
      using goReader = goProgram(cluster, "read-lock", "book");
      await goReader.untilLineStartsWith("locked");
      using goWriter = goProgram(cluster, "write-lock", "book");
      await untilWaiting(store, "book/", 3);
      const late = readLock(store, "book");
      await untilWaiting(store, "book/", 4);
      await reader.close();
      assert.deepEqual(goWriter.printed, []);
      goReader.write("unlock\n");
      await goWriter.untilLineStartsWith("locked");
      const writer = writeLock(store, "book");
      await untilWaiting(store, "book/", 3);
      goWriter.write("unlock\n");
      await (await late).close();
      await (await writer).close();
    }),
  );
});

/** Waits until `count` keys are queued under `prefix`. */
async function untilWaiting(store: Store, prefix: string, count: number): Promise<void> {
  await using watch = store.watch(prefix, { from: 1 });
  const keys = new Set<string>();
  for await (const { type, key } of watch) {
    if (type === "put") keys.add(key);
    else keys.delete(key);
    if (keys.size !== count) continue;
    // The watch's first events are historical.
    let present = 0;
    for await (const page of store.list(prefix)) present += page.length;
    if (present === count) return;
  }
}

/**
 * Makes the next transaction of `store` apply but fail with UnknownOutcomeError. `again` replays it, like a member that
 * delayed the request.
 */
function loseNextAnswer(store: Store): { again(): Promise<unknown> } {
  const { cluster } = store.core;
  const call = cluster.call.bind(cluster) as (...args: unknown[]) => Promise<unknown>;
  let again = (): Promise<unknown> => Promise.reject(new Error("there was no transaction"));
  cluster.call = async (...args: unknown[]): Promise<never> => {
    if ((args[0] as { path: string }).path !== "/etcdserverpb.KV/Txn") return call(...args) as Promise<never>;
    cluster.call = call as never;
    again = () => call(...args.slice(0, 2));
    await again();
    throw new UnknownOutcomeError("the answer was lost", { code: "UNAVAILABLE" });
  };
  return { again: () => again() };
}

/** Starts a command of tests/go, which is killed when its `using` block exits. */
function goProgram(cluster: Cluster, command: string, ...args: string[]): RunningCommand {
  return new RunningCommand(GO, [command, endpointsOf(cluster).join(","), ...args]);
}
