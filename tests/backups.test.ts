/** Tests scheduled backups end to end, from the flag to a restore, in directories and on a real S3 server. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { openDestination } from "@quorate/host/backups";
import { freePort } from "@quorate/local-cluster/free-ports";
import { verifyByRestore } from "../packages/server/src/backups/restore-verification.ts";
import {
  allocateMembers,
  type CommandResult,
  RunningCommand,
  runQuorate,
  ServerProcess,
  type StartOptions,
  until,
  WAIT_TIMEOUT_MS,
} from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";

const KEYS = {
  AWS_ACCESS_KEY_ID: "tester",
  AWS_SECRET_ACCESS_KEY: "the-secret-key",
  AWS_SESSION_TOKEN: "",
  AWS_REGION: "us-east-1",
};
const PATIENT = `--command-timeout=${WAIT_TIMEOUT_MS}ms`;

/** Provides a temporary directory and a way to start members, all cleaned up after the test. */
function bench(t: TestContext): { root: string; start(options: StartOptions): Promise<ServerProcess> } {
  const root = mkdtempSync(join(tmpdir(), "quorate-backups-"));
  const members: ServerProcess[] = [];
  t.after(async () => {
    await Promise.all(members.map((member) => member.dispose()));
    rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  });
  const start = async (options: StartOptions): Promise<ServerProcess> => {
    const directory = join(root, options.name ?? "default");
    const member = await ServerProcess.quorate({
      ...options,
      directory,
      flags: ["--unsafe-no-fsync", ...options.flags!],
    });
    members.push(member);
    return member;
  };
  return { root, start };
}

function run(member: ServerProcess, ...words: string[]): Promise<CommandResult> {
  return runQuorate([...words, `--endpoints=${member.endpoint}`]);
}

/** Runs `cluster status`. On a busy machine the member may exceed the command's timeout. */
function status(member: ServerProcess): Promise<CommandResult> {
  return until("cluster status hears of backups", async () => {
    const end = await run(member, "cluster", "status");
    return end.stdout.includes("good backup") && end;
  });
}

/** Resolves with the answer's text. */
async function http(member: ServerProcess, path: string, body?: object): Promise<string> {
  const answer = await fetch(
    `http://${member.endpoint}${path}`,
    body === undefined ? {} : { method: "POST", body: JSON.stringify(body) },
  );
  return answer.text();
}

/** Resolves with the revision. */
async function put(member: ServerProcess, value: string): Promise<number> {
  return Number(JSON.parse(await http(member, "/v3/kv/put", { key: btoa("a"), value: btoa(value) })).header.revision);
}

async function untilValue(member: ServerProcess, value: string): Promise<void> {
  const read = (): Promise<string> => http(member, "/v3/kv/range", { key: btoa("a") }).catch(() => "");
  await until(`the key has the value ${value}`, async () => (await read()).includes(`"value":"${btoa(value)}"`));
}

const madeBy = (member: ServerProcess): string[] => member.logged("made a backup").map(({ name }) => String(name));

// These tests run one at a time: a member keeps making backups, each in a new process, for as long as its test takes.
describe("members with --backup-to", () => {
  test("failed backups are reported with their cause, resume once it is fixed, and restore the data", async (t) => {
    const { root, start } = bench(t);
    const place = join(root, "backups");
    writeFileSync(place, "in the way");
    const flags = [`--backup-to=${place}`];
    let member = await start({ flags });
    await put(member, "first");
    const revision = await put(member, "good");
    await http(member, "/v3/kv/compaction", { revision });
    await until("an attempt has failed", () => member.logged("failed to make a backup").length > 0);
    const failing = await status(member);
    assert.equal(failing.code, 1);
    assert.match(
      failing.stdout,
      /Degraded: default cannot back up to \S+backups: EEXIST.*There is no good backup yet/s,
    );
    assert.match(await http(member, "/metrics"), /^quorate_backup_failures_total [1-9]/m);

    rmSync(place);
    const name = await until("a backup is made", () => madeBy(member)[0]);
    assert.match(name, new RegExp(`-rev${revision}-`));
    const [well, listed] = await Promise.all([status(member), run(member, "backup", "list", PATIENT)]);
    assert.match(well.stdout, new RegExp(`The last good backup is .* old: ${name}`));
    assert.doesNotMatch(well.stdout, /cannot back up/);
    assert.match(listed.stdout, new RegExp(`${name} +default\n$`));
    assert.match(await http(member, "/metrics"), /^quorate_backup_last_success_timestamp_seconds [1-9]/m);

    await t.test("etcd restores it", { skip: without("etcdutl 3.6") }, () => {
      execFileSync(pathOf("etcdutl"), ["snapshot", "restore", join(place, name), `--data-dir=${root}/etcd`], {
        stdio: "pipe",
      });
    });

    await t.test(
      "its verification fails on a wrong hash or a changed byte, and is inconclusive after a compaction",
      async () => {
        const copy = join(root, "copy.db");
        const bytes = readFileSync(join(place, name));
        writeFileSync(copy, bytes);
        const expected = { hash: 1, hashRevision: revision, compactRevision: revision };
        await assert.rejects(verifyByRestore(copy, expected), /and the member has 1$/);
        assert.equal(await verifyByRestore(copy, { ...expected, compactRevision: -1 }), "overtaken");
        writeFileSync(copy, bytes.fill("x", bytes.indexOf("good"), bytes.indexOf("good") + 1));
        await assert.rejects(verifyByRestore(copy, expected), /sha256/);
      },
    );

    await t.test("a restart triggers no backup, and removes the leftovers of a crash", async () => {
      await member.kill("SIGKILL");
      const left = join(member.directory, "data/backing-up/attempt-0");
      mkdirSync(left, { recursive: true });
      member = await start({ flags, ports: member.ports });
      await until("the backup is known", async () =>
        /^quorate_backup_last_success_timestamp_seconds [1-9]/m.test(await http(member, "/metrics")),
      );
      assert.ok(!existsSync(left));
      await put(member, "bad");
    });

    const cut = join(member.directory, name);
    writeFileSync(cut, readFileSync(join(place, name)).subarray(0, -32));
    const refused = await runQuorate(["cluster", "restore", cut, "--yes", `--data-dir=${member.directory}/data`]);
    assert.match(refused.stderr, /is incomplete: it lacks its digest/);

    const restored = await runQuorate(["cluster", "restore", name, "--yes", `--data-dir=${member.directory}/data`]);
    assert.equal(restored.code, 0, restored.stderr);
    await untilValue(member, "good");
    const next = await until("the new cluster has a backup of its own", () => madeBy(member)[0]);
    assert.notEqual(next.split("-").at(-1), name.split("-").at(-1));
    assert.deepEqual(
      readdirSync(place)
        .filter((each) => !each.startsWith(".owner-"))
        .sort(),
      [name, next].sort(),
    );
  });

  test("one member takes the backups and removes expired ones, and another takes over when it is gone", async (t) => {
    const { root, start } = bench(t);
    const cluster = await allocateMembers(3);
    const backingUp = [`--backup-to=${root}/shared`, "--backup-every=2s", "--backup-keep=1s"];
    const members = await Promise.all(
      cluster.map((seat, i) => start({ ...seat, cluster, flags: i === 0 ? [] : backingUp })),
    );
    // The member that starts first takes the first backup.
    const maker = await until("a member has made two", () => members.find((member) => madeBy(member).length >= 2));
    const other = members.findLast((member) => member !== maker)!;
    const { stdout, stderr } = await run(members[0]!, "backup", "list", "-w", "json", PATIENT);
    assert.equal(stderr, "");
    assert.deepEqual(JSON.parse(stdout).places, [`${root}/shared`]);
    await maker.kill("SIGKILL");
    const before = madeBy(other).length;
    const name = await until("the other has made one", () => madeBy(other)[before]);
    await until("the earlier ones are removed", () =>
      readdirSync(`${root}/shared`).every((each) => each >= name || !each.endsWith(".db")),
    );
    assert.deepEqual(madeBy(members[0]!), []);
  });

  test("a copy of the data directory deletes none of the original's backups, and a restore warns of the copy's", async (t) => {
    const { root, start } = bench(t);
    const place = join(root, "shared");
    const flags = [`--backup-to=${place}`];
    let original = await start({ flags });
    const name = await until("a backup is made", () => madeBy(original)[0]);
    await original.kill("SIGTERM");
    const earlierRelease = name.replace(/^quorate-\d{4}/, "quorate-2020");
    cpSync(join(place, name), join(place, earlierRelease));
    cpSync(original.directory, join(root, "clone"), { recursive: true, preserveTimestamps: true });
    original = await start({ flags, ports: original.ports });

    const clone = await start({ name: "clone", flags: [...flags, "--backup-every=1s", "--backup-keep=1s"] });
    await until("the clone has removed a backup", () => clone.logged("removed an expired backup").length > 0);
    assert.match((await status(clone)).stdout, /has 2 backups \(1 MiB\) with this cluster's id that/);
    await clone.kill("SIGTERM");
    const { stdout } = await run(original, "backup", "list", PATIENT);
    assert.match(stdout, new RegExp(`${name} +default\n`));
    assert.match(
      stdout,
      new RegExp(`${earlierRelease} +default \\(no owner marker: perhaps of an earlier release\\)\n`),
    );
    const [, clones] = /(\S+) +default \(not recorded by this cluster/.exec(stdout)!;
    assert.match(
      (await status(original)).stdout,
      new RegExp(`(?=.*old: ${name}).*Another cluster with the same id`, "s"),
    );

    const restoring = await runQuorate(["cluster", "restore", clones!, `--data-dir=${original.directory}/data`]);
    assert.match(restoring.stdout, /Warning: the member here has no record that its cluster wrote this backup/);
  });

  test("a hanging destination blocks neither writes nor shutdown, and its worker exits with the member", async (t) => {
    const silent = createServer((socket) => socket.on("error", () => {}).resume());
    t.after(() => silent.close());
    await once(silent.listen(0, "127.0.0.1"), "listening");
    const called = once(silent, "connection");
    const environment = { ...KEYS, AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${(silent.address() as AddressInfo).port}` };
    const member = await bench(t).start({ flags: ["--backup-to=s3://vault"], environment });
    const [socket] = await called;
    const closed = once(socket, "close");
    await put(member, "written");

    const status = await runQuorate(["cluster", "status", `--endpoints=${member.endpoint}`]);
    assert.match(status.stdout, /Note: No backup to s3:\/\/vault is known to have succeeded/);
    assert.doesNotMatch(status.stdout, /Everything is well/);

    assert.deepEqual(await member.kill("SIGTERM"), "SIGTERM");
    assert.equal(member.logged("closed etcd server").length, 1);
    await closed;
  });

  test("an S3 server stores and returns backups, both small and multipart", {
    skip: without("rclone 1.65"),
  }, async (t) => {
    const { root, start } = bench(t);
    mkdirSync(join(root, "s3/vault"), { recursive: true });
    const address = `127.0.0.1:${await freePort()}`;
    const serving = [
      "serve",
      "s3",
      join(root, "s3"),
      `--addr=${address}`,
      `--auth-key=${KEYS.AWS_ACCESS_KEY_ID},${KEYS.AWS_SECRET_ACCESS_KEY}`,
    ];
    using _server = new RunningCommand(pathOf("rclone"), [...serving, "--config=", `--cache-dir=${root}/cache`]);
    const environment = { ...KEYS, AWS_ENDPOINT_URL_S3: `http://${address}` };
    const place = await openDestination("s3://vault/a/b", environment);
    await until("the server listens", () => place.list().catch(() => null));

    const member = await start({ flags: ["--backup-to=s3://vault/a/b", "--backup-every=2s"], environment });
    const revision = await put(member, "good");
    const name = await until("a backup has the key", () =>
      madeBy(member).find((each) => each.includes(`-rev${revision}-`)),
    );
    await t.test("undelete finds the backup that has a key whose deletion is compacted", async () => {
      await http(member, "/v3/kv/deleterange", { key: btoa("a") });
      await http(member, "/v3/kv/compaction", { revision: revision + 1 });
      const words = ["undelete", "a", `--since=${revision + 1}`, "--yes", `--endpoints=${member.endpoint}`, PATIENT];
      const { stdout, stderr } = await runQuorate(words, { environment });
      assert.match(stdout, /1 key from backups\nPut back 1 key/, stderr);
      await untilValue(member, "good");
    });
    await put(member, "bad");
    const restoring = ["cluster", "restore", `s3://vault/a/b/${name}`, "--yes", `--data-dir=${member.directory}/data`];
    const restored = await runQuorate(restoring, { environment });
    assert.equal(restored.code, 0, restored.stderr);
    await untilValue(member, "good");
    await member.kill("SIGKILL");
    assert.ok(!member.log.includes(KEYS.AWS_SECRET_ACCESS_KEY));
    assert.match((await runQuorate(["backup", "list", place.text], { environment })).stdout, new RegExp(name));

    const large = randomBytes(9 * 1024 * 1024);
    const largeName = "quorate-20260101T000000Z-rev1-c1.db";
    writeFileSync(join(root, "large"), large);
    await place.put(join(root, "large"), largeName);
    await place.fetch(largeName, join(root, "fetched"));
    assert.ok(readFileSync(join(root, "fetched")).equals(large));
    await place.remove(largeName);
    assert.ok((await place.list()).every((each) => each.name !== largeName));

    const stranger = await openDestination(place.text, { ...environment, AWS_SECRET_ACCESS_KEY: "wrong" });
    await assert.rejects(stranger.list(), /the server answers 403/);
  });
});
