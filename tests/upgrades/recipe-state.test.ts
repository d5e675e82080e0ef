/** The client of release 1.3.0 keeps a recipe's state outside its team's prefix. Its programs run beside today's. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import * as client from "@quorate/client";
import * as recipes from "@quorate/client/recipes";
import { addUsers } from "../client/team-users.ts";
import { ServerProcess } from "../harness/processes.ts";
import { extract, linkModules, withoutReleases } from "./release-builder.ts";

const RELEASE = "067a5df9c";

describe("recipes beside those of 1.3.0", { skip: withoutReleases(RELEASE) }, async () => {
  if (withoutReleases(RELEASE)) return;
  const directory = mkdtempSync(join(tmpdir(), "quorate-old-client-"));
  after(() => rmSync(directory, { recursive: true }));
  extract(RELEASE, ["packages"], directory);
  linkModules(directory);
  const oldClient: typeof client = await import(join(directory, "packages/client/src/index.ts"));
  const old: typeof recipes = await import(join(directory, "packages/client/src/recipes/index.ts"));

  const server = await ServerProcess.quorate();
  await addUsers(server.endpoint, { pay: ["pay/", "__pay/"] });
  const login = { user: "pay", password: "secret" };
  const [oldStore, store] = [oldClient.connect(server.endpoint, login), client.connect(server.endpoint, login)];
  after(async () => {
    await Promise.all([oldStore.close(), store.close()]);
    await server.dispose();
  });

  test("a period in which either has run the job is done for the other", async () => {
    const isDueForOld = async () => (await old.oncePer(oldStore, "pay/nightly", "1d", () => {})).wasDue;
    const isDue = async () => (await recipes.oncePer(store, "pay/nightly", "1d", () => {})).wasDue;
    const turnBackADay = async (key: string): Promise<void> => {
      const time = new Date(Date.now() - 86_400_000).toISOString();
      await store.put(key, JSON.stringify({ period: time, started: time, ended: time, by: "" }));
    };
    assert.deepEqual([await isDueForOld(), await isDue()], [true, false]);

    await turnBackADay("__pay/nightly/last-run");
    assert.deepEqual([await isDue(), await isDueForOld()], [true, false]);

    for (const key of ["__pay/nightly/last-run", "pay/__nightly/last-run"]) await turnBackADay(key);
    assert.deepEqual([await isDueForOld(), await isDue()], [true, false]);

    await turnBackADay("__pay/nightly/last-run");
    assert.equal(await isDue(), true);
    await store.delete("__pay/nightly/last-run");
    assert.equal(await isDue(), false);
  });

  test("the jobs that 1.3.0 has taken or given up are counted, requeued and retried", async () => {
    const lease = await oldStore.lease({ ttl: "1m" });
    const oldJobs = old.queue(oldStore, "pay/left", { lease, maxAttempts: 1 });
    for (const value of ["dead", "taken"]) await oldJobs.add(value);
    await (await oldJobs.take()).close();
    await oldJobs.take();
    await oldJobs.close();

    await using jobs = recipes.queue(store, "pay/left");
    assert.equal(await jobs.size(), 1);
    await lease.close();
    const job = await jobs.take();
    await job.done();

    const { value: letter } = await jobs.deadLetters().next();
    await jobs.retry(letter!.id);
    const retried = await jobs.take();
    await retried.done();
    assert.deepEqual([job.value, retried.value, await store.count("__pay/left/")], ["taken", "dead", 0]);
  });

  for (const [kind, open] of [
    ["queue", recipes.queue],
    ["priorityQueue", recipes.priorityQueue],
  ] as const) {
    test(`producers and consumers of both share a ${kind}, and each job is done once`, async () => {
      const queues = [old[kind](oldStore, `pay/${kind}`), open(store, `pay/${kind}`)];
      const values = Array.from({ length: 60 }, (_, i) => String(i));
      const done: string[] = [];
      const allDone = Promise.withResolvers<void>();
      const consuming = queues.map(async (jobs) => {
        for await (const job of jobs.items()) {
          const failsOnce = Number(job.value) % 5 === 0 && job.attempts === 1;
          await (failsOnce ? job.close() : job.done());
          if (!failsOnce) done.push(job.value);
          if (done.length === values.length) allDone.resolve();
        }
      });

      await Promise.all(values.map((value, i) => queues[i % 2]!.add(value)));
      await Promise.race([allDone.promise, ...consuming]);
      assert.deepEqual([done.sort(), await queues[1]!.size()], [values.sort(), 0]);
      await Promise.all([...queues.map((jobs) => jobs.close()), ...consuming]);
    });
  }

  test("counters of both issue each ticket once", async () => {
    const counters = [old.counter(oldStore, "pay/tickets"), recipes.counter(store, "pay/tickets")];
    const tickets = await Promise.all(Array.from({ length: 40 }, (_, i) => counters[i % 2]!.add()));
    assert.deepEqual([new Set(tickets).size, await counters[0]!.get()], [40, 40]);
  });
});
