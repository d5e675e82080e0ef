/**
 * Tests maintenance with real processes: downgrades, detection of an altered database, automatic compaction, and the
 * Maintenance RPCs. They run on Quorate-only clusters and, if ETCD names version 3.6 or newer, with etcd.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { AlarmAction, AlarmType, DowngradeAction } from "@quorate/api";
import {
  AlarmRequest,
  AlarmResponse,
  CompactionRequest,
  CompactionResponse,
  DefragmentRequest,
  DefragmentResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  DowngradeRequest,
  DowngradeResponse,
  HashKVRequest,
  HashKVResponse,
  type Init,
  type MessageType,
  MoveLeaderRequest,
  MoveLeaderResponse,
  StatusRequest,
  StatusResponse,
} from "@quorate/api/messages";
import { RevisionStorage, removeDirectory } from "@quorate/mvcc";
import { close, startSnapshotRead, writeSnapshot } from "@quorate/mvcc/testing";
import { storageMachine } from "../packages/host/src/storage/storage-threads.ts";
import { Cluster, type ClusterMember } from "./harness/cluster.ts";
import { until as untilTrue } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";
import type { Calls } from "./harness/rpc.ts";

const { VALIDATE, ENABLE, CANCEL } = DowngradeAction;

type Program = "quorate" | "etcd";

/** Normal timings and Raft log sizes, overriding the harness's settings for fault tests. */
const ORDINARY = [
  "--heartbeat-interval=100",
  "--election-timeout=1000",
  "--snapshot-count=10000",
  "--snapshot-catchup-entries=5000",
];

/** A cluster whose members m1, m2, … run the given programs and are addressed by index. */
class Group {
  readonly programs: readonly Program[];
  readonly #cluster: Cluster;

  private constructor(programs: readonly Program[], cluster: Cluster) {
    this.programs = programs;
    this.#cluster = cluster;
  }

  static async start(programs: readonly Program[], flags: readonly string[] = []): Promise<Group> {
    const cluster = await Cluster.make({ size: programs.length, flags: [...ORDINARY, ...flags] });
    for (const [at, program] of programs.entries()) {
      if (program === "etcd") cluster.members[at]!.program = [pathOf("etcd")];
    }
    try {
      await Promise.all(cluster.members.map((member) => member.start()));
      await cluster.untilHealthy();
    } catch (error) {
      await cluster.dispose();
      throw error;
    }
    return new Group(programs, cluster);
  }

  member(at: number): ClusterMember {
    return this.#cluster.members[at]!;
  }

  calls(at: number): Calls {
    return this.member(at).calls;
  }

  status(at: number): Promise<StatusResponse> {
    return this.member(at).status();
  }

  /** Transfers leadership to the member at this index, even if some member is unhealthy. */
  lead(at: number): Promise<void> {
    return this.#cluster.moveLeader(this.member(at));
  }

  put(at: number, key: string, value: string): Promise<number> {
    return this.calls(at).put(key, value);
  }

  /** "cluster version, storage version, downgrade" of a member. */
  async versions(at: number): Promise<string> {
    const { storageVersion, downgradeInfo } = await this.status(at);
    const said = (await (await fetch(`${this.member(at).clientUrl}/version`)).json()) as {
      etcdcluster: string;
      storage: string;
    };
    assert.equal(said.storage, storageVersion);
    const { enabled, targetVersion } = downgradeInfo!;
    return `${said.etcdcluster} ${storageVersion} ${enabled ? targetVersion : "-"}`;
  }

  async metrics(at: number): Promise<string> {
    return (await fetch(`${this.member(at).clientUrl}/metrics`)).text();
  }

  async untilVersions(expected: string): Promise<void> {
    for (const at of this.programs.keys()) {
      await until(`member ${at + 1} is at ${expected}`, async () => (await this.versions(at)) === expected);
    }
  }

  /** Sends a Downgrade request. Returns the cluster version, or the error. */
  async downgrade(at: number, action: number, version: string): Promise<string> {
    try {
      const request = { action, version };
      const path = "etcdserverpb.Maintenance/Downgrade";
      return (await this.calls(at).unary(path, DowngradeRequest, DowngradeResponse, request)).version;
    } catch (error) {
      return `${(error as { code: number }).code} ${(error as Error).message}`;
    }
  }

  async alarms(at: number): Promise<string[]> {
    const request = { action: AlarmAction.GET, memberID: 0n, alarm: AlarmType.NONE };
    const path = "etcdserverpb.Maintenance/Alarm";
    const { alarms } = await this.calls(at).unary(path, AlarmRequest, AlarmResponse, request);
    const ids = await Promise.all(this.programs.map(async (_, i) => (await this.status(i)).header!.memberId));
    return alarms.map(({ memberID, alarm }) => `m${ids.indexOf(memberID) + 1} ${alarm}`);
  }

  /** Clears an alarm of the member at this index, if it has one. */
  async disarm(at: number, alarm: number): Promise<void> {
    const request = { action: AlarmAction.DEACTIVATE, memberID: await this.member(at).id(), alarm };
    await this.calls(0).unary("etcdserverpb.Maintenance/Alarm", AlarmRequest, AlarmResponse, request);
  }

  dispose(): Promise<void> {
    return this.#cluster.dispose();
  }
}

async function withGroup(
  programs: readonly Program[],
  flags: readonly string[],
  test: (group: Group) => Promise<void>,
): Promise<void> {
  const group = await Group.start(programs, flags);
  try {
    await test(group);
  } finally {
    await group.dispose();
  }
}

/** Polls a condition, and retries while a member does not respond yet. */
function until(claim: string, isSo: () => Promise<boolean>): Promise<boolean> {
  return untilTrue(claim, () => isSo().catch(() => false));
}

/** Replaces text in a stopped member's database and fixes up the checksums, to simulate memory corruption. */
async function alterDatabase(directory: string, from: string, to: string): Promise<void> {
  assert.equal(from.length, to.length);
  const machine = storageMachine();
  const path = join(directory, "data/member/db");
  const storage = new RevisionStorage({ platform: machine, directory: path });
  const snapshot = join(directory, "altered.db");
  await writeSnapshot(storage, snapshot);
  await close(storage);
  const text = readFileSync(snapshot, "latin1");
  assert.ok(text.includes(from), "there is something to alter");
  writeFileSync(snapshot, text.replaceAll(from, to), "latin1");
  removeDirectory(machine.disk, path);
  await close(
    await startSnapshotRead((done) =>
      RevisionStorage.readSnapshot({ platform: machine, path: snapshot, directory: path }, done),
    ).read,
  );
}

/** An older etcd has a different Downgrade call and cluster version. */
const INCOMPARABLE = without("etcd 3.7");
const QUORATE: readonly Program[] = ["quorate", "quorate", "quorate"];
const MIXED: readonly Program[] = ["quorate", "etcd", "quorate"];

// These run concurrently, because members check each other's versions only every few seconds.
describe("a downgrade", { timeout: 300_000, concurrency: true }, () => {
  // covers: LI-06
  const both = async (group: Group): Promise<void> => {
    await group.untilVersions("3.7.0 3.7.0 -");
    const refusals = async (at: number): Promise<string[]> => [
      await group.downgrade(at, VALIDATE, "3.5"),
      await group.downgrade(at, ENABLE, "3.7.0"),
      await group.downgrade(at, VALIDATE, "next"),
      await group.downgrade(at, CANCEL, ""),
    ];
    for (const at of group.programs.keys()) {
      assert.deepEqual(await refusals(at), [
        "3 etcdserver: invalid downgrade target version",
        "3 etcdserver: invalid downgrade target version",
        "3 etcdserver: wrong downgrade target version format",
        "3.7",
      ]);
    }
    for (const leader of new Set([0, group.programs.length - 2])) {
      await group.lead(leader);
      const asked = group.programs.length - 1;
      assert.equal(await group.downgrade(asked, VALIDATE, "3.6"), "3.7");
      assert.equal(await group.downgrade(asked, ENABLE, "3.6.0"), "3.7");
      await group.untilVersions("3.6.0 3.6.0 3.6.0");
      for (const at of group.programs.keys()) {
        const metrics = await group.metrics(at);
        assert.match(metrics, /^etcd_cluster_version\{cluster_version="3\.6"\} 1$/m);
      }
      assert.match(await group.downgrade(leader, ENABLE, "3.5"), /^9 etcdserver: cluster has a downgrade job in pro/);
      for (const at of group.programs.keys()) await group.put(at, `k${at}`, "v");
      assert.equal(await group.downgrade(leader, CANCEL, ""), "3.6");
      await group.untilVersions("3.7.0 3.7.0 -");
    }
  };

  it("goes down to 3.6 and up again, and the members serve all the while", () => withGroup(QUORATE, [], both));

  it("works the same in a mixed cluster with etcd, whichever of the two leads", { skip: INCOMPARABLE }, () =>
    withGroup(MIXED, [], both),
  );
});

describe("a member whose database was altered", { timeout: 300_000 }, () => {
  const VALUE = "the value that is altered";
  const untilStored = (group: Group, at: number): Promise<boolean> =>
    until("it is in the database", async () =>
      readFileSync(join(group.member(at).directory, "data/member/db/0000000000000001.rev")).includes(VALUE),
    );

  const GATE = "--feature-gates=InitialCorruptCheck=true";

  const stopAndAlter = async (group: Group): Promise<void> => {
    await group.member(2).end("SIGTERM");
    await alterDatabase(group.member(2).directory, VALUE, VALUE.toUpperCase());
  };

  /** Starts the altered member, and asserts that each of `leaders` detects the corruption when it leads. */
  const found = async (group: Group, leaders: readonly number[]): Promise<void> => {
    // Do not wait for readiness: the alarm may come first, and makes the member unhealthy.
    await group.member(2).start();
    await until("m3 answers", async () => (await group.status(2)).leader !== 0n);
    for (const leader of leaders) {
      await group.lead(leader);
      // Clear the alarm that the previous leader raised.
      await group.disarm(2, AlarmType.CORRUPT);
      await until("somebody is alarmed", async () => (await group.alarms(0)).length > 0);
      assert.deepEqual(await group.alarms(1), [`m3 ${AlarmType.CORRUPT}`]);
      for (const at of group.programs.keys()) {
        await assert.rejects(group.put(at, "key", "new"), { code: 15, message: "etcdserver: corrupt cluster" });
        assert.notEqual(await group.calls(at).get("key"), undefined);
      }
    }
  };

  // covers: ST-07
  it("fails the initial corruption check, and without that check the leader reports it and the cluster rejects writes", () =>
    withGroup(QUORATE, ["--corrupt-check-time=1s"], async (group) => {
      await group.put(1, "key", VALUE);
      await untilSame(group);
      await untilStored(group, 2);
      await group.member(2).end("SIGTERM");
      await group.member(2).start([GATE]);
      await group.member(2).untilHealthy();
      assert.match(group.member(2).log, /initial corruption checking passed/);
      await stopAndAlter(group);
      await group.member(2).start([GATE]);
      assert.equal((await group.member(2).ended()).code, 1);
      assert.match(group.member(2).log, /found data inconsistency with peers/);
      await group.put(0, "other", "the others go on");
      await found(group, [0]);
    }));

  it("is reported the same way in a mixed cluster, whether etcd or Quorate leads", { skip: INCOMPARABLE }, () =>
    withGroup(MIXED, ["--corrupt-check-time=1s"], async (group) => {
      await group.put(1, "key", VALUE);
      await untilSame(group);
      await untilStored(group, 2);
      await stopAndAlter(group);
      await found(group, [1, 0]);
    }),
  );
});

describe("space", { timeout: 300_000 }, () => {
  const value = "x".repeat(100_000);
  const QUOTA = 16 * 1024 * 1024;

  async function remove(group: Group, all: { key: string; rangeEnd: string }): Promise<void> {
    const request = { key: Buffer.from(all.key), rangeEnd: Buffer.from(all.rangeEnd) };
    const path = "etcdserverpb.KV/DeleteRange";
    const { header } = await group.calls(0).unary(path, DeleteRangeRequest, DeleteRangeResponse, request);
    await group.calls(0).unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, {
      revision: header!.revision,
      physical: true,
    });
  }

  it("runs out, and is reclaimed automatically after deletes and compaction, repeatedly", () =>
    withGroup(["quorate"], [`--quota-backend-bytes=${QUOTA}`], async (group) => {
      for (let round = 0; round < 3; round++) {
        await assert.rejects(
          async () => {
            for (let i = 0; i < 1000; i++) await group.put(0, `k${i}`, value);
          },
          { code: 8, message: "etcdserver: mvcc: database space exceeded" },
        );
        assert.deepEqual(await group.alarms(0), [`m1 ${AlarmType.NOSPACE}`]);
        await remove(group, { key: "k", rangeEnd: "l" });
        await until("the alarm ends", async () => (await group.alarms(0)).length === 0);
      }
      const { dbSize } = await group.status(0);
      // Three rounds would take three times the quota. How many pages a commit finds free depends on when the last one ended.
      assert.ok(dbSize < 2 * QUOTA, `free pages are used again: the file has ${dbSize} bytes`);
    }));

  // covers: ST-12 (etcd#17914)
  it("is reclaimed automatically, and a defragmentation frees the rest while reads and writes are served", () =>
    withGroup(["quorate"], [], async (group) => {
      for (let i = 0; i < 600; i += 20) {
        await Promise.all(Array.from({ length: 20 }, (_, j) => group.put(0, `k${i + j}`, value)));
      }
      await remove(group, { key: "k", rangeEnd: "k4" });
      await until("the space is back", async () => (await group.status(0)).dbSize < 35_000_000);
      const droppedBytes = async (): Promise<number> => {
        const { dbSize, dbSizeInUse } = await group.status(0);
        return dbSize - dbSizeInUse;
      };

      // Too little free space to trigger an automatic rewrite.
      await remove(group, { key: "k50", rangeEnd: "k52" });
      await until("the database knows", async () => (await droppedBytes()) > 2_000_000);
      const path = "etcdserverpb.Maintenance/Defragment";
      const defragmented = group.calls(0).unary(path, DefragmentRequest, DefragmentResponse, {});
      await group.put(0, "during", "it");
      assert.equal(await group.calls(0).get("during"), "it");
      await defragmented;
      assert.equal(await droppedBytes(), 0);

      // Startup also defragments, if that would free enough space.
      await remove(group, { key: "k52", rangeEnd: "k54" });
      await until("the database knows", async () => (await droppedBytes()) > 2_000_000);
      await group.member(0).end("SIGTERM");
      await group.member(0).start(["--bootstrap-defrag-threshold-megabytes=1"]);
      await group.member(0).untilHealthy();
      assert.match(group.member(0).log, /defragmented at start/);
      assert.equal(await droppedBytes(), 0);
      await group.put(0, "k", "v");
    }));
});

describe("the Maintenance service compared with etcd", { timeout: 300_000, skip: INCOMPARABLE }, () => {
  /** Returns the response without server-specific values, or the error. */
  async function ask<Request extends object, Response extends object>(
    group: Group,
    method: string,
    requestType: MessageType<Request>,
    responseType: MessageType<Response>,
    request: Init<Request>,
  ): Promise<unknown> {
    const ownId = (await group.status(0)).header!.memberId;
    try {
      const path = `etcdserverpb.Maintenance/${method}`;
      return blurred(await group.calls(0).unary(path, requestType, responseType, request), ownId);
    } catch (error) {
      return `${(error as { code: number }).code} ${(error as Error).message}`;
    }
  }

  it("Alarm, Status, HashKV, MoveLeader and Downgrade give the same responses", async () => {
    const [theirs, ours] = await Promise.all([Group.start(["etcd"]), Group.start(["quorate"])]);
    const compare = async (what: string, question: (group: Group) => Promise<unknown>): Promise<void> => {
      const [their, our] = await Promise.all([question(theirs), question(ours)]);
      assert.deepEqual(our, their, what);
    };
    const compareStatus = (what: string): Promise<void> =>
      compare(`status ${what}`, (group) => ask(group, "Status", StatusRequest, StatusResponse, {}));
    const compareAlarm = (action: number, memberID: bigint | "own", alarm: number): Promise<void> =>
      compare(`alarm ${action} ${memberID} ${alarm}`, async (group) => {
        const id = memberID === "own" ? (await group.status(0)).header!.memberId : memberID;
        return ask(group, "Alarm", AlarmRequest, AlarmResponse, { action, memberID: id, alarm });
      });
    try {
      for (const group of [theirs, ours]) {
        await group.untilVersions("3.7.0 3.7.0 -");
        for (let i = 0; i < 20; i++) await group.put(0, `k${i % 7}`, `v${i}`);
      }
      await compareStatus("at first");
      const { NOSPACE, CORRUPT, NONE } = AlarmType;
      const { GET, ACTIVATE, DEACTIVATE } = AlarmAction;
      for (const [action, id, alarm] of [
        [GET, 0n, NONE],
        [ACTIVATE, 5n, NONE],
        [ACTIVATE, "own", NOSPACE],
        [ACTIVATE, "own", NOSPACE],
        [ACTIVATE, 5n, CORRUPT],
        [ACTIVATE, 0n, CORRUPT],
        [GET, 0n, NOSPACE],
        [GET, 7n, CORRUPT],
        [DEACTIVATE, 0n, NOSPACE],
        [DEACTIVATE, "own", CORRUPT],
      ] as const) {
        await compareAlarm(action, id, alarm);
      }
      await compareStatus("with alarms");
      for (const [id, alarm] of [
        ["own", NOSPACE],
        [5n, CORRUPT],
        [0n, CORRUPT],
        [0n, CORRUPT],
      ] as const) {
        await compareAlarm(DEACTIVATE, id, alarm);
      }
      const compareHashes = async (when: string): Promise<void> => {
        for (const revision of [0, 1, 5, 10, 15, 21, 22, -1]) {
          await compare(`hash of ${revision} ${when}`, (group) =>
            ask(group, "HashKV", HashKVRequest, HashKVResponse, { revision }),
          );
        }
      };
      await compareHashes("at first");
      await compare("compaction", (group) =>
        group
          .calls(0)
          .unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, {
            revision: 10,
            physical: true,
          })
          .then(() => "done"),
      );
      await compareHashes("compacted");
      for (const targetID of [0n, 99n, "own"] as const) {
        await compare(`move leader to ${targetID}`, async (group) => {
          const id = targetID === "own" ? (await group.status(0)).header!.memberId : targetID;
          return ask(group, "MoveLeader", MoveLeaderRequest, MoveLeaderResponse, { targetID: id });
        });
      }
      for (const [action, version] of [
        [VALIDATE, "3.6"],
        [VALIDATE, "3.6.9-rc.1"],
        [VALIDATE, ""],
        [VALIDATE, "3.5"],
        [VALIDATE, "2.6"],
        [CANCEL, ""],
        [7, "3.6"],
        [ENABLE, "v3.6"],
        [ENABLE, "3.6"],
        [ENABLE, "3.6"],
      ] as const) {
        await compare(`downgrade ${action} ${version}`, (group) =>
          ask(group, "Downgrade", DowngradeRequest, DowngradeResponse, { action, version }),
        );
      }
      for (const group of [theirs, ours]) await group.untilVersions("3.6.0 3.6.0 3.6.0");
      await compareStatus("while downgrading");
    } finally {
      await theirs.dispose();
      await ours.dispose();
    }
  });
});

/** Removes IDs, terms, indexes and sizes from a message, and replaces `ownId` with "own". */
function blurred(message: object, ownId: bigint): unknown {
  const text = JSON.stringify(message, (key, value: unknown) => {
    if (["clusterId", "raftTerm", "raftIndex", "raftAppliedIndex", "dbSize", "dbSizeInUse"].includes(key)) return "";
    if (typeof value === "bigint") return value === ownId ? "own" : String(value);
    if (typeof value === "string") return value.replace(String(ownId), "own").replaceAll(/ +/g, " ").trim();
    return value;
  });
  const parsed = JSON.parse(text) as { errors?: string[]; alarms?: unknown[] };
  parsed.errors?.sort();
  parsed.alarms?.sort((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1));
  return parsed;
}

async function untilSame(group: Group): Promise<void> {
  await until("all members hold the same", async () => {
    const hashes = await Promise.all(
      group.programs.map((_, at) =>
        group.calls(at).unary("etcdserverpb.Maintenance/HashKV", HashKVRequest, HashKVResponse, {}),
      ),
    );
    return hashes.every(
      ({ hash, hashRevision }) => hash === hashes[0]!.hash && hashRevision === hashes[0]!.hashRevision,
    );
  });
}
