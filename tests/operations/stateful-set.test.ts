/**
 * Tests the lifecycle of a StatefulSet whose pods all run the same command: they form, grow and shrink one
 * cluster.
 */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { after, before, describe, it } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { CTL_TIMEOUTS, until } from "../harness/processes.ts";
import { Pods, SECRET, SERVICE } from "./simulated-pods.ts";

describe("the pods of a StatefulSet", { skip: withoutNamespaces() }, () => {
  let pods: Pods;
  before(() => {
    pods = new Pods();
  });
  after(() => pods.dispose());
  let isSpoilt = false;
  const scenario = (claim: string, run: () => Promise<void>) =>
    it(claim, async (t) => {
      if (isSpoilt) return t.skip("the day before has failed");
      isSpoilt = true;
      await pods.during(run);
      isSpoilt = false;
    });

  const statusOf = (ordinal: number, port: number, path: string): Promise<number | null> =>
    fetch(`http://${pods.at(ordinal).host.address}:${port}${path}`).then(
      ({ status }) => status,
      () => null,
    );
  async function ifLeader(ordinal: number): Promise<number[]> {
    const metrics = await (await fetch(`http://${pods.at(ordinal).host.address}:2381/metrics`)).text();
    return metrics.includes("etcd_server_is_leader 1") ? [ordinal] : [];
  }
  async function untilVote(...ordinals: number[]): Promise<void> {
    for (const ordinal of ordinals) await pods.untilLogged(ordinal, /this member votes now|created a CA/);
  }
  async function assertMembers(...ordinals: number[]): Promise<void> {
    await until(`the voters are ${ordinals}`, async () => {
      const lines = (await pods.run(0, "ctl", "member", "list"))?.trim().split("\n");
      const names = lines?.map((line) => (line.endsWith("false") ? line.split(", ")[2] : "a learner")).sort();
      return names?.join() === ordinals.map((ordinal) => `db-${ordinal}`).join();
    });
    assert.equal(await until("a read", () => pods.run(0, "ctl", "get", "greeting")), "greeting\nhello\n");
  }

  scenario("stay live while they wait for all three, and then form one cluster", async () => {
    await pods.start(1, 2);
    await pods.untilLogged(1, /2 of the 3 machines that begin a cluster are there/);
    assert.deepEqual([await statusOf(1, 2381, "/livez"), await statusOf(1, 2381, "/readyz")], [200, 503]);
    await pods.start(0);
    await untilVote(0, 1, 2);
    await until("the pod is ready", async () => (await statusOf(2, 2381, "/readyz")) === 200);
    assert.equal(await pods.run(2, "ctl", "put", "greeting", "hello", ...CTL_TIMEOUTS), "OK\n");
    await assertMembers(0, 1, 2);
    await until("all is well", () => pods.run(2, "cluster", "status"));
    assert.equal(await statusOf(1, 2381, "/readyz"), 200);
    assert.equal(await statusOf(1, 2379, "/version"), null, "plain HTTP is for the pod itself");
    const certificate = new X509Certificate(readFileSync(`${pods.volumeOf(1)}/authority/member.pem`));
    for (const name of [`db-1.${SERVICE}`, SERVICE, "db.shop.svc"]) assert.equal(certificate.checkHost(name), name);
    assert.ok(!pods.at(1).process.log.includes(SECRET));
  });

  scenario("leave the cluster on a scale-down, several at a time, and are removed if they were killed", async () => {
    pods.replicas = 4;
    await pods.start(3);
    await untilVote(3);
    pods.replicas = 1;
    await pods.end("SIGKILL", 3);
    await assertMembers(0, 1, 2);
    // One that is about to leave has to lead.
    const [, id] = /^(\w+), started, db-1,/m.exec((await pods.run(0, "ctl", "member", "list"))!)!;
    const leader = await until("a pod leads", async () => (await Promise.all([0, 1, 2].map(ifLeader))).flat()[0]);
    assert.notEqual(await pods.run(leader, "ctl", "move-leader", id!, ...CTL_TIMEOUTS), null);
    await pods.end("SIGTERM", 1, 2);
    for (const ordinal of [1, 2]) assert.match(pods.at(ordinal).process.log, /this member has left the cluster/);
    assert.equal((await pods.at(2).process.ended()).code, 0, "close() resolves");
    const hasKey = (ordinal: number): boolean => existsSync(`${pods.volumeOf(ordinal)}/authority/authority.key`);
    assert.deepEqual([0, 1, 2].filter(hasKey), [0]);
    await assertMembers(0);
  });

  scenario("stay out of the cluster while scaled down, and rejoin with their old volumes", async () => {
    await pods.start(1, 3);
    for (const ordinal of [1, 3]) await pods.untilLogged(ordinal, /has 1 replicas, and this pod is none of them/);
    await pods.end("SIGTERM", 3);
    pods.replicas = 2;
    await untilVote(1);
    await assertMembers(0, 1);
    assert.match(readdirSync(`${pods.volumeOf(1)}/aside`).join(), /^[^,]+-removed$/);
  });

  scenario("do not leave when the Kubernetes API fails", async () => {
    pods.replicas = null;
    await pods.end("SIGTERM", 1);
    assert.match(pods.at(1).process.log, /cannot read the replicas of the StatefulSet, so no member leaves/);
    assert.doesNotMatch(pods.at(1).process.log, /this member leaves the cluster/);
  });
});
