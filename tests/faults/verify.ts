/** The invariants to check once a cluster has recovered from a fault, and a check that a fault causes no election. */
import assert from "node:assert/strict";
import { HashKVRequest, HashKVResponse, RangeRequest, RangeResponse } from "@quorate/api/messages";
import { checkAgainstEvents, checkKv, checkRevisions, checkWatchers, type WatchEvent } from "@quorate/sim";
import type { Cluster, ClusterMember } from "../harness/cluster.ts";
import { throughElections } from "../harness/rpc.ts";
import { checkWithPorcupine, withoutPorcupine } from "../porcupine/porcupine.ts";
import { eventsOf, type KeySpace, type Load } from "./load.ts";

/** The minimum number of successful operations for a meaningful check: in all, and after the cluster has recovered. */
const ANSWERS_MIN = 200;
const ANSWERS_AFTER_RECOVERY_MIN = 50;

/**
 * Lets the recovered cluster serve the workload, stops that, and checks the cluster: every acknowledged write is on all
 * members, all members have the same history and hash, the clients' history is linearizable, and every watcher saw every
 * event once and in order. All members must be running or about to respond. Returns the workload's events.
 */
export async function verify(cluster: Cluster, load: Load): Promise<WatchEvent[]> {
  await cluster.untilHealthy();
  await load.untilAnswered(Math.max(ANSWERS_AFTER_RECOVERY_MIN, ANSWERS_MIN - load.acknowledged));
  await load.stop();
  const { space } = load;
  const through = await putLast(cluster, space);
  const voters = await votersOf(cluster);
  const [first, ...others] = voters as [ClusterMember, ...ClusterMember[]];

  const events = await eventsOf(first, space, through);
  for (const other of others)
    assert.deepEqual(await eventsOf(other, space, through), events, `events of ${other.name}`);
  const expected = stateAfter(events);
  for (const member of voters)
    assert.deepEqual(await stateOf(member, space, through), expected, `keys of ${member.name}`);
  await sameHash(cluster, through);

  const ok = { kind: "ok" };
  assert.deepEqual(checkRevisions(load.history), ok);
  const ofHistory = events.filter(({ key }) => key.startsWith(space.keys));
  assert.deepEqual(checkAgainstEvents(load.history, ofHistory), ok);
  const verdict = checkKv(load.history);
  assert.equal(verdict.kind, "ok", JSON.stringify(verdict, null, 1));
  checkPairs(load, events);

  for (const watcher of load.watchers) await watcher.untilSeen(through);
  assert.deepEqual(checkWatchers(events, load.watchers, through), ok);
  confirmWithPorcupine(load, events);
  return events;
}

/** Asserts that Porcupine finds the history linearizable too, and prints what it checked or why it was skipped. */
function confirmWithPorcupine({ history }: Load, events: readonly WatchEvent[]): void {
  const skip = withoutPorcupine();
  if (!skip) assert.deepEqual(checkWithPorcupine(history, events), { result: "Ok" });
  const counts = `${history.length} operations, ${history.filter(({ output }) => output === null).length} of them without a response`;
  process.stdout.write(skip ? `﹣ Porcupine # ${skip}\n` : `Porcupine: linearizable (${counts})\n`);
}

/** Asserts that all voters have the same history hash up to a revision. Default: the leader's current revision. */
export async function sameHash(cluster: Cluster, through?: number): Promise<void> {
  const revision = through ?? (await (await cluster.leader()).status()).header!.revision;
  const [first, ...others] = (await votersOf(cluster)) as [ClusterMember, ...ClusterMember[]];
  const hash = await hashOf(first, revision);
  for (const other of others) assert.deepEqual(await hashOf(other, revision), hash, `hash of ${other.name}`);
}

/** Waits until the member has applied every write that was acknowledged before this call. */
async function catchUp({ name, calls }: ClusterMember): Promise<void> {
  await throughElections(`${name} serves a linearizable read`, (options) => calls.get("x", options));
}

/** Writes a final key that marks the end for watchers, and returns its revision. */
function putLast(cluster: Cluster, space: KeySpace): Promise<number> {
  return throughElections("the last key is written", async (options) =>
    (await cluster.leader()).calls.put(`${space.start}last`, "last", options),
  );
}

/** Learners answer neither reads nor watches. */
async function votersOf(cluster: Cluster): Promise<ClusterMember[]> {
  const statuses = await Promise.all(cluster.members.map((member) => member.status()));
  return cluster.members.filter((_, i) => !statuses[i]!.isLearner);
}

interface Kept {
  readonly key: string;
  readonly value: string;
  readonly modRevision: number;
}

function stateAfter(events: readonly WatchEvent[]): Kept[] {
  const state = new Map<string, Kept>();
  for (const { key, value, revision } of events) {
    if (value === null) state.delete(key);
    else state.set(key, { key, value, modRevision: revision });
  }
  return [...state.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
}

/** What this member holds, read locally once it has applied everything the cluster has. */
async function stateOf(member: ClusterMember, space: KeySpace, revision: number): Promise<Kept[]> {
  const range = { key: Buffer.from(space.start), rangeEnd: Buffer.from(space.end) };
  await catchUp(member);
  const request = { ...range, revision, serializable: true };
  const { kvs } = await member.calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, request);
  return kvs.map(({ key, value, modRevision }) => ({
    key: Buffer.from(key).toString(),
    value: Buffer.from(value).toString(),
    modRevision,
  }));
}

async function hashOf(member: ClusterMember, revision: number) {
  // A linearizable read waits until the member has applied everything the cluster has.
  await catchUp(member);
  const { hash, compactRevision, hashRevision } = await member.calls.unary(
    "etcdserverpb.Maintenance/HashKV",
    HashKVRequest,
    HashKVResponse,
    { revision },
  );
  return { hash, compactRevision, hashRevision };
}

/** Two keys changed at once are changed by one revision, and acknowledged changes are there. */
function checkPairs(load: Load, events: readonly WatchEvent[]): void {
  const byRevision = new Map<number, string[]>();
  for (const { key, value, revision } of events) {
    if (!key.startsWith(load.space.pairs)) continue;
    const changes = byRevision.get(revision) ?? [];
    byRevision.set(revision, [...changes, `${key} = ${value}`]);
  }
  for (const [revision, value] of load.pairs) {
    const changes = [`${load.space.pairs}a = ${value}`, `${load.space.pairs}b = ${value}`];
    assert.deepEqual(byRevision.get(revision), changes, `the acknowledged transaction at ${revision}`);
  }
  for (const [revision, changes] of byRevision) assert.equal(changes.length, 2, `half a transaction at ${revision}`);
}

/** Asserts that a scenario causes no election. The cluster needs `STABLE_LEADER`, or a busy machine may cause one. */
export async function withoutElection(
  cluster: Cluster,
  scene: (leader: ClusterMember) => Promise<void>,
): Promise<void> {
  const leader = await cluster.leader();
  const { raftTerm } = await leader.status();
  await scene(leader);
  assert.equal((await (await cluster.leader()).status()).raftTerm, raftTerm, "there was an election");
}
