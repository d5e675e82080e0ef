/**
 * A member keeps its identity and data when it changes from etcd to Quorate and back: its data directory is imported and
 * exported, with real processes on both sides. ETCD names the binary. An etcd 3.4 can be imported, but nothing can be exported
 * to it, because the cluster runs at a newer version by then.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import {
  appendFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { AlarmAction, AlarmType } from "@quorate/api";
import {
  AlarmRequest,
  AlarmResponse,
  AuthEnableRequest,
  AuthEnableResponse,
  AuthenticateRequest,
  AuthenticateResponse,
  AuthRoleAddRequest,
  AuthRoleAddResponse,
  AuthUserAddRequest,
  AuthUserAddResponse,
  AuthUserGrantRoleRequest,
  AuthUserGrantRoleResponse,
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  HashKVRequest,
  HashKVResponse,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  MemberListRequest,
  MemberListResponse,
  RangeRequest,
  RangeResponse,
} from "@quorate/api/messages";
import type { CallOptions } from "@quorate/rpc";
import {
  freePorts,
  MAIN,
  NODE,
  repeatWhile,
  runQuorate,
  ServerProcess,
  sleep,
  until,
  WAIT_TIMEOUT_MS,
} from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { Calls, isTransient } from "./harness/rpc.ts";

/** An older etcd can neither take an exported member nor share a cluster with one of ours. */
const TOO_OLD = without("etcd 3.6");

const root = mkdtempSync(join(tmpdir(), "exchange-data-"));
after(() => rmSync(root, { recursive: true, force: true }));

let directoryCount = 0;
function newDirectory(): string {
  directoryCount++;
  const directory = join(root, String(directoryCount));
  mkdirSync(directory);
  return directory;
}

/** A member that keeps its addresses while its data directory and program change. */
class Place {
  readonly directory: string = newDirectory();
  readonly ports: { readonly client: number; readonly peer: number };
  readonly #flags: readonly string[];
  server!: ServerProcess;
  calls!: Calls;

  constructor(ports: Place["ports"], flags: readonly string[] = []) {
    this.ports = ports;
    this.#flags = flags;
  }

  static async make(flags: readonly string[] = []): Promise<Place> {
    return new Place(await freePorts(), flags);
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  async start(program: "etcd" | "quorate", name: string, flags: readonly string[] = []): Promise<void> {
    this.server = await ServerProcess[program]({
      directory: this.directory,
      ports: this.ports,
      flags: [`--data-dir=${this.path(name)}`, ...this.#flags, ...flags],
      waitUntilReady: false,
    });
    this.calls = new Calls(this.ports.client);
  }

  /** Waits until the member responds. A member with alarms never reports itself healthy. */
  async untilListening(): Promise<void> {
    const { client } = this.ports;
    const deadline = Date.now() + WAIT_TIMEOUT_MS;
    while (Date.now() < deadline) {
      const response = await fetch(`http://127.0.0.1:${client}/health?exclude=CORRUPT&exclude=NOSPACE`).catch(
        () => null,
      );
      if (response?.status === 200) return;
      await sleep(20);
    }
    throw new Error(`the server did not become ready; it wrote:\n${this.server.log}`);
  }

  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    this.calls.close();
    await this.server.kill(signal);
  }

  async carry(direction: "import" | "export", from: string, to: string): Promise<string> {
    const { code, stdout, stderr } = await exchange(direction, this.path(from), this.path(to));
    assert.equal(code, 0, stderr);
    return stdout;
  }
}

function exchange(direction: "import" | "export", from: string, to: string, flags: readonly string[] = []) {
  return runQuorate(["utl", `${direction}-etcd`, from, `--data-dir=${to}`, ...flags]);
}

function range(calls: Calls, request: { revision?: number } = {}): Promise<RangeResponse> {
  const all = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
  return calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, { ...all, ...request });
}

function hashOf(calls: Calls): Promise<HashKVResponse> {
  return calls.unary("etcdserverpb.Maintenance/HashKV", HashKVRequest, HashKVResponse, {});
}

/** Returns all client-visible state that must survive the migration. */
async function seen(calls: Calls, leaseId: bigint, oldRevision: number): Promise<object> {
  const [now, past, hash, lease, { members }] = await Promise.all([
    range(calls),
    range(calls, { revision: oldRevision }),
    hashOf(calls),
    calls.unary("etcdserverpb.Lease/LeaseTimeToLive", LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, {
      ID: leaseId,
      keys: true,
    }),
    calls.unary("etcdserverpb.Cluster/MemberList", MemberListRequest, MemberListResponse, { linearizable: true }),
  ]);
  const { clusterId, memberId, revision } = now.header!;
  return {
    clusterId,
    memberId,
    revision,
    now: now.kvs,
    past: past.kvs,
    hash: hash.hash,
    compactRevision: hash.compactRevision,
    grantedTTL: lease.grantedTTL,
    leaseKeys: lease.keys,
    isLeaseAlive: lease.TTL > 0,
    members,
  };
}

describe("a member that migrates between etcd and Quorate", { skip: without("etcd") }, () => {
  test("keeps its identity, every revision, its leases and its hash, from etcd and back", async () => {
    const place = await Place.make();
    try {
      await place.start("etcd", "etcd");
      await place.server.untilReady();
      const { calls } = place;
      for (let i = 0; i < 30; i++) await calls.put(`key${i % 7}`, `value${i}`.repeat(i));
      await calls.unary("etcdserverpb.KV/DeleteRange", DeleteRangeRequest, DeleteRangeResponse, {
        key: Buffer.from("key3"),
      });
      const { ID } = await calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, {
        TTL: 5000,
      });
      await calls.put("leased", "by it", { lease: ID });
      await calls.unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, {
        revision: 20,
        physical: true,
      });
      await calls.put("key3", "again");
      const before = await seen(calls, ID, 25);
      await place.stop();

      assert.match(await place.carry("import", "etcd", "ours"), /^imported member [0-9a-f]+ of cluster [0-9a-f]+: /);
      await place.start("quorate", "ours");
      await place.server.untilReady();
      assert.deepEqual(await seen(place.calls, ID, 25), before);
      for (let i = 0; i < 10; i++) await place.calls.put(`key${i}`, "of ours");
      const between = await seen(place.calls, ID, 25);
      await place.stop();
      if (TOO_OLD) return;

      // If started on a Quorate directory by mistake, etcd exits, and leaves an empty database that does not block
      // Quorate.
      await place.start("etcd", "ours");
      assert.equal((await place.server.ended()).code, 1);
      assert.ok(existsSync(join(place.path("ours"), "member/snap/db")));
      assert.match(await place.carry("export", "ours", "back"), /^exported member .*\nstart etcd 3\.\d on \S+back /s);
      await place.start("etcd", "back");
      await place.server.untilReady();
      assert.deepEqual(await seen(place.calls, ID, 25), between);
      await place.calls.put("more", "of etcd");
      await place.stop();
    } finally {
      await place.server.dispose();
    }
  });

  test("keeps its users, passwords and alarms, and auth stays enabled", async () => {
    const place = await Place.make();
    const log = async (password: string): Promise<CallOptions> => {
      const request = { name: "root", password };
      const method = "etcdserverpb.Auth/Authenticate";
      const { token } = await place.calls.unary(method, AuthenticateRequest, AuthenticateResponse, request);
      return { metadata: [["token", token]] };
    };
    const alarm = (action: number, options?: CallOptions): Promise<AlarmResponse> => {
      const request = { action, memberID: 7n, alarm: AlarmType.CORRUPT };
      return place.calls.unary("etcdserverpb.Maintenance/Alarm", AlarmRequest, AlarmResponse, request, options);
    };
    const check = async (program: string): Promise<void> => {
      await assert.rejects(log("wrong"), /authentication failed, invalid user ID or password/, program);
      const asRoot = await log("secret");
      assert.deepEqual((await alarm(AlarmAction.GET, asRoot)).alarms, [{ memberID: 7n, alarm: AlarmType.CORRUPT }]);
      await assert.rejects(range(place.calls), /user name is empty/, program);
    };
    try {
      await place.start("etcd", "etcd");
      await place.server.untilReady();
      await alarm(AlarmAction.ACTIVATE);
      const { calls } = place;
      const user = { name: "root", password: "secret", options: { noPassword: false } };
      await calls.unary("etcdserverpb.Auth/UserAdd", AuthUserAddRequest, AuthUserAddResponse, user);
      await calls.unary("etcdserverpb.Auth/RoleAdd", AuthRoleAddRequest, AuthRoleAddResponse, { name: "root" });
      const granted = { user: "root", role: "root" };
      await calls.unary(
        "etcdserverpb.Auth/UserGrantRole",
        AuthUserGrantRoleRequest,
        AuthUserGrantRoleResponse,
        granted,
      );
      await calls.unary("etcdserverpb.Auth/AuthEnable", AuthEnableRequest, AuthEnableResponse, {});
      await check("etcd");
      await place.stop("SIGKILL");
      await place.carry("import", "etcd", "ours");
      await place.start("quorate", "ours");
      await place.untilListening();
      await check("ours");
      await place.stop();
      if (TOO_OLD) return;

      await place.carry("export", "ours", "back");
      await place.start("etcd", "back");
      await place.untilListening();
      await check("etcd again");
    } finally {
      await place.server.dispose();
    }
  });

  test("loses no acknowledged write if either program was killed before committing it to its database", async () => {
    const place = await Place.make();
    const written = new Map<string, string>();
    const writeMany = async (name: string): Promise<void> => {
      await Promise.all(
        Array.from({ length: 300 }, async (_, i) => {
          await place.calls.put(`${name}${i}`, String(i));
          written.set(`${name}${i}`, String(i));
        }),
      );
    };
    const check = async (): Promise<void> => {
      const { kvs } = await range(place.calls);
      const found = new Map(kvs.map(({ key, value }) => [Buffer.from(key).toString(), Buffer.from(value).toString()]));
      assert.deepEqual(new Map([...found].sort()), new Map([...written].sort()));
    };
    try {
      // With these flags, etcd commits only the first writes to its database.
      await place.start("etcd", "etcd", ["--backend-batch-interval=1h", "--backend-batch-limit=1000000"]);
      await place.server.untilReady();
      await writeMany("etcd");
      const hash = await hashOf(place.calls);
      await place.stop("SIGKILL");
      const [, applied, last] = /applied up to entry (\d+) of (\d+)/.exec(await place.carry("import", "etcd", "ours"))!;
      assert.ok(Number(last) - Number(applied) >= 300, `${applied} of ${last} were in the database`);
      await place.start("quorate", "ours", ["--backend-batch-interval=1h", "--backend-batch-limit=1000000"]);
      await place.server.untilReady();
      await check();
      assert.equal((await hashOf(place.calls)).hash, hash.hash);
      await writeMany("ours");
      const ourHash = await hashOf(place.calls);
      await place.stop("SIGKILL");
      if (TOO_OLD) return;

      await place.carry("export", "ours", "back");
      await place.start("etcd", "back");
      await place.server.untilReady();
      await check();
      assert.equal((await hashOf(place.calls)).hash, ourHash.hash);
    } finally {
      await place.server.dispose();
    }
  });

  test("rejoins a running cluster in both directions while clients write", { skip: TOO_OLD }, async () => {
    const places = await Promise.all([0, 1, 2].map(() => Place.make()));
    const urls = places.map(({ ports }, i) => `m${i}=http://127.0.0.1:${ports.peer}`).join(",");
    const flagsOf = (i: number): string[] => [
      `--name=m${i}`,
      `--initial-cluster=${urls}`,
      "--heartbeat-interval=50",
      "--election-timeout=500",
      "--snapshot-count=200",
    ];
    const moving = places[2]!;
    let isWriting = true;
    try {
      await Promise.all(places.map((place, i) => place.start("etcd", "etcd", flagsOf(i))));
      await Promise.all(places.map(({ server }) => server.untilReady()));
      const acknowledged: string[] = [];
      const writer = async (name: string, calls: Calls): Promise<void> => {
        for (let i = 0; isWriting; i++) {
          try {
            await calls.put(`${name}/${i}`, "value");
            acknowledged.push(`${name}/${i}`);
            // Without a pause, the writes would saturate the three members.
            await sleep(10);
          } catch {
            await sleep(20); // Retry while a new leader is elected.
          }
        }
      };
      const writers = places.slice(0, 2).map(({ calls }, i) => writer(`writer${i}`, calls));
      const agree = async (): Promise<void> => {
        const revision = await untilAnswered(() => moving.calls.put("agreed", String(acknowledged.length)));
        const request = { revision };
        const hashes = await Promise.all(
          places.map(({ calls }) => {
            return untilAnswered(() =>
              calls.unary("etcdserverpb.Maintenance/HashKV", HashKVRequest, HashKVResponse, request),
            );
          }),
        );
        assert.deepEqual(new Set(hashes.map(({ hash }) => hash)).size, 1);
      };
      await sleep(300);
      const programs = ["etcd", "quorate", "etcd"] as const;
      for (const [at, name] of ["etcd", "ours", "back"].entries()) {
        if (at > 0) {
          const before = ["etcd", "ours"][at - 1]!;
          await moving.stop(at === 1 ? "SIGKILL" : "SIGTERM");
          await moving.carry(at === 1 ? "import" : "export", before, name);
          await moving.start(programs[at]!, name, flagsOf(2));
          await moving.server.untilReady();
        }
        await agree();
        await sleep(200);
      }
      await until("enough writes are acknowledged", () => acknowledged.length > 100);
      isWriting = false;
      await Promise.all(writers);
      const { kvs } = await range(moving.calls);
      const found = new Set(kvs.map(({ key }) => Buffer.from(key).toString()));
      assert.deepEqual(
        acknowledged.filter((key) => !found.has(key)),
        [],
      );
    } finally {
      isWriting = false;
      await Promise.all(places.map(({ server }) => server.dispose()));
    }
  });
});

/** Every file in the directory, with a hash of its contents. */
function fingerprint(directory: string): string[] {
  const names = readdirSync(directory, { recursive: true, withFileTypes: true }).filter((each) => each.isFile());
  return names.map(({ parentPath, name }) => {
    const path = join(parentPath, name);
    return `${path} ${createHash("sha256").update(readFileSync(path)).digest("hex")}`;
  });
}

/** Repeats a request that meets an election, or a follower that does not have the revision yet. */
function untilAnswered<Answer>(ask: () => Promise<Answer>): Promise<Answer> {
  return repeatWhile((error) => isTransient(error) || /future revision/.test(error.message), "it is answered", ask);
}

describe("data that cannot be migrated", { skip: without("etcd") }, () => {
  /** The directory of a stopped etcd that has taken snapshots. */
  let stopped: Promise<string> | null = null;
  const etcdDirectory = (): Promise<string> => {
    stopped ??= (async () => {
      const place = await Place.make(["--snapshot-count=10"]);
      await place.start("etcd", "etcd");
      try {
        await place.server.untilReady();
        for (let i = 0; i < 35; i++) await place.calls.put(`key${i}`, "value".repeat(i * 10));
        await place.stop();
      } finally {
        await place.server.dispose();
      }
      return place.path("etcd");
    })();
    return stopped;
  };

  /** Returns a copy of the stopped etcd's directory, and a function that finds files in it. */
  const copied = async (): Promise<{ directory: string; find: (parent: string, end: string) => string }> => {
    const directory = join(newDirectory(), "etcd");
    cpSync(await etcdDirectory(), directory, { recursive: true });
    const find = (parent: string, end: string): string => {
      const names = readdirSync(join(directory, "member", parent)).filter((name) => name.endsWith(end));
      return join(directory, "member", parent, names.sort()[names.length - 1]!);
    };
    return { directory, find };
  };

  const refused = async (directory: string, reason: RegExp, flags: readonly string[] = []): Promise<void> => {
    const parent = newDirectory();
    const { code, stdout, stderr } = await exchange("import", directory, join(parent, "ours"), flags);
    assert.equal(code, 1, stderr);
    assert.match(stderr, reason);
    assert.equal(stdout, "");
    assert.deepEqual(readdirSync(parent), [], "nothing is left behind");
  };

  const alter = (path: string, at: number): void => {
    const bytes = readFileSync(path);
    bytes[at] = bytes[at]! ^ 0x5a;
    writeFileSync(path, bytes);
  };

  test("a member that is about to stop is waited for", { skip: process.platform !== "linux" }, async () => {
    const place = await Place.make();
    try {
      await place.start("etcd", "etcd");
      await place.server.untilReady();
      const carried = place.carry("import", "etcd", "ours");
      await sleep(1500);
      await Promise.all([place.stop(), carried]);
      assert.match(await carried, /^imported member /);
    } finally {
      await place.server.dispose();
    }
  });

  // covers: WA-02
  test("a WAL with a corrupt record is rejected with file and offset", async () => {
    const { directory, find } = await copied();
    alter(find("wal", ".wal"), 600);
    await refused(directory, /\.wal is damaged at offset \d+: /);
  });

  test("a WAL that ends before the database's applied index is rejected", async () => {
    const { directory, find } = await copied();
    const path = find("wal", ".wal");
    // Truncate before the last snapshot marker, so that the database is unusable too.
    truncateSync(path, 4000);
    await refused(directory, /damaged|the WAL in .* ends at/);
  });

  test("a truncated or altered snapshot file is rejected", async () => {
    for (const change of [(path: string) => truncateSync(path, 40), (path: string) => alter(path, 60)]) {
      const { directory, find } = await copied();
      change(find("snap", ".snap"));
      await refused(directory, /\.snap is damaged at offset 0: /);
    }
  });

  // covers: SN-09 (etcd#8815, etcd#21768)
  test("a truncated, altered or missing database is rejected and left untouched", async () => {
    const changes: readonly (readonly [RegExp, (path: string) => void])[] = [
      [/db is corrupt at page \d+/, (path) => truncateSync(path, 9000)],
      [/db is corrupt at page 0/, (path) => writeFileSync(path, Buffer.alloc(40_000))],
      [
        /db is corrupt at page \d+/,
        (path) => writeFileSync(path, Buffer.concat([readFileSync(path).subarray(0, 8192), Buffer.alloc(60_000, 1)])),
      ],
      [/no database in .* has applied that entry/, (path) => rmSync(path)],
    ];
    for (const [reason, change] of changes) {
      const { directory } = await copied();
      const path = join(directory, "member/snap/db");
      change(path);
      const bytes = existsSync(path) ? readFileSync(path) : null;
      await refused(directory, reason);
      if (bytes !== null) assert.equal(Buffer.compare(bytes, readFileSync(path)), 0);
    }
  });

  test("a directory that is not the other program's data directory is rejected", async () => {
    const directory = newDirectory();
    await refused(directory, /is not the data directory of an etcd member/);
    const { code, stderr } = await exchange("export", await etcdDirectory(), join(directory, "back"));
    assert.equal(code, 1);
    assert.match(stderr, /etcd member|no WAL/);
    assert.deepEqual(readdirSync(directory), []);
  });

  test("a non-empty target directory is not written to", async () => {
    const target = newDirectory();
    writeFileSync(join(target, "something"), "precious");
    const { code, stderr } = await exchange("import", await etcdDirectory(), target);
    assert.equal(code, 1);
    assert.match(stderr, /^Error: data-dir ".*" not empty or could not be read\n$/);
    assert.deepEqual(readdirSync(target), ["something"]);
  });

  test("an empty target is accepted, leftovers of a killed attempt are removed, and etcd's directory is only read", async () => {
    const source = await etcdDirectory();
    const before = fingerprint(source);
    const target = newDirectory();
    mkdirSync(`${target}/.unfinished/data/member`, { recursive: true });
    appendFileSync(`${target}/.unfinished/data/member/half`, "made");
    const walTarget = join(newDirectory(), "deep/wal");
    const { code, stderr } = await exchange("import", source, target, [`--wal-dir=${walTarget}`]);
    assert.equal(code, 0, stderr);
    assert.deepEqual(fingerprint(source), before);
    assert.deepEqual(readdirSync(target), ["member"]);
    assert.deepEqual(readdirSync(join(target, "member")), ["db"]);
    assert.ok(readdirSync(walTarget).some((name) => name.endsWith(".wal")));
  });

  // covers: WA-07
  test("a killed import leaves nothing that looks like a member, and can be repeated", async () => {
    const source = await etcdDirectory();
    const parent = newDirectory();
    const target = join(parent, "ours");
    let killed = 0;
    for (let delayMs = 45; !existsSync(target); delayMs *= 1.5) {
      const child = spawn(NODE, [MAIN, "utl", "import-etcd", source, `--data-dir=${target}`]);
      const ended = new Promise((resolve) => child.once("exit", resolve));
      await Promise.race([ended, sleep(delayMs)]);
      child.kill("SIGKILL");
      await ended;
      if (existsSync(target)) break;
      killed++;
      assert.deepEqual(
        readdirSync(parent).filter((name) => name !== "ours.unfinished"),
        [],
      );
    }
    assert.ok(killed > 1);
    assert.deepEqual(readdirSync(parent), ["ours"]);
    const { code, stderr } = await exchange("export", target, join(newDirectory(), "back"));
    assert.equal(code, 0, stderr);
  });

  test("the directory of a running etcd or Quorate member is rejected", {
    skip: process.platform !== "linux",
  }, async () => {
    const place = await Place.make();
    try {
      await place.start("etcd", "etcd");
      await place.server.untilReady();
      await place.calls.put("key", "value");
      await refused(place.path("etcd"), /is locked: an etcd is running on it, stop it first/, ["--timeout=1ms"]);
      await place.stop();
      await place.carry("import", "etcd", "ours");
      await place.start("quorate", "ours");
      await place.server.untilReady();
      const target = join(newDirectory(), "back");
      const { code, stderr } = await exchange("export", place.path("ours"), target, ["--timeout=1ms"]);
      assert.equal(code, 1);
      assert.match(stderr, /it is in use by process \d+/);
      assert.equal(existsSync(target), false);
    } finally {
      await place.server.dispose();
    }
  });
});
