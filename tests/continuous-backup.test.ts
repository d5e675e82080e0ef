/** Tests --backup-continuous with real members, from the flag to a restored moment. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { catalogOf } from "@quorate/backups/catalog/catalog";
import { planRestore } from "@quorate/backups/catalog/restore-plan";
import { storeAt } from "@quorate/backups/reading/past-store";
import { listSource } from "@quorate/host/backups";
import { DestinationFiles } from "@quorate/host/backups/destination-files";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { Prng } from "../packages/sim/src/engine/prng.ts";
import { bytesOf } from "../packages/sim/src/recovery/continuous-backups.ts";
import { keysOf, openSnapshot } from "../packages/sim/src/recovery/snapshot-file.ts";
import { startMinio } from "./harness/minio.ts";
import {
  allocateMembers,
  CHEAP_PASSWORDS,
  RUN_SEED,
  runQuorate,
  ServerProcess,
  type StartOptions,
  sleep,
  until,
} from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";

/** Provides a temporary directory and a way to start members, all cleaned up after the test. */
function bench(t: TestContext) {
  const root = mkdtempSync(join(tmpdir(), "quorate-continuous-"));
  const members: ServerProcess[] = [];
  t.after(async () => {
    await Promise.all(members.map((member) => member.dispose()));
    rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  });
  const start = async (options: StartOptions, program: "quorate" | "etcd" = "quorate"): Promise<ServerProcess> => {
    const flags = ["--unsafe-no-fsync", CHEAP_PASSWORDS, ...(options.flags ?? [])];
    const member = await ServerProcess[program]({ ...options, directory: join(root, options.name ?? program), flags });
    members.push(member);
    return member;
  };
  return { root, place: join(root, "backups"), start };
}

// biome-ignore lint/suspicious/noExplicitAny: the answers are JSON, of which each test knows the shape.
type Json = any;

async function call(member: ServerProcess, path: string, body: object): Promise<Json> {
  const response = await fetch(`http://${member.endpoint}/v3/${path}`, { method: "POST", body: JSON.stringify(body) });
  const answer = await response.json();
  assert.ok(response.ok, JSON.stringify(answer));
  return answer;
}

async function put(member: ServerProcess, key: string, value: string, lease = 0): Promise<number> {
  return Number((await call(member, "kv/put", { key: btoa(key), value: btoa(value), lease })).header.revision);
}

async function run(words: string[], code = 0, environment = {}): Promise<string> {
  const end = await runQuorate(words, { environment });
  assert.equal(end.code, code, end.stdout + end.stderr);
  return end.stdout + end.stderr;
}

const metric = async (member: ServerProcess, name: string): Promise<number> =>
  Number(new RegExp(`^${name} (.*)`, "m").exec(await (await fetch(`http://${member.endpoint}/metrics`)).text())![1]);
const untilStored = (member: ServerProcess): Promise<unknown> =>
  until("all writes are stored", async () => (await metric(member, "quorate_backup_lag_seconds")) === 0);
const filesIn = (place: string, prefix: string): string[] =>
  readdirSync(place)
    .filter((name) => name.startsWith(prefix) && !name.endsWith(".partial"))
    .sort();

test("a deletion that was compacted away is undone by a restore to the moment before it", async (t) => {
  const { root, place, start } = bench(t);
  const flags = [`--backup-to=${place}`, "--backup-continuous", "1s"];
  const member = await start({ flags });
  const endpoints = `--endpoints=${member.endpoint}`;
  await untilStored(member);
  assert.deepEqual(filesIn(place, "increment-"), [], "an idle cluster uploads nothing");
  await call(member, "lease/grant", { ID: 7, TTL: 1000 });
  await call(member, "auth/user/add", { name: "alice", password: "secret" });
  const revision = await put(member, "a", "good", 7);
  await untilStored(member);
  const time = new Date().toISOString();
  await sleep(2);
  await call(member, "auth/user/delete", { name: "alice" });
  await call(member, "lease/revoke", { ID: 7 });
  const last = await put(member, "b", "later");
  await call(member, "kv/compaction", { revision: last, physical: true });
  await untilStored(member);
  assert.match(
    await run(["cluster", "status", endpoints]),
    new RegExp(`newest stored write is .* old: revision ${last}\\.`),
  );
  assert.ok((await metric(member, "quorate_backup_newest_write_age_seconds")) > 0);

  const exported = join(root, "before.db");
  const plan = await run(["backup", "export", exported, `--to=${time}`, endpoints]);
  assert.match(plan, new RegExp(`^That is revision ${revision}, .*\nThe backups go on to revision ${last} `));
  assert.match(await run(["backup", "export", exported, "--to=latest", endpoints], 128), /exists already/);
  await t.test("etcd restores the export", { skip: without("etcd", "etcdutl 3.6") }, async () => {
    execFileSync(pathOf("etcdutl"), ["snapshot", "restore", exported, `--data-dir=${root}/etcd/data`], {
      stdio: "pipe",
    });
    await expectMoment(await start({}, "etcd"), "etcd");
  });

  const [first, second] = filesIn(place, "increment-").map((name) => join(place, name));
  const bytes = readFileSync(second!);
  const restore = ["cluster", "restore", "--yes", `--data-dir=${member.directory}/data`];
  for (const [spoil, cause] of [
    [() => writeFileSync(second!, bytes.subarray(0, -1)), "truncated or corrupt"],
    [() => copyFileSync(first!, second!), "foreign"],
  ] as const) {
    spoil();
    assert.match(
      await run([...restore, "--to=latest"], 1),
      new RegExp(`${second!.split("/").at(-1)} cannot be used: it is ${cause}.*\n.*--to \\d+\n`),
    );
  }
  writeFileSync(second!, bytes);

  await t.test("a destination that is away is reported, and the chain goes on when it returns", async () => {
    renameSync(place, `${place}.away`);
    writeFileSync(place, "in the way");
    await put(member, "c", "meanwhile");
    await until("an increment has failed", () => member.logged("failed to store an increment").length > 0);
    assert.match(
      await run(["cluster", "status", endpoints], 1),
      /Continuous backup has not stored the writes.*cannot store an increment/s,
    );
    rmSync(place);
    renameSync(`${place}.away`, place);
    await untilStored(member);
    assert.equal(member.logged("made a backup").length, 1);
  });

  const said = await run([...restore, `--to=${time}`]);
  assert.match(said, new RegExp(`That is revision ${revision},.*has reached revision ${last + 1}\\.`, "s"));
  await expectMoment(member, "the restored member");
  await put(member, "a", "after the restore");
  await untilStored(member);
  const again = (to: string): Promise<string> =>
    run(["backup", "export", join(root, `${to.length}.db`), `--to=${to}`, `--from=${place}`]);
  assert.match(await again(time), new RegExp(`revision ${revision},`));
  assert.match(await again("latest"), /revision \d{10,},/);

  async function expectMoment(restored: ServerProcess, who: string): Promise<void> {
    const { kvs } = await until(`${who} serves`, () =>
      call(restored, "kv/range", { key: "AA==", range_end: "AA==" }).catch(() => false),
    );
    assert.deepEqual(
      kvs.map(({ value, lease }: Json) => [atob(value), lease]),
      [["good", "7"]],
    );
    assert.deepEqual((await call(restored, "auth/user/list", {})).users, ["alice"]);
    assert.equal((await call(restored, "lease/timetolive", { ID: 7 })).grantedTTL, "1000");
  }
});

test("100 random revisions, across leader changes, compactions and kills, equal those of etcd", {
  skip: without("etcd"),
}, async (t) => {
  const { place, start } = bench(t);
  const rng = new Prng(RUN_SEED);
  const cluster = await allocateMembers(3);
  const startAt = (i: number) =>
    start({ ...cluster[i]!, cluster, flags: [`--backup-to=${place}`, "--backup-continuous=1s"] });
  const [etcd, ...members] = await Promise.all([start({}, "etcd"), ...cluster.map((_, i) => startAt(i))]);
  let revision = 1;
  const write = async (count: number): Promise<void> => {
    const member = members.find(({ hasExited }) => !hasExited)!;
    await until("there is a leader", () => call(member, "kv/range", { key: "AA==" }).catch(() => false));
    for (const wanted = revision + count; revision < wanted;) {
      const key = (): string => btoa(`k${10 + rng.below(30)}`);
      const requestPut = { key: btoa(`k${10 + rng.below(30)}`), value: btoa(`v${revision}`) };
      const requestDeleteRange = { key: key(), range_end: key() };
      const success = [
        rng.oneIn(8) ? { requestDeleteRange } : { requestPut },
        { requestPut: { key: btoa("z"), value: "" } },
      ];
      // The comparison makes a write safe to repeat after an election.
      const txn = {
        compare: [{ key: btoa("z"), target: "MOD", mod_revision: revision === 1 ? 0 : revision }],
        success,
      };
      await Promise.all([
        call(etcd, "kv/txn", txn),
        until("the write is applied", () => call(member, "kv/txn", txn).catch(() => false)),
      ]);
      revision++;
    }
  };
  const compact = (member: ServerProcess) =>
    until("it compacts", () =>
      call(member, "kv/compaction", { revision }).catch((error) => /compacted/.test(error.message)),
    );
  const writerAt = (): number =>
    members.findIndex((member) => member.logged("made a backup").length > 0 && !member.hasExited);

  await Promise.all(members.map(untilStored));
  await write(40);
  await compact(members[0]!);
  await write(20);
  await until("the leadership moves", async () => {
    const statuses = await Promise.all(members.map((member) => call(member, "maintenance/status", {})));
    const at = statuses.findIndex(({ header, leader }) => header.member_id === leader);
    return call(members[at]!, "maintenance/transfer-leadership", { targetID: statuses[(at + 1) % 3].header.member_id });
  });
  await write(20);
  await untilStored(members[0]!);
  await write(10);
  const killed = writerAt();
  await members[killed]!.kill("SIGKILL");
  await write(30);
  await until("another member has taken over", () => writerAt() >= 0);
  members[killed] = await startAt(killed);
  await write(20);
  await compact(members[writerAt()]!);
  await untilStored(members[writerAt()]!);
  await write(20);
  await Promise.all(members.map((member) => member.kill("SIGKILL")));
  members.splice(0, 3, ...(await Promise.all(cluster.map((_, i) => startAt(i)))));
  await write(20);
  await until("a member has begun a chain", () => writerAt() >= 0);
  await untilStored(members[writerAt()]!);

  const catalog = catalogOf({ sources: [await listSource(place, {})], cluster: null });
  for (let i = 0; i < 100; i++) {
    const wanted = 1 + rng.below(revision);
    const files = new DestinationFiles({ environment: {}, identities: [], directory: tmpdir(), keepsAll: true });
    const plan = planRestore(catalog, { revision: wanted });
    const store = plan.kind === "plan" ? await storeAt(plan, files) : plan;
    assert.ok(store.kind === "store", `revision ${wanted}: ${JSON.stringify(store)}`);
    const restored = keysOf(openSnapshot(bytesOf((sink) => store.write(sink))).store);
    files.close();
    const { kvs = [] } = await call(etcd, "kv/range", { key: "AA==", range_end: "AA==", revision: wanted });
    assert.deepEqual(
      restored.map(({ key, value, createRevision, modRevision, version }) =>
        [key, value, createRevision, modRevision, version].join(),
      ),
      kvs.map((kv: Json) =>
        [atob(kv.key), atob(kv.value ?? ""), kv.create_revision, kv.mod_revision, kv.version].join(),
      ),
      `revision ${wanted}`,
    );
  }
});

test("encrypted increments in a bucket bring back a cluster whose disks are all lost", {
  skip: without("minio"),
}, async (t) => {
  const { root, start } = bench(t);
  const minio = await startMinio(root);
  t.after(() => minio.process.stop());
  const { environment } = minio;
  const identity = await generateX25519Identity();
  writeFileSync(join(root, "key"), identity);
  const flags = [
    "--backup-continuous=1s",
    "--backup-to=s3://vault/a",
    `--backup-encrypt-to=${await identityToRecipient(identity)}`,
  ];
  const member = await start({ flags, environment });
  await untilStored(member);
  const revision = await put(member, "a", "a secret value");
  await untilStored(member);
  await member.kill("SIGKILL");
  rmSync(member.directory, { recursive: true });
  const restore = [
    "cluster",
    "restore",
    "--to=latest",
    "--from=s3://vault/a",
    "--yes",
    `--data-dir=${member.directory}/data`,
  ];
  const where = `--peer-url=http://127.0.0.1:${member.ports.peer}`;
  assert.match(await run([...restore, where], 1, environment), /--identity/);
  const said = await run([...restore, where, `--identity=${root}/key`], 0, environment);
  assert.match(said, new RegExp(`That is revision ${revision},.*--backup-continuous 1s`, "s"));
  const restored = await start({ ports: member.ports });
  assert.equal(atob((await call(restored, "kv/range", { key: btoa("a") })).kvs[0].value), "a secret value");
});

test("increments expire with the first span, and the rest once the flag is gone", async (t) => {
  const { place, start } = bench(t);
  const flags = [`--backup-to=${place}`, "--backup-every=1s", "--backup-keep=1s"];
  const member = await start({ flags: [...flags, "--backup-continuous=1s"] });
  await untilStored(member);
  await put(member, "a", "1");
  const oldest = await until("there is an increment", () => filesIn(place, "increment-")[0]);
  await until(
    "it has expired",
    async () => (await put(member, "a", "2")) > 0 && !filesIn(place, "increment-").includes(oldest),
  );
  await untilStored(member);
  await member.kill("SIGTERM");
  const isHeld = (name: string): boolean => filesIn(place, `.owner-${name.slice(8, -3)}-00000000-`).length > 0;
  const kept = [...filesIn(place, "quorate-").filter(isHeld), ...filesIn(place, "increment-")];

  await start({ flags, ports: member.ports });
  await until("they expire without the flag too", () => kept.every((name) => !readdirSync(place).includes(name)));
});
