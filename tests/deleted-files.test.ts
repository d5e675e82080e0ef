/** Files are deleted, moved and replaced under running members, with the commands that people type. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { DirectoryLock } from "../packages/server/src/system/directory-lock.ts";
import { type Cluster, type ClusterMember, SharedCluster, withCluster, withoutMounts } from "./harness/cluster.ts";
import { MAIN, NODE, runQuorate, sleep, until } from "./harness/processes.ts";
import { throughElections } from "./harness/rpc.ts";
import { RELEASE_1_0_0, release, withoutReleases } from "./upgrades/release-builder.ts";

const NOTICED = /a file in use was deleted, moved or replaced/g;
const WRITTEN_BACK = /the member's files are written back/g;
const WITH_FSYNC = "--unsafe-no-fsync=false";
const withoutPrlimit = spawnSync("prlimit", ["--version"]).status !== 0 && "prlimit is not installed";

const single = new SharedCluster(() => ({ size: 1, flags: [WITH_FSYNC] }));
after(() => single.dispose());

function shell({ directory }: ClusterMember, line: string): void {
  execFileSync("sh", ["-c", line], { cwd: directory, stdio: "pipe" });
}

function countOf({ log }: ClusterMember, line: RegExp): number {
  return log.match(line)?.length ?? 0;
}

/** Runs the command while the members are paused, so that it is complete when they notice it. */
function whilePaused(members: readonly ClusterMember[], line: string): void {
  for (const member of members) member.pause();
  for (const member of members) shell(member, line);
  for (const member of members) member.resume();
}

async function untilWrittenBack(members: readonly ClusterMember[], damage: () => void): Promise<void> {
  const before = members.map((member) => countOf(member, WRITTEN_BACK));
  damage();
  await until("the files are written back", () => {
    assert.ok(!members.some(({ hasExited }) => hasExited), "no member exits");
    return members.every((member, at) => countOf(member, WRITTEN_BACK) > before[at]!);
  });
}

let keyCount = 0;

/** Writes during `work`, then kills and restarts all members, and asserts that each has every acknowledged key. */
async function losesNoWrite(cluster: Cluster, work: () => Promise<void>): Promise<void> {
  const { members } = cluster;
  const ids = await Promise.all(members.map((member) => member.id()));
  const acknowledged: string[] = [];
  let isWriting = true;
  const writing = members.map(async ({ calls }) => {
    while (isWriting) {
      const key = `key/${keyCount++}`;
      await calls.put(key, key, { deadlineMs: performance.now() + 2000 }).then(
        () => acknowledged.push(key),
        () => {},
      );
      await sleep(10);
    }
  });
  const untilWritten = (goal = acknowledged.length + 5): Promise<boolean> =>
    until("writes are acknowledged", () => acknowledged.length >= goal);
  try {
    await untilWritten();
    await work();
    await untilWritten();
  } finally {
    isWriting = false;
    await Promise.all(writing);
  }
  await Promise.all(members.map((member) => member.end("SIGKILL")));
  await Promise.all(members.map((member) => member.start()));
  await cluster.untilHealthy();
  for (const [at, member] of members.entries()) {
    assert.equal((await member.status()).header!.memberId, ids[at]);
    assert.deepEqual(
      await Promise.all(
        acknowledged.map((key) => throughElections("a read", (options) => member.calls.get(key, options))),
      ),
      acknowledged,
    );
  }
}

function untilFlushed({ directory }: ClusterMember): Promise<boolean> {
  return until("the database has a revision file", () =>
    readdirSync(join(directory, "data/member"), { recursive: true }).some((name) => String(name).endsWith(".rev")),
  );
}

async function refusalOf(member: ClusterMember): Promise<string> {
  await member.start();
  await member.ended();
  return member.exitReason;
}

test("a member writes back its files after each way of deleting or replacing them", () =>
  single.with((cluster) =>
    losesNoWrite(cluster, async () => {
      const member = cluster.members[0]!;
      await untilFlushed(member);
      for (const line of [
        "rm data/member/wal/*.wal",
        "rm data/member/db/*.rev",
        "rm data/member/db/manifest",
        "mv data/member/db/manifest .",
        "cp data/member/db/manifest . && mv manifest data/member/db",
        "cp data/member/wal/*1.wal copy && mv copy data/member/wal/0000000000000001.wal",
        "cp -a data/member copy && mv data/member old && mv copy data/member",
        "rm -rf data/member",
        "rm -rf data",
      ]) {
        await untilWrittenBack([member], () => whilePaused([member], line));
        await member.untilHealthy();
      }
    }),
  ));

test("a member loses nothing if its files are deleted again while it writes them back or reopens them", () =>
  single.with((cluster) =>
    losesNoWrite(cluster, async () => {
      const member = cluster.members[0]!;
      const data = join(member.directory, "data");
      // The swap moves the WAL into place after the database.
      const segment = "member/wal/0000000000000001.wal";
      for (const [sign, line] of [
        ["member.unfinished/db/manifest", "rm -rf data/member.unfinished"],
        ["member/db/manifest", "rm -rf data/member"],
        [segment, "rm data/member/wal/*.wal"],
      ] as const) {
        await untilWrittenBack([member], () => {
          const asideCount = (): number => (existsSync(`${data}/aside`) ? readdirSync(`${data}/aside`).length : 0);
          const before = asideCount();
          whilePaused([member], "rm -rf data/member");
          // Polling without a pause nearly always catches the moment. Any later one must be as harmless.
          const deadline = performance.now() + 30_000;
          const isOver = (): boolean => asideCount() > before && existsSync(`${data}/${segment}`);
          while (!existsSync(`${data}/${sign}`) && !isOver() && performance.now() < deadline);
          whilePaused([member], line);
        });
        await until("the member serves from files that are in place", async () => {
          assert.ok(!member.hasExited, "it does not exit");
          const isOpen = existsSync(`${data}/member/wal/lock.999999999999999`);
          return isOpen && (await member.calls.put("again", line).catch(() => null)) !== null;
        });
      }
    }),
  ));

test("a member that is stopped right after the deletion writes its files back before it exits", () =>
  single.with(async ({ members: [member] }) => {
    await member!.calls.put("last", "words");
    member!.pause();
    shell(member!, "rm -rf data/member");
    process.kill(member!.pid!, "SIGTERM");
    member!.resume();
    await member!.ended();
    await member!.start();
    await member!.untilHealthy();
    assert.equal(await member!.calls.get("last"), "words");
  }));

test("a member whose directory is moved exits, does not start empty, and prints the command that brings it back", () =>
  single.with(async ({ members: [member] }) => {
    for (const line of ["mv data/member data/moved", "mv data moved", "mv data/member/wal moved"]) {
      await member!.calls.put("moved", line);
      shell(member!, line);
      await member!.ended();
      const reason = member!.exitReason;
      const command = /was moved to .*put them back: (.*mv \S+ [^\s"]+)/.exec(reason)?.[1];
      assert.ok(command !== undefined, reason);
      assert.match(await refusalOf(member!), /deleted or moved/);
      shell(member!, command);
      await member!.start();
      await member!.untilHealthy();
      assert.equal(await member!.calls.get("moved"), line);
    }
  }));

test(
  "a member whose volume is covered or unmounted exits, and starts only when the volume is back",
  {
    skip: withoutMounts(),
  },
  () =>
    single.with(async ({ members: [member] }) => {
      await member!.stop();
      shell(member!, "mv data volume && mkdir data && mount --bind volume data");
      try {
        for (const [away, back] of [
          ["mount -t tmpfs tmpfs data", "umount data"],
          ["umount --lazy data", "mount --bind volume data"],
        ] as const) {
          await member!.start();
          await member!.untilHealthy();
          await member!.calls.put("volume", away);
          shell(member!, away);
          await member!.ended();
          assert.match(await refusalOf(member!), /their volume is not mounted/);
          shell(member!, back);
          await member!.start();
          await member!.untilHealthy();
          assert.equal(await member!.calls.get("volume"), away);
          await member!.stop();
        }
      } finally {
        await member!.end("SIGKILL");
        shell(member!, "while umount --lazy data; do :; done; rm -r data && mv volume data");
      }
    }),
);

test("a backup that is restored in a running member's place is what the next start serves", () =>
  withCluster({ size: 1 }, async ({ members: [member] }) => {
    const [backup, restored] = [join(member!.directory, "backup"), join(member!.directory, "restored")];
    await member!.calls.put("key", "saved");
    await runQuorate(["ctl", `--endpoints=${member!.clientUrl}`, "snapshot", "save", backup]);
    // These fill several database files. After a restart, the first read of one opens it.
    for (let i = 0; i < 30; i++) await member!.calls.put(`large/${i}`, Buffer.alloc(1_000_000, i));
    await member!.stop();
    await member!.start();
    await member!.untilHealthy();
    for (const [at, away] of ["mv data/member moved", "rm -rf data/member"].entries()) {
      await runQuorate([
        ...["utl", "snapshot", "restore", backup, `--data-dir=${restored}${at}`, "--name=m"],
        ...[`--initial-cluster=m=${member!.peerUrl}`, `--initial-advertise-peer-urls=${member!.peerUrl}`],
      ]);
      await member!.calls.put("key", "later");
      // When the member resumes, a read and the flush of its database are due before it has checked its files.
      member!.pause();
      const read = member!.calls.get("large/15").catch(() => null);
      await sleep(50);
      whilePaused([member!], `${away} && mv ${restored}${at}/member data && sleep 1.1`);
      await member!.ended();
      await read;
      assert.match(member!.exitReason, /files are in \S+(moved|-saved)/);
      assert.ok(!existsSync(join(member!.directory, "data/member/damaged")));
      await member!.start();
      await member!.untilHealthy();
      assert.equal(await member!.calls.get("key"), "saved");
    }
  }));

test("a member that cannot write its files back keeps them until it can", () =>
  single.with((cluster) =>
    losesNoWrite(cluster, async () => {
      const member = cluster.members[0]!;
      whilePaused([member], "rm -rf data && touch data");
      await until("it says why it waits", () => /cannot write its files back.*Keep it running/.test(member.log));
      await untilWrittenBack([member], () => shell(member, "rm data"));
    }),
  ));

test("nothing starts from the remains of a member that has not written its files back", { skip: withoutPrlimit }, () =>
  withCluster({ size: 1 }, async ({ members: [member] }) => {
    const limitFiles = (bytes: string): string => `prlimit --pid ${member!.pid} --fsize=${bytes}:`;
    const untilWaiting = (count: number): Promise<boolean> =>
      until("it waits for space", () => countOf(member!, /Keep it running/g) === count);
    whilePaused([member!], `${limitFiles("1000000")} && rm data/member/wal/*.wal`);
    await untilWaiting(1);
    assert.ok(await DirectoryLock.isHeld(join(member!.directory, "data/member")));
    const rescue = await runQuorate(["cluster", "rescue", `--data-dir=${join(member!.directory, "data")}`, "--yes"]);
    assert.equal(rescue.code, 1);
    assert.match(rescue.stdout, /Before you stop it, .* keep it running\.\nTo salvage it/);
    await untilWrittenBack([member!], () => shell(member!, limitFiles("unlimited")));
    await member!.untilHealthy();

    whilePaused([member!], `${limitFiles("1000000")} && rm -rf data`);
    await untilWaiting(2);
    await member!.end("SIGKILL");
    assert.match(await refusalOf(member!), /its WAL and database are gone/);
  }),
);

test(
  "deleted lock files let in neither a second member nor a tool, of this or the last release",
  {
    skip: withoutReleases(RELEASE_1_0_0),
  },
  () =>
    single.with(async ({ members: [member] }) => {
      const data = join(member!.directory, "data");
      const [client, peer] = [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`];
      const serve = ["serve", `--data-dir=${data}`, `--listen-peer-urls=${peer}`, `--listen-client-urls=${client}`];
      serve.push(`--advertise-client-urls=${client}`);
      const assertRefused = (main: string): void =>
        assert.throws(
          () => execFileSync(NODE, [main, ...serve], { stdio: "pipe", timeout: 60_000 }),
          /in use by process/,
        );
      member!.pause();
      shell(member!, "find data -name '*lock*' -delete");
      assertRefused(MAIN);
      assert.match(
        (await runQuorate(["utl", "verify", `--data-dir=${data}`, "--timeout=1ms"])).stderr,
        /its member runs/,
      );
      member!.resume();
      await until("the lock files are back", () => existsSync(`${data}/member/wal/lock.999999999999999`));
      assertRefused(release(RELEASE_1_0_0));
      await member!.calls.put("still", "served");
    }),
);

test("a member with a separate WAL directory writes back its files to both places", async () => {
  const wal = mkdtempSync(join(tmpdir(), "quorate-wal-"));
  await withCluster({ size: 1, flags: [`--wal-dir=${wal}/wal`] }, (cluster) =>
    losesNoWrite(cluster, async () => {
      for (const line of [`rm -r ${wal}/wal`, "rm -r data/member"]) {
        await untilWrittenBack(cluster.members, () => whilePaused(cluster.members, line));
        await cluster.untilHealthy();
      }
    }),
  ).finally(() => rmSync(wal, { recursive: true }));
});

test("three members that lose all their files at once lose no write, and their own maintenance raises no alarm", () =>
  withCluster({ size: 3 }, async (cluster) => {
    const { members } = cluster;
    const [leader, follower] = [await cluster.leader(), await cluster.follower()];
    const ctl = (...words: string[]): Promise<unknown> =>
      runQuorate([
        "ctl",
        `--endpoints=${members.map(({ clientUrl }) => clientUrl).join()}`,
        "--command-timeout=60s",
        ...words,
      ]);
    // The follower needs a snapshot, and all recycle WAL segments, rewrite revision files and replace the manifest.
    let revision = 0;
    // The leader trims its log only when its database is flushed, so the follower may still catch up without a snapshot.
    await until("the follower has installed a snapshot", async () => {
      await follower.stop();
      await cluster.leader();
      for (let i = 0; i < 100; i++) {
        revision = await throughElections("a write", (options) =>
          leader.calls.put("large", Buffer.alloc(150_000, i), options),
        );
      }
      await follower.start();
      await cluster.untilHealthy();
      return readdirSync(join(follower.directory, "data/member")).some((name) => name.startsWith("db."));
    });
    await ctl("compact", "--physical", String(revision));
    await ctl("defrag");
    assert.deepEqual(
      members.map((member) => countOf(member, NOTICED)),
      [0, 0, 0],
    );
    await losesNoWrite(cluster, async () => {
      await untilWrittenBack(members, () => whilePaused(members, "rm -rf data/member"));
      assert.deepEqual(
        members.map((member) => countOf(member, NOTICED)),
        [1, 1, 1],
      );
    });
  }));
