/** Tests that a member with --backup-continuous stores its last increment when it stops, or warns. */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { ClusterUpProcess, freshDirectory } from "./harness/cluster-up.ts";
import { startMinio } from "./harness/minio.ts";
import { allocateMembers, runQuorate, ServerProcess, type StartOptions, until } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

const WARNING = /the last changes .* backed up/;
const WITHOUT_PROC = process.platform !== "linux" && "needs /proc";

/** Provides a destination, and members that store only their first increment before they stop. */
async function site(t: TestContext, kind: "directory" | "bucket" = "directory") {
  const root = mkdtempSync(join(tmpdir(), "quorate-last-increment-"));
  const minio = kind === "bucket" ? await startMinio(root) : null;
  const environment = { ...minio?.environment, AWS_EC2_METADATA_DISABLED: "true" };
  const place = minio === null ? join(root, "backups") : "s3://vault/backups";
  const members: ServerProcess[] = [];
  t.after(async () => {
    await Promise.all(members.map((member) => member.dispose()));
    minio?.process.child.kill("SIGCONT");
    await minio?.process.stop();
    rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  });

  const start = async (options: StartOptions = {}): Promise<ServerProcess> => {
    const flags = [`--backup-to=${place}`, "--backup-continuous=5m", ...(options.flags ?? [])];
    const directory = join(root, options.name ?? "default");
    const member = await ServerProcess.quorate({ ...options, directory, flags, environment });
    members.push(member);
    return member;
  };

  /** Starts a cluster, and returns its writer once that has stored revision 2. */
  const startWriter = async (size = 1, flags: string[] = []): Promise<ServerProcess> => {
    const cluster = await allocateMembers(size);
    await Promise.all(cluster.map((each) => start({ ...each, cluster, flags })));
    const hasBackedUp = (member: ServerProcess): boolean => member.logged("made a backup").length > 0;
    await until("a backup is made", () => members.some(hasBackedUp));

    const writer = members.find(hasBackedUp)!;
    await put(writer, "first");
    await until("the first increment is stored", async () => {
      const metrics = await fetch(`http://${writer.endpoint}/metrics`);
      return /^quorate_backup_lag_seconds 0$/m.test(await metrics.text());
    });
    return writer;
  };

  const quorate = async (...words: string[]): Promise<string> => {
    const { code, stdout, stderr } = await runQuorate(words, { environment });
    assert.equal(code, 0, stdout + stderr);
    return stdout + stderr;
  };

  /** Restores the latest moment into a new directory, and returns its revision. */
  const restoreElsewhere = async (...flags: string[]): Promise<number> => {
    const plan = await quorate(
      "cluster",
      "restore",
      "--yes",
      "--to=latest",
      `--from=${place}`,
      `--data-dir=${root}/elsewhere`,
      ...flags,
    );
    return Number(/That is revision (\d+)/.exec(plan)?.[1]);
  };
  return { root, place, minio, members, start, startWriter, quorate, restoreElsewhere };
}

/** Returns the revision of the put. */
async function put(member: Pick<ServerProcess, "endpoint">, key: string): Promise<number> {
  const body = JSON.stringify({ key: btoa(key) });
  const response = await fetch(`http://${member.endpoint}/v3/kv/put`, { method: "POST", body });
  assert.ok(response.ok);
  const { header } = (await response.json()) as { header: { revision: string } };
  return Number(header.revision);
}

async function putFive(member: ServerProcess): Promise<void> {
  for (let i = 0; i < 5; i++) await put(member, `key-${i}`);
}

/** Signals the member's workers too, as Ctrl-C and systemd do. */
async function endWithWorkers(member: ServerProcess, signal: NodeJS.Signals): Promise<void> {
  const children = readFileSync(`/proc/${member.pid}/task/${member.pid}/children`, "latin1");
  for (const pid of children.match(/\d+/g)!) process.kill(Number(pid), signal);
  await member.end(signal);
}

test("the puts before a Ctrl-C are restored elsewhere", { skip: WITHOUT_PROC }, async (t) => {
  const { startWriter, restoreElsewhere } = await site(t);
  const writer = await startWriter();
  await putFive(writer);

  await endWithWorkers(writer, "SIGINT");
  assert.doesNotMatch(writer.log, WARNING);
  assert.deepEqual(writer.logged("failed to store an increment"), []);
  assert.equal(await restoreElsewhere(), 7);
});

test("the last increment reaches a bucket, encrypted", { skip: WITHOUT_PROC || without("minio") }, async (t) => {
  const { root, startWriter, restoreElsewhere } = await site(t, "bucket");
  const identity = await generateX25519Identity();
  writeFileSync(join(root, "key"), identity);
  const writer = await startWriter(1, [`--backup-encrypt-to=${await identityToRecipient(identity)}`]);
  await putFive(writer);

  await endWithWorkers(writer, "SIGTERM");
  assert.doesNotMatch(writer.log, WARNING);
  assert.equal(await restoreElsewhere(`--identity=${root}/key`), 7);
});

test("a stop gives up on a bucket that hangs, and names the revisions", { skip: without("minio") }, async (t) => {
  const { minio, startWriter } = await site(t, "bucket");
  const writer = await startWriter();
  await putFive(writer);
  minio!.process.child.kill("SIGSTOP");

  assert.equal(await writer.kill("SIGTERM"), "SIGTERM");
  const [warning] = writer.logged("the last changes are not backed up");
  assert.equal(warning?.changes, "revisions 3 to 7");
  assert.equal(warning?.error, undefined, "the stop has not waited for the upload's own timeout");
});

test("three members that stop at once under load store every acknowledged write", async (t) => {
  const { members, startWriter, restoreElsewhere } = await site(t);
  await startWriter(3);
  let acknowledged = 0;
  const load = [...members, ...members].map(async (member) => {
    while (!member.hasExited) {
      const revision = await put(member, "load").catch(() => 0);
      acknowledged = Math.max(acknowledged, revision);
    }
  });
  await until("the load runs", () => acknowledged > 100);

  await Promise.all(members.map((member) => member.end("SIGTERM")));
  await Promise.all(load);
  for (const member of members) assert.doesNotMatch(member.log, WARNING);
  const restored = await restoreElsewhere();
  assert.ok(restored >= acknowledged, `${restored} of ${acknowledged} revisions`);
});

test("a member that writes no chain warns only if no other member is left to store its changes", async (t) => {
  const { members, startWriter } = await site(t);
  const writer = await startWriter(3);
  const [first, last] = members.filter((member) => member !== writer);
  await putFive(first!);
  await putFive(last!);

  await first!.end("SIGTERM");
  assert.doesNotMatch(first!.log, WARNING);

  await writer.end("SIGKILL");
  await last!.end("SIGTERM");
  const [warning] = last!.logged("the last changes may not be backed up");
  assert.equal(warning?.changes, "revisions up to 12", last!.log);
});

test("a sole member that stops right after its start stores its writes", async (t) => {
  const { start, restoreElsewhere } = await site(t);
  const member = await start();
  await Promise.all(["a", "b", "c", "d", "e"].map((key) => put(member, key)));

  await member.end("SIGTERM");
  assert.doesNotMatch(member.log, WARNING);
  assert.equal(await restoreElsewhere(), 6);
});

test("the writes after the writer's stop are stored by the member whose stop ends the quorum", async (t) => {
  const { members, startWriter, restoreElsewhere } = await site(t);
  const writer = await startWriter(3);
  const [second, last] = members.filter((member) => member !== writer);
  await writer.end("SIGTERM");
  await putFive(second!);

  await second!.end("SIGTERM");
  await last!.end("SIGTERM");
  assert.doesNotMatch(second!.log, WARNING);
  assert.equal(await restoreElsewhere(), 7);
});

test("cluster up shows the warning of a member that it stops", async (t) => {
  const directory = freshDirectory(t);
  writeFileSync(`${directory}-file`, "");
  const flags = [`--backup-to=${directory}-file/backups`, "--backup-continuous=5m"];
  const up = new ClusterUpProcess(directory, ["--members=1", "--base-port=0", "--", ...flags]);
  await up.untilReady();
  await put({ endpoint: `127.0.0.1:${up.firstPort}` }, "key");

  await up.stop("SIGINT");
  assert.match(up.output, WARNING);
});

test("the writes that a restore in place discards are stored first", async (t) => {
  const { place, startWriter, quorate } = await site(t);
  const writer = await startWriter();
  await putFive(writer);

  await quorate("cluster", "restore", "--yes", "--to=2", `--data-dir=${writer.directory}/data`);
  assert.match(readdirSync(place).join("\n"), /-rev2-7\.inc$/m);
});

test("a member whose files were deleted stores nothing", async (t) => {
  const { place, startWriter } = await site(t);
  const writer = await startWriter();
  await putFive(writer);
  const before = readdirSync(place);
  rmSync(join(writer.directory, "data"), { recursive: true, maxRetries: 5 });

  await writer.end("SIGTERM");
  assert.deepEqual(readdirSync(place), before);
  assert.match(writer.log, WARNING);
});
