/**
 * Tests snapshot compatibility with etcd in both directions: a snapshot from either server is restored by either tool
 * set and served by the other server, with identical revisions, hashes and leases. Uses etcd, etcdctl and etcdutl.
 *
 * covers: SN-10, SN-11, SN-12
 */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import {
  copyFileSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import {
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  HashKVRequest,
  HashKVResponse,
  type KeyValue,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseLeasesRequest,
  LeaseLeasesResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  MemberListRequest,
  MemberListResponse,
  RangeRequest,
  RangeResponse,
  SnapshotRequest,
  SnapshotResponse,
} from "@quorate/api/messages";
import {
  type CommandResult,
  freePorts,
  type InitialMember,
  RunningCommand,
  repeatWhile,
  runQuorate,
  ServerProcess,
  sleep,
  until,
} from "./harness/processes.ts";
import { pathOf, SNAPSHOT_TOOL, without } from "./harness/programs.ts";
import { Calls, LEARNER_LAGS, send } from "./harness/rpc.ts";

/** The state that a snapshot must preserve, one item per line for readable diffs. */
interface Contents {
  readonly revision: number;
  readonly keys: readonly string[];
  readonly leases: readonly string[];
  readonly hash: number;
  readonly hashRevision: number;
  readonly compactRevision: number;
}

const directory = mkdtempSync(join(tmpdir(), "quorate-snapshots-"));
after(() => rmSync(directory, { recursive: true, force: true }));
let fileCount = 0;

function freshPath(name: string): string {
  return join(directory, `${name}-${++fileCount}`);
}

async function withCalls<Result>(server: ServerProcess, use: (calls: Calls) => Promise<Result>): Promise<Result> {
  const calls = new Calls(server.ports.client);
  try {
    return await use(calls);
  } finally {
    calls.close();
  }
}

/** Keys of several generations, tombstones before and at the compacted revision, leases, and a large value. */
async function fill(server: ServerProcess): Promise<void> {
  await withCalls(server, async (calls) => {
    const remove = (key: string): Promise<DeleteRangeResponse> =>
      calls.unary("etcdserverpb.KV/DeleteRange", DeleteRangeRequest, DeleteRangeResponse, { key: Buffer.from(key) });
    for (const [ID, TTL] of [
      [77n, 3000],
      [7_587_000_000_000_000_001n, 5000],
    ] as const) {
      await calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, { ID, TTL });
    }
    for (let i = 0; i < 300; i++) await calls.put(`key-${i % 100}`, `value ${i}`);
    await calls.put("leased", "x", { lease: 77n });
    await calls.put("large", Buffer.alloc(300_000, "l"));
    await calls.put("gone for good", "x");
    await remove("gone for good");
    await calls.put("comes back", "1");
    const { header } = await remove("comes back");
    await calls.unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, {
      revision: header!.revision,
      physical: true,
    });
    await calls.put("comes back", "2");
    await remove("key-7");
    for (let i = 0; i < 50; i++) await calls.put(`key-${i}`, "after the compaction");
  });
}

async function contentsOf(server: ServerProcess, atRevision = 0): Promise<Contents> {
  return withCalls(server, async (calls) => {
    const range = await calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, {
      key: Buffer.from([0]),
      rangeEnd: Buffer.from([0]),
      revision: atRevision,
    });
    const hashed = await calls.unary("etcdserverpb.Maintenance/HashKV", HashKVRequest, HashKVResponse, {
      revision: atRevision,
    });
    const { leases } = await calls.unary("etcdserverpb.Lease/LeaseLeases", LeaseLeasesRequest, LeaseLeasesResponse, {});
    const lines: string[] = [];
    for (const { ID } of leases) {
      const { grantedTTL, keys } = await calls.unary(
        "etcdserverpb.Lease/LeaseTimeToLive",
        LeaseTimeToLiveRequest,
        LeaseTimeToLiveResponse,
        { ID, keys: true },
      );
      lines.push(`${ID} ${grantedTTL} ${keys.map((key) => Buffer.from(key).toString()).sort()}`);
    }
    return {
      revision: range.header!.revision,
      keys: range.kvs.map(lineOf),
      leases: lines.sort(),
      hash: hashed.hash,
      // etcd 3.4 does not report the hash revision.
      hashRevision: hashed.hashRevision || atRevision || range.header!.revision,
      compactRevision: hashed.compactRevision,
    };
  });
}

function lineOf({ key, value, createRevision, modRevision, version, lease }: KeyValue): string {
  const text = Buffer.from(value).toString();
  const shown = text.length > 100 ? `${text.length} bytes` : text;
  return `${Buffer.from(key)}=${shown} ${createRevision}/${modRevision}/${version} ${lease}`;
}

/** Runs a program of etcd's to its end. */
function run(program: string, args: readonly string[]): Promise<CommandResult> {
  return new RunningCommand(program, args, { env: { ...process.env, ETCDCTL_API: "3" } }).end();
}

async function ok(program: string, args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await run(program, args);
  assert.equal(code, 0, `${program} ${args.join(" ")}: ${stderr}`);
  return stdout;
}

async function utl(args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runQuorate(["utl", ...args]);
  assert.equal(code, 0, `quorate utl ${args.join(" ")}: ${stderr}`);
  return stdout;
}

/** Saves a snapshot with etcdctl and returns its path. */
async function save(server: ServerProcess): Promise<string> {
  const path = freshPath("saved");
  await ok(pathOf("etcdctl"), [`--endpoints=${server.endpoint}`, "snapshot", "save", path]);
  return path;
}

type Program = "etcd" | "quorate";

interface Member extends InitialMember {
  readonly directory: string;
}

async function freshMember(name = "default"): Promise<Member> {
  return { name, directory: freshPath("member"), ports: await freePorts() };
}

function clusterOf(members: readonly Member[]): string {
  return members.map(({ name, ports }) => `${name}=http://127.0.0.1:${ports.peer}`).join(",");
}

async function restore(
  program: Program,
  path: string,
  member: Member,
  members: readonly Member[] = [member],
  more: readonly string[] = [],
): Promise<void> {
  const args = [
    "snapshot",
    "restore",
    path,
    `--data-dir=${member.directory}/data`,
    `--name=${member.name}`,
    `--initial-cluster=${clusterOf(members)}`,
    "--initial-cluster-token=restored",
    `--initial-advertise-peer-urls=http://127.0.0.1:${member.ports.peer}`,
    ...more,
  ];
  if (program === "quorate") await utl(args);
  else await ok(pathOf(SNAPSHOT_TOOL), args);
}

function start(
  program: Program,
  member: Member,
  members: readonly Member[] = [member],
  flags: readonly string[] = [],
): Promise<ServerProcess> {
  return ServerProcess[program]({ ...member, cluster: members, flags });
}

/** Restores the snapshot file, and serves it while `use` runs. */
async function served<Result>(
  program: Program,
  path: string,
  use: (server: ServerProcess, member: Member) => Promise<Result>,
  more: readonly string[] = [],
): Promise<Result> {
  const member = await freshMember();
  await restore(program, path, member, [member], more);
  const server = await start(program, member);
  try {
    return await use(server, member);
  } finally {
    await server.dispose();
  }
}

describe("a Quorate snapshot", { skip: without("etcd", "etcdctl", SNAPSHOT_TOOL) }, () => {
  let ours: ServerProcess;
  let path: string;
  let contents: Contents;

  before(async () => {
    ours = await ServerProcess.quorate();
    await fill(ours);
    contents = await contentsOf(ours);
    path = await save(ours);
  });
  after(() => ours.dispose());

  it("is saved by etcdctl, which finds its digest right, and has a status", async () => {
    const json = await ok(pathOf(SNAPSHOT_TOOL), ["snapshot", "status", path, "--write-out=json"]);
    const theirs = JSON.parse(json) as { hash: number; revision: number; totalSize: number };
    assert.deepEqual([theirs.revision, theirs.totalSize], [contents.revision, statSync(path).size - 32]);
    const own = JSON.parse(await utl(["snapshot", "status", path, "-w", "json"])) as typeof theirs;
    assert.deepEqual([own.hash, own.revision, own.totalSize], [theirs.hash, theirs.revision, theirs.totalSize]);
  });

  it("is restored by the tools of etcd and ours, and served by each: the same keys, revisions, leases, hash and ids", async () => {
    const member = await freshMember();
    const lists = new Map<Program, string>();
    for (const program of ["etcd", "quorate"] as const) {
      rmSync(member.directory, { recursive: true, force: true });
      await restore(program, path, member);
      const server = await start(program, member);
      try {
        assert.deepEqual(await contentsOf(server), contents);
        lists.set(program, await membersOf(server));
      } finally {
        await server.dispose();
      }
    }
    // The snapshot keeps no member of the cluster that it was taken of.
    assert.match(lists.get("etcd")!, /^cluster \d+ member (\d+)\n\1 default http:\S+ false$/);
    assert.equal(lists.get("quorate"), lists.get("etcd"));
  });

  it("has the member's hash at any revision, both as a file and as a restored directory", async () => {
    // At the compacted revision itself a member answers with the hash of the compaction.
    for (const revision of [0, contents.compactRevision + 1, contents.revision - 10]) {
      const { hash, hashRevision, compactRevision } = await contentsOf(ours, revision);
      const flags = [`--rev=${revision}`, "--write-out=json"];
      const found = JSON.parse(await utl(["hashkv", path, ...flags])) as object;
      assert.deepEqual(found, { hash, hashRevision, compactRevision });
    }
    const member = await freshMember();
    await restore("quorate", path, member);
    const line = await utl(["hashkv", `${member.directory}/data`]);
    assert.equal(line, `${contents.hash}, ${contents.hashRevision}, ${contents.compactRevision}\n`);
  });

  it("is read and never changed by status and hashkv", async () => {
    const copy = freshPath("copy");
    copyFileSync(path, copy);
    await utl(["snapshot", "status", copy]);
    await utl(["hashkv", copy]);
    assert.ok(readFileSync(copy).equals(readFileSync(path)));
  });

  it("saved during writes is consistent at one revision", async () => {
    await withCalls(ours, async (calls) => {
      let isDone = false;
      let written = 0;
      const writing = (async () => {
        while (!isDone) {
          // Two consecutive puts reveal an inconsistent snapshot, as two keys in one transaction would.
          const value = String(++written);
          for (const key of ["pair/a", "pair/b"]) await calls.put(key, value);
        }
      })();
      while (written < 10) await sleep(5);
      const saved = await save(ours);
      isDone = true;
      await writing;
      const restored = await served("quorate", saved, (server) => contentsOf(server));
      const [a, b] = ["pair/a", "pair/b"].map((key) => {
        const line = restored.keys.find((each) => each.startsWith(`${key}=`))!;
        return Number(line.slice(line.indexOf("=") + 1, line.indexOf(" ")));
      }) as [number, number];
      assert.ok(a === b || a === b + 1, `a is ${a} and b is ${b}`);
      assert.equal((await contentsOf(ours, restored.revision)).hash, restored.hash);
    });
  });

  it("bootstraps a three-member cluster that continues from it and adds a fourth member", async () => {
    const members = await Promise.all(["m1", "m2", "m3"].map((name) => freshMember(name)));
    for (const member of members) await restore("quorate", path, member, members);
    // With the check, a member can be added only when the others have been connected for five seconds.
    const unchecked = ["--strict-reconfig-check=false"];
    const servers = await Promise.all(members.map((member) => start("quorate", member, members, unchecked)));
    try {
      for (const server of servers) assert.deepEqual(await contentsOf(server), contents);
      await ok(pathOf("etcdctl"), [`--endpoints=${servers[1]!.endpoint}`, "put", "new", "1"]);
      const fourth = await freshMember("m4");
      const peerUrl = `http://127.0.0.1:${fourth.ports.peer}`;
      const change = (...args: string[]): Promise<string> =>
        ok(pathOf("etcdctl"), [`--endpoints=${servers[0]!.endpoint}`, "member", ...args]);
      const added = await change("add", "m4", "--learner", `--peer-urls=${peerUrl}`);
      const [, id] = /^Member +([0-9a-f]+) added/.exec(added)!;
      const flags = ["--initial-cluster-state=existing", "--initial-cluster-token=restored"];
      servers.push(await start("quorate", fourth, [...members, fourth], flags));
      const ofLearner = JSON.parse(await utl(["snapshot", "status", await save(servers.at(-1)!), "-w", "json"])) as {
        revision: number;
      };
      assert.equal(ofLearner.revision, contents.revision + 1, "a learner gives snapshots, too");
      await repeatWhile(LEARNER_LAGS, "the learner is promoted", () => change("promote", id!));
      const [first, last] = [await contentsOf(servers[0]!), await contentsOf(servers.at(-1)!)];
      assert.deepEqual(last, first);
      assert.equal(last.revision, contents.revision + 1);
    } finally {
      await Promise.all(servers.map((server) => server.dispose()));
    }
  });

  it("can bump the revision and compact earlier history on request, as in etcd", async () => {
    const flags = ["--bump-revision=1000000", "--mark-compacted"];
    const { restored, raised } = await served(
      "quorate",
      path,
      async (server) => {
        const restored = await contentsOf(server);
        const old = await run(pathOf("etcdctl"), [
          `--endpoints=${server.endpoint}`,
          "get",
          "key-1",
          `--rev=${contents.revision}`,
        ]);
        assert.match(old.stderr, /required revision has been compacted/);
        await ok(pathOf("etcdctl"), [`--endpoints=${server.endpoint}`, "put", "next", "1"]);
        return { restored, raised: await contentsOf(server) };
      },
      flags,
    );
    assert.equal(raised.revision, contents.revision + 1_000_001);
    assert.deepEqual(
      raised.keys.filter((line) => !line.startsWith("next=")),
      contents.keys,
    );
    if (SNAPSHOT_TOOL !== "etcdutl") return;
    assert.deepEqual(restored, await served("etcd", path, (server) => contentsOf(server), flags));
  });

  it("leaves no file behind when its client goes away in the middle", async () => {
    const endedCount = (): number =>
      ours.log.split(/client cancelled a database snapshot|successfully sent database snapshot/).length - 1;
    const before = endedCount();
    await withCalls(ours, async (calls) => {
      let count = 0;
      const call = calls.stream(
        "etcdserverpb.Maintenance/Snapshot",
        SnapshotResponse,
        () => {
          count++;
        },
        () => {},
      );
      send(call, SnapshotRequest, {});
      call.halfClose();
      while (count === 0) await sleep(5);
      call.cancel();
    });
    await until("this snapshot has ended too", () => endedCount() > before);
    await until("no file is left", () => readdirSync(join(ours.directory, "data/member/snap")).length === 0);
  });
});

async function membersOf(server: ServerProcess): Promise<string> {
  return withCalls(server, async (calls) => {
    const { header, members } = await calls.unary(
      "etcdserverpb.Cluster/MemberList",
      MemberListRequest,
      MemberListResponse,
      {},
    );
    const lines = members.map(({ ID, name, peerURLs, isLearner }) => `${ID} ${name} ${peerURLs} ${isLearner}`);
    return `cluster ${header!.clusterId} member ${header!.memberId}\n${lines.join("\n")}`;
  });
}

describe("an etcd snapshot", { skip: without("etcd", "etcdctl", SNAPSHOT_TOOL) }, () => {
  let path: string;
  let contents: Contents;

  before(async () => {
    const etcd = await ServerProcess.etcd();
    try {
      await fill(etcd);
      contents = await contentsOf(etcd);
      path = await save(etcd);
    } finally {
      await etcd.dispose();
    }
  });

  it("survives a round trip through Quorate with the same keys, revisions, leases and hash", async () => {
    const back = await served("quorate", path, async (ours) => {
      assert.deepEqual(await contentsOf(ours), contents);
      return save(ours);
    });
    assert.deepEqual(await served("etcd", back, (again) => contentsOf(again)), contents);
  });

  it("is described by us as by etcdutl, in every format", { skip: without("etcdutl") }, async () => {
    for (const format of ["simple", "table", "json", "fields"]) {
      const copies = [freshPath("status"), freshPath("status")] as const;
      // etcdutl hashkv writes into the file it hashes.
      for (const copy of copies) copyFileSync(path, copy);
      for (const command of [["snapshot", "status"], ["hashkv"]]) {
        const theirs = await ok(pathOf("etcdutl"), [...command, copies[0], `--write-out=${format}`]);
        assert.equal(await utl([...command, copies[1], `--write-out=${format}`]), theirs);
      }
    }
  });

  it("is restored with a separate WAL directory, and into an existing empty directory", async () => {
    const member = await freshMember();
    const walDirectory = freshPath("wal");
    await restore("quorate", path, member, [member], [`--wal-dir=${walDirectory}`]);
    assert.ok(!existsSync(`${member.directory}/data/member/wal`));
    const server = await start("quorate", member, [member], [`--wal-dir=${walDirectory}`]);
    try {
      assert.deepEqual(await contentsOf(server), contents);
    } finally {
      await server.dispose();
    }
  });

  it("that was truncated or altered is rejected by restore with a reason, leaving nothing behind", async () => {
    const whole = readFileSync(path);
    const damaged = freshPath("damaged");
    const target = freshPath("target");
    const cases: [string, Buffer, RegExp][] = [
      ["empty", Buffer.alloc(0), /snapshot missing hash/],
      ["its digest cut off", whole.subarray(0, -32), /snapshot missing hash/],
      ["a page short", Buffer.concat([whole.subarray(0, -32 - 4096), whole.subarray(-32)]), /expected sha256/],
      ["a byte altered", altered(whole, whole.length >> 1), /expected sha256 \[.*\], got \[.*\]/],
      ["a byte of the digest altered", altered(whole, whole.length - 1), /expected sha256/],
    ];
    for (const [what, bytes, reason] of cases) {
      writeFileSync(damaged, bytes);
      const end = await runQuorate(["utl", "snapshot", "restore", damaged, `--data-dir=${target}`]);
      assert.equal(end.code, 1, what);
      assert.match(end.stderr, reason, what);
      assert.deepEqual([existsSync(target), existsSync(`${target}.unfinished`)], [false, false], what);
    }
  });
});

describe("users and roles", { skip: without("etcd", "etcdctl", SNAPSHOT_TOOL) }, () => {
  const root = "--user=root:of all evil";
  const alice = "--user=alice:in wonderland";

  for (const [from, to] of [
    ["quorate", "etcd"],
    ["etcd", "quorate"],
  ] as const) {
    it(`go from ${from} to ${to} with their passwords and permissions`, async () => {
      const path = freshPath("users");
      const server = await ServerProcess[from]();
      try {
        const ctl = (...args: string[]): Promise<string> =>
          ok(pathOf("etcdctl"), [`--endpoints=${server.endpoint}`, ...args]);
        for (const key of ["a", "b"]) await ctl("put", key, "1");
        for (const user of ["root:of all evil", "alice:in wonderland"]) await ctl("user", "add", user);
        await ctl("role", "add", "reader");
        await ctl("role", "grant-permission", "reader", "read", "a");
        await ctl("user", "grant-role", "alice", "reader");
        await ctl("role", "add", "root");
        await ctl("user", "grant-role", "root", "root");
        await ctl("auth", "enable");
        const refused = await run(pathOf("etcdctl"), [
          `--endpoints=${server.endpoint}`,
          alice,
          "snapshot",
          "save",
          path,
        ]);
        assert.notEqual(refused.code, 0, "only root takes snapshots");
        await ctl(root, "snapshot", "save", path);
      } finally {
        await server.dispose();
      }
      await served(to, path, async ({ endpoint }) => {
        const get = (key: string, ...flags: string[]): Promise<CommandResult> =>
          run(pathOf("etcdctl"), [`--endpoints=${endpoint}`, ...flags, "get", key]);
        assert.equal(await ok(pathOf("etcdctl"), [`--endpoints=${endpoint}`, alice, "get", "a"]), "a\n1\n");
        assert.match((await get("b", alice)).stderr, /permission denied/);
        assert.match((await get("a", "--user=alice:guessed")).stderr, /invalid user ID or password/);
        assert.match((await get("a")).stderr, /user name is empty/);
        assert.equal(await ok(pathOf("etcdctl"), [`--endpoints=${endpoint}`, root, "user", "list"]), "alice\nroot\n");
      });
    });
  }
});

function altered(bytes: Buffer, at: number): Buffer {
  const copy = Buffer.from(bytes);
  copy[at]! ^= 1;
  return copy;
}

describe("a stopped member's directory", () => {
  it("can be defragmented and marked for another version, but not while a member uses it", async () => {
    const member = await freshMember();
    const server = await start("quorate", member);
    const data = `${member.directory}/data`;
    const database = `${data}/member/db`;
    const sizeBytes = (): number =>
      readdirSync(database).reduce((sum, name) => sum + statSync(`${database}/${name}`).size, 0);
    try {
      await withCalls(server, async (calls) => {
        const value = Buffer.from(randomBytes(50_000).toString("hex"));
        // Too little garbage for the member to reclaim the space automatically.
        for (let i = 0; i < 30; i++) {
          await calls.put("k", value);
        }
        // Records that are compacted before their commit never reach the files.
        await until("most records are in the database's files", () => sizeBytes() > 1_500_000);
        await calls.unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, {
          revision: 31,
          physical: true,
        });
      });
      for (const command of [["defrag"], ["migrate", "--target-version=3.6"]]) {
        const end = await runQuorate(["utl", ...command, `--data-dir=${data}`, "--timeout=300ms"]);
        assert.equal(end.code, 1);
        assert.match(end.stderr, /it is in use by process \d+/);
      }
      await server.kill("SIGTERM");
      const before = sizeBytes();
      await utl(["defrag", `--data-dir=${data}`]);
      assert.ok(sizeBytes() < before / 4);
      const migrate = ["utl", "migrate", `--data-dir=${data}`, "--target-version=3.6"];
      for (const said of ["updated storage version", "storage version up-to-date"]) {
        const { code, stderr } = await runQuorate(migrate);
        assert.deepEqual([code, stderr.includes(said)], [0, true], stderr);
      }
      const far = await runQuorate(["utl", "migrate", `--data-dir=${data}`, "--target-version=3.9"]);
      assert.deepEqual([far.code, /version "3\.8\.0" is not supported/.test(far.stderr)], [1, true]);
    } finally {
      await server.dispose();
    }
    const again = await start("quorate", member);
    try {
      const { keys, revision } = await contentsOf(again);
      assert.deepEqual([keys, revision], [["k=100000 bytes 2/31/30 0"], 31]);
    } finally {
      await again.dispose();
    }
  });
});
