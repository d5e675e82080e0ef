/** What a program and a command see of their role's limits. */
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { connect, LimitError, type Store } from "@quorate/client";
import { lock, queue } from "@quorate/client/recipes";
import { runQuorate, ServerProcess, until } from "../harness/processes.ts";
import { addUsers, setLimit } from "./team-users.ts";

describe("a client whose role has a limit", async () => {
  const server = await ServerProcess.quorate();
  const connectAs = (user: string): Store => connect(server.endpoint, { user, password: "secret" });
  await addUsers(server.endpoint, { big: ["big/"], many: ["many/"], busy: ["busy/"] });
  const root = connectAs("root");
  after(async () => {
    await root.close();
    await server.dispose();
  });

  test("is refused a write beyond its storage, without NOSPACE's advice, and keeps no lease for it", async () => {
    await setLimit(root, "big", "storage", 1000);
    await setLimit(root, "big", "leases", 1);
    await using store = connectAs("big");
    const value = "x".repeat(2000);
    for (const options of [{}, { ttl: "1h" }, { ttl: "1h" }]) {
      await assert.rejects(store.put("big/a", value, options), {
        name: "LimitError",
        limit: "storage",
        retryable: false,
      });
    }

    const { stderr } = await runQuorate(["put", "big/a", value, `--endpoints=${server.endpoint}`, "--user=big:secret"]);
    assert.match(stderr, /^Error: .*over the storage limit of role big \(.*\)\n$/);
  });

  test("is refused one lease or watch too many, and keeps the others", async () => {
    await setLimit(root, "many", "leases", 1);
    await setLimit(root, "many", "watches", 1);
    await using store = connectAs("many");
    await using lease = await store.lease({ ttl: "1m" });
    await assert.rejects(store.lease({ ttl: "1m" }), { name: "LimitError", limit: "leases" });

    await using replica = await store.replica("many/");
    await store.put("many/a", "1", { lease });
    await until("the replica watches", () => replica.get("many/a") === "1");
    await assert.rejects(store.watch("many/")[Symbol.asyncIterator]().next(), { name: "LimitError", limit: "watches" });

    await store.put("many/a", "2");
    await until("the replica still watches", () => replica.get("many/a") === "2");
  });

  test("keeps its lock waiter, consumer and replica while it has too many requests", async () => {
    await setLimit(root, "busy", "requests", 20);
    await using store = connectAs("busy");
    await using jobs = queue(store, "busy/jobs");
    await using replica = await store.replica("busy/config/");
    const held = await lock(root, "busy/lock");
    const waiting = lock(store, "busy/lock");
    const taking = jobs.take();
    await until("both wait", async () => (await root.count("busy/lock/")) + (await root.count("busy/__jobs/")) === 3);

    let isFlooding = true;
    let refusedCount = 0;
    const flood = async (): Promise<void> => {
      while (isFlooding) {
        await store.get("busy/a").catch((error: unknown) => {
          assert(error instanceof LimitError && error.retryable, String(error));
          refusedCount++;
        });
      }
    };
    const floods = Array.from({ length: 8 }, flood);
    await until("reads are refused", () => refusedCount > 0);

    await Promise.all([held.close(), queue(root, "busy/jobs").add("job"), root.put("busy/config/a", "1")]);
    const refusedBefore = refusedCount;
    await until("the refusals have gone on", () => refusedCount > refusedBefore + 100);
    isFlooding = false;
    await Promise.all(floods);

    await using acquired = await waiting;
    const job = await taking;
    await job.done();
    assert.deepEqual([acquired.state, job.value, replica.get("busy/config/a")], ["safe", "job", "1"]);
  });
});
