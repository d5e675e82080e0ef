/** With authentication on, a peer port without mTLS gives stored data only to callers that have root's password. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Cluster, type ClusterMember, withCluster } from "./harness/cluster.ts";
import { runQuorate, until } from "./harness/processes.ts";

const PASSWORD = "p4ss wörd";
const WITH_PASSWORD = { ETCD_ROOT_PASSWORD: PASSWORD };
const AS_ROOT = `--user=root:${PASSWORD}`;
const NEEDS_CREDENTIAL = "this needs a credential: set ETCD_ROOT_PASSWORD";

async function ctl(at: ClusterMember, ...words: string[]): Promise<string> {
  const { stdout, stderr } = await runQuorate(["ctl", `--endpoints=${at.clientUrl}`, ...words]);
  return stdout + stderr;
}

function untilLogged(member: ClusterMember, text: string): Promise<unknown> {
  return until(`${member.name} logs "${text}"`, () => member.log.includes(text));
}

async function restart(
  member: ClusterMember,
  environment: Record<string, string>,
  flags: string[] = [],
): Promise<void> {
  await member.end("SIGKILL");
  member.environment = environment;
  await member.start(flags);
}

/** Requests a route with the headers of an observer, and resolves with the status. */
async function statusAt(member: ClusterMember, method: string, path: string, password = ""): Promise<number> {
  const { headers: own } = await fetch(`${member.peerUrl}/members`);
  const headers = {
    "x-etcd-cluster-id": own.get("x-etcd-cluster-id")!,
    "x-server-version": "3.7.0",
    "x-min-cluster-version": "3.0.0",
    "x-server-from": "0",
    "x-quorate-least-index": "1",
    "x-quorate-root-password": Buffer.from(password).toString("base64"),
  };
  const response = await fetch(member.peerUrl + path, { method, headers });
  await response.body?.cancel();
  return response.status;
}

const OUR_ROUTES = [
  ["POST", "/members/observe"],
  ["POST", "/members/database"],
  ["GET", "/members/key-index"],
] as const;
const ETCD_ROUTES = [
  ["POST", "/raft"],
  ["POST", "/raft/snapshot"],
  ["POST", "/leases"],
  ["POST", "/leases/internal"],
  ["GET", "/members/hashkv"],
] as const;

describe("a peer port without mTLS, with authentication on", { timeout: 240_000 }, () => {
  it("serves an observer only with root's password, until that changes", async (t) => {
    const cluster = await Cluster.make({ size: 1 });
    t.after(() => cluster.dispose());
    const member = cluster.members[0]!;
    member.environment = WITH_PASSWORD;
    await member.start();
    await untilLogged(member, "ready to serve client requests");
    await ctl(member, AS_ROOT, "put", "secret", "hunter2");

    for (const [method, path] of [...OUR_ROUTES, ...ETCD_ROUTES]) {
      assert.equal(await statusAt(member, method, path), 401, path);
      assert.equal(await statusAt(member, method, path, "guess"), 401, path);
    }

    const observer = await cluster.observe();
    await untilLogged(observer, NEEDS_CREDENTIAL);
    assert.doesNotMatch(member.log, /sending the database/);

    await restart(observer, WITH_PASSWORD);
    await untilLogged(observer, "ready to serve client requests");
    assert.equal(await ctl(observer, AS_ROOT, "get", "secret"), "secret\nhunter2\n");
    const [, lease] = /lease (\w+) granted/.exec(await ctl(observer, AS_ROOT, "lease", "grant", "60"))!;
    assert.match(await ctl(observer, AS_ROOT, "lease", "keep-alive", "--once", lease!), /keepalived/);

    await ctl(member, AS_ROOT, "user", "add", "other:x");
    assert.doesNotMatch(observer.log, /is not root's current password/);
    const { token } = await post(member, "auth/authenticate", { name: "root", password: PASSWORD });
    await post(member, "auth/user/changepw", { name: "root", password: "new" }, token);
    await untilLogged(observer, "ETCD_ROOT_PASSWORD is not root's current password");
  });

  it("sends nothing more to an observer that connected before, unless --trust-peer-network is set", () =>
    withCluster({ size: 1 }, async (cluster) => {
      const member = cluster.members[0]!;
      const observer = await cluster.observe();
      await observer.untilHealthy();

      await ctl(member, "user", "add", `root:${PASSWORD}`);
      await ctl(member, "user", "grant-role", "root", "root");
      await ctl(member, "auth", "enable");
      await ctl(member, AS_ROOT, "put", "secret", "hunter2");
      await untilLogged(observer, NEEDS_CREDENTIAL);
      assert.equal(await ctl(observer, "get", "--consistency=s", "secret"), "");

      await restart(member, {}, ["--trust-peer-network"]);
      await until("the observer has the key", async () =>
        /hunter2/.test(await ctl(observer, AS_ROOT, "get", "secret")),
      );
    }));

  it("keeps our routes closed in a cluster of several members, which replicate without a password", () =>
    withCluster({ size: 2 }, async (cluster) => {
      const [first, second] = cluster.members as [ClusterMember, ClusterMember];
      await ctl(first, "user", "add", `root:${PASSWORD}`);
      await ctl(first, "user", "grant-role", "root", "root");
      await ctl(first, "auth", "enable");

      await ctl(first, AS_ROOT, "put", "secret", "hunter2");
      assert.equal(await ctl(second, AS_ROOT, "get", "secret"), "secret\nhunter2\n");

      for (const [method, path] of OUR_ROUTES) assert.equal(await statusAt(second, method, path), 401, path);
      assert.equal(await statusAt(second, "POST", "/members/database", PASSWORD), 200);

      // The parts for root name keys and users.
      const report = (await (await fetch(`${second.peerUrl}/members/report`)).json()) as { space: object };
      assert.ok(!("forRoot" in report.space));
    }));
});

async function post(at: ClusterMember, path: string, body: object, token = ""): Promise<{ token: string }> {
  const request = { method: "POST", headers: { authorization: token }, body: JSON.stringify(body) };
  return (await fetch(`${at.clientUrl}/v3/${path}`, request)).json() as Promise<{ token: string }>;
}
