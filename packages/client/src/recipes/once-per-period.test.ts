import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeWaitQueue } from "../testing/fake-store.ts";
import { oncePer, periodAt } from "./once-per-period.ts";

const HOUR_MS = 3_600_000;

/** Returns the starts at which the work is due. `starts` are hours after the first. */
function dueAt(starts: readonly number[], periodHours = 24): number[] {
  let last: { readonly periodMs: number; readonly startedMs: number } | null = null;
  return starts.filter((hours) => {
    const startedMs = hours * HOUR_MS;
    const periodMs: number | null = last === null ? startedMs : periodAt(startedMs, last, periodHours * HOUR_MS);
    if (periodMs !== null) last = { periodMs, startedMs };
    return periodMs !== null;
  });
}

test("a nightly job runs exactly once each night, despite jitter in its start time", () => {
  const second = 1 / 3600;
  const nights: readonly (readonly [why: string, starts: readonly number[], skipped: readonly number[]])[] = [
    ["a little earlier each day", [0, 24 - 3 * second, 48 - 6 * second, 72 - 9 * second], []],
    ["now early, now late", [0.2, 24 - 0.2, 48.3, 72 - 0.3, 96], []],
    ["clocks that differ by minutes", [0, 0.05, 24 - 0.05, 24, 24.05], [0.05, 24, 24.05]],
    ["the hour that is left out in spring, and comes back in autumn", [0, 24, 47, 71, 96, 120], []],
    ["the same for periods that begin after a first run by hand", [2, 24, 48, 71, 95, 143, 168], []],
    ["after a night that was made up for in the morning", [0, 32, 48, 72], []],
    ["another hour", [0, 24, 24 + 20, 48 + 20, 72 + 20], [24 + 20]],
    ["after days in which all were off", [0, 100, 124, 148], []],
  ];
  for (const [why, starts, skipped] of nights) {
    assert.deepEqual(
      dueAt(starts),
      starts.filter((start) => !skipped.includes(start)),
      why,
    );
  }
});

test("a caller that polls constantly runs the work once per period", () => {
  const minutes = Array.from({ length: 100 * 60 }, (_, i) => i / 60);
  assert.equal(dueAt(minutes, 1).length, 101);
});

test("completed work is skipped, failed work is left to the next caller, and a failure to record it is reported", async () => {
  const waitQueue = new FakeWaitQueue();
  const [first, second, third] = [waitQueue.lease(1n), waitQueue.lease(2n), waitQueue.lease(3n)];
  const order: string[] = [];
  const run = (lease: typeof first, work: () => Promise<string>): Promise<unknown> =>
    oncePer(waitQueue.store, "nightly", "1d", work, { lease, value: `host ${lease.id}` });
  const failed = assert.rejects(
    run(first, async () => {
      order.push("fails");
      await waitQueue.settle(10);
      throw new Error("no disk");
    }),
    /no disk/,
  );
  await waitQueue.settle(5);
  const done = run(second, async () => {
    order.push("works");
    return "done";
  });
  const late = run(third, async () => assert.fail("it was done"));
  await failed;
  await waitQueue.settle(100);
  assert.deepEqual(await done, { wasDue: true, result: "done" });
  const { wasDue, last } = (await late) as { wasDue: boolean; last: { by: string; key: string } };
  assert.deepEqual([order, wasDue, last.by, last.key], [["fails", "works"], false, "host 2", "__nightly/last-run"]);
  assert.deepEqual(waitQueue.keys, ["__nightly/last-run"]);
  waitQueue.cluster.write({
    "__nightly/last-run": '{"period":"2999-01-01","started":"2999-01-01","ended":"2999-01-01"}',
  });
  await assert.rejects(
    run(first, async () => "done"),
    /A clock is wrong/,
  );
  waitQueue.cluster.write({ "__nightly/last-run": "mine" });
  await assert.rejects(
    run(first, async () => "done"),
    { name: "CodecError" },
  );
});

test("work that takes longer than its period is repeated once for all callers that waited", async () => {
  const waitQueue = new FakeWaitQueue();
  const done: bigint[] = [];
  let finish = (): void => {};
  const long = new Promise<void>((resolve) => {
    finish = resolve;
  });
  const runs: Promise<unknown>[] = [];
  for (const id of [1n, 2n, 3n, 4n]) {
    const work = async (): Promise<void> => {
      done.push(id);
      if (id === 1n) await long;
    };
    runs.push(oncePer(waitQueue.store, "nightly", "1m", work, { lease: waitQueue.lease(id, 1_000_000) }));
    await waitQueue.settle(20);
    waitQueue.platform.pass(60_000);
  }
  finish();
  await waitQueue.settle(300);
  await Promise.all(runs);
  assert.deepEqual(done, [1n, 2n]);
});

test("an invalid period, or one that looks like months, is rejected", async () => {
  for (const period of ["", "1M", "1w", "0", "-1d", 999]) {
    const { store } = new FakeWaitQueue();
    await assert.rejects(
      oncePer(store, "nightly", period, () => assert.fail("it ran")),
      RangeError,
    );
  }
});

test("callers in different namespaces share one record, within the name's first part", async () => {
  for (const [first, second] of [
    ["", "pay/"],
    ["pay/", ""],
    ["pay", "pay/"],
  ] as const) {
    const fake = new FakeWaitQueue();
    let leaseId = 0n;
    const isDue = async (namespace: string): Promise<boolean> => {
      const lease = fake.lease(++leaseId, 1_000_000);
      const name = "pay/nightly".slice(namespace.length);
      const running = oncePer(fake.store.namespace(namespace), name, "1m", () => {}, { lease });
      await fake.settle();
      return (await running).wasDue;
    };

    assert.deepEqual([await isDue(first), await isDue(second)], [true, false]);
    fake.platform.pass(60_000);
    assert.deepEqual([await isDue(second), await isDue(first)], [true, false]);
    assert.deepEqual(fake.keys, ["pay/__nightly/last-run"]);
  }
});
