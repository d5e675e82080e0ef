/** Tests observers started with etcd's flags, in clusters of Quorate members, etcd members, and both. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import { promisify } from "node:util";
import { connect } from "@quorate/client";
import { Cluster, type ClusterMember, STABLE_LEADER, withCluster } from "./harness/cluster.ts";
import { MAIN, NODE, until } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";

const READY = /ready to serve client requests/;

/** Resolves with all that `quorate` prints, whatever its exit code. */
async function quorate(...words: string[]): Promise<string> {
  const { stdout, stderr } = await promisify(execFile)(NODE, [MAIN, ...words]).catch((failed) => failed);
  return stdout + stderr;
}

function ctl(at: ClusterMember, words: string): Promise<string> {
  return quorate("ctl", `--endpoints=${at.clientUrl}`, ...words.split(" "));
}

async function untilLogged(member: ClusterMember, text: RegExp): Promise<void> {
  await until(`${member.name} logs ${text}`, () => {
    assert.ok(!member.hasExited || text.test(member.log), `${member.name} has ended`);
    return text.test(member.log);
  });
}

/** Asserts that the observer serves a write, a linearizable read, a lease renewal and a lease query. */
async function servesAll(observer: ClusterMember): Promise<void> {
  await observer.untilHealthy();
  const store = connect(observer.clientUrl);
  try {
    await store.put(observer.name, "written");
    assert.equal((await store.get(observer.name))?.version, 1);
  } finally {
    await store.close();
  }
  const [, lease] = /lease (\w+) granted/.exec(await ctl(observer, "lease grant 60"))!;
  assert.match(await ctl(observer, `lease keep-alive --once ${lease}`), /keepalived with TTL\(60\)/);
}

describe("an observer with etcd's flags", { timeout: 240_000 }, () => {
  it("is refused if no member is named", async (t) => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-observer-"));
    t.after(() => rmSync(directory, { recursive: true }));
    const urls = ["--listen-client-urls=http://127.0.0.1:0", "--advertise-client-urls=http://127.0.0.1:0"];
    assert.match(
      await quorate("serve", "--observer", `--data-dir=${directory}`, ...urls),
      /an observer cannot bootstrap a cluster/,
    );
  });

  it("waits for its members, needs no peer port, and resyncs when their cluster is recreated", async () => {
    const cluster = await Cluster.make({ size: 1 });
    try {
      const member = cluster.members[0]!;
      const observer = await cluster.observe([
        `--listen-peer-urls=${member.peerUrl}`,
        `--initial-advertise-peer-urls=${member.peerUrl}`,
      ]);
      await untilLogged(observer, /waiting for a member to answer; http.*ECONNREFUSED/);
      await member.start();
      await servesAll(observer);

      await member.end("SIGKILL");
      await member.start(["--observer"]);
      await untilLogged(member, /is the data directory of a member that votes/);
      await member.ended();
      member.wipe();
      await member.start();
      await untilLogged(observer, /this observer resyncs.*not in its cluster's history/);
      await until("it serves again", () => observer.log.split(READY).length === 3);
      assert.equal(await ctl(observer, `get ${observer.name}`), "");

      await observer.end("SIGTERM");
      const data = join(observer.directory, "data");
      assert.match(
        await quorate("utl", "export-etcd", data, `--data-dir=${data}-etcd`),
        /is an observer's, and etcd has no observers/,
      );
    } catch (error) {
      throw new Error(`${(error as Error).stack}\n${cluster.logs()}`, { cause: error });
    } finally {
      await cluster.dispose();
    }
  });

  it("uses its member's key index checkpoint, and works without it if it is corrupt", () =>
    withCluster({ size: 1 }, async (cluster) => {
      const member = cluster.members[0]!;
      const store = connect(member.clientUrl);
      cluster.attach({ abandon: () => void store.close() });
      const putMany = (prefix: string) =>
        Promise.all(Array.from({ length: 300 }, (_, i) => store.put(prefix + i, "v")));
      await putMany("old/");
      // A member writes a checkpoint when it stops.
      await member.end("SIGTERM");
      await member.start();
      await member.untilHealthy();
      await putMany("new/");
      await store.delete("old/7");
      const keys = await ctl(member, "get --from-key a");
      assert.match(keys, /new\/299\nv\n.*old\/299\nv\n/s);
      for (const isDamaged of [false, true]) {
        if (isDamaged) truncateSync(join(member.directory, "data/member/index"), 1000);
        const observer = await cluster.observe();
        await untilLogged(observer, READY);
        assert.match(observer.log, /"checkpoint-bytes":[1-9]/);
        assert.equal(observer.log.includes("the checkpoint of the key index is not used"), isDamaged);
        assert.equal(await ctl(observer, "get --from-key a"), keys);
      }
    }));

  it("occupies a client connection slot on a member, and is told when none is free", () =>
    withCluster({ size: 1, flags: ["--max-client-connections=2"] }, async (cluster) => {
      const store = connect(cluster.members[0]!.clientUrl);
      cluster.attach({ abandon: () => void store.close() });
      const watching = store
        .watch("key")
        [Symbol.asyncIterator]()
        .next()
        .catch(() => {});
      await store.get("key");
      const observer = await cluster.observe();
      await untilLogged(
        observer,
        /clients and observers have all 2 connection slots of this member: raise its --max-client-connections/,
      );
      await store.close();
      await watching;
      await untilLogged(observer, READY);
    }));

  it(
    "joins etcd as a learner, replicates to another observer, and joins as a new learner after losing its disk",
    { skip: without("etcd") },
    () =>
      withCluster({ size: 1, program: [pathOf("etcd")] }, async (cluster) => {
        const etcd = cluster.members[0]!;
        const learner = await cluster.observe();
        await servesAll(learner);
        const second = await cluster.observe();
        await servesAll(second);
        const learners = async (): Promise<string[]> =>
          (await ctl(etcd, "member list")).split("\n").filter((line) => line.endsWith("true"));
        const [before] = await learners();
        assert.match(before!, new RegExp(`, ${learner.name}, `));

        await learner.end("SIGKILL");
        learner.wipe();
        for (const words of ["user add root:x", "user grant-role root root", "auth enable"]) await ctl(etcd, words);
        await learner.start();
        await untilLogged(learner, /cannot add itself/);
        const [, advice] = /it goes on when you have run: (.*?)"/.exec(learner.log)!;
        for (const command of advice!.split(" && "))
          await quorate("ctl", "--user=root:x", ...command.split(" ").slice(2));
        await untilLogged(learner, READY);
        await second.end("SIGKILL");
        second.environment = { ETCD_ROOT_PASSWORD: "x" };
        await second.start();
        await untilLogged(second, READY);
        assert.match(await ctl(second, "--user=root:x put key value"), /OK/);
      }),
  );

  it("is not made a voter by a restore if it is a learner, and follows the new cluster", () =>
    withCluster({ size: 1 }, async (cluster) => {
      const member = cluster.members[0]!;
      const learner = await cluster.add({ isLearner: true });
      await untilLogged(learner, READY);
      await learner.end("SIGTERM");
      await learner.start(["--observer"]);
      await servesAll(learner);
      const backup = join(member.directory, "backup.db");
      await ctl(member, `snapshot save ${backup}`);
      const said = await quorate("cluster", "restore", backup, `--data-dir=${join(member.directory, "data")}`, "--yes");
      assert.match(said, /Done: 1 of 1 voter answers.*\nClients find the cluster at \S+\n/);
      await untilLogged(learner, /this observer resyncs.*the cluster was restored at.*ready to serve/s);
      assert.match(await ctl(learner, "put key value"), /OK/);
    }));

  it("forwards through a Quorate member to an etcd leader", { skip: without("etcd") }, async () => {
    const cluster = await Cluster.make({ size: 2, flags: [STABLE_LEADER] });
    try {
      const etcd = cluster.members[0]!;
      etcd.program = [pathOf("etcd")];
      await Promise.all(cluster.members.map((each) => each.start()));
      await cluster.lead(etcd);
      await servesAll(await cluster.observe());
      assert.equal(await cluster.leader(), etcd);
      assert.equal((await ctl(etcd, "member list")).trim().split("\n").length, 2);
    } catch (error) {
      throw new Error(`${(error as Error).stack}\n${cluster.logs()}`, { cause: error });
    } finally {
      await cluster.dispose();
    }
  });
});
