/**
 * Tests `quorate cluster merge` with the data directory of a member whose history has diverged from its cluster.
 * tests/operations covers the related findings.
 */
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { mergeCopy } from "../packages/cli/src/recovery/merge-lost-writes.ts";
import { Cluster, readEndpoints } from "../packages/client/src/cluster/index.ts";
import { nodePlatform } from "../packages/client/src/machine/node-platform.ts";
import { RecoveryTarget } from "../packages/host/src/recovery/recovery-target.ts";
import { type ClusterMember, withCluster } from "./harness/cluster.ts";
import { freePorts, runQuorate, ServerProcess } from "./harness/processes.ts";
import { enableUsers } from "./harness/rpc.ts";
import { at, dataOf, FLAGS, has, put, quorate, untilStatus } from "./operations/commands.ts";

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
    this.server = await ServerProcess.quorate({ directory: this.directory, ports });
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
      const rest = value === undefined ? {} : { value: base64(value), lease };
      const path = value === undefined ? "kv/deleterange" : "kv/put";
      revision = Number((await this.post(path, { key: base64(key!), ...rest })).header.revision);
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

/** Runs `cluster merge` on the machine of `holder`, for the cluster of `target`. */
function merge(code: number, holder: ClusterMember, target: ClusterMember, ...flags: string[]): Promise<string> {
  return quorate(code, "cluster", "merge", "--yes", `--data-dir=${dataOf(holder)}`, at(target), ...flags);
}

async function assertNothingToMerge(member: ClusterMember): Promise<void> {
  assert.doesNotMatch(await untilStatus(member, /leader/), /cluster merge/);
}

test("the writes that only an observer of a lost second rescue holds are named, and can be merged", () =>
  withCluster({ size: 2, flags: FLAGS }, async (cluster) => {
    const [a, b] = cluster.members as [ClusterMember, ClusterMember];
    const observer = await cluster.observe();
    await observer.untilHealthy();
    await Promise.all([a, b].map((each) => each.end("SIGKILL")));
    for (const each of [a, b])
      assert.match(await quorate(0, "cluster", "rescue", "--yes", `--data-dir=${dataOf(each)}`), /The data is ready/);
    await a.start();
    await put(a, "only");
    assert.ok(await has(observer, "only"));
    await a.end("SIGKILL");
    await b.start();
    await b.untilHealthy();
    await untilStatus(b, /made a second cluster/);
    assert.match(await merge(0, observer, b, "--create-missing"), /Done: 1 change applied/);
    assert.ok(await has(b, "only"));
    await assertNothingToMerge(b);
  }));

test("an observer without a history ID keeps its writes if the forced cluster has compacted meanwhile", () =>
  withCluster({ size: 3, flags: FLAGS }, async (cluster) => {
    const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    // The observer waits for 30 of its own election timeouts before it counts as diverged.
    const observer = await cluster.observe(["--heartbeat-interval=40", "--election-timeout=200"]);
    await observer.untilHealthy();
    await c.end("SIGKILL");
    await put(a, "only");
    assert.ok(await has(observer, "only"));
    await observer.end("SIGTERM");
    await Promise.all([a, b].map((each) => each.end("SIGKILL")));
    // No machine has a history ID while etcd is a member.
    for (const each of [c, observer]) rmSync(join(dataOf(each), "member/identity"), { force: true });
    await c.start(["--force-new-cluster", "--snapshot-count=10", "--snapshot-catchup-entries=1"]);
    await c.untilHealthy();
    for (let i = 0; i < 100; i++) await c.calls.put("later", "v");
    await quorate(0, "ctl", "compaction", "100", "--physical", at(c));
    await c.end("SIGTERM");
    await c.start(["--snapshot-catchup-entries=1"]);
    await c.untilHealthy();

    await observer.start();
    assert.ok(await has(observer, "later"));
    await untilStatus(c, new RegExp(`held by ${observer.clientUrl}`));
    assert.match(await merge(0, observer, c, "--create-missing"), /1 change applied/);
    assert.ok(await has(c, "only"));
  }));

test("a machine that two forced starts have left out is named until the writes of both are merged", () =>
  withCluster({ size: 3, flags: FLAGS }, async (cluster) => {
    const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    const leaveOut = async (key: string): Promise<void> => {
      await c.end("SIGKILL");
      await put(a, key);
      await Promise.all([a, b].map((each) => each.end("SIGTERM")));
      await c.start(["--force-new-cluster"]);
      await put(c, `after-${key}`);
      await a.start();
      await a.ended();
      assert.match(a.log, /has had a start with --force-new-cluster/);
      cpSync(dataOf(a), join(c.directory, key), { recursive: true });
      await cluster.addAgain(a);
      await a.untilHealthy();
    };
    await leaveOut("first");
    await cluster.addAgain(b);
    await b.untilHealthy();
    // The flag works again only after a start without it.
    await c.end("SIGTERM");
    await c.start();
    await c.untilHealthy();
    await leaveOut("second");
    await untilStatus(c, /alongside the forced one.*alongside the forced one/);
    for (const key of ["first", "second"])
      cpSync(join(c.directory, key), join(dataOf(a), "aside", key), { recursive: true });
    assert.match(await merge(1, a, c), /1 change applied, but .* other unmerged/);
    await untilStatus(c, /cluster merge/);
    assert.match(await merge(0, a, c), /Done: 1 change applied/);
    assert.deepEqual([await has(c, "first"), await has(c, "second")], [true, true]);
    await assertNothingToMerge(c);
  }));
