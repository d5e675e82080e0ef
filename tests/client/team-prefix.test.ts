/** A team's recipes stay within its prefix, and a denial names the key beyond it. */
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { AccessError, connect, put, type Store } from "@quorate/client";
import * as recipes from "@quorate/client/recipes";
import { runQuorate, ServerProcess, until } from "../harness/processes.ts";
import { addUsers } from "./team-users.ts";

describe("a user whose role has only pay/", async () => {
  const server = await ServerProcess.quorate();
  after(() => server.dispose());
  await addUsers(server.endpoint, { pay: ["pay/"], narrow: ["pay/narrow", "__pay/narrow/"] });
  const connectAs = (user: string): Store => connect(server.endpoint, { user, password: "secret" });

  test("can use every recipe, and root's write nothing beyond that prefix either", async () => {
    await using root = connectAs("root");
    await using pay = connectAs("pay");
    await useEveryRecipe(pay, "pay/");
    await useEveryRecipe(root, "pay/root/");

    const { revision } = await root.put("pay/end", "");
    for await (const event of root.watch("", { from: 1 })) {
      assert.match(event.key, /^pay\//);
      if (event.revision === revision) break;
    }
  });

  test("gets a job back from a consumer that has died", async () => {
    await using pay = connectAs("pay");
    const lease = await pay.lease({ ttl: "1m" });
    await using dying = recipes.queue(pay, "pay/crash", { lease });
    await using other = recipes.queue(pay, "pay/crash");
    await dying.add("job");
    await dying.take();

    await lease.close();
    const job = await other.take();
    assert.deepEqual([job.value, job.attempts], ["job", 2]);
  });

  test("runs a command once per period", async () => {
    const exec = (name: string) =>
      runQuorate(
        `exec --endpoints=${server.endpoint} --user=pay:secret --once-per 1d --lock ${name} -- echo ran`.split(" "),
      );
    assert.deepEqual([(await exec("pay/cron")).stdout, (await exec("pay/cron")).stdout], ["ran\n", ""]);
    assert.match((await exec("ads/cron")).stderr, /permission denied\nthe request would .*"ads\/cron\//);
  });

  test("does not run a periodic job again after an import, with an old record of it or with none", async () => {
    await using pay = connectAs("pay");
    let runCount = 0;
    const run = () => recipes.oncePer(pay, "pay/git/billing", "1d", () => void runCount++);
    await run();
    await pay.put("pay/git/color", "red");

    for (const input of ["color: blue\n", "color: blue\n__billing: { last-run: old }\n"]) {
      const args = `import pay/git/ - --prune --yes --endpoints=${server.endpoint} --user=pay:secret`.split(" ");
      const { code, stdout, stderr } = await runQuorate(args, { input });
      assert.equal(code, 0, stderr);
      assert.match(stdout + stderr, /Left alone as the state of recipes, under __NAME\/: 1 key\./);
      await run();
    }
    assert.equal(runCount, 1);
  });

  test("finds no state of a nested recipe among the waiters, candidates or members of its parent", async () => {
    await using pay = connectAs("pay");
    await recipes.oncePer(pay, "pay/backup/db", "1d", () => {});

    await using group = await recipes.watchGroup(pay, "pay/backup");
    assert.equal(group.members.size, 0);
    assert.equal(await recipes.election(pay, "pay/backup").leader(), undefined);
    await using held = await recipes.tryLock(pay, "pay/backup");
    assert.notEqual(held, undefined);
  });

  test("needs no new permission if the role is one that release 1.3 requires", async () => {
    await using narrow = connectAs("narrow");
    await useStatefulRecipes(narrow, () => "pay/narrow");
  });

  test("is told which key was denied, by every kind of call", async () => {
    await using pay = connectAs("pay");
    const ads = pay.namespace("ads/");
    const cases: [() => Promise<unknown>, string][] = [
      [() => ads.get("a"), 'read "ads/a"'],
      [() => ads.put("a", "secret"), 'write "ads/a"'],
      [() => ads.delete("a"), 'write "ads/a"'],
      [() => ads.list("x/")[Symbol.asyncIterator]().next(), 'read the prefix "ads/x/"'],
      [() => ads.watch("")[Symbol.asyncIterator]().next(), 'read the prefix "ads/"'],
      [() => pay.txn().then(put("pay/a", "1"), put("ads/a", "2")).commit(), 'write "ads/a", write "pay/a"'],
    ];
    for (const [call, keys] of cases) {
      await assert.rejects(call, {
        name: AccessError.name,
        message: `etcdserver: permission denied: the request would ${keys}`,
      });
    }
    await using jobs = recipes.queue(ads, "jobs");
    await assert.rejects(jobs.take(), /the request would read the keys from "ads\/jobs\/0"/);
  });
});

async function useEveryRecipe(store: Store, prefix: string): Promise<void> {
  await useStatefulRecipes(store, (kind) => prefix + kind);

  for (const take of [recipes.lock, recipes.readLock, recipes.writeLock])
    await (await take(store, `${prefix}lock`)).close();
  await (await recipes.acquire(store, `${prefix}permits`, { permits: 2 })).close();
  await recipes.whileLeader(store, `${prefix}election`, () => {});

  const barrier = recipes.barrier(store, `${prefix}barrier`);
  await barrier.hold();
  await Promise.all([barrier.wait(), barrier.release()]);
  await using round = recipes.doubleBarrier(store, `${prefix}round`, { count: 1 });
  await round.enter();
  await round.leave();

  await using _member = await recipes.joinGroup(store, `${prefix}group`);
  await using group = await recipes.watchGroup(store, `${prefix}group`);
  await using _instance = await recipes.registerService(store, `${prefix}service`, { address: "10.0.0.7:80" });
  await using service = await recipes.watchService(store, `${prefix}service`);
  assert.deepEqual([group.members.size, service.members.size], [1, 1]);

  await using flags = await recipes.featureFlags(store, `${prefix}flags`, { fast: false });
  await flags.set("fast", true);
}

async function useStatefulRecipes(store: Store, nameFor: (kind: string) => string): Promise<void> {
  const isDue = async (): Promise<boolean> => (await recipes.oncePer(store, nameFor("nightly"), "1d", () => {})).wasDue;
  assert.deepEqual([await isDue(), await isDue()], [true, false]);

  const tickets = recipes.counter(store, nameFor("tickets"));
  assert.deepEqual([await tickets.add(), await tickets.add()], [1, 2]);

  for (const open of [recipes.queue, recipes.priorityQueue]) {
    await using jobs = open(store, nameFor(open.name), { maxAttempts: 1 });
    const taking = jobs.take();
    await until("the consumer waits", () => isWaiting(store, nameFor(open.name)));
    await jobs.add("job");
    await (await taking).close();

    const { value: letter } = await jobs.deadLetters().next();
    assert.equal(await jobs.retry(letter!.id), true);
    const job = await jobs.take();
    assert.deepEqual([job.value, await jobs.size()], ["job", 1]);
    await job.done();
    assert.equal(await jobs.size(), 0);
  }
}

/** True if a consumer of the queue waits, at the place of either release. */
async function isWaiting(store: Store, name: string): Promise<boolean> {
  const prefixes = [name.replace(/[^/]*$/, "__$&"), `__${name}`];
  const counts = await Promise.allSettled(prefixes.map((prefix) => store.count(`${prefix}/waiting/`)));
  return counts.some((count) => count.status === "fulfilled" && count.value > 0);
}
