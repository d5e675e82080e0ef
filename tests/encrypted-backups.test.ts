/**
 * Follows one encrypted backup from a member with the built-in CA to a restore on a new machine, and to etcd. Each
 * "machine" is a data directory with its own ports.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { BuiltInCa } from "../packages/host/src/pki/built-in-ca.ts";
import { FakeS3 } from "../packages/host/src/testing/fake-s3.ts";
import { MINIO_KEYS } from "./harness/minio.ts";
import {
  type CommandResult,
  freePorts,
  MAIN,
  NODE,
  type Ports,
  runQuorate,
  ServerProcess,
  until,
  WAIT_TIMEOUT_MS,
} from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";

/** Has no repetitions, so that the database's compression leaves it as it is. */
const PLANTED = "Zq8xW3vK7mJ2hY9pL4nB6tR1cF5dG0sA";
const PATIENT = `--command-timeout=${WAIT_TIMEOUT_MS}ms`;

const root = mkdtempSync(join(tmpdir(), "quorate-encrypted-"));
const TMPDIR = join(root, "tmp");
mkdirSync(TMPDIR);
const started: MemberProcess[] = [];
after(async () => {
  await Promise.all(started.map((member) => member.end("SIGKILL")));
  rmSync(root, { recursive: true, force: true, maxRetries: 5 });
});

const [IDENTITY, STRANGER] = [await generateX25519Identity(), await generateX25519Identity()];
const ENCRYPTING = `--backup-encrypt-to=${await identityToRecipient(IDENTITY)}`;
writeFileSync(join(root, "key.txt"), `# the backup key\r\n${IDENTITY}\r\n`);
writeFileSync(join(root, "stranger.txt"), STRANGER);
const PORTS: Readonly<Record<"old" | "new", Ports>> = { old: await freePorts(), new: await freePorts() };
type Machine = keyof typeof PORTS;

const peerUrlOf = (machine: Machine): string => `https://127.0.0.1:${PORTS[machine].peer}`;
const clientUrlOf = (machine: Machine): string => `https://127.0.0.1:${PORTS[machine].client}`;

/** Starts a member that requires client certificates, as one with a non-loopback --address does. */
async function serve(machine: Machine, flags: readonly string[] = [], variables: object = {}): Promise<MemberProcess> {
  const member = new MemberProcess(machine, { keptLogCharacters: 1_000_000 });
  const authority = join(root, machine, "authority");
  const own = [
    ...["--address=127.0.0.1", `--data-dir=${join(root, machine)}`, "--unsafe-no-fsync", "--client-cert-auth"],
    ...[`--listen-peer-urls=${peerUrlOf(machine)}`, `--initial-advertise-peer-urls=${peerUrlOf(machine)}`],
    ...[`--listen-client-urls=${clientUrlOf(machine)}`, `--advertise-client-urls=${clientUrlOf(machine)}`],
    ...[
      `--cert-file=${authority}/member.pem`,
      `--key-file=${authority}/member.key`,
      `--trusted-ca-file=${authority}/authority.pem`,
    ],
  ];
  member.launch({
    program: NODE,
    args: [MAIN, "serve", ...own, ...flags],
    environment: { ...process.env, TMPDIR, ...variables },
  });
  started.push(member);
  await untilLogged(member, /ready to serve client requests/);
  return member;
}

function untilLogged(member: MemberProcess, pattern: RegExp): Promise<RegExpExecArray> {
  return until(`${member.name} logs ${pattern}`, () => {
    if (member.hasExited) throw new Error(member.log);
    return pattern.exec(member.log);
  });
}

function run(words: string, variables: object = {}): Promise<CommandResult> {
  return runQuorate(words.split(" "), { cwd: root, environment: { TMPDIR, ...variables } });
}

async function succeed(words: string): Promise<string> {
  const { code, stdout, stderr } = await run(words);
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}

const as = (client: string, machine: Machine): string =>
  `--client-file=${client}.pem --endpoints=${clientUrlOf(machine)} ${PATIENT}`;
const restoring = (backup: string): string =>
  `cluster restore ${backup} --yes --data-dir=new --address=127.0.0.1 --peer-url=${peerUrlOf("new")}`;

/** Returns the files below `directory` that contain `text`, by their paths from the test's directory. */
function filesWith(text: string, directory = ""): string[] {
  return readdirSync(join(root, directory), { recursive: true, encoding: "utf8" })
    .map((name) => join(directory, name))
    .filter((path) => statSync(join(root, path)).isFile() && readFileSync(join(root, path)).includes(text));
}

/** Returns the plaintext copies of the planted value, other than the old member's own database and WAL. */
const plaintextCopies = (): string[] => filesWith(PLANTED).filter((path) => !path.startsWith("old/member/"));

describe("an encrypted backup", () => {
  let member: MemberProcess;
  let backup: string;
  let ca: BuiltInCa;

  it("leaves no plaintext behind if its member is killed during the upload", async (t) => {
    member = await serve("old");
    ca = new BuiltInCa(join(root, "old/authority"));
    for (const name of ["app", "thief"]) await succeed(`cluster client ${name} --data-dir=old`);
    await succeed(`put secret ${PLANTED} ${as("app", "old")}`);
    await succeed(`put gone value ${as("app", "old")}`);
    await succeed(`del gone ${as("app", "old")}`);
    await succeed("cluster revoke thief --yes --data-dir=old");
    await member.end("SIGTERM");

    const s3 = await FakeS3.start(t);
    // The read-back never gets a response, so the attempt is still running when the member is killed.
    s3.faults.GetObject = () => {};
    member = await serve("old", ["--backup-to=s3://vault", ENCRYPTING], {
      ...MINIO_KEYS,
      AWS_ENDPOINT_URL_S3: s3.endpoint,
    });
    await until("the backup is uploaded", () => s3.operations.includes("GetObject"));
    await member.end("SIGKILL");
    assert.notDeepEqual(filesWith(PLANTED, "old/member"), [], "the search finds the value where it is");
    assert.deepEqual(plaintextCopies(), []);
    const uploaded = Buffer.concat([...s3.objects].flatMap(([name, bytes]) => [Buffer.from(name), bytes]));
    for (const text of [PLANTED, "secret", "PRIVATE KEY"]) assert.ok(!uploaded.includes(text), text);
  });

  it("lets undelete recover compacted keys and show who deleted them, with --identity", async () => {
    member = await serve("old", [`--backup-to=${join(root, "backups")}`, ENCRYPTING]);
    backup = (await untilLogged(member, /"made a backup".*"(quorate-[^"]+\.db\.age)"/))[1]!;
    await succeed(`del secret ${as("app", "old")}`);
    await succeed(`put other value ${as("app", "old")}`);
    await succeed(`ctl compact 6 ${as("app", "old")}`);
    const undeleting = `undelete --all-keys --since=1h --yes ${as("app", "old")}`;
    assert.match(
      (await run(undeleting)).stderr,
      /is encrypted with age: name the file with its private key in --identity/,
    );
    // The backup has the author of the first deletion, and is older than the second.
    const byAuthor = `${undeleting} --identity=key.txt --by=127.0.0.1`;
    const held = await run(byAuthor);
    assert.match(held.stdout, /^ +4 .* 127\.0\.0\.1 +delete +1 +gone$.*^Left alone: 1 key/ms);
    assert.match(held.stderr, /the backups do not record who made each of those deletions/);
    assert.match(await succeed(`${byAuthor} --allow-incomplete`), /Put back 1 key/);

    const all = `${undeleting} --identity=stranger.txt --identity=key.txt --allow-incomplete`;
    assert.match(await succeed(all), /Put back 1 key/);
    await member.end("SIGKILL");
    assert.deepEqual(plaintextCopies(), []);
  });

  it("lets get read its keys, with --identity", async () => {
    const getting = `get secret --from=backups/${backup}`;
    assert.match((await run(getting)).stderr, /encrypted.*--identity/);
    assert.equal(await succeed(`${getting} --identity=key.txt`), `secret\n${PLANTED}\n`);
    assert.deepEqual(plaintextCopies(), []);
  });

  it("is refused with one sentence if it is truncated or the identity is wrong, and nothing changes", async () => {
    writeFileSync(join(root, "cut.age"), readFileSync(join(root, "backups", backup)).subarray(0, -1));
    const causes = {
      "cut.age --identity=key.txt": "it is truncated or corrupt: copy it again, or use another backup",
      [`backups/${backup} --identity=stranger.txt`]: "it is not encrypted to any key in --identity",
    };
    const before = readdirSync(root);
    for (const [words, cause] of Object.entries(causes)) {
      const stderr = `quorate cluster restore: cannot read ${words.split(" ")[0]}: ${cause}\n`;
      assert.deepEqual(await run(restoring(words)), { code: 1, stdout: "", stderr });
    }
    assert.deepEqual(readdirSync(root), before);
  });

  it("leaves no plaintext behind if a restore is killed when it has built the database", async () => {
    // Kills the command at the rename that hands the finished directory to the member.
    const killer = `const fs = require("node:fs"), { renameSync } = fs;
      fs.renameSync = (from, to) => /recovering.*member$/.test(from) ? process.kill(process.pid, "SIGKILL") : renameSync(from, to);`;
    writeFileSync(join(root, "killer.cjs"), killer);
    const { code } = await run(restoring(`backups/${backup} --identity=key.txt`), {
      NODE_OPTIONS: `--require=${join(root, "killer.cjs")}`,
    });
    assert.equal(code, "SIGKILL");
    await until("the database is removed", () => readdirSync(join(root, "new/recovering/work")).length === 0);
    assert.deepEqual(plaintextCopies(), []);
    rmSync(join(root, "new"), { recursive: true });
  });

  it("keeps the clients, the revocations and the revision metadata on a new machine", async () => {
    const plan = await succeed(restoring(`${backup} --from=backups --identity=key.txt`));
    assert.ok(plan.includes(`take the CA with the fingerprint ${ca.fingerprint.toString("hex")} `), plan);
    assert.ok(plan.endsWith(` ${ENCRYPTING.replace("=", " ")}\n`), plan);
    member = await serve("new");
    const version = JSON.parse(await succeed(`history secret -w json ${as("app", "new")}`));
    assert.deepEqual([version.value, version.address, version.request], [PLANTED, "127.0.0.1", "put"]);
    assert.match((await run(`get secret ${as("thief", "new")}`)).stderr, /revoked/);
    await member.end("SIGTERM");
    assert.deepEqual(filesWith(ca.keyPem.split("\n")[2]!, "new"), ["new/authority/authority.key"]);
  });

  it("is decrypted without a warning from Node", () => {
    const words = [
      "cluster",
      "restore",
      `backups/${backup}`,
      "--identity=key.txt",
      "--dry-run",
      "--data-dir=dry",
      `--peer-url=${peerUrlOf("old")}`,
    ];
    const { stdout, stderr } = spawnSync(NODE, [MAIN, ...words], { cwd: root, encoding: "utf8" });
    assert.equal(stderr, "");
    assert.match(stdout, /up to revision 4/);
    assert.ok(!existsSync(join(root, "dry")));
  });

  it("is restored by age and etcdutl, and served by etcd, without revealing the CA key", {
    skip: without("age", "etcdutl", "etcd 3.6"),
  }, async (t) => {
    const ports = await freePorts();
    const peerUrl = `http://127.0.0.1:${ports.peer}`;
    const options = { cwd: root, stdio: "pipe" } as const;
    execFileSync(pathOf("age"), ["-d", "-i", "key.txt", "-o", "plain.db", `backups/${backup}`], options);
    assert.ok(!readFileSync(join(root, "plain.db")).includes("PRIVATE KEY"));
    const cluster = [`--initial-cluster=default=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`];
    execFileSync(pathOf("etcdutl"), ["snapshot", "restore", "plain.db", "--data-dir=etcd/data", ...cluster], options);
    const etcd = await ServerProcess.etcd({ directory: join(root, "etcd"), ports });
    t.after(() => etcd.dispose());
    assert.equal(await succeed(`get secret --endpoints=${etcd.endpoint} ${PATIENT}`), `secret\n${PLANTED}\n`);
  });
});
