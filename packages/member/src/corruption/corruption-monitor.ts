/**
 * Checks that all members hold the same keys: once before a member serves, and in two periodic checks on the leader.
 */

import { AlarmAction, AlarmType, RaftOp } from "@quorate/api";
import { AlarmRequest } from "@quorate/api/messages";
import { idText } from "@quorate/membership";
import type { KvHash } from "@quorate/mvcc";
import { Intervals, type Log } from "@quorate/platform";
import type { MemberView } from "../member-view.ts";
import type { HashKv } from "../peers/peer-requests.ts";
import { IGNORED } from "../proposals/pending-proposals.ts";
import {
  compactHashVerdict,
  differsFromPeers,
  type FetchHash,
  fetchPeerHashes,
  hashKv,
  type PeerHash,
  periodicFindings,
} from "./hashes.ts";

/** The parts of a member that the monitor uses. */
type CheckedMember = Pick<MemberView, "consensus" | "counters" | "flush" | "id" | "longReads" | "options" | "state"> & {
  readonly proposals: Pick<MemberView["proposals"], "propose">;
};

export interface CorruptionMonitorOptions {
  /** The interval between checks that hash all keys; 0 disables them. */
  readonly corruptCheckMs: number;
  /** The interval between checks of compaction hashes; 0 disables them. */
  readonly compactHashCheckMs: number;
  readonly fetchHash: FetchHash;
  readonly log: Log;
}

/**
 * The leader's periodic checks that all members hold the same keys. One hashes all keys (--corrupt-check-time), and the
 * other compares the hashes recorded by compactions (feature gate CompactHashCheck, --compact-hash-check-time). The
 * leader proposes a CORRUPT alarm for a member that differs, and once that is applied, every member rejects writes.
 *
 *   periodic       own hash ─▶ the peers' at its revision ─▶ linearizable read ─▶ own hash again ─▶ findings
 *   compact hash   newest not verified ─▶ the peers' at its revision ──┬─ the same everywhere ─▶ verified, done
 *                        ▲                                             ├─ different ─▶ alarm, done
 *                        └──────────── the next older ◀────────────────┴─ unknown for some peer
 *
 * The server creates one monitor, and stops it before the member. A check is skipped if the previous one of its kind is
 * still running.
 */
export class CorruptionMonitor {
  readonly #member: CheckedMember;
  readonly #options: CorruptionMonitorOptions;
  readonly #intervals: Intervals;
  #isStopped = false;
  #isCheckingAll = false;
  #isCheckingCompactions = false;
  /** The newest revision whose compaction hash is the same on all members. */
  #verifiedRevision = 0;

  constructor(member: CheckedMember, options: CorruptionMonitorOptions) {
    this.#member = member;
    this.#options = options;
    this.#intervals = new Intervals(member.options.timers);
  }

  start(): void {
    const { corruptCheckMs, compactHashCheckMs, log } = this.#options;
    if (corruptCheckMs > 0) {
      log.info("enabled corruption checking", {
        "local-member-id": idText(this.#member.id),
        "interval-ms": corruptCheckMs,
      });
      this.#intervals.every(corruptCheckMs, () => this.#checkAll());
    }
    if (compactHashCheckMs > 0) this.#intervals.every(compactHashCheckMs, () => this.#checkCompactions());
  }

  stop(): void {
    this.#isStopped = true;
    this.#intervals.stop();
  }

  #checkAll(): void {
    if (this.#isCheckingAll || !this.#member.consensus.isLeader) return;
    this.#isCheckingAll = true;
    this.#hash((first) => {
      this.#fetchPeerHashes(first.hashRevision, (peers) => {
        this.#member.consensus.read({
          readReady: () => this.#hash((second) => this.#findAll(first, second, peers), this.#allChecked),
          readFailed: (error) => {
            this.#isCheckingAll = false;
            this.#options.log.warn("failed to check hash KV", { error });
          },
        });
        this.#member.flush();
      });
    }, this.#allChecked);
  }

  #findAll(first: HashKv, second: HashKv, peers: readonly PeerHash[]): void {
    this.#isCheckingAll = false;
    if (!this.#member.consensus.isLeader) return;
    const checked = peers.filter((each) => each.answer.kind === "hashed");
    const corrupt = periodicFindings(this.#member.id, first, second, peers);
    if (corrupt.length > 0) {
      this.#options.log.warn("found hash mismatch", {
        "leader-revision": first.hashRevision,
        "leader-compact-revision": first.compactRevision,
        "leader-hash": first.hash,
        peers: checked.map(describePeer),
      });
    }
    this.#alarm(corrupt);
    this.#options.log.info("finished peer corruption check", { "number-of-peers-checked": checked.length });
  }

  readonly #allChecked = (): void => {
    this.#isCheckingAll = false;
  };

  #checkCompactions(): void {
    if (this.#isCheckingCompactions || !this.#member.consensus.isLeader) return;
    const hashes = this.#member.state.store
      .compactionHashes()
      .filter((each) => each.revision > this.#verifiedRevision)
      .reverse();
    this.#isCheckingCompactions = true;
    this.#checkCompaction(hashes, 0);
  }

  #checkCompaction(hashes: readonly KvHash[], at: number): void {
    const { log } = this.#options;
    const hash = hashes[at];
    if (hash === undefined || !this.#member.consensus.isLeader) {
      this.#isCheckingCompactions = false;
      log.info("finished compaction hash check", { "number-of-hashes-checked": at });
      return;
    }
    this.#fetchPeerHashes(hash.revision, (peers) => {
      // A single-member cluster has no peers to compare with.
      if (peers.length > 0 && this.#evaluate(hash, peers)) this.#checkCompaction([], at + 1);
      else this.#checkCompaction(hashes, at + 1);
    });
  }

  /**
   * Acts on the peers' responses for one compaction hash. Returns true if the result is conclusive, so that older
   * hashes can be skipped.
   */
  #evaluate(hash: KvHash, peers: readonly PeerHash[]): boolean {
    const { log } = this.#options;
    const verdict = compactHashVerdict(this.#member.id, hash, peers);
    const fields = { revision: hash.revision, compactRevision: hash.compactRevision };
    switch (verdict.kind) {
      case "same":
        this.#verifiedRevision = Math.max(this.#verifiedRevision, hash.revision);
        log.info("successfully checked hash on whole cluster", {
          "number-of-peers-checked": peers.length,
          ...fields,
        });
        return true;
      case "unknown":
        log.warn("skipped revision in compaction hash check; was not able to check all peers", {
          "number-of-peers": peers.length,
          ...fields,
        });
        return false;
      case "different":
        log.error("Detected compaction hash mismatch", {
          "leader-id": idText(this.#member.id),
          "leader-hash": hash.hash,
          peers: peers.map(describePeer),
          "corrupt-ids": verdict.corrupt.map(idText),
          ...fields,
        });
        this.#alarm(verdict.corrupt);
        return true;
      default:
        return verdict satisfies never;
    }
  }

  /** Hashes this member's current keys. Calls `givenUp` instead if a snapshot has replaced them or the server stops. */
  #hash(done: (hashed: HashKv) => void, givenUp: () => void): void {
    hashKv(
      this.#member,
      0,
      () => !this.#isStopped,
      (hashed) => {
        if (hashed === null) givenUp();
        else done(hashed);
      },
    );
  }

  #fetchPeerHashes(revision: number, done: (peers: readonly PeerHash[]) => void): void {
    fetchPeerHashes(this.#member, this.#options.fetchHash, revision, (peers) => {
      if (!this.#isStopped) done(peers);
    });
  }

  #alarm(ids: readonly bigint[]): void {
    const raised = this.#member.state.alarms.list(AlarmType.CORRUPT);
    for (const memberID of ids) {
      if (raised.some((each) => each.memberId === memberID)) continue;
      const bytes = AlarmRequest.encode({ action: AlarmAction.ACTIVATE, memberID, alarm: AlarmType.CORRUPT });
      // If the alarm proposal is lost, the next check finds the same hash mismatch and proposes the alarm again.

      this.#member.proposals.propose(RaftOp.Alarm, bytes, 0, bytes.length, IGNORED, null, null);
    }
  }
}

function describePeer({ memberId, answer }: PeerHash): string {
  if (answer.kind !== "hashed") return `${idText(memberId)} ${answer.kind}`;
  const { hash, compactRevision, revision } = answer.hashed;
  return `${idText(memberId)} hash ${hash} compact revision ${compactRevision} revision ${revision}`;
}

/** This member's keys differ from another member's, so it must not serve. */
export class InconsistentWithPeers extends Error {
  readonly kind = "InconsistentWithPeers";
}

/**
 * The corruption check at startup (feature gate InitialCorruptCheck). The member requests each peer's hash at its own
 * revision. Startup fails if a peer has a different hash and both have compacted up to the same revision. Peers that
 * are unreachable, lag, or have compacted that revision cannot be compared, which is only logged. A new member has
 * nothing to check.
 *
 * Call before the member is started. `done` is called once, with null if the member may start.
 */
export function checkBeforeServing(
  member: Pick<MemberView, "counters" | "id" | "longReads" | "options" | "state">,
  fetchHash: FetchHash,
  log: Log,
  done: (problem: InconsistentWithPeers | null) => void,
): void {
  const id = idText(member.id);
  log.info("starting initial corruption check", { "local-member-id": id });
  hashKv(
    member,
    0,
    () => true,
    (own) => {
      // A null hash means that hashing was aborted because the member is being stopped. Installing a snapshot also
      // aborts hashing, but that cannot happen before the member has started.
      if (own === null) return done(null);
      fetchPeerHashes(member, fetchHash, own.hashRevision, (peers) => {
        for (const peer of peers) logPeer(own, peer, log);
        if (differsFromPeers(own, peers)) {
          return done(new InconsistentWithPeers(`${id} found data inconsistency with peers`));
        }
        log.info("initial corruption checking passed; no corruption", { "local-member-id": id });
        done(null);
      });
    },
  );
}

function logPeer(own: HashKv, { memberId, answer }: PeerHash, log: Log): void {
  const peer = { "remote-peer-id": idText(memberId), "local-member-revision": own.hashRevision };
  if (answer.kind !== "hashed") {
    log.warn("cannot compare with a remote peer", { ...peer, reason: answer.kind });
    return;
  }
  const { hash, compactRevision } = answer.hashed;
  if (hash === own.hash) return;
  const isComparable = compactRevision === own.compactRevision;
  log.warn(`found different ${isComparable ? "hash" : "compact revision"} values from remote peer`, {
    ...peer,
    "local-member-compact-revision": own.compactRevision,
    "local-member-hash": own.hash,
    "remote-peer-compact-revision": compactRevision,
    "remote-peer-hash": hash,
  });
}
