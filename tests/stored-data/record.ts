/**
 * Records what a release stores, for the releases after it: `node tests/stored-data/record.ts NAME MAIN` runs the member whose
 * main file is MAIN through a history with something of everything, and leaves its data folder under this one as
 *
 *     NAME-killed      as kill -9 found it: the newest entries are in the log alone
 *     NAME-stopped     after a clean stop
 *     NAME-torn        after a power failure in the middle of a write to the log
 *     NAME-joined      of a member that joined with a snapshot and is now alone, with an alarm; killed
 *     NAME-observer    of an observer that has fetched a database and followed entries; killed
 *     NAME-witness     of the only member beside a witness, with the witness's record; killed
 *
 * each with the contents that the release itself told its clients.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import {
  AlarmRequest,
  AlarmResponse,
  AuthEnableRequest,
  AuthEnableResponse,
  AuthRoleAddRequest,
  AuthRoleAddResponse,
  AuthRoleGrantPermissionRequest,
  AuthRoleGrantPermissionResponse,
  AuthUserAddRequest,
  AuthUserAddResponse,
  AuthUserGrantRoleRequest,
  AuthUserGrantRoleResponse,
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  LeaseGrantRequest,
  LeaseGrantResponse,
  TxnRequest,
  TxnResponse,
} from "@quorate/api/messages";
import { Cluster, type ClusterMember } from "../harness/cluster.ts";
import { ServerProcess, until } from "../harness/processes.ts";
import { Calls } from "../harness/rpc.ts";
import { asRoot, contentsOf, PASSWORD } from "./contents.ts";
import { packFolder } from "./packed-folder.ts";
import { tearLog } from "./torn-log.ts";

/** Enough entries for the Raft log to be compacted, so that a new member needs a snapshot. */
const ENTRIES = 400;
/** A TTL so long that the recorded leases never expire. */
const TTL_SECONDS = 9_000_000_000;

const [name, main] = process.argv.slice(2);
if (name === undefined || main === undefined) throw new Error("usage: node tests/stored-data/record.ts NAME MAIN");
const directory = mkdtempSync(join(tmpdir(), "quorate-stored-"));
try {
  const first = await ServerProcess.quorate({ main, directory });
  await using(first, async (calls) => {
    await secure(calls);
    await write(calls, 1);
  });
  await keep(first, "SIGKILL", `${name}-killed`);
  const second = await ServerProcess.quorate({ main, directory, ports: first.ports });
  await using(second, (calls) => write(calls, 2));
  await keep(second, "SIGTERM", `${name}-stopped`);
  // Delay commits, so that the database lacks the write that is torn out of the WAL.
  const flags = ["--backend-batch-interval=1h"];
  const third = await ServerProcess.quorate({ main, directory, ports: second.ports, flags });
  await keep(third, "SIGKILL", `${name}-torn`, async (calls) => {
    await calls.put("never acknowledged", Buffer.alloc(10_000, "x"), await asRoot(calls));
  });
} finally {
  rmSync(directory, { recursive: true, force: true });
}
await recordJoined(main);
await recordObserver(main);
await recordWitness(resolve(main));

async function using(server: ServerProcess, use: (calls: Calls) => Promise<void>): Promise<void> {
  const calls = new Calls(server.ports.client);
  try {
    await use(calls);
  } finally {
    calls.close();
  }
}

/**
 * Stops the member and records its data directory. Whatever `lose` writes is torn out of the WAL, as in a power
 * failure.
 */
async function keep(
  server: ServerProcess,
  signal: "SIGKILL" | "SIGTERM",
  as: string,
  lose?: (calls: Calls) => Promise<void>,
): Promise<void> {
  let contents = {};
  await using(server, async (calls) => {
    contents = await contentsOf(calls);
    await lose?.(calls);
  });
  await server.kill(signal);
  if (lose !== undefined) tearLog(join(directory, "data/member/wal/0000000000000001.wal"));
  pack(join(directory, "data"), contents, as);
}

function pack(data: string, contents: object, as: string): void {
  const folder = join(import.meta.dirname, as);
  rmSync(folder, { recursive: true, force: true });
  packFolder(data, join(folder, "data"));
  writeFileSync(join(folder, "contents.json"), `${JSON.stringify(contents, null, 2)}\n`);
}

async function recordJoined(main: string): Promise<void> {
  const program = [process.execPath, main, "serve"] as const;
  const cluster = await Cluster.make({ size: 1, program, flags: ["--auto-disarm-nospace=false"] });
  try {
    const founder = cluster.members[0]!;
    await founder.start();
    await cluster.untilHealthy();
    for (let i = 0; i < ENTRIES; i++) await founder.calls.put(`before/${i % 10}`, `${i}`);
    const joined: ClusterMember = await cluster.add();
    await cluster.untilHealthy();
    await cluster.remove(founder);
    await until("the founder has left", () => founder.hasExited);
    await cluster.untilHealthy();
    // Fetch the ID first, because it requires a login once auth is enabled.
    const memberID = await joined.id();
    await secure(joined.calls);
    await write(joined.calls, 1);
    const alarm = { action: 1, memberID, alarm: 1 };
    const options = await asRoot(joined.calls);
    await joined.calls.unary("etcdserverpb.Maintenance/Alarm", AlarmRequest, AlarmResponse, alarm, options);
    const contents = await contentsOf(joined.calls);
    await joined.end("SIGKILL");
    pack(join(joined.directory, "data"), contents, `${name}-joined`);
  } finally {
    await cluster.dispose();
  }
}

async function recordObserver(main: string): Promise<void> {
  const cluster = await Cluster.make({ size: 1, program: [process.execPath, main, "serve"] });
  try {
    const member = cluster.members[0]!;
    // The observer follows while authentication is being enabled, so it has no password yet.
    await member.start(["--trust-peer-network"]);
    await cluster.untilHealthy();
    for (let i = 0; i < ENTRIES; i++) await member.calls.put(`before/${i % 10}`, `${i}`);
    const observer = await cluster.observe();
    await observer.untilHealthy();
    await secure(observer.calls);
    await write(observer.calls, 1);
    const contents = await contentsOf(observer.calls);
    await observer.end("SIGKILL");
    pack(join(observer.directory, "data"), contents, `${name}-observer`);
  } finally {
    await cluster.dispose();
  }
}

async function recordWitness(main: string): Promise<void> {
  const cluster = await Cluster.make({ size: 2, program: [process.execPath, main, "serve"] });
  try {
    const [kept, removed] = cluster.members as [ClusterMember, ClusterMember];
    // The location is part of the data, so it must be valid wherever the data is unpacked.
    const location = "/proc/self/cwd/witness";
    process.chdir(kept.directory);
    mkdirSync(location);
    for (const member of cluster.members) await member.start();
    await cluster.lead(kept);
    execFileSync(process.execPath, [main, "cluster", "witness", location, `--endpoints=${kept.clientUrl}`]);
    await cluster.remove(removed);
    await until("the other member has left", () => removed.hasExited);
    await cluster.untilHealthy();
    await secure(kept.calls);
    await write(kept.calls, 1);
    const contents = await contentsOf(kept.calls);
    await kept.end("SIGKILL");
    pack(join(kept.directory, "data"), contents, `${name}-witness`);
    packFolder(location, join(import.meta.dirname, `${name}-witness/witness`));
  } finally {
    await cluster.dispose();
  }
}

/** Users, and a role with permissions; auth is on afterwards. */
async function secure(calls: Calls): Promise<void> {
  const auth = "etcdserverpb.Auth";
  const read = { permType: 0, key: Buffer.from("many/"), rangeEnd: Buffer.from("many0") };
  await calls.unary(`${auth}/RoleAdd`, AuthRoleAddRequest, AuthRoleAddResponse, { name: "reader" });
  await calls.unary(`${auth}/RoleGrantPermission`, AuthRoleGrantPermissionRequest, AuthRoleGrantPermissionResponse, {
    name: "reader",
    perm: read,
  });
  for (const [user, role] of [
    ["root", "root"],
    ["guest", "reader"],
  ] as const) {
    await calls.unary(`${auth}/UserAdd`, AuthUserAddRequest, AuthUserAddResponse, { name: user, password: PASSWORD });
    const grant = { user, role };
    await calls.unary(`${auth}/UserGrantRole`, AuthUserGrantRoleRequest, AuthUserGrantRoleResponse, grant);
  }
  await calls.unary(`${auth}/AuthEnable`, AuthEnableRequest, AuthEnableResponse, {});
}

/** Writes puts, deletes, transactions, leases and a large value, with a compaction in between. */
async function write(calls: Calls, round: number): Promise<void> {
  const options = await asRoot(calls);
  const put = (key: string, value: string, lease = 0n): Promise<number> => calls.put(key, value, { ...options, lease });
  const remove = (key: string, rangeEnd = ""): Promise<DeleteRangeResponse> => {
    const request = { key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) };
    return calls.unary("etcdserverpb.KV/DeleteRange", DeleteRangeRequest, DeleteRangeResponse, request, options);
  };
  for (let i = 0; i < 100; i++) await put(`many/${i}`, `${round}.${i}`);
  await remove("many/1", "many/2");
  const ID = BigInt(round);
  const lease = { ID, TTL: TTL_SECONDS };
  await calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, lease, options);
  await put(`leased/${round}`, "x", ID);
  const compacted = await put("changed", `${round}`);
  await calls.unary(
    "etcdserverpb.KV/Compact",
    CompactionRequest,
    CompactionResponse,
    { revision: compacted, physical: true },
    options,
  );
  await put(`large/${round}`, "large ".repeat(200_000));
  const success = [
    { requestDeleteRange: { key: Buffer.from("changed") } },
    { requestPut: { key: Buffer.from("of one revision"), value: Buffer.from([0, 255, round]) } },
  ];
  await calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, { success }, options);
  await put("many/5", "last");
}
