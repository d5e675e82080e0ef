/**
 * Tests `quorate cluster merge` with the data directory of a member whose history has diverged from its cluster.
 * tests/operations covers the related findings.
 */
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect } from "@quorate/client";
import { mergeCopy } from "../packages/cli/src/cluster/recovery/merge-lost-writes.ts";
import { Cluster, readEndpoints } from "../packages/client/src/cluster/index.ts";
import { nodePlatform } from "../packages/client/src/machine/node-platform.ts";
import { RecoveryTarget, readCachedMemberList } from "../packages/server/src/recovery/recovery-target.ts";
import { type ClusterMember, withCluster } from "./harness/cluster.ts";
import { freePorts, runQuorate, ServerProcess, until } from "./harness/processes.ts";
import { enableUsers } from "./harness/rpc.ts";

const base64 = (text: string): string => Buffer.from(text).toString("base64");

/** One member, and a copy of its data directory. */
class Histories {
  readonly directory: string = mkdtempSync(join(tmpdir(), "merge-"));
  readonly data: string = join(this.directory, "data");
  readonly copy: string = join(this.directory, "copy");
  server: ServerProcess | undefined;

  constructor(context: TestContext) {
    context.after(async () => {
      await this.server?.dispose();
      rmSync(this.directory, { recursive: true });
    });
  }

  async start(): Promise<void> {
    const ports = this.server?.ports ?? (await freePorts());
    const flags = ["--heartbeat-interval=10", "--election-timeout=100"];
    this.server = await ServerProcess.quorate({ directory: this.directory, ports, flags });
  }

  /** Stops the member, copies its directory to `to`, replaces it by `from` if that is given, and starts it. */
  async restart(to: string, from?: string): Promise<void> {
    await this.server!.kill("SIGTERM");
    const options = { recursive: true, filter: (path: string) => !/\/lock[^/]*$/.test(path) };
    cpSync(this.data, to, options);
    if (from !== undefined) {
      rmSync(this.data, { recursive: true });
      cpSync(from, this.data, options);
    }
    await this.start();
  }

  /** Makes the histories diverge: the copy gets the writes of `lose`, and the member continues without them. */
  async diverge(lose: () => Promise<unknown>): Promise<void> {
    const earlier = join(this.directory, "earlier");
    await this.restart(earlier);
    await lose();
    await this.restart(this.copy, earlier);
  }

  async post(path: string, request: object): Promise<{ header: { revision: string }; kvs?: Record<string, string>[] }> {
    const init = { method: "POST", body: JSON.stringify(request), headers: { connection: "close" } };
    const answer = await fetch(`http://${this.server!.endpoint}/v3/${path}`, init);
    assert.equal(answer.status, 200, path);
    return (await answer.json()) as never;
  }

  /**
   * Applies writes of the form "key=value", optionally followed by "@lease", or "key" for a deletion. Resolves with the
   * last revision.
   */
  async write(writes: string): Promise<number> {
    let revision = 0;
    for (const each of writes.split(" ")) {
      const [key, value, lease] = each.split(/[=@]/);
      const put = value === undefined ? {} : { value: base64(value), lease };
      const path = value === undefined ? "kv/deleterange" : "kv/put";
      revision = Number((await this.post(path, { key: base64(key!), ...put })).header.revision);
    }
    return revision;
  }

  async contents(): Promise<string> {
    const { kvs = [] } = await this.post("kv/range", { key: "AA==", range_end: "AA==" });
    return kvs.map(({ key, value }) => `${atob(key!)}=${atob(value!)}`).join(" ");
  }

  async run(words: string, expectedCode: number): Promise<string> {
    const args = [...words.split(" "), `--endpoints=${this.server!.endpoint}`];
    const { code, stdout, stderr } = await runQuorate(args, { cwd: this.directory });
    assert.equal(code, expectedCode, stdout + stderr);
    return stdout + stderr;
  }
}

test("after a revert, a merge undoes no change of the cluster, and releases the member only when nothing is left", async (t) => {
  const it = new Histories(t);
  await it.start();
  await it.post("lease/grant", { ID: 7, TTL: 3600 });
  await it.write("changed=before deleted=before held=before@7");
  await it.diverge(async () => {
    await it.write("changed=lost deleted created=lost job=lost held lock=lost@7");
    await it.post("auth/role/add", { name: "büro" });
  });
  writeFileSync(join(it.copy, "member/diverged"), "");
  await it.write("job=later job other=later");

  const first = await it.run("cluster merge --data-dir=copy --yes", 1);
  assert.match(first, /after revision 4 that.*put +job +lost +\(conflict.*delete +held +\(left to the holder/s);
  assert.match(first, /role büro: only in the copy.*3 changes applied. Not merged: 1 key in conflict.*1 difference/s);
  assert.equal(await it.contents(), "changed=lost created=lost held=before other=later");
  assert.equal(existsSync(join(it.copy, "member/merged")), false);

  await it.post("auth/role/add", { name: "büro" });
  await it.write("created");
  assert.match(await it.run("cluster merge copy --dry-run", 0), /put +created +lost +\(conflict/);
  assert.match(await it.run("cluster merge copy --overwrite --yes", 0), /Done: 3 changes applied/);
  assert.equal(await it.contents(), "changed=lost created=lost held=before job=lost lock=lost other=later");
  assert.ok(existsSync(join(it.copy, "member/merged")));
});

test("a key that the cluster creates and deletes while the operator reads the plan is not brought back", async (t) => {
  const it = new Histories(t);
  await it.start();
  await it.diverge(() => it.write("job=lost created=lost"));
  const site = await RecoveryTarget.open({ settings: new Map([["data-dir", it.copy]]), tls: null });
  const endpoints = readEndpoints(it.server!.endpoint, "http");
  const cluster = new Cluster(nodePlatform(), { endpoints, user: null, discovers: false, timeoutMs: 60_000 });
  try {
    const choices = { overwrites: false, createsMissing: false, afterRevision: undefined };
    const sides = { copy: await site.read(), cluster, isSameCluster: true, rescue: undefined };
    const isToBeDone = async (): Promise<boolean> => (await it.write("job=later job")) > 0;
    const result = await mergeCopy({ ...choices, ...sides, scratchPath: site.freePath(), confirmPlan: isToBeDone });
    assert.match(String(result?.left), /^1 key in conflict/);
  } finally {
    cluster.close();
    site.close();
  }
  assert.equal(await it.contents(), "created=lost");
});

test("after a restore, every difference waits for the operator's choice", async (t) => {
  const it = new Histories(t);
  await it.start();
  const backedUp = await it.write("changed=before deleted=before kept=before theirs=before");
  await it.run("snapshot save backup.db", 0);
  await it.post("kv/compaction", { revision: backedUp });
  await it.write("changed=lost deleted created=lost");
  await it.restart(it.copy);
  writeFileSync(join(it.copy, "member/superseded"), "");
  const restored = await runQuorate(["cluster", "restore", "backup.db", "--data-dir=data", "--yes"], {
    cwd: it.directory,
  });
  assert.equal(restored.code, 0, restored.stdout + restored.stderr);
  await it.write("theirs=later other=later");

  const plan = await it.run("cluster merge --data-dir=copy --yes", 1);
  assert.match(plan, /every difference is a conflict.*Of 5 changes of keys, 0 will be applied/s);
  assert.equal(await it.contents(), "changed=before deleted=before kept=before other=later theirs=later");
  await it.run("cluster merge copy --create-missing --yes", 1);
  assert.equal(await it.contents(), "changed=before created=lost deleted=before kept=before other=later theirs=later");
  await it.run(`cluster merge copy --after-revision=${backedUp} --yes`, 0);
  assert.equal(await it.contents(), "changed=lost created=lost kept=before other=later theirs=later");

  const user = (await enableUsers(`http://${it.server!.endpoint}`)).join(":");
  const last = await it.run(`cluster merge copy --overwrite --yes --user=${user}`, 1);
  assert.match(last, /1 change applied. Not merged: 1 key that only the cluster has/);
});

/** Resolves with all that `quorate` prints, whatever its exit code. */
async function said(words: string, ...flags: string[]): Promise<string> {
  const { stdout, stderr } = await runQuorate([...words.split(" "), ...flags]);
  return stdout + stderr;
}

const dataOf = ({ directory }: ClusterMember): string => `--data-dir=${join(directory, "data")}`;
const at = ({ clientUrl }: ClusterMember): string => `--endpoints=${clientUrl}`;

function untilSaid(text: RegExp, words: string, ...flags: string[]): Promise<unknown> {
  return until(`"${words}" prints ${text}`, async () => text.test(await said(words, ...flags)));
}

test("the writes that only an observer of a lost second rescue holds are named, and can be merged", () =>
  withCluster({ size: 2 }, async (cluster) => {
    const [a, b] = cluster.members as [ClusterMember, ClusterMember];
    const observer = await cluster.observe();
    await observer.untilHealthy();
    await Promise.all([a, b].map((each) => each.end("SIGKILL")));
    for (const each of [a, b]) assert.match(await said("cluster rescue --yes", dataOf(each)), /The data is ready/);
    await a.start();
    await untilSaid(/^OK/, "put only here", at(a));
    await untilSaid(/^only\nhere/, "ctl get only", at(observer));
    await a.end("SIGKILL");
    await b.start();
    await untilSaid(/made a second cluster/, "cluster status", at(b));
    await untilSaid(/Done: 1 change applied/, "cluster merge --create-missing --yes", dataOf(observer), at(b));
    await untilSaid(/^only\nhere/, "ctl get only", at(b));
  }));

test("a rescue says to stop a reinstalled member that leads an empty cluster under its old IDs", () =>
  withCluster({ size: 1 }, async (cluster) => {
    const [a, b] = [cluster.members[0]!, await cluster.add()];
    await untilSaid(/^OK/, "put only here", at(b));
    await until(
      "b has cached both members",
      () => readCachedMemberList(join(b.directory, "data"))?.members.length === 2,
    );
    await Promise.all([a, b].map((each) => each.end("SIGKILL")));
    a.wipe();
    await a.start();
    await a.untilHealthy();
    await b.start();
    await untilSaid(/does not serve clients: waiting for/, "cluster status", at(b));
    await untilSaid(/reinstalled instead.*stop its member/, "cluster rescue --dry-run", dataOf(b));
    await a.end("SIGKILL");
    await untilSaid(/Done: 1 of 1 voter/, "cluster rescue --yes", dataOf(b));
    await untilSaid(/^only\nhere/, "ctl get only", at(b));
  }));

test("the writes that only an observer holds after --force-new-cluster are named, and can be merged", () =>
  withCluster({ size: 3 }, async (cluster) => {
    const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    const observer = await cluster.observe();
    await observer.untilHealthy();
    await c.end("SIGKILL");
    await untilSaid(/^OK/, "put only here", at(a));
    await untilSaid(/^only\nhere/, "ctl get only", at(observer));
    await Promise.all([a, b].map((each) => each.end("SIGKILL")));
    await c.start(["--force-new-cluster"]);
    await untilSaid(new RegExp(`held\\s+by\\s+${observer.clientUrl}`), "cluster status", at(c));
    await untilSaid(/Done: 1 change applied/, "cluster merge --yes", dataOf(observer), at(c));
    await untilSaid(/^only\nhere/, "ctl get only", at(c));
    assert.doesNotMatch(await said("cluster status", at(c)), /cluster merge/);
  }));

test("an observer without a history ID keeps its writes if the forced cluster has compacted meanwhile", () =>
  withCluster({ size: 3, flags: ["--heartbeat-interval=30", "--election-timeout=300"] }, async (cluster) => {
    const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    const observer = await cluster.observe();
    await observer.untilHealthy();
    await c.end("SIGKILL");
    await untilSaid(/^OK/, "put only here", at(a));
    await untilSaid(/^only\nhere/, "ctl get only", at(observer));
    await observer.end("SIGTERM");
    await Promise.all([a, b].map((each) => each.end("SIGKILL")));
    // No machine has a history ID while etcd is a member.
    for (const each of [c, observer]) rmSync(join(each.directory, "data/member/identity"), { force: true });
    await c.start(["--force-new-cluster", "--snapshot-count=10", "--snapshot-catchup-entries=1"]);
    await c.untilHealthy();
    const store = connect(c.clientUrl);
    cluster.attach({ abandon: () => void store.close() });
    for (let i = 0; i < 100; i++) await store.put("later", "v");
    await untilSaid(/compacted revision/, "ctl compaction 100 --physical", at(c));
    await c.end("SIGTERM");
    await c.start(["--snapshot-catchup-entries=1"]);
    await c.untilHealthy();

    await observer.start();
    await untilSaid(/^later\nv/, "ctl get later", at(observer));
    await untilSaid(new RegExp(`held\\s+by\\s+${observer.clientUrl}`), "cluster status", at(c));
    assert.match(await said("cluster merge --create-missing --yes", dataOf(observer), at(c)), /1 change applied/);
    await untilSaid(/^only\nhere/, "ctl get only", at(c));
  }));

test("a machine that two forced starts have left out is named until the writes of both are merged", () =>
  withCluster({ size: 3 }, async (cluster) => {
    const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    const loseAndRejoin = async (key: string): Promise<void> => {
      await c.end("SIGKILL");
      await untilSaid(/^OK/, `put ${key} here`, at(a));
      await Promise.all([a, b].map((each) => each.end("SIGTERM")));
      await c.start(["--force-new-cluster"]);
      await untilSaid(/^OK/, `put after-${key} v`, at(c));
      // The flag works again only after a start without it.
      await c.end("SIGTERM");
      await c.start();
      await c.untilHealthy();
      await a.start();
      await a.ended();
      cpSync(join(a.directory, "data"), join(c.directory, key), { recursive: true });
      for (const each of [a, b]) {
        await cluster.addAgain(each);
        await each.untilHealthy();
      }
    };
    await loseAndRejoin("first");
    await loseAndRejoin("second");
    await untilSaid(/alongside the forced one.*alongside the forced one/s, "cluster status", at(c));
    for (const key of ["first", "second"])
      cpSync(join(c.directory, key), join(a.directory, "data/aside", key), { recursive: true });
    assert.match(await said("cluster merge --yes", dataOf(a), at(c)), /1 change applied, but .* other unmerged/);
    assert.match(await said("cluster status", at(c)), /cluster merge/);
    assert.match(await said("cluster merge --yes", dataOf(a), at(c)), /Done: 1 change applied/);
    assert.match(await said("ctl get --from-key first", at(c)), /^first\nhere\nsecond\nhere/);
    assert.doesNotMatch(await said("cluster status", at(c)), /cluster merge/);
  }));

test("the advised merge finds the writes that a rescue has left out, after their machine has rejoined", () =>
  withCluster({ size: 3 }, async (cluster) => {
    const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    await c.end("SIGTERM");
    await untilSaid(/^OK/, "put only here", at(a));
    await Promise.all([a, b].map((each) => each.end("SIGTERM")));
    assert.match(await said("cluster rescue --yes", dataOf(c)), /The data is ready/);
    await c.start();
    await c.untilHealthy();
    await a.start();
    await a.ended();
    cpSync(join(a.directory, "data"), join(a.directory, "old"), { recursive: true });
    await cluster.addAgain(a);
    await a.untilHealthy();
    cpSync(join(a.directory, "old"), join(a.directory, "data/aside/old"), { recursive: true });
    assert.match(await said("cluster merge --yes", dataOf(c), at(c)), /takes part in the cluster: run this on/);
    assert.match(await said("cluster merge --yes", dataOf(a), at(c)), /Done: 1 change applied/);
    assert.doesNotMatch(await said("cluster status", at(c)), /cluster merge/);
  }));
