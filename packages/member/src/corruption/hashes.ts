/**
 * Data hashes, with which members check that they are consistent: computing the local hash, fetching the peers' hashes,
 * and comparing them. Clients can request the same hashes.
 *
 * A comparison is equal, different or unknown, and unknown does not count as passed. Hashes are compared only if both
 * members have compacted up to the same revision, because otherwise consistent members have different hashes. A peer
 * that does not respond, or belongs to another cluster, is unknown.
 */

import type { Member as ClusterMember } from "@quorate/membership";
import { StorageCorruptError } from "@quorate/mvcc";
import type { ServerCall } from "@quorate/rpc";
import type { Histogram } from "../counters/instruments.ts";
import type { MemberView } from "../member-view.ts";
import type { HashKv, HashKvOutcome, Unreachable } from "../peers/peer-requests.ts";
import type { LongRead } from "../responses/long-reads.ts";
import { failCorrupt } from "../responses/respond.ts";

/** The parts of a member that this file uses. */
type ServedMember = Pick<MemberView, "counters" | "longReads" | "options" | "state">;

/** The number of records hashed in one step before yielding to the event loop, about a millisecond of work. */
const SLICE_RECORDS = 1000;

/**
 * Hashes all keys at `revision`, for the client call `caller` or for a peer. Calls back once, possibly synchronously.
 * Throws CompactedError or FutureRevisionError.
 *
 * The result is null if hashing was aborted: a snapshot replaced the store, the member is stopping, too many reads are
 * in progress, `isWanted` became false, or a record is corrupt. A corrupt record also fails `caller`.
 */
export function hashKv(
  member: ServedMember,
  revision: number,
  isWanted: () => boolean,
  done: (hashed: HashKv | null) => void,
  caller: ServerCall | null = null,
): void {
  const { store } = member.state;
  const task = store.startHash(revision);
  // Record the store's revision now: a peer that compares hashes needs the revision at which hashing started, even if
  // writes continue meanwhile.
  const revisionAtStart = store.revision;
  hashInSlices(member, task, member.counters.hashKvSeconds, isWanted, caller, (isHashed) => {
    // If a snapshot has replaced the store, the old database is closed, so the hashing task must not be touched, not
    // even to cancel it.
    if (member.state.store === store) {
      task.cancel();
      member.state.resumeCompaction();
    }
    if (!isHashed) return done(null);
    const { hash, compactRevision, revision: hashRevision } = task;
    done({ revision: revisionAtStart, hash, compactRevision, hashRevision });
  });
}

/** Hashes everything in storage, for etcd's Hash RPC. Calls back like {@link hashKv}. */
export function hashTables(member: ServedMember, caller: ServerCall, done: (hash: number | null) => void): void {
  const task = member.state.store.startTablesHash();
  const { hashSeconds } = member.counters;
  const isWanted = (): boolean => caller.isOpen;
  hashInSlices(member, task, hashSeconds, isWanted, caller, (isHashed) => done(isHashed ? task.hash : null));
}

/**
 * Runs a hashing task in short steps, spread over several event-loop turns. Calls `ended` once, with whether the task
 * completed.
 */
function hashInSlices(
  member: ServedMember,
  task: { step(budget: number): boolean },
  seconds: Histogram,
  isWanted: () => boolean,
  caller: ServerCall | null,
  ended: (isHashed: boolean) => void,
): void {
  const { store } = member.state;
  const { clock } = member.options;
  const startedMs = clock.monotonicMs();
  const read: LongRead = {
    caller,
    get isWanted() {
      return isWanted();
    },
    heldBytes: 0,
    step: () => {
      const isReplaced = member.state.store !== store;
      try {
        if (!isReplaced && task.step(SLICE_RECORDS)) return true;
      } catch (error) {
        if (!(error instanceof StorageCorruptError)) throw error;
        if (caller !== null) failCorrupt(caller, error);
        ended(false);
        return false;
      }
      if (!isReplaced) seconds.observe((clock.monotonicMs() - startedMs) / 1000);
      ended(!isReplaced);
      return false;
    },
    abandon: () => ended(false),
  };
  if (read.step()) member.longReads.add(read);
}

/** Fetches one peer's hash. `done` is called once, never synchronously. */
export type FetchHash = (
  member: ClusterMember,
  clusterId: bigint,
  revision: number,
  done: (answer: HashAnswer) => void,
) => void;

/**
 * Fetches all peers' hashes. `done` is called once, when all have responded or failed; synchronously if there are no
 * peers.
 */
export function fetchPeerHashes(
  member: Pick<MemberView, "id" | "state">,
  fetchHash: FetchHash,
  revision: number,
  done: (peers: readonly PeerHash[]) => void,
): void {
  const { membership } = member.state;
  const others = membership.members().filter(({ id, peerUrls }) => id !== member.id && peerUrls.length > 0);
  const peers: PeerHash[] = [];
  if (others.length === 0) return done(peers);
  for (const other of others) {
    fetchHash(other, membership.clusterId, revision, (answer) => {
      peers.push({ memberId: other.id, answer });
      if (peers.length === others.length) done(peers);
    });
  }
}

export type HashAnswer = HashKvOutcome | { readonly kind: "cluster mismatch" } | Unreachable;

/** A peer's response to a request for its hash at some revision. */
export interface PeerHash {
  readonly memberId: bigint;
  readonly answer: HashAnswer;
}

/**
 * For the startup corruption check: returns true if a peer has a different hash of the keys at the same revision. In
 * that case this member must not serve.
 */
export function differsFromPeers(own: HashKv, peers: readonly PeerHash[]): boolean {
  return peers.some(
    ({ answer }) =>
      answer.kind === "hashed" &&
      answer.hashed.compactRevision === own.compactRevision &&
      answer.hashed.hash !== own.hash,
  );
}

/**
 * Returns the IDs of the members that the leader's periodic corruption check considers corrupt. `first` is the leader's
 * hash; the peers' hashes were taken at the same revision. `second` is the leader's hash taken again, after the peers'
 * responses and a linearizable read. If no hash has a majority, the leader's is taken as correct, as in etcd, and only
 * the first member that differs is returned.
 */
export function periodicFindings(
  leaderId: bigint,
  first: HashKv,
  second: HashKv,
  peers: readonly PeerHash[],
): readonly bigint[] {
  const isSamePoint = first.hashRevision === second.hashRevision && first.compactRevision === second.compactRevision;
  if (isSamePoint && first.hash !== second.hash) return [leaderId];
  const byMajority = outvoted(groupsOf(leaderId, first, peers), peers.length + 1);
  if (byMajority !== null && byMajority.length > 0) return byMajority;
  for (const { memberId, answer } of peers) {
    if (answer.kind !== "hashed") continue;
    const { revision, compactRevision, hash } = answer.hashed;
    const isAhead = revision > second.revision || compactRevision > second.compactRevision;
    if (isAhead || (compactRevision === first.compactRevision && hash !== first.hash)) return [memberId];
  }
  return [];
}

type CompactHashVerdict =
  /** All members have the same hash. */
  | { readonly kind: "same" }
  /** All comparable hashes agree, but some members did not provide a hash. */
  | { readonly kind: "unknown" }
  /**
   * The hashes differ. `corrupt` lists the members outside the majority. If no hash has a majority, the corrupt members
   * cannot be identified, and the list holds only the ID 0.
   */
  | { readonly kind: "different"; readonly corrupt: readonly bigint[] };

/** Compares the hashes that a compaction has recorded. `peers` has the responses of all other members. */
export function compactHashVerdict(
  leaderId: bigint,
  leader: Pick<HashKv, "hash" | "compactRevision">,
  peers: readonly PeerHash[],
): CompactHashVerdict {
  const groups = groupsOf(leaderId, leader, peers);
  if (groups.size > 1) return { kind: "different", corrupt: outvoted(groups, peers.length + 1) ?? [UNKNOWN_MEMBER] };
  return { kind: groups.get(leader.hash)!.length === peers.length + 1 ? "same" : "unknown" };
}

const UNKNOWN_MEMBER = 0n;

/** Groups the members by hash, omitting those whose compact revision differs from the leader's. */
function groupsOf(
  leaderId: bigint,
  leader: Pick<HashKv, "hash" | "compactRevision">,
  peers: readonly PeerHash[],
): Map<number, bigint[]> {
  const groups = new Map([[leader.hash, [leaderId]]]);
  for (const { memberId, answer } of peers) {
    if (answer.kind !== "hashed" || answer.hashed.compactRevision !== leader.compactRevision) continue;
    const group = groups.get(answer.hashed.hash);
    if (group === undefined) groups.set(answer.hashed.hash, [memberId]);
    else group.push(memberId);
  }
  return groups;
}

/**
 * Returns the members whose hash differs from that of a majority of all members, or null if there is no majority. The
 * leader counts like any other member, because it may be the corrupt one.
 */
function outvoted(groups: ReadonlyMap<number, readonly bigint[]>, memberCount: number): bigint[] | null {
  const quorum = Math.floor(memberCount / 2) + 1;
  const all = [...groups.values()];
  const majority = all.find((each) => each.length >= quorum);
  return majority === undefined ? null : all.filter((each) => each !== majority).flat();
}
