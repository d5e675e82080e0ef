/** Members, each in a memory cgroup of its own, and the many small keys that fill them. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import {
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  type Init,
  MoveLeaderRequest,
  MoveLeaderResponse,
  RangeRequest,
  RangeResponse,
  StatusRequest,
  StatusResponse,
  TxnRequest,
  TxnResponse,
  type WatchCreateRequest,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { MemoryCgroup } from "../harness/memory-cgroup.ts";
import { freePorts, MAIN, NODE, repeatWhile, ServerProcess, until } from "../harness/processes.ts";
import { Calls } from "../harness/rpc.ts";

export const SHORT_RAFT_LOG = "--snapshot-catchup-entries=10";
const TXN_KEYS = 125;
export const ALL_KEYS: { key: Buffer; rangeEnd: Buffer } = { key: Buffer.from("big/"), rangeEnd: Buffer.from("big0") };

export interface SmallCluster {
  /** A connection to the first member. */
  readonly calls: Calls;
  /** Opens another connection to it. */
  connect(): Calls;
  readonly clientPort: number;
  /** The number of keys that `fill` has written. */
  keyCount(): number;
  /** Puts keys under big/, with names of 67 bytes, until there are `keyCount`. */
  fill(keyCount: number, lease?: bigint): Promise<void>;
  /** Deletes the keys before the one with this number. */
  deleteBefore(number: number): Promise<void>;
  /** Resolves with the number of deleted keys. */
  deleteAll(): Promise<number>;
  /**
   * Kills the last member and starts it again, so that it applies once more what it had not flushed. Resolves with a
   * connection to it. `limitMiB` is its new limit.
   */
  restartOne(options?: { readonly limitMiB: number }): Promise<Calls>;
  /** The resident memory of each running member. */
  residentMiB(): number[];
  /**
   * Stops the last member during `work`, and until it needs a snapshot. Resolves with its new process, and a connection
   * to it. The cluster must have the flag {@link SHORT_RAFT_LOG}.
   */
  leaveOneBehind(work: () => Promise<unknown>): Promise<{ process: ServerProcess; calls: Calls }>;
  /** Runs a command at the last member, from outside the cgroups. Rejects if it fails. */
  run(...words: string[]): Promise<{ stdout: string; stderr: string }>;
  /** Runs a command in the last member's cgroup, as `kubectl exec` does. Rejects if it fails. */
  runInContainer(...words: string[]): Promise<{ stdout: string; stderr: string }>;
  /** Runs `quorate space free`, and asserts that writes work afterwards. */
  freeSpace(what: string): Promise<void>;
  /** Asserts that neither the kernel nor V8 has ended a member. */
  assertNoneKilled(): void;
  /** Asserts that each member has deleted the keys and serves linearizable reads, and that the kernel has killed none. */
  assertEmptyAndAlive(): Promise<void>;
}

interface SmallClusterOptions {
  readonly names?: readonly string[];
  readonly valueBytes?: number;
  readonly flags?: readonly string[];
  /** The directory of a cluster's only member. Default: a temporary one. */
  readonly directory?: string;
  /** True to limit the parent of each member's cgroup instead. */
  readonly isOnParent?: boolean;
}

export async function smallCluster(
  t: TestContext,
  limitMiB: number,
  { names = ["a", "b", "c"], valueBytes = 32, flags = [], directory, isOnParent = false }: SmallClusterOptions = {},
): Promise<SmallCluster> {
  const value = Buffer.alloc(valueBytes, "v");
  const seats = [];
  for (const name of names) seats.push({ name, ports: await freePorts() });
  const cgroups = seats.map(() => new MemoryCgroup(limitMiB, { isOnParent }));
  const starts = seats.map((seat, i, cluster) => ({
    ...seat,
    cluster,
    flags,
    ...(directory && { directory }),
    cgroup: cgroups[i]!.directory,
  }));

  const processes: ServerProcess[] = [];
  t.after(async () => {
    for (const each of processes.reverse()) await each.dispose();
    for (const each of cgroups) await each.remove();
  });
  processes.push(...(await Promise.all(starts.map((start) => ServerProcess.quorate(start)))));

  const connect = (port: number): Calls => {
    const connection = new Calls(port);
    t.after(() => connection.close());
    return connection;
  };
  const calls = connect(starts[0]!.ports.client);
  let writtenCount = 0;
  let compactRevision = 0;

  // `runQuorate` would replace the long timeout that `space free` has for a large compaction.
  const execute = (program: string, args: readonly string[]) => {
    const worksOnFiles = args.some((arg) => arg === "utl" || arg.startsWith("--data-dir="));
    const endpoints = worksOnFiles ? [] : [`--endpoints=${processes.at(-1)!.endpoint}`];
    const endOfFlags = args.includes("--") ? args.indexOf("--") : args.length;
    return promisify(execFile)(program, args.toSpliced(endOfFlags, 0, ...endpoints), { signal: t.signal });
  };
  const run: SmallCluster["run"] = (...words) => execute(NODE, [MAIN, ...words]);

  const startLastAgain = async (): Promise<{ process: ServerProcess; calls: Calls }> => {
    const start = starts.at(-1)!;
    const process = await ServerProcess.quorate({ ...start, directory: processes.at(-1)!.directory });
    processes.push(process);
    return { process, calls: connect(start.ports.client) };
  };

  const assertNoneKilled = (): void => {
    const killCounts = cgroups.map(({ killCount }) => killCount);
    assert.deepEqual(
      killCounts,
      names.map(() => 0),
    );
    for (const each of processes) assert.notEqual(each.state, "crashed", each.log.slice(-3000));
  };

  return {
    calls,
    connect: () => connect(starts[0]!.ports.client),
    clientPort: starts[0]!.ports.client,
    assertNoneKilled,
    run,
    runInContainer: (...words) => execute("sh", [...cgroups.at(-1)!.shellArguments, NODE, MAIN, ...words]),
    keyCount: () => writtenCount,
    residentMiB: () => cgroups.map((each) => each.residentMiB),

    async fill(keyCount, lease = 0n) {
      for (; writtenCount < keyCount; writtenCount += TXN_KEYS) {
        const keys = Array.from({ length: TXN_KEYS }, (_, i) => Buffer.from(keyOf(writtenCount + i)));
        const success = keys.map((key) => ({ requestPut: { key, value, lease } }));
        await calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, { success });
      }
    },

    async deleteAll() {
      const response = await calls.unary(
        "etcdserverpb.KV/DeleteRange",
        DeleteRangeRequest,
        DeleteRangeResponse,
        ALL_KEYS,
      );
      return response.deleted;
    },

    async deleteBefore(number) {
      const request = { key: ALL_KEYS.key, rangeEnd: Buffer.from(keyOf(number)) };
      await calls.unary("etcdserverpb.KV/DeleteRange", DeleteRangeRequest, DeleteRangeResponse, request);
    },

    async restartOne(options) {
      await processes.at(-1)!.kill("SIGKILL");
      if (options !== undefined) cgroups.at(-1)!.lowerLimit(options.limitMiB);
      return (await startLastAgain()).calls;
    },

    async leaveOneBehind(work) {
      await processes.at(-1)!.kill("SIGTERM");
      await work();
      await discardEntries([calls, connect(starts[1]!.ports.client)], ++compactRevision);
      return startLastAgain();
    },

    async freeSpace(what) {
      const { stdout, stderr } = await run("space", "free", what, "--yes");
      assert.match(stdout, /Writes work/, stderr);
    },

    async assertEmptyAndAlive() {
      const members = starts.map(({ ports }) => connect(ports.client));
      await untilAllHaveApplied(members);

      for (const member of members) assert.equal(await keyCountOnceCaughtUp(member), 0);

      assertNoneKilled();
    },
  };
}

/** Watches big/, and resolves with the number of its first events, or with the reason for which the watch ends. */
export function watchOutcome(calls: Calls, options: Init<WatchCreateRequest>): Promise<string> {
  return new Promise((resolve) => {
    const received = ({ events, canceled, cancelReason }: WatchResponse) => {
      if (events.length > 0) resolve(`${events.length} events`);
      if (canceled) resolve(cancelReason);
    };
    const call = calls.stream("etcdserverpb.Watch/Watch", WatchResponse, received, (error) => resolve(String(error)));
    const request = WatchRequest.encode({ createRequest: { ...ALL_KEYS, ...options } });
    call.send(request, 0, request.length);
  });
}

function statusOf(calls: Calls): Promise<StatusResponse> {
  return calls.unary("etcdserverpb.Maintenance/Status", StatusRequest, StatusResponse, {});
}

/** Waits until each member has applied what any of them has applied now. */
async function untilAllHaveApplied(members: readonly Calls[]): Promise<void> {
  const appliedIndexes = async () => (await Promise.all(members.map(statusOf))).map((each) => each.raftAppliedIndex);

  const lastIndex = Math.max(...(await appliedIndexes()));
  await until("all members have caught up", async () => Math.min(...(await appliedIndexes())) >= lastIndex);
}

/** Counts the keys under big/ by a linearizable read. That may time out at a member that has lagged. */
async function keyCountOnceCaughtUp(member: Calls): Promise<number> {
  const request = { ...ALL_KEYS, countOnly: true };
  const read = () => member.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, request);

  const { count } = await repeatWhile(/request timed out/, "the member has caught up", read);
  return count;
}

/**
 * Makes the leader lack the entries so far, and compacts at `revision`. A leader keeps entries for a member that it has
 * heard lately, so its follower takes over.
 */
async function discardEntries(members: readonly [Calls, Calls], revision: number): Promise<void> {
  // Unlike a put, a delete also gets into a full store.
  const absent = { key: Buffer.from("absent") };
  for (let i = 0; i < 50; i++)
    await members[0].unary("etcdserverpb.KV/DeleteRange", DeleteRangeRequest, DeleteRangeResponse, absent);

  const first = await statusOf(members[0]);
  const [leader, follower] = first.leader === first.header!.memberId ? members : members.toReversed();

  // The follower discards entries after a flush, for which a physical compaction waits.
  await follower!.unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, { revision, physical: true });

  const targetID = (await statusOf(follower!)).header!.memberId;
  await leader!.unary("etcdserverpb.Maintenance/MoveLeader", MoveLeaderRequest, MoveLeaderResponse, { targetID });
}

export function keyOf(number: number): string {
  return `big/${String(number).padStart(63, "0")}`;
}
