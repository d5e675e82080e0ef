/**
 * Runs the Kubernetes API server with an observer as its only storage endpoint. The tests share the server and run in
 * sequence, and one client watch stays open through all of them.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { after, before, describe, it } from "node:test";
import { Cluster, type ClusterMember } from "../harness/cluster.ts";
import { until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { ControlPlane } from "./control-plane.ts";

const NAMESPACE = "/api/v1/namespaces/default";
const MAPS = `${NAMESPACE}/configmaps`;
const FLAGS = ["--event-ttl=2s", "--lease-reuse-duration-seconds=1", "--etcd-compaction-interval=2s"];

interface Named {
  readonly metadata: { readonly name: string; readonly resourceVersion: string };
}

describe("Kubernetes' API server on an observer alone", { skip: without("kube-apiserver") }, () => {
  let directory: string;
  let cluster: Cluster;
  let observer: ClusterMember;
  let plane: ControlPlane;
  /** The events that the watch has delivered, and those expected. */
  const told: string[] = [];
  const due: string[] = [];

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), "quorate-kubernetes-"));
    plane = new ControlPlane("127.0.0.1", directory);
    cluster = await Cluster.make({ size: 3 });
    for (const member of cluster.members) await member.start();
    await cluster.untilHealthy();
    observer = await cluster.observe();
    await observer.untilHealthy();
    await plane.startApiServer(observer.clientUrl, FLAGS);
  });

  after(async () => {
    await plane.stop();
    await cluster.dispose();
    rmSync(directory, { recursive: true, force: true });
  });

  async function untilReady(): Promise<void> {
    await until("the API server is ready", async () => (await text(await plane.open("GET", "/readyz"))) === "ok");
  }

  /** Creates a ConfigMap with retries, since a write may fail during a member failure. */
  async function create(name: string): Promise<void> {
    await until(`${name} is created`, () =>
      plane.call("POST", MAPS, { metadata: { name } }).catch(({ message }: Error) => /already exists/.test(message)),
    );
    due.push(`ADDED ${name}`);
  }

  async function names(): Promise<string[]> {
    return (await plane.list<Named>(MAPS)).map(({ metadata }) => metadata.name);
  }

  async function untilTold(): Promise<void> {
    await until(`the watch has told ${due}`, () => told.length >= due.length);
    assert.deepEqual(told, due);
  }

  /**
   * Returns how many ConfigMap lists the API server has served from its cache after waiting for the store's revision.
   */
  async function cachedLists(): Promise<number> {
    const lines = (await text(await plane.open("GET", "/metrics"))).split("\n");
    const marks = [
      "apiserver_watch_cache_consistent_read_total{",
      '"configmaps"',
      'success="true"',
      'fallback="false"',
    ];
    const line = lines.find((each) => marks.every((mark) => each.includes(mark)));
    return Number(line?.split(" ")[1] ?? 0);
  }

  /**
   * Asserts that lists come from the cache. The ConfigMap cache learns of other objects' revisions only through
   * progress notifications.
   */
  async function assertListsFromCache(name: string): Promise<void> {
    const before = await cachedLists();
    const secret = await plane.call<Named>("POST", `${NAMESPACE}/secrets`, { metadata: { name } });
    const list = await plane.call<Named>("GET", MAPS);
    assert.ok(Number(list!.metadata.resourceVersion) >= Number(secret!.metadata.resourceVersion));
    assert.equal(await cachedLists(), before + 1);
  }

  it("becomes ready, and creates, lists, changes, watches and deletes objects", async () => {
    await untilReady();
    const { metadata } = (await plane.call<Named>("GET", MAPS))!;
    const watch = await plane.open("GET", `${MAPS}?watch&resourceVersion=${metadata.resourceVersion}`);
    createInterface({ input: watch })
      .on("error", () => told.push("the watch has broken"))
      .on("line", (line) => {
        const { type, object } = JSON.parse(line) as { type: string; object: Named };
        told.push(`${type} ${object.metadata.name}`);
      });
    for (const name of ["a", "b"]) await create(name);
    assert.deepEqual(await names(), ["a", "b"]);
    await plane.call("PATCH", `${MAPS}/a`, { data: { colour: "green" } });
    await plane.call("DELETE", `${MAPS}/b`);
    due.push("MODIFIED a", "DELETED b");
    assert.deepEqual(await names(), ["a"]);
    await untilTold();
  });

  it("answers consistent lists from its cache", () => assertListsFromCache("first"));

  it("expires events with their leases, and compacts the voters' history", async () => {
    const event = { metadata: { name: "brief" }, involvedObject: { namespace: "default" } };
    const { metadata } = (await plane.call<Named>("POST", `${NAMESPACE}/events`, event))!;
    await until("the event has ended", async () => (await plane.call("GET", `${NAMESPACE}/events/brief`)) === null);
    for (const { name, clientUrl } of [...cluster.members, observer]) {
      const url = `${clientUrl}/kv/any?revision=${Number(metadata.resourceVersion) - 1}`;
      await until(`${name} has compacted`, async () => (await fetch(url, { method: "HEAD" })).status === 410);
    }
  });

  it("keeps working when the observer's upstream member is killed, and then the leader", async () => {
    const followed = [...observer.log.matchAll(/following a member.*"remote-peer-id":"(\w+)"/g)].at(-1)![1];
    const ids = await Promise.all(cluster.members.map((member) => member.id()));
    const source = cluster.members[ids.indexOf(BigInt(`0x${followed}`))]!;
    await source.end("SIGKILL");
    await create("without-source");
    await untilTold();
    await source.start();
    await cluster.untilHealthy();

    await (await cluster.leader()).end("SIGKILL");
    await create("without-leader");
    await untilTold();
    await assertListsFromCache("second");
  });

  it("keeps working when the observer is killed and restarted", async () => {
    await observer.end("SIGKILL");
    await observer.start();
    await create("restarted");
    await untilTold();
    await untilReady();
    assert.deepEqual(await names(), ["a", "restarted", "without-leader", "without-source"]);
    await assertListsFromCache("third");
  });
});
