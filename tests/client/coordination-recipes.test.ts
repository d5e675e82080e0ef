/**
 * Tests the coordination recipes (counters, barriers, groups, queues, service discovery and feature flags) on real
 * clusters.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect, json, put, type Store, UnavailableError, UnknownOutcomeError } from "@quorate/client";
import {
  barrier,
  counter,
  doubleBarrier,
  featureFlags,
  joinGroup,
  priorityQueue,
  type Queue,
  queue,
  registerService,
  watchGroup,
  watchService,
} from "@quorate/client/recipes";
import { type Cluster, LONG_RAFT_LOG } from "../harness/cluster.ts";
import { RunningCommand } from "../harness/processes.ts";
import { goClient, withoutGoClient } from "../harness/third-party-clients.ts";
import { endpointsOf, onBothStores } from "./test-clusters.ts";

/** Evaluated before any cluster starts, because it blocks this process. */
const MISSING = withoutGoClient();
const GO = MISSING === false ? goClient() : "";

onBothStores({ size: 3, flags: [LONG_RAFT_LOG] }, (clusters) => {
  test("an increment whose response is lost is counted once, whether or not it was applied", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await using other = connect(endpointsOf(cluster));
      const additions: readonly ((name: string) => Promise<unknown>)[] = [
        async () => {},
        // Another client adds before the retry: first with this release, then like an older one, which records the
        // addition elsewhere.
        (name) => counter(other, name).add(100),
        async (name) => {
          const sum = Number((await other.get(name)).value) + 100;
          await other
            .txn()
            .then(put(name, String(sum)), put(`${name}/last`, "somebody"))
            .commit();
        },
      ];
      for (const [i, add] of additions.entries()) {
        for (const isDone of [true, false]) {
          const name = `lost-${i}-${isDone}`;
          const mine = counter(store, name);
          assert.equal(await mine.add(5), 5);
          loseNextAnswer(store, isDone, () => add(name));
          const others = i > 0 ? 100 : 0;
          assert.equal(await mine.add(), isDone ? 6 : 6 + others);
          assert.equal(await mine.get(), 6 + others);
        }
      }
    }));

  test("a restored store that reuses revisions does not confuse a counter", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const visits = counter(store, "restored");
      assert.equal(await visits.add(50), 50);
      await store.put("restored", "45");
      const { revision } = await store.get("restored");
      const { cluster: members } = store.core;
      const call = members.call;
      members.call = (method, request, limits) => {
        members.call = call;
        const [condition] = (request as unknown as { compare: { modRevision: number }[] }).compare;
        condition!.modRevision = revision;
        return call.call(members, method, request, limits) as never;
      };
      assert.equal(await visits.add(), 46);
    }));

  test("a barrier, Go's or ours, blocks all waiters until it is released", { skip: MISSING }, () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const ours = barrier(store, "ours");
      await ours.hold();
      await assert.rejects(ours.hold(), { name: "ConflictError" });
      await assert.rejects(ours.wait({ timeout: 1_000 }), /"ours" is closed since revision \d+\. It has no lease/);
      const waiting = ours.wait();
      using waiter = go(cluster, "wait", "ours");
      using holder = go(cluster, "hold", "gos");
      await holder.untilLineStartsWith("held");
      const theirs = barrier(store, "gos").wait();
      assert.equal(await ours.release(), true);
      holder.write("release\n");
      await Promise.all([waiting, theirs, waiter.untilLineStartsWith("open")]);
      await ours.wait();
    }),
  );

  test("a double barrier blocks until all have entered, and again until all leave", { skip: MISSING }, () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const rounds = [1, 2].map(() => doubleBarrier(store, "round", { count: 3 }));
      let entered = 0;
      const entering = rounds.map((round) => round.enter().then(() => entered++));
      // The response to this read arrives after the responses to both earlier calls.
      await store.get("round");
      assert.equal(entered, 0);
      using third = go(cluster, "double", "round", "3");
      await Promise.all([...entering, third.untilLineStartsWith("entered")]);
      await assert.rejects(doubleBarrier(store, "round", { count: 3 }).enter(), { name: "ConflictError" });
      let left = 0;
      const leaving = rounds.map((round) => round.leave().then(() => left++));
      await store.get("round");
      assert.equal(left, 0);
      third.write("leave\n");
      await Promise.all([...leaving, third.untilLineStartsWith("left")]);
      for await (const page of store.list("round")) assert.deepEqual([...page], []);
    }),
  );

  test("a group member that was paused too long registers again", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await using workers = await watchGroup(store, "workers");
      const changes = workers.changes();
      using other = run(cluster, "join", "workers");
      // On a busy machine, a one-second lease may also expire without a pause.
      const until = async (isThere: boolean): Promise<void> => {
        while (workers.members.has("other") !== isThere) await changes.next();
      };
      await until(true);
      other.child.kill("SIGSTOP");
      await until(false);
      other.child.kill("SIGCONT");
      await until(true);
      assert.equal(workers.members.get("other"), other.child.pid);
    }));

  test("a registration that someone else deletes is recreated, but one that its owner closes is not", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await using cart = await watchService(store, "cart");
      const changes = cart.changes();
      let checkCount = 0;
      const check = (): boolean => ++checkCount > 0;
      await using me = await registerService(store, "cart", { address: "a:1", check, checkEvery: 1 });
      const until = async (isThere: boolean): Promise<void> => {
        while (cart.members.has("a:1") !== isThere) await changes.next();
      };
      await until(true);
      for (let i = 0; i < 2; i++) {
        const { createRevision } = await store.get("cart/a:1");
        await store.delete("cart/a:1");
        while ((await store.get("cart/a:1")).createRevision <= createRevision) await cart.sync();
      }
      await me.list(false);
      const before = checkCount;
      while (checkCount < before + 3) await cart.sync();
      assert.equal((await store.get("cart/a:1")).revision, 0);
      await me.list(true);
      await until(true);
    }));

  test("a queue item goes to another consumer when the first is paused too long, and the first cannot complete it", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await using jobs = queue(store, "jobs");
      await jobs.add("once");
      using paused = run(cluster, "consume", "jobs");
      await paused.untilLineStartsWith("took once");
      paused.child.kill("SIGSTOP");
      const item = await jobs.take();
      assert.equal(item.value, "once");
      paused.child.kill("SIGCONT");
      paused.write("go on\n");
      await paused.untilLineStartsWith("refused LeaseLostError");
      await item.done();
    }));

  test("an item is taken and completed once, even if both responses are lost", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await using jobs = queue(store, "unanswered");
      for (const isDone of [true, false]) {
        await jobs.add("job");
        loseNextAnswer(store, isDone);
        const item = await jobs.take();
        loseNextAnswer(store, isDone);
        await item.done();
      }
      await assert.rejects(jobs.take({ timeout: 100 }), { name: "TimeoutError" });
      for await (const page of store.list("__unanswered/taken/")) assert.deepEqual([...page], []);
    }));

  test("an item is requeued when its loop throws, and when it is closed while the store is unreachable", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await using other = connect(endpointsOf(cluster));
      await using jobs = queue(store, "given-back", { ttl: "10m" });
      await using others = queue(other, "given-back");
      await jobs.add("job");
      const failing = async (): Promise<void> => {
        for await (const job of jobs.items()) throw new Error(`the ${job.value} fails`);
      };
      await assert.rejects(failing, /the job fails/);
      const item = await jobs.take();
      const comeBack = goAway(store);
      await assert.rejects(item.close({ timeout: 1 }), { name: "UnknownOutcomeError" });
      await assert.rejects(item.done(), { name: "LeaseLostError" });
      comeBack();
      assert.equal(await nextValue(others), "job");
    }));

  test("Go's consumers take what we add to a queue, and ours what Go adds", { skip: MISSING }, () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await using plain = queue(store, "shared");
      await using urgent = priorityQueue(store, "urgent");
      using producer = go(cluster, "enqueue", "shared", "a", "b");
      await producer.untilLineStartsWith("enqueued");
      const values: string[] = [];
      for (const from of [plain, plain]) values.push(await nextValue(from));
      assert.deepEqual(values, ["a", "b"]);
      await plain.add("c");
      await plain.add("d");
      using consumer = go(cluster, "dequeue", "shared", "2");
      await consumer.untilLineStartsWith("item d");
      assert.deepEqual(consumer.printed, ["item c", "item d"]);

      await urgent.add("ours, later", { priority: 7 });
      await urgent.add("ours", { priority: 3 });
      // Go derives its next name from that of a requeued item.
      await (await urgent.take()).close();
      for (const [priority, value] of Object.entries({ 3: "Go's", 1: "Go's first" })) {
        using other = go(cluster, "prioritize", "urgent", priority, value);
        await other.untilLineStartsWith("enqueued");
      }
      assert.equal(await nextValue(urgent), "Go's first");
      using last = go(cluster, "dequeue-first", "urgent", "3");
      await last.untilLineStartsWith("item ours, later");
      assert.deepEqual(last.printed, ["item ours", "item Go's", "item ours, later"]);
    }),
  );

  test("a service is found by Go's resolver, and Go's by ours", { skip: MISSING }, () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await using checkout = await watchService(store, "checkout");
      const changes = checkout.changes();
      await changes.next();
      using resolver = go(cluster, "resolve", "checkout");
      await resolver.untilLineStartsWith("watching");
      let isHealthy = true;
      const me = await registerService(store, "checkout", {
        address: "10.0.0.7:8080",
        metadata: "ours",
        check: () => isHealthy,
        checkEvery: 10,
      });
      assert.equal(
        await resolver.untilLineStartsWith("instance"),
        "instance checkout/10.0.0.7:8080 10.0.0.7:8080 ours",
      );
      await changes.next();
      using other = go(cluster, "endpoint", "checkout", "go-1", "10.0.0.8:8080");
      const { members } = (await changes.next()).value!;
      assert.deepEqual(members.get("go-1"), { address: "10.0.0.8:8080", metadata: "go" });
      isHealthy = false;
      assert.equal(await resolver.untilLineStartsWith("gone"), "gone checkout/10.0.0.7:8080");
      assert.deepEqual((await changes.next()).value!.left, [me.id]);
      isHealthy = true;
      assert.deepEqual((await changes.next()).value!.joined, [me.id]);
      other.write("delete it\n");
      assert.deepEqual((await changes.next()).value!.left, ["go-1"]);
      await me.close();
      assert.deepEqual((await changes.next()).value!.left, [me.id]);
    }),
  );

  test("feature flags start with their defaults, then follow the store, and keep their users when a rollout grows", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      const defaults = { darkMode: false, limit: 10, theme: "light" };
      await using operator = featureFlags(store, "flags", defaults);
      await operator.set("darkMode", true);
      await operator.set("theme", { value: "dark", percent: 50 });
      await store.put("flags/limit", "a typing error");
      await using flags = featureFlags(store, "flags", defaults);
      assert.deepEqual([flags.get("darkMode"), flags.revision], [false, 0]);
      await flags.reach();
      const users = Array.from({ length: 1000 }, (_, i) => `user-${i}`);
      assert.deepEqual([flags.get("darkMode"), flags.get("limit")], [true, 10]);
      const dark = users.filter((user) => flags.get("theme", user) === "dark");
      assert(dark.length > 400 && dark.length < 600, `${dark.length} of 1000`);

      const { revision } = await store.put("flags/limit", "20");
      await flags.reach(revision);
      assert.equal(flags.get("limit"), 20);
      await operator.set("theme", { value: "dark", percent: 70 });
      await flags.reach();
      assert(dark.every((user) => flags.get("theme", user) === "dark"));
    }));

  // The tests in this file expect a response to every write, which a follower that needs a snapshot cannot give.
  test("a follower that misses a burst of additions to a queue catches up without a snapshot", () =>
    clusters.with(async (cluster) => {
      const follower = await cluster.follower();
      await follower.end("SIGKILL");
      await using store = connect((await cluster.leader()).clientUrl);
      await using burst = queue(store, "burst");
      await Promise.all(Array.from({ length: 300 }, () => burst.add("job")));
      await follower.start();
      await cluster.untilHealthy();
      assert.doesNotMatch(follower.log, /applied snapshot/);
    }));

  // This test comes last, because any later test would need the leader restarted.
  test("when the leader is killed, every operation counts once and no group member is dropped", () =>
    clusters.with(async (cluster) => {
      const stores = [1, 2, 3].map(() => connect(endpointsOf(cluster)));
      const [first] = stores as [Store];
      const me = await joinGroup(first, "steady", { data: { capacity: 4 } });
      await using group = await watchGroup(first, "steady");
      const changes = group.changes();
      assert.deepEqual([...(await changes.next()).value!.members], [[me.id, { capacity: 4 }]]);
      const queues = stores.map((store) => queue(store, "numbers", { codec: json<number>() }));
      await Promise.all(Array.from({ length: 60 }, (_, i) => queues[0]!.add(i + 1)));
      const rounds = stores.map((store) => doubleBarrier(store, "steady-round", { count: 3 }));
      const entering = rounds.slice(1).map((round) => round.enter());

      const tickets: number[] = [];
      const adding = stores.map(async (store) => {
        const mine = counter(store, "tickets");
        for (let i = 0; i < 20; i++) tickets.push(...(await Promise.all([mine.add(), mine.add(), mine.add()])));
      });
      const done: number[] = [];
      const consuming = queues.map(async (numbers) => {
        for await (const item of numbers.items()) {
          await item.done();
          done.push(item.value);
          if (done.length === 20) await (await cluster.leader()).end("SIGKILL");
          if (done.length === 60) await Promise.all(queues.map((other) => other.close()));
        }
      });
      await Promise.all([...adding, ...consuming, ...entering, rounds[0]!.enter()]);
      await Promise.all(rounds.map((round) => round.leave()));
      assert.deepEqual(sorted(tickets), numbersTo(180));
      assert.deepEqual(sorted(done), numbersTo(60));

      await me.update({ capacity: 2 });
      const { joined, updated, left } = (await changes.next()).value!;
      assert.deepEqual([joined, updated, left], [[], [me.id], []]);
      await me.close();
      assert.deepEqual((await changes.next()).value!.left, [me.id]);
      await Promise.all(stores.map((store) => store.close()));
    }));
});

function sorted(numbers: readonly number[]): number[] {
  return numbers.toSorted((a, b) => a - b);
}

function numbersTo(last: number): number[] {
  return Array.from({ length: last }, (_, i) => i + 1);
}

async function nextValue(from: Queue<string>): Promise<string> {
  const item = await from.take();
  await item.done();
  return item.value;
}

/** Starts a command of tests/go, which is killed when its `using` block exits. */
function go(cluster: Cluster, command: string, ...args: string[]): RunningCommand {
  return new RunningCommand(GO, [command, endpointsOf(cluster).join(","), ...args]);
}

/** Starts a command of recipe-process.ts, which is killed when its `using` block exits. */
function run(cluster: Cluster, command: string, name: string): RunningCommand {
  const program = join(import.meta.dirname, "recipe-process.ts");
  return new RunningCommand(process.execPath, [program, command, endpointsOf(cluster).join(","), name]);
}

/** Calls of `store` find no member until the returned function is called. */
function goAway(store: Store): () => void {
  const { cluster } = store.core;
  const call = cluster.call;
  cluster.call = () => Promise.reject(new UnavailableError("no member", { code: "UNAVAILABLE", retryable: true }));
  return () => {
    cluster.call = call;
  };
}

/** Makes the next transaction of `store` fail with UnknownOutcomeError. `isDone` says whether it is applied. */
function loseNextAnswer(store: Store, isDone: boolean, then: () => Promise<unknown> = async () => {}): void {
  const { cluster } = store.core;
  const call = cluster.call;
  cluster.call = async (...args: Parameters<typeof call>): Promise<never> => {
    if (!args[0].path.endsWith("/Txn")) return (await call.apply(cluster, args)) as never;
    cluster.call = call;
    if (isDone) await call.apply(cluster, args);
    await then();
    throw new UnknownOutcomeError("the answer was lost", { code: "UNAVAILABLE" });
  };
}
