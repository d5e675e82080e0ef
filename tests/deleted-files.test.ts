/** Files are deleted, moved and replaced under running members, with the commands that people type. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { ServingStatus } from "@quorate/api";
import {
  HashRequest,
  HashResponse,
  HealthCheckRequest,
  HealthCheckResponse,
  ReportRequest,
  ReportResponse,
} from "@quorate/api/messages";
import type { SelfReport } from "@quorate/health";
import { freePort } from "@quorate/local-cluster/free-ports";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { idText } from "@quorate/membership";
import { type ClusterMember, SharedCluster, withCluster, withoutMounts } from "./harness/cluster.ts";
import { CHEAP_PASSWORDS, MAIN, NODE, runQuorate, until } from "./harness/processes.ts";
import { enableUsers, throughElections } from "./harness/rpc.ts";
import { LAST_RELEASE, release, withoutReleases } from "./upgrades/release-builder.ts";

const NOTICED = /a file in use was deleted, moved or replaced/;

const single = new SharedCluster(() => ({ size: 1, flags: ["--unsafe-no-fsync=false"] }));
after(() => single.dispose());

function shell({ directory }: { directory: string }, line: string): string {
  return execFileSync("sh", ["-c", line], { cwd: directory, stdio: "pipe", encoding: "utf8" });
}

/** Describes everything below `data`, so that any change there changes the result. */
function listingOf(member: { directory: string }): string {
  return shell(member, "test ! -e data || ls -lAiR --time-style=full-iso data");
}

async function quorate(member: { directory: string }, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runQuorate(args, { cwd: member.directory });
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}

/** Runs the command, and waits until the member asks for no more traffic. It must not ask for a restart. */
async function untilGone(member: { clientUrl: string; directory: string; log: string }, line: string): Promise<void> {
  const statusOf = (path: string) =>
    fetch(`${member.clientUrl}/${path}`).then(
      ({ status }) => status,
      () => null,
    );
  shell(member, line);
  await until("the member says why", () => NOTICED.test(member.log));
  await until("the member fails its readiness probe", async () => (await statusOf("readyz/serializable_read")) === 503);
  assert.deepEqual([await statusOf("readyz"), await statusOf("health")], [503, 503]);
  assert.deepEqual([await statusOf("livez"), await statusOf("health?serializable=true")], [200, 200]);
}

async function assertStopsCleanly(member: MemberProcess & { directory: string }, listing: string): Promise<void> {
  assert.ok(!member.hasExited, "it runs until it is stopped");
  await member.end("SIGTERM");
  assert.match(member.log.split("received signal").at(-1)!, /closed etcd server/);
  assert.equal(listingOf(member), listing);
}

function restore(member: ClusterMember, snapshot: string, directory: string): Promise<string> {
  const own = [`--initial-cluster=m=${member.peerUrl}`, `--initial-advertise-peer-urls=${member.peerUrl}`];
  return quorate(member, "utl", "snapshot", "restore", snapshot, `--data-dir=${directory}`, "--name=m", ...own);
}

async function restart(member: ClusterMember): Promise<void> {
  await member.start();
  await member.untilHealthy();
}

function untilFlushed({ directory }: { directory: string }): Promise<boolean> {
  return until("the database has a revision file", () =>
    readdirSync(join(directory, "data/member"), { recursive: true }).some((name) => String(name).endsWith(".rev")),
  );
}

test("each way of restoring by hand works, with a snapshot that has every write acknowledged until then", () =>
  single.with(async ({ members }) => {
    const member = members[0]!;
    await member.calls.put("flushed", "before");
    await untilFlushed(member);
    for (const [away, back] of [
      ["rm -rf data", "mv restored data"],
      ["rm -rf data/member", "mv restored/member data && rmdir restored"],
      ["mv data moved", "mv restored data"],
      ["mv data/member moved/old", "mv restored/member data && rmdir restored"],
    ] as const) {
      let revision = await member.calls.put("last", away);
      shell(member, away);
      const emptied = listingOf(member);
      // Writes go on until the member notices.
      await until("writes are rejected", () =>
        member.calls.put("last", back).then(
          (acknowledged) => {
            revision = acknowledged;
            return false;
          },
          (error: Error) => error.message === "etcdserver: no leader",
        ),
      );
      await untilGone(member, "true");
      await quorate(member, "ctl", `--endpoints=${member.clientUrl}`, "snapshot", "save", "snapshot.db");
      assert.equal(listingOf(member), emptied);
      await restore(member, "snapshot.db", "restored");
      shell(member, back);
      await assertStopsCleanly(member, listingOf(member));
      await restart(member);
      assert.ok((await member.status()).header!.revision >= revision);
      assert.equal(await member.calls.get("flushed"), "before");
    }
  }));

test("a member that stops before it has noticed leaves alone a restored directory, and an empty place", () =>
  single.with(async ({ members }) => {
    const member = members[0]!;
    await member.calls.put("key", "saved");
    await quorate(member, "ctl", `--endpoints=${member.clientUrl}`, "snapshot", "save", "snapshot.db");
    await restore(member, "snapshot.db", "restored");
    await member.calls.put("key", "later");
    member.pause();
    shell(member, "rm -rf data && mv restored data");
    await assertStopsCleanly(member, listingOf(member));
    await restart(member);
    assert.equal(await member.calls.get("key"), "saved");

    await member.calls.put("key", "unflushed");
    // `rm` fails if it races with a shutdown that has begun to write its last files, as it does with any program.
    shell(member, `kill ${member.pid}; rm -rf data || rm -rf data`);
    await member.ended();
    assert.equal(listingOf(member), "");
    await restart(member);
    assert.equal(await member.calls.get("key"), undefined);
  }));

test("a sole member without its files passes the image's health check, and a gRPC liveness probe", () =>
  single.with(async ({ members }) => {
    const member = members[0]!;
    await untilGone(member, "rm -rf data");

    execFileSync(NODE, [join(import.meta.dirname, "../packaging/health.ts"), `${member.pid}`]);
    const { status } = await member.calls.unary(
      "grpc.health.v1.Health/Check",
      HealthCheckRequest,
      HealthCheckResponse,
      {},
    );
    assert.equal(status, ServingStatus.SERVING);

    await member.end("SIGTERM");
    await restart(member);
  }));

test("a member notices if the source of its bind mount is deleted", { skip: withoutMounts() }, () =>
  single.with(async ({ members }) => {
    const member = members[0]!;
    await member.stop();
    shell(member, "mv data volume && mkdir data && mount --bind volume data");
    try {
      await restart(member);
      await untilGone(member, "rm -rf volume");
      await quorate(member, "ctl", `--endpoints=${member.clientUrl}`, "snapshot", "save", "snapshot.db");
      await assertStopsCleanly(member, listingOf(member));
    } finally {
      await member.end("SIGKILL");
      shell(member, "umount data");
    }
  }),
);

test("a change of members says how to keep the first one from beginning a second cluster", () =>
  single.with(async ({ members }) => {
    const member = members[0]!;
    const plan = (...names: string[]): Promise<string> =>
      quorate(member, "cluster", "resize", ...names, "127.0.0.2", "--dry-run", `--endpoints=${member.clientUrl}`);
    assert.match(await plan(), new RegExp(`^Disable the service of ${member.name}: .* second cluster`, "m"));
    const [, advised] = /^Add "(.*)" to the flags of .* second cluster/m.exec(await plan(member.name))!;
    const [client, peer] = [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`];
    const flags = [
      ...["--name=m", "--data-dir=wiped", `--initial-cluster=m=${peer}`, ...advised!.split(" ")],
      ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
      ...[`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`],
    ];
    const { code, stderr } = await runQuorate(["serve", ...flags], { cwd: member.directory });
    assert.equal(code, 1);
    assert.match(stderr, /cannot fetch cluster info/);
  }));

test("the file that 1.1.0 left in place of a moved directory still prevents an empty start", () =>
  single.with(async ({ members }) => {
    const member = members[0]!;
    await member.end("SIGKILL");
    shell(member, "mv data away && mkdir -p data/member && cp away/member/owner data/member");
    await member.start();
    await member.ended();
    assert.match(member.exitReason, /its WAL and database are gone/);
    shell(member, "rm data/member/owner && rmdir data/member data && mv away data");
  }));

test(
  "deleted lock files let in neither a second member nor a tool, of this or the last release",
  { skip: withoutReleases(LAST_RELEASE) },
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
      assertRefused(release(LAST_RELEASE));
      await member!.calls.put("still", "served");
    }),
);

test("an emptied directory stays empty with the built-in CA, backups and logs in it, and root can save a snapshot", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-emptied-"));
  const [secure, clientUrl, peer] = [
    `https://127.0.0.1:${await freePort()}`,
    `http://127.0.0.1:${await freePort()}`,
    `https://127.0.0.1:${await freePort()}`,
  ];
  const member = Object.assign(new MemberProcess("member", { keptLogCharacters: 200_000 }), { directory, clientUrl });
  t.after(async () => {
    await member.end("SIGKILL");
    rmSync(directory, { recursive: true });
  });
  mkdirSync(join(directory, "data"));
  const flags = [
    ...["--address=127.0.0.1", "--name=m1", "--data-dir=data", "--unsafe-no-fsync", CHEAP_PASSWORDS],
    ...["--cert-file=data/authority/member.pem", "--key-file=data/authority/member.key"],
    ...["--trusted-ca-file=data/authority/authority.pem", "--client-cert-auth"],
    ...[`--listen-client-urls=${secure},${clientUrl}`, `--advertise-client-urls=${secure}`],
    ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
    ...["--backup-to=backups", "--audit-log=data/audit.log", "--log-outputs=stderr,data/member.log"],
  ];
  member.launch({ program: NODE, args: [MAIN, "serve", ...flags], directory });
  await until("the member has made a backup", () => {
    assert.ok(!member.hasExited, member.log);
    return /"place":.*"took-ms"/.test(member.log);
  });
  const user = `--user=${(await enableUsers(clientUrl)).join(":")}`;
  await untilGone(member, "cp -r data/authority kept && find data -mindepth 1 -delete");
  const tls = ["--cacert=kept/authority.pem", "--cert=kept/member.pem", "--key=kept/member.key"];
  await quorate(member, "ctl", `--endpoints=${secure}`, ...tls, user, "snapshot", "save", "snapshot.db");
  for (const others of [[], ["--user=root:wrong"]]) {
    const save = ["ctl", `--endpoints=${clientUrl}`, ...others, "snapshot", "save", "denied.db"];
    assert.match((await runQuorate(save, { cwd: directory })).stderr, /user name is empty|authentication failed/);
  }
  const status = await runQuorate(["cluster", "status", `--endpoints=${clientUrl}`, user], { cwd: directory });
  assert.match(status.stdout, /DOWN: m1 .* its files were deleted, moved or replaced\. .* before you stop it/);
  assert.equal(status.code, 2);
  await assertStopsCleanly(member, "data:\ntotal 0\n");
});

test("a snapshot can be saved after the member's working directory was deleted along with its data", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-no-cwd-"));
  const [clientUrl, peer] = [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`];
  const member = Object.assign(new MemberProcess("member", { keptLogCharacters: 200_000 }), { directory, clientUrl });
  t.after(async () => {
    await member.end("SIGKILL");
    rmSync(directory, { recursive: true });
  });
  const work = { directory: join(directory, "work") };
  mkdirSync(work.directory);
  const urls = [`--listen-client-urls=${clientUrl}`, `--advertise-client-urls=${clientUrl}`];
  member.launch({
    program: NODE,
    args: [MAIN, "serve", "--data-dir=data", "--unsafe-no-fsync", ...urls, `--listen-peer-urls=${peer}`],
    ...work,
  });
  await until("the member is ready", () => /ready to serve/.test(member.log));
  await quorate(member, "ctl", `--endpoints=${clientUrl}`, "put", "key", "in a deleted file");
  await untilFlushed(work);
  await untilGone(member, "rm -rf work");
  await quorate(member, "ctl", `--endpoints=${clientUrl}`, "snapshot", "save", "snapshot.db");
  assert.ok(readFileSync(join(directory, "snapshot.db")).includes("in a deleted file"));
});

test("members that are emptied as by `kubeadm reset` leave the quorum, and their own maintenance raises no alarm", () =>
  withCluster({ size: 3 }, async (cluster) => {
    const [leader, follower] = [await cluster.leader(), await cluster.follower()];
    const ctl = (members: readonly ClusterMember[], ...words: string[]): Promise<string> =>
      quorate(leader, "ctl", `--endpoints=${members.map(({ clientUrl }) => clientUrl).join()}`, ...words);
    // The follower needs a snapshot, and all recycle WAL segments, rewrite revision files and replace the manifest.
    const followerId = idText(await follower.id());
    await follower.stop();
    await until("the leader keeps no entries for the silent follower", async () => {
      const { json } = await leader.calls.unary("quorate.Diagnosis/Report", ReportRequest, ReportResponse, {});
      const { followers = [] }: SelfReport = JSON.parse(json);
      return !followers.some(({ id, isActive }) => id === followerId && isActive);
    });

    let revision = 0;
    for (let i = 0; i < 100; i++) {
      revision = await throughElections("a write", (options) =>
        leader.calls.put("large", Buffer.alloc(100_000, i), options),
      );
    }
    // A hash flushes the database, after which a member trims its log.
    for (const { calls } of cluster.members.filter((each) => each !== follower)) {
      await calls.unary("etcdserverpb.Maintenance/Hash", HashRequest, HashResponse, {});
    }

    await follower.start();
    await cluster.untilHealthy();
    const names = readdirSync(join(follower.directory, "data/member"));
    assert.ok(
      names.some((name) => name.startsWith("db.")),
      "the follower has installed a snapshot",
    );
    await ctl(cluster.members, "compact", "--physical", String(revision));
    await ctl(cluster.members, "defrag");
    for (const { log } of cluster.members) assert.doesNotMatch(log, NOTICED);

    // kubeadm removes the member, and then empties its directory. The pause keeps it from exiting in between.
    const removed = cluster.members.find((each) => each !== leader && each !== follower)!;
    await cluster.lead(leader);
    await removed.id();
    await cluster.remove(removed);
    removed.pause();
    shell(removed, "rm -rf data/*");
    removed.resume();
    await until("the removed member notices or exits", () => removed.hasExited || NOTICED.test(removed.log));
    await removed.end("SIGTERM");
    assert.equal(listingOf(removed), "data:\ntotal 0\n");

    await throughElections("a write", (options) => follower.calls.put("last", "acknowledged", options));
    await untilGone(follower, "rm -rf data/*");
    await until("the other voter has no leader", async () => (await leader.status()).leader === 0n);
    const status = await runQuorate(["cluster", "status", `--endpoints=${leader.clientUrl}`]);
    assert.match(status.stdout, new RegExp(`DOWN: ${follower.name} .* its files were deleted`));
    await untilGone(leader, "rm -rf data/*");
    await ctl([leader, follower], "snapshot", "save", "snapshot.db");
    await restore(leader, "snapshot.db", "restored");
    assert.match(await quorate(leader, "utl", "dump", "--data-dir=restored"), /acknowledged/);
    for (const member of [leader, follower]) await assertStopsCleanly(member, "data:\ntotal 0\n");
  }));
