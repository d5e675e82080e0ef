/** Tests that the errors of double barriers and registrations tell the truth about what was written. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CodecError,
  ConflictError,
  connect,
  type Store,
  TimeoutError,
  UnavailableError,
  UnknownOutcomeError,
} from "@quorate/client";
import { type DoubleBarrier, doubleBarrier, joinGroup } from "@quorate/client/recipes";
import { until } from "@quorate/platform/testing";
import { beforeCalls, holdTimers, isConditional, withholdResponses } from "./intercepted-calls.ts";
import { endpointsOf, onBothStores } from "./test-clusters.ts";

/** These timeouts expire only when a test says so. */
const TIMEOUT_MS = 3_600_001;
const UNDO_MS = 3000;
const LIMITED = { timeout: TIMEOUT_MS };

interface Clients {
  /** The client whose calls time out. */
  readonly store: Store;
  readonly other: Store;
  expire(delayMs: number): Promise<void>;
}

onBothStores({ size: 1 }, (clusters) => {
  let testCount = 0;
  function testClients(claim: string, body: (clients: Clients) => Promise<void>): void {
    test(claim, () =>
      clusters.with(async (cluster) => {
        const options = { namespace: `test-${++testCount}/` };
        await using store = connect(endpointsOf(cluster), options);
        await using other = connect(endpointsOf(cluster), options);
        await body({ store, other, ...holdTimers(store, [TIMEOUT_MS, UNDO_MS]) });
      }),
    );
  }

  testClients("a process whose enter() times out is not counted, and may enter again", async (clients) => {
    const { store, other, expire } = clients;
    const round = doubleBarrier(store, "round", { count: 2, lease: await store.lease({ ttl: "1h" }) });
    const entering = assert.rejects(round.enter(LIMITED), TimeoutError);
    await untilCount(other, "round/", 1);
    await expire(TIMEOUT_MS);
    await entering;
    assert.equal(await other.count("round/"), 0);

    await Promise.all([round.enter(), doubleBarrier(other, "round", { count: 2 }).enter()]);
  });

  for (const position of ["first", "last"]) {
    testClients(`enter() succeeds if it times out as the ${position} of a full barrier`, async (clients) => {
      const { store, other, expire } = clients;
      const lease = await store.lease({ ttl: "1h" });
      const enterOther = (): Promise<void> => doubleBarrier(other, "round", { count: 2 }).enter();
      const earlier = position === "last" ? enterOther() : null;
      if (earlier !== null) await untilCount(other, "round/waiters", 1);

      const release = withholdResponses(store);
      const entering = doubleBarrier(store, "round", { count: 2, lease }).enter(LIMITED);
      await untilCount(other, "round/waiters", earlier === null ? 1 : 2);
      if (earlier === null) await enterOther();

      await expire(TIMEOUT_MS);
      release();
      await Promise.all([entering, earlier]);
    });
  }

  testClients("enter() has an unknown outcome if its withdrawal is not confirmed", async ({ store, other, expire }) => {
    const round = doubleBarrier(store, "round", { count: 2, lease: await store.lease({ ttl: "1h" }) });
    const release = withholdResponses(store);
    const entering = assert.rejects(round.enter(LIMITED), UnknownOutcomeError);
    await untilCount(other, "round/", 1);
    await expire(TIMEOUT_MS);
    await expire(UNDO_MS);
    await entering;

    release();
    await untilCount(other, "round/", 0);
  });

  testClients("a process that finds the barrier full leaves no key", async ({ store, other }) => {
    await doubleBarrier(other, "round", { count: 1 }).enter();
    await assert.rejects(doubleBarrier(store, "round", { count: 1 }).enter(), ConflictError);
    assert.equal(await other.count("round/waiters"), 1);
  });

  testClients("a process whose leave() times out holds nobody up, and may leave again", async (clients) => {
    const { other, expire } = clients;
    const { first, second } = await enterBoth(clients);
    const leaving = assert.rejects(second.leave(LIMITED), TimeoutError);
    await untilCount(other, "round/waiters", 1);
    await expire(TIMEOUT_MS);
    await leaving;

    await first.leave();
    await second.leave();
    assert.equal(await other.count("round/"), 0);
  });

  testClients("close() removes the key from a shared lease despite an outage", async ({ store, other }) => {
    const lease = await store.lease({ ttl: "1h" });
    const round = doubleBarrier(store, "round", { count: 1, lease });
    await round.enter();
    const registration = await joinGroup(store, "group", { lease });

    for (const recipe of [round, registration]) {
      using outage = beforeCalls(store, () => {
        outage[Symbol.dispose]();
        throw new UnavailableError("down", { code: "UNAVAILABLE", retryable: true });
      });
      await recipe.close();
    }
    assert.deepEqual([await other.count("round/waiters"), await other.count("group/")], [0, 0]);
  });

  testClients("a registration that times out is withdrawn, even if its response is lost", async (clients) => {
    const { store, other, expire } = clients;
    const lease = await store.lease({ ttl: "1h" });
    const { cluster } = store.core;
    const { call } = cluster;
    let isTimedOut = false;
    cluster.call = async (...args: Parameters<typeof call>): Promise<never> => {
      if (!isConditional(args[1] as object)) return (await call.apply(cluster, args)) as never;

      cluster.call = call;
      await call.apply(cluster, args);
      await until("the call has timed out", () => isTimedOut);
      throw new UnknownOutcomeError("lost", { code: "UNAVAILABLE" });
    };

    const joining = assert.rejects(joinGroup(store, "group", { lease, ...LIMITED }), TimeoutError);
    await untilCount(other, "group/", 1);
    await expire(TIMEOUT_MS);
    await joining;

    isTimedOut = true;
    await untilCount(other, "group/", 0);
  });

  testClients("a value that cannot be encoded leaves a registration as it was", async ({ store }) => {
    await using registration = await joinGroup<unknown>(store, "group", { id: "a", data: 1 });
    await assert.rejects(registration.update(2n), CodecError);
    await registration.list(true);
    assert.deepEqual([registration.signal.aborted, (await store.get("group/a")).value], [false, "1"]);
  });
});

/** Fills a barrier for two. `second` is on the client whose calls time out. */
async function enterBoth({ store, other }: Clients): Promise<{ first: DoubleBarrier; second: DoubleBarrier }> {
  const first = doubleBarrier(other, "round", { count: 2, ttl: "1h" });
  const entering = first.enter();
  await untilCount(other, "round/waiters", 1);

  const second = doubleBarrier(store, "round", { count: 2, ttl: "1h" });
  await Promise.all([entering, second.enter()]);
  return { first, second };
}

/** Resolves when `count` keys have the prefix. */
async function untilCount(store: Store, prefix: string, count: number): Promise<void> {
  for (;;) {
    const { length, readRevision } = await store.getAll(prefix);
    if (length === count) return;
    for await (const _ of store.watch(prefix, { from: readRevision + 1 })) break;
  }
}
