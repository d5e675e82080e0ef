/**
 * Tests staleness bounds, minimum revisions and the preference for nearby members with real processes, through the
 * client, HTTP and the CLI.
 */
import assert from "node:assert/strict";
import { after, before, describe, type TestContext, test } from "node:test";
import { type ConnectOptions, connect, type Store, UnavailableError } from "@quorate/client";
import { counter, election, lock, queue } from "@quorate/client/recipes";
import { Cluster, type ClusterMember, withCluster } from "../harness/cluster.ts";
import { RelayedNetwork } from "../harness/network.ts";
import { runQuorate, sleep, until } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";

const FAIR = { delayMs: 0, jitterMs: 0, stallShare: 0, stallMs: 0 };

function connected(t: TestContext, urls: string | string[], options: ConnectOptions = {}): Store {
  const store = connect(urls, { discover: false, ...options });
  t.after(() => store.close());
  return store;
}

/** Returns an array that collects the values from a watch as they arrive. */
async function watched(store: Store, key: string): Promise<string[]> {
  const values: string[] = [];
  const watch = store.key(key).watch();
  void (async () => {
    for await (const { value } of watch) values.push(value!);
  })().catch(() => {});
  await watch.started();
  return values;
}

async function metric(member: ClusterMember, name: string): Promise<number> {
  const text = await (await fetch(`${member.clientUrl}/metrics`)).text();
  return Number(new RegExp(`^${name} (\\S+)$`, "m").exec(text)![1]);
}

describe("a distant voter and a nearby observer", { timeout: 120_000 }, () => {
  /** With one voter, only the observer's replication stream passes through this network's relays. */
  const line = new RelayedNetwork();
  const distance = new RelayedNetwork();
  let cluster: Cluster;
  let voter: ClusterMember;
  let observer: ClusterMember;
  let farUrl: string;
  let writer: Store;

  before(async () => {
    cluster = await Cluster.make({ size: 1, network: line });
    voter = cluster.members[0]!;
    await voter.start();
    await cluster.untilHealthy();
    observer = await cluster.observe();
    distance.conditions = { ...FAIR, delayMs: 25 };
    farUrl = `http://127.0.0.1:${await distance.relayTo(voter.host.ports.client)}`;
    writer = connect(voter.clientUrl);
    await healed();
  });

  after(async () => {
    await writer.close();
    distance.dispose();
    await cluster.dispose();
  });

  const kv = (path: string, init?: RequestInit): Promise<Response> => fetch(`${observer.clientUrl}/kv/${path}`, init);
  const watcherCount = (member: ClusterMember) => metric(member, "etcd_debugging_mvcc_watcher_total");

  async function healed(): Promise<void> {
    line.heal();
    await until("the observer is current", async () => (await kv("?list&max-age=0").catch(() => null))?.ok === true);
  }

  /** Delays the replication stream by more than any staleness bound in these tests. */
  function slowDown(): void {
    line.conditions = { ...FAIR, delayMs: 700 };
  }

  test("an observer on a slow link responds immediately within a staleness bound, and waits for a minimum revision", async (t) => {
    const store = connected(t, observer.clientUrl, { maxAge: "1h" });
    await writer.put("slow/a", "1");
    assert.equal((await store.get("slow/a", { maxAge: 0 })).value, "1");
    line.conditions = { ...FAIR, delayMs: 100 };
    const waitedCount = await metric(observer, "quorate_bounded_reads_waited_total");
    assert.equal(await store.count("slow/"), 1);
    assert.equal(await metric(observer, "quorate_bounded_reads_waited_total"), waitedCount);
    const { revision } = await writer.put("slow/a", "2");
    assert.equal((await store.getAll("slow/", { minReadRevision: revision }))[0]!.value, "2");
    await assert.rejects(store.get("slow/a", { minReadRevision: revision + 1 }), { code: "OUT_OF_RANGE" });
    await assert.rejects(store.watch("slow/", { minReadRevision: revision + 1 }).started(), { code: "OUT_OF_RANGE" });
    await assert.rejects(store.replica("slow/", { minReadRevision: revision + 1 }), { code: "OUT_OF_RANGE" });

    const third = await writer.put("slow/a", "3");
    const watch = store.watch("slow/", { minReadRevision: third.revision });
    await watch.started();
    await writer.put("slow/a", "4");
    assert.equal((await watch.next()).value?.value, "4");

    // A browser that reconnects from a member at a later revision must not be told that the store was rolled back.
    const fifth = await writer.put("slow/a", "5");
    const events = await kv("slow/a?watch&max-age=1h", { headers: { "last-event-id": `${fifth.revision}` } });
    const reader = events.body!.getReader();
    assert.equal(Buffer.from((await reader.read()).value!).toString(), `retry: 1000\nid: ${fifth.revision}\n\n`);
    await reader.cancel();
    await healed();
  });

  test("recipes and updates read current data, whatever staleness the client allows", async (t) => {
    const store = connected(t, observer.clientUrl, { maxAge: "1h" });
    const call = t.mock.method(store.core.cluster, "call");
    await store.key("updated").update((text) => `${text}.`, { initial: "" });
    await (await lock(store, "lock")).close();
    await counter(store, "counter").add(1);
    await counter(store, "counter").get();
    await election(store, "election").leader();
    const jobs = queue(store, "queue");
    await jobs.add("job");
    await (await jobs.take()).done();
    assert.ok(call.mock.callCount() > 0);
    const isLocal = (request: object): boolean => "serializable" in request && request.serializable === true;
    assert.deepEqual(call.mock.calls.map((each) => each.arguments[1]).filter(isLocal), []);
  });

  test("HTTP and the CLI report the staleness, and explain the rejection when the observer lags", async () => {
    const { revision } = await writer.put("http", "1");
    const ctl = (...words: string[]) => runQuorate(["ctl", `--endpoints=${observer.clientUrl}`, ...words]);
    const range = (headers: Record<string, string>) =>
      fetch(`${observer.clientUrl}/v3/kv/range`, {
        method: "POST",
        headers,
        body: '{"key":"aHR0cA==","serializable":true}',
      });
    for (const path of ["http?max-age=0", "?list&max-age=2", `http?history&min-revision=${revision}`]) {
      const answer = await kv(path);
      assert.equal(answer.status, 200);
      assert.match(answer.headers.get("quorate-age")!, /^[\d.]+m?s$/);
    }
    assert.equal((await kv("http?serializable", { headers: { "quorate-min-revision": "9999" } })).status, 400);
    assert.equal((await range({ "quorate-max-age": "0s" })).headers.get("quorate-age"), "0s");
    assert.match((await kv("?list&limit=1&max-age=2s")).headers.get("link")!, new RegExp(`&min-revision=${revision}>`));
    assert.equal(
      await (await kv("http?max-age=soon")).text(),
      "max-age must be a duration, such as 500ms, 2s or 1m30s\n",
    );
    assert.equal((await kv(`http?min-revision=${revision + 1}`)).status, 400);
    assert.equal((await ctl("get", "http", "--max-age=2s", "--stream")).stdout, "http\n1\n");
    assert.match((await ctl("get", "http", "--max-age=2")).stderr, /--max-age needs a unit, such as 2s/);

    const events = await kv("http?watch&max-age=1s");
    slowDown();
    assert.match(await events.text(), /event: ended\ndata: .*member is behind: its data may be [\d.]+m?s old/);
    for (const answer of await Promise.all([kv("http?max-age=100ms"), range({ "quorate-max-age": "100ms" })])) {
      assert.deepEqual([answer.status, answer.headers.get("retry-after")], [503, "1"]);
      assert.match(await answer.text(), /member is behind: .* at most 100ms is allowed/);
    }
    const refused = await ctl("get", "http", "--max-age=100ms", "--command-timeout=1500ms");
    assert.match(refused.stderr, /^Error: etcdserver: member is behind: /m);
    assert.equal(await (await kv("http?max-age=1h")).text(), "1");
    await healed();
  });

  test("a client leaves a nearby observer that lags or is paused, returns to it later, and misses no event", async (t) => {
    const store = connected(t, [farUrl, observer.clientUrl], { near: true, maxAge: "500ms" });
    const values = await watched(store, "near");
    const isAt = (member: ClusterMember) =>
      until(`the watch is at ${member.name}`, async () => (await watcherCount(member)) === 1);
    const written: string[] = [];
    let isOver = false;
    const working = (async () => {
      while (!isOver) {
        written.push(`${written.length}`);
        await writer.put("near", written.at(-1)!);
        const told = Number(values.at(-1) ?? -1);
        assert.ok(Number((await store.get("near")).value ?? -1) >= told, "no read goes back behind an event");
        await sleep(10);
      }
    })();
    try {
      await isAt(observer);
      slowDown();
      await isAt(voter);
      await healed();
      await until("the watch has left the voter", async () => (await watcherCount(voter)) === 0);
      await isAt(observer);
      observer.pause();
      await isAt(voter).finally(() => observer.resume());
    } finally {
      isOver = true;
      await working;
    }
    await until("all events have come", () => values.length >= written.length);
    assert.deepEqual(values, written);
  });

  test("a client with no other member learns its observer's lag, and can still do stale reads", async (t) => {
    await healed();
    const store = connected(t, observer.clientUrl);
    await store.put("any", "thing");
    slowDown();
    await assert.rejects(
      store.get("any", { maxAge: 0, timeout: "1s" }),
      (error) => error instanceof UnavailableError && /member is behind: its data may be/.test(error.message),
    );
    voter.pause();
    t.after(() => voter.resume());
    for (const bound of [{ maxAge: "1h" }, { serializable: true }] as const)
      assert.equal((await store.get("any", bound)).value, "thing");
  });
});

test("etcd ignores staleness bounds, but they still hold", { skip: without("etcd 3.6"), timeout: 60_000 }, (t) =>
  withCluster({ size: 2, program: [pathOf("etcd")], network: new RelayedNetwork() }, async (cluster) => {
    const [leader, follower] = [await cluster.leader(), await cluster.follower()];
    const writer = connected(t, leader.clientUrl);
    const store = connected(t, follower.clientUrl);
    await Promise.all([writer.get("k"), store.get("k")]);
    // The follower learns of each commit later than the writer does.
    (cluster.network as RelayedNetwork).conditions = { ...FAIR, delayMs: 50 };
    const { revision } = await writer.put("k", "1");
    assert.equal((await store.get("k", { minReadRevision: revision })).value, "1");
    for (const value of ["2", "3"]) {
      await writer.put("k", value);
      assert.equal((await store.get("k", { maxAge: 0 })).value, value);
    }
    await store.watch("k", { maxAge: "1s" }).started();
    leader.pause();
    await until("the watch has left", async () => (await metric(follower, "etcd_debugging_mvcc_watcher_total")) === 0);
    leader.resume();
  }),
);
