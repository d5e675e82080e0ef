/** Tests what queues do with failing items and foreign keys, and what the recipes' timeouts say about a write. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import {
  AccessError,
  ClosedError,
  connect,
  NoSpaceError,
  put,
  type Store,
  TimeoutError,
  UnknownOutcomeError,
} from "@quorate/client";
import {
  counter,
  type DeadLetter,
  election,
  joinGroup,
  priorityQueue,
  type Queue,
  queue,
} from "@quorate/client/recipes";
import { beforeCalls, isConditional, withholdResponses } from "./intercepted-calls.ts";
import { endpointsOf, onBothStores } from "./test-clusters.ts";

onBothStores({ size: 1 }, (clusters) => {
  let testCount = 0;
  function testStore(claim: string, body: (store: Store) => Promise<void>): void {
    test(claim, () =>
      clusters.with(async (cluster) => {
        await using store = connect(endpointsOf(cluster));
        await body(store.namespace(`test-${++testCount}/`));
      }),
    );
  }

  for (const open of [queue, priorityQueue]) {
    testStore(
      `${open.name}: an item that fails twice pauses, and returns although its consumer is gone`,
      async (store) => {
        await using first = open(store, "jobs");
        await first.add("bad");
        await (await first.take()).close();
        const second = await first.take();
        const failedMs = performance.now();
        await second.close();
        await first.close();

        await using jobs = open(store, "jobs");
        const third = await jobs.take();
        assert.ok(performance.now() - failedMs >= 1000);
        assert.deepEqual([third.value, third.attempts], ["bad", 3]);
        await third.done();
        assert.equal(await store.count({ from: "__jobs/held/", to: "__jobs/taken0" }), 0);
      },
    );

    testStore(`${open.name}: crashes count toward the limit, and a dead letter is retried once`, async (store) => {
      const options = { maxAttempts: 2, backoff: 0 };
      await using jobs = open(store, "jobs", options);
      await jobs.add("bad");
      await (await jobs.take()).close();

      const lease = await store.lease({ ttl: "1m" });
      await using crashing = open(store, "jobs", { ...options, lease });
      const { token } = await crashing.take();
      await lease.close();
      for await (const _ of store.watch("__jobs/held/dead/", { from: token })) break;

      const [letter, ...others] = await deadLettersOf(jobs);
      assert.deepEqual([letter!.value, letter!.attempts, others, await jobs.size()], ["bad", 2, [], 0]);
      const retried = await Promise.all([jobs.retry(letter!.id), jobs.retry(letter!.id)]);
      assert.deepEqual(retried.sort(), [false, true]);
      assert.equal((await jobs.take()).attempts, 1);
      assert.equal(await jobs.size(), 1);
    });

    testStore(`${open.name}: more than a page of candidates are neither delivered nor counted`, async (store) => {
      // Only a candidate whose random name begins with a digit lies among the items.
      let lease = await store.lease({ ttl: "1m" });
      while (!/^[1-7]/.test(lease.id.toString(16))) lease = await store.lease({ ttl: "1m" });
      const leadership = await election(store, "jobs", { lease }).campaign("leader");
      const waiters = Array.from({ length: 110 }, (_, i) => put(`${leadership.key}-${i + 2}`, "", { lease }));
      await store
        .txn()
        .then(...waiters)
        .commit();
      await store.put("jobs/8", "a leased item", { lease });

      await using jobs = open(store, "jobs");
      assert.equal(await jobs.size(), 1);
      assert.deepEqual(await finish(jobs, 1), ["a leased item"]);

      await leadership.proclaim("still the leader");
      await store.put("jobs/9", "later");
      assert.deepEqual(await finish(jobs, 1), ["later"]);
      assert.equal(await store.count("jobs/"), 111);
    });

    testStore(`${open.name}: more than a page of items with one create revision are all delivered`, async (store) => {
      await using jobs = open(store, "jobs");
      const names = Array.from({ length: 110 }, (_, i) => String(1000 + i));
      for (const source of ["the first read", "the watch"]) {
        await store
          .txn()
          .then(...names.map((name) => put(`jobs/${name}`, name)))
          .commit();
        assert.deepEqual((await finish(jobs, names.length)).sort(), names, source);
      }
    });
  }

  testStore("an item in its backoff is counted, and holds up no other", async (store) => {
    await using jobs = priorityQueue(store, "jobs", { backoff: "1h" });
    await jobs.add("bad");
    await jobs.add("good", { priority: 9 });
    await (await jobs.take()).close();
    assert.deepEqual(await finish(jobs, 1), ["good"]);
    assert.equal(await jobs.size(), 1);
  });

  testStore("failing items take turns with lower priorities, even without a backoff", async (store) => {
    await using jobs = priorityQueue(store, "jobs", { backoff: 0 });
    for (const name of [1, 2]) await store.put(`jobs/00000/${name}~5~${"0".repeat(24)}`, "bad");
    await jobs.add("good", { priority: 9 });
    await (await jobs.take()).close();
    assert.deepEqual(await finish(jobs, 1), ["good"]);
  });

  testStore("no item is lost when a producer reuses the name of a taken one, as Go's does", async (store) => {
    await using jobs = priorityQueue(store, "jobs");
    const key = store.key("jobs/00000/0000000000000000");
    await key.create("a");
    const first = await jobs.take();
    await key.create("b");
    const second = await jobs.take();
    await key.create("c");
    await Promise.all([first.close(), second.close()]);
    assert.deepEqual((await finish(jobs, 3)).sort(), ["a", "b", "c"]);
  });

  testStore("a FIFO queue delivers retried items in their order", async (store) => {
    await using jobs = queue(store, "jobs");
    for (const name of ["1", "2"]) await store.put(`jobs/${name}~5~${"0".repeat(24)}`, name);
    await jobs.add("3");
    assert.deepEqual(await finish(jobs, 3), ["1", "2", "3"]);
  });

  testStore("a pause lasts at most 5 s, or 5 min if the program sets a backoff", async (store) => {
    const ttls: unknown[] = [];
    for (const options of [{}, { backoff: 1000 }]) {
      await using jobs = queue(store, "jobs", options);
      await store.put(`jobs/1~20~${"0".repeat(24)}`, "bad");
      const job = await jobs.take();
      using _ = beforeCalls(store, (request) => {
        if ("TTL" in request) ttls.push(request.TTL);
      });
      await job.close();
    }
    assert.deepEqual(ttls, [5, 300]);
  });

  testStore("closing a queue during a claim costs the item no attempt", async (store) => {
    await using jobs = queue(store, "jobs", { maxAttempts: 1 });
    await jobs.add("unseen");
    let closing: Promise<void> | undefined;
    using _ = beforeCalls(store, async (request) => {
      if (!isConditional(request)) return;
      // A slow return of the item must not be overtaken by the end of the lease.
      if (closing !== undefined) await setTimeout(100);
      closing ??= jobs.close();
    });

    await assert.rejects(jobs.take(), ClosedError);
    await closing;
    assert.equal(await store.count("jobs/"), 1);

    await using next = queue(store, "jobs");
    assert.equal((await next.take()).attempts, 1);
  });

  testStore("workers that shut down during a job cost it no attempt, and stop before it moves", async (store) => {
    const options = { maxAttempts: 1 };
    await queue(store, "jobs").add("sound");
    for (let worker = 0; worker < 3; worker++) {
      const jobs = queue(store, "jobs", options);
      for await (const job of jobs.items()) {
        assert.equal(job.attempts, 1);
        const stopped = once(job.signal, "abort");
        void jobs.close();
        await stopped;
        if (worker === 1) await job.close();
        if (worker === 2) break;
      }
      assert.deepEqual([await store.count("jobs/"), await deadLettersOf(jobs)], [1, []]);
    }
  });

  testStore("neither does giveBack, the abort of a loop, or closing an item after its queue", async (store) => {
    await using lease = await store.lease({ ttl: "1m" });
    await using jobs = queue(store, "jobs", { maxAttempts: 1, lease });
    await jobs.add("sound");
    await (await jobs.take()).giveBack();

    const shutdown = new AbortController();
    for await (const _ of jobs.items({ signal: shutdown.signal })) {
      shutdown.abort();
      break;
    }

    const job = await jobs.take();
    await jobs.close();
    await job.close();
    assert.deepEqual([job.attempts, await store.count("jobs/"), await deadLettersOf(jobs)], [1, 1, []]);
  });

  testStore("a queue counts, redelivers and retries the items that were taken in a namespace", async (store) => {
    await using jobs = queue(store, "pay/jobs", { maxAttempts: 2 });
    const lease = await store.lease({ ttl: "1m" });
    await using inner = queue(store.namespace("pay/"), "jobs", { lease });
    await jobs.add("job");
    await inner.take();
    assert.equal(await jobs.size(), 1);

    await inner.close();
    await lease.close();
    await (await jobs.take()).close();
    const [letter] = await deadLettersOf(inner);
    assert.equal(await inner.retry(letter!.id), true);
    assert.deepEqual(await finish(jobs, 1), ["job"]);
  });

  test("an item that is closed in a full store is released, and returns when there is space", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await using jobs = queue(store, "full", { ttl: "1h" });
      await jobs.add("job");
      const job = await jobs.take();

      const alarm = async (action: string): Promise<void> => {
        const id = await cluster.members[0]!.id();
        const body = JSON.stringify({ action, memberID: String(id), alarm: "NOSPACE" });
        const response = await fetch(`${endpointsOf(cluster)[0]}/v3/maintenance/alarm`, { method: "POST", body });
        assert.equal(response.status, 200, await response.text());
      };
      await alarm("ACTIVATE");
      try {
        await assert.rejects(jobs.add("more"), NoSpaceError);
        await job.close();
        assert.equal(await store.count("__full/held/"), 0);
      } finally {
        await alarm("DEACTIVATE");
      }

      await using next = queue(store, "full");
      const again = await next.take();
      assert.deepEqual([again.value, again.attempts], ["job", 2]);
    }));

  testStore("an item whose release is refused can still be closed or finished", async (store) => {
    await using jobs = queue(store, "jobs");
    for (const value of ["closed", "finished"]) await jobs.add(value);
    const closed = await jobs.take();
    const finished = await jobs.take();
    {
      using _ = beforeCalls(store, (request) => {
        if (isConditional(request)) throw new AccessError("denied", { code: "PERMISSION_DENIED" });
      });
      for (const job of [closed, finished]) await assert.rejects(job.close(), AccessError);
    }

    await closed.close();
    await finished.done();
    assert.deepEqual(await finish(jobs, 1), ["closed"]);
    assert.equal(await jobs.size(), 0);
  });

  testStore("a discarded dead letter is gone", async (store) => {
    await using jobs = queue(store, "jobs", { maxAttempts: 1 });
    await jobs.add("bad");
    await (await jobs.take()).close();
    const [letter] = await deadLettersOf(jobs);
    assert.equal(await jobs.discard(letter!.id), true);
    assert.equal(await jobs.retry(letter!.id), false);
  });

  testStore("an invalid limit or backoff is refused", async (store) => {
    assert.throws(() => queue(store, "jobs", { maxAttempts: 0 }), /maxAttempts is 0/);
    assert.throws(() => queue(store, "jobs", { backoff: -1 }), /backoff is -1/);
  });

  testStore("a write that times out after it was sent has an unknown outcome", async (store) => {
    await using jobs = queue(store, "jobs");
    await jobs.add("job");
    const job = await jobs.take();
    await using registration = await joinGroup(store, "group", { data: 1 });
    const tickets = counter(store, "tickets");

    const release = withholdResponses(store);
    const options = { timeout: 20 };
    try {
      await assert.rejects(job.done(options), UnknownOutcomeError);
      await assert.rejects(registration.update(2, options), UnknownOutcomeError);
      await assert.rejects(tickets.add(1, options), UnknownOutcomeError);
      // This addition waits for the previous one, and is never sent.
      await assert.rejects(tickets.add(10, options), TimeoutError);
    } finally {
      release();
    }

    assert.equal(await tickets.add(100), 101);
    await job.done();
    assert.equal(await jobs.size(), 0);
  });

  testStore("a proclamation that times out has an unknown outcome", async (store) => {
    await using leadership = await election(store, "chief").campaign("a");
    const { cluster } = store.core;
    const { call } = cluster;
    cluster.call = async () => {
      cluster.call = call;
      throw new TimeoutError("late", { code: "DEADLINE_EXCEEDED", retryable: true });
    };
    await assert.rejects(leadership.proclaim("b"), UnknownOutcomeError);
  });
});

/** Takes and acknowledges `count` items, and returns their values. */
async function finish(jobs: Queue<string>, count: number): Promise<string[]> {
  const values: string[] = [];
  while (values.length < count) {
    const job = await jobs.take();
    await job.done();
    values.push(job.value);
  }
  return values;
}

async function deadLettersOf(jobs: Queue<string>): Promise<DeadLetter<string>[]> {
  const letters: DeadLetter<string>[] = [];
  for await (const letter of jobs.deadLetters()) letters.push(letter);
  return letters;
}
