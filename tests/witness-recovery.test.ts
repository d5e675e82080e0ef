/** Tests disaster recovery and the offline tools on the data of two members with a witness in a directory. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, globSync, mkdirSync, readdirSync, renameSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, test } from "node:test";
import { readCachedMemberList } from "../packages/host/src/data-directory/member-list-cache.ts";
import { type Cluster, type ClusterMember, withCluster } from "./harness/cluster.ts";
import { runQuorate, until } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";
import { at, dataOf, FLAGS, has, put, quorate, untilStatus } from "./operations/commands.ts";

function copyOf(member: ClusterMember, name: string): string {
  const path = join(member.directory, name);
  cpSync(dataOf(member), path, { recursive: true, filter: (each) => !/\/lock[^/]*$/.test(each) });
  return path;
}

interface Site {
  readonly cluster: Cluster;
  readonly a: ClusterMember;
  readonly b: ClusterMember;
  readonly share: string;
}

function withSite(run: (site: Site) => Promise<void>): Promise<void> {
  return withCluster({ size: 2, flags: FLAGS }, async (cluster) => {
    const [a, b] = cluster.members as [ClusterMember, ClusterMember];
    const share = join(dirname(a.directory), "share");
    mkdirSync(share);
    await put(a, "shared");
    await quorate(0, "cluster", "witness", share, at(a));
    await until("both members have noted the witness", () =>
      [a, b].every((each) => readCachedMemberList(dataOf(each))?.witness),
    );
    await run({ cluster, a, b, share });
  });
}

describe("two members with a witness", { concurrency: 2 }, () => {
  test("a rescue names the writes of the member that ran alone, fences that member, and lets them be merged", () =>
    withSite(async ({ cluster, a, b, share }) => {
      const rescue = (code: number, directory: string, flag: string) =>
        quorate(code, "cluster", "rescue", `--data-dir=${directory}`, flag);
      await a.end("SIGKILL");
      await put(b, "alone");
      assert.match(await rescue(0, dataOf(a), "--yes"), /There is nothing to rescue/);
      await b.end("SIGKILL");
      assert.match(await rescue(1, dataOf(b), "--yes"), /start the member here instead: the witness's record shows/);

      const drill = await rescue(0, copyOf(a, "drill"), "--yes");
      const [, record] = /may be a drill: the data directory was copied.* delete (.*)/.exec(drill)!;
      await a.start();
      await until("m1 is refused the vote", () => a.log.includes("the witness does not vote for this member"));
      const plan = await rescue(0, dataOf(a), "--dry-run");
      assert.match(
        plan,
        /loses whatever m2 acknowledged after revision \d+; the amount is unknown. Starting m2 instead loses nothing/,
      );
      assert.doesNotMatch(plan, /no acknowledged write is missing/);
      assert.equal(globSync(record!).length, 1);

      const [, advice] = /The new cluster has no witness.* (cluster witness .*)/.exec(
        await rescue(0, dataOf(a), "--yes"),
      )!;
      assert.deepEqual([readdirSync(share), await has(a, "shared"), await has(a, "alone")], [[], true, false]);
      await b.start();
      await until("m2 exits", () => b.hasExited);
      await untilStatus(a, /cluster merge/);
      await quorate(0, "cluster", "merge", `--data-dir=${dataOf(b)}`, at(a), "--yes");
      assert.ok(await has(a, "alone"));
      await (await cluster.add()).untilHealthy();
      await quorate(0, ...advice!.split(" "), at(a));
    }));

  test("a rescue names a backup that is newer than the member's data, and takes it as an argument", () =>
    withSite(async ({ a, b }) => {
      await a.end("SIGKILL");
      await put(b, "alone");
      const clusterId = readCachedMemberList(dataOf(a))!.clusterId.toString(16);
      const backup = join(b.directory, `quorate-20260101T000000Z-rev999-${clusterId}.db`);
      await quorate(0, "ctl", "snapshot", "save", backup, at(b));
      await b.end("SIGKILL");
      const rescue = ["cluster", "rescue", `--data-dir=${dataOf(a)}`];
      const { stdout } = await runQuorate([...rescue, "--dry-run"], { environment: { ETCD_BACKUP_TO: b.directory } });
      await quorate(0, ...rescue, /add this argument: +(.*)/.exec(stdout)![1]!, "--yes");
      await a.start();
      assert.ok(await has(a, "alone"));
    }));

  test("--force-new-cluster deletes the record, and the writes of the removed member can be merged", () =>
    withSite(async ({ a, b, share }) => {
      await a.end("SIGKILL");
      await put(b, "alone");
      await b.end("SIGKILL");
      await a.start(["--force-new-cluster"]);
      await put(a, "forced");
      assert.match(a.log, /loses any writes that other members acknowledged with the witness/);
      assert.deepEqual(readdirSync(share), []);
      await b.start();
      await until("m2 exits", () => b.hasExited);
      await untilStatus(a, /cluster merge/);
      await quorate(0, "cluster", "merge", `--data-dir=${dataOf(b)}`, at(a), "--yes");
      assert.ok(await has(a, "alone"));
    }));

  test("without the share, a restore succeeds and names the record to delete", () =>
    withSite(async ({ a, b, share }) => {
      const snapshot = join(a.directory, "snapshot.db");
      await quorate(0, "ctl", "snapshot", "save", snapshot, at(a));
      await Promise.all([a.end("SIGKILL"), b.end("SIGKILL")]);
      renameSync(share, `${share}.unmounted`);
      const output = await quorate(0, "cluster", "restore", snapshot, `--data-dir=${dataOf(a)}`, "--yes");
      renameSync(`${share}.unmounted`, share);
      assert.equal(globSync(/record may still exist.* delete (.*)/.exec(output)![1]!).length, 1);
      await a.start();
      assert.ok(await has(a, "shared"));
    }));

  test(
    "snapshots restore without the witness, and an export needs its removal",
    { skip: without("etcd 3.7", "etcdutl") },
    () =>
      withSite(async ({ a, b }) => {
        const snapshot = join(a.directory, "snapshot.db");
        await quorate(0, "ctl", "snapshot", "save", snapshot, at(a));
        await quorate(0, "utl", "snapshot", "status", snapshot);
        await a.end("SIGTERM");
        await quorate(0, "utl", "verify", `--data-dir=${dataOf(a)}`);
        const exportEtcd = (code: number) => quorate(code, "utl", "export-etcd", "--in-place", dataOf(a));
        const [, advice] = /run "quorate (.*?)"/.exec(await exportEtcd(1))!;
        await a.start();
        await a.untilHealthy();
        await quorate(0, ...advice!.split(" "), at(a));
        await put(a, "later");
        await a.end("SIGTERM");
        await exportEtcd(0);
        a.program = [pathOf("etcd")];
        await a.start();
        assert.ok(await has(a, "later"));

        await Promise.all([a.end("SIGKILL"), b.end("SIGKILL")]);
        const restoreAlone = (member: ClusterMember): string[] => {
          const { name, peerUrl } = member;
          member.wipe();
          const flags = [
            `--name=${name}`,
            `--initial-cluster=${name}=${peerUrl}`,
            `--initial-advertise-peer-urls=${peerUrl}`,
          ];
          return ["snapshot", "restore", snapshot, `--data-dir=${dataOf(member)}`, ...flags];
        };
        execFileSync(pathOf("etcdutl"), restoreAlone(a), { stdio: "pipe" });
        assert.match(await quorate(0, "utl", ...restoreAlone(b)), /the restored cluster has no witness/);
        await Promise.all([a.start(), b.start()]);
        assert.deepEqual([await has(a, "shared"), await has(b, "shared")], [true, true]);
      }),
  );
});
