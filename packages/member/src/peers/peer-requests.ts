/**
 * The requests between members other than Raft messages, and their outcomes. Both sides share the outcome types: the
 * responding member encodes them as HTTP statuses and texts (server/src/peers/peer-handler.ts), and the requesting
 * member decodes them (peer-client.ts in the same directory).
 *
 *   client ─▶ follower ── LeaderRequest ─▶ LeaderLink ~~~ the leader's peer port ─▶ PeerRequests
 */

import type { SelfReport } from "@quorate/health";
import type { Member } from "@quorate/membership";
import type { SnapshotForm } from "@quorate/mvcc";
import type { Timer } from "@quorate/platform";
import { NO_NODE, type NodeId } from "@quorate/raft";
import type { OutgoingSnapshot } from "../consensus/peer-network.ts";
import type { MemberView } from "../member-view.ts";
import type { ReplicationSender } from "../observer/replication-sender.ts";

/** The member's handlers for requests on its peer port. Every `done` is called once, synchronously or later. */
export interface PeerRequests {
  /** Returns the body of /version, the same JSON as on the client port. */
  versionBody(): string;
  members(): readonly Member[];
  /** Returns this member's health report, for another member's console. */
  selfReport(): SelfReport;
  /**
   * Promotes a learner; only the leader can. `token` is the requesting client's auth token, or null if it sent none.
   */
  promote(id: bigint, token: string | null, done: (outcome: PromoteOutcome) => void): void;
  /** Hashes all keys up to a revision. Revision 0 means the current revision. */
  hashKv(revision: number, done: (outcome: HashKvOutcome) => void): void;
  /**
   * Renews a batch of leases in order; only the leader can. `ids` must not be empty. It first waits until all committed
   * entries are applied, and fails with "timed out" after a second.
   */
  leaseKeepAlive(ids: readonly bigint[], done: (outcome: KeepAliveOutcome) => void): void;
  /**
   * Reports a lease's remaining TTL. Like {@link leaseKeepAlive}, it needs the leader and waits for committed entries.
   */
  leaseTimeToLive(id: bigint, withKeys: boolean, done: (outcome: TimeToLiveOutcome) => void): void;
  /** Reports whether a downgrade is in progress, using a linearizable read. */
  downgradeEnabled(done: (outcome: DowngradeOutcome) => void): void;
  /**
   * Provides a snapshot of the database to an observer, or to a member whose own database is corrupt. Works without a
   * leader.
   */
  database(request: DatabaseRequest, done: (outcome: DatabaseOutcome) => void): void;
  /** Accepts the streams over which observers replicate from this member. */
  readonly replicationSender: Pick<ReplicationSender, "accept" | "canAccept">;
}

export interface DatabaseRequest {
  /** The ID of the requesting member; 0n for an observer. */
  readonly memberId: bigint;
  /**
   * The provided database must have applied at least this Raft index, because the requester's WAL has no earlier
   * entries.
   */
  readonly leastIndex: number;
  /**
   * The file format in which the database is requested. If null, no file is created, and the request only asks whether
   * a database is available.
   */
  readonly form: SnapshotForm | null;
}

export type DatabaseOutcome =
  /**
   * The member can provide its database. `snapshot` is the file, or null if the request only asked about availability.
   */
  | { readonly kind: "given"; readonly snapshot: OutgoingSnapshot | null }
  /** This member lags, and may be able to provide the database a little later. */
  | { readonly kind: "behind" }
  | Failed;

/** Any failure without a more specific outcome. The message is for humans. */
export interface Failed {
  readonly kind: "failed";
  readonly message: string;
}

/** The API error behind each reason for which a leader rejects a promotion. */
export const PROMOTION_ERRORS = {
  "not found": "MemberNotFound",
  "not a learner": "MemberNotLearner",
  "not in sync": "LearnerNotReady",
} as const;

export type PromoteOutcome =
  | { readonly kind: "promoted"; readonly members: readonly Member[] }
  /** `message` is the error's text followed by a reason that etcd does not have. */
  | { readonly kind: keyof typeof PROMOTION_ERRORS; readonly message?: string }
  | Failed;

export interface HashKv {
  /** The store's revision when hashing began. */
  readonly revision: number;
  readonly hash: number;
  /** -1 if the store was never compacted. */
  readonly compactRevision: number;
  /** The last revision included in the hash. */
  readonly hashRevision: number;
}

export type HashKvOutcome =
  | { readonly kind: "hashed"; readonly hashed: HashKv }
  | { readonly kind: "compacted" }
  | { readonly kind: "future revision" }
  | Failed;

export type KeepAliveOutcome =
  /**
   * The lease was renewed. For a batch of leases, `furtherTtlsSeconds` has the TTLs of the following leases that the
   * leader also renewed, in order. Default: none. In a batch, a TTL of 0 means that the lease does not exist.
   */
  | { readonly kind: "renewed"; readonly ttlSeconds: number; readonly furtherTtlsSeconds?: readonly number[] }
  | { readonly kind: "not found" }
  /** The leader did not apply all committed entries in time. */
  | { readonly kind: "timed out" }
  | Failed;

/** The maximum number of leases in one renewal request to the leader. */
export const RENEWALS_PER_REQUEST_MAX = 512;

export type TimeToLiveOutcome =
  | {
      readonly kind: "found";
      readonly ttlSeconds: number;
      readonly grantedTtlSeconds: number;
      /** Empty unless the keys were requested. */
      readonly keys: readonly Uint8Array[];
    }
  | { readonly kind: "not found" }
  | { readonly kind: "timed out" }
  | Failed;

export type DowngradeOutcome = { readonly kind: "answered"; readonly isEnabled: boolean } | Failed;

/**
 * No URL returned a usable response: the connection failed, the request timed out, or the response was not of the
 * expected kind.
 */
export interface Unreachable {
  readonly kind: "unreachable";
  /** What went wrong with the last URL tried. */
  readonly message: string;
  /** True if an HTTP server responded at that URL, but its response was not of the kind that this request expects. */
  readonly isOtherService?: boolean;
}

/** Error texts that members match in each other's responses. They must equal etcd's exactly. */
export const PEER_TEXTS = {
  memberNotFound: "membership: ID not found",
  notLearner: "membership: can only promote a learner member",
  learnerNotReady: "etcdserver: can only promote a learner member which is in sync with leader",
  compacted: "mvcc: required revision has been compacted",
  futureRevision: "mvcc: required revision is a future revision",
  leaseNotFound: "lease not found",
  notApplied: "waiting for node to catch up its applied index has timed out",
  clusterMismatch: "cluster ID mismatch",
} as const;

/**
 * The requests that a follower forwards to the leader's peer port for its clients: only the leader tracks lease TTLs
 * and knows how far a learner has caught up. server/src/peers/leader-client.ts implements this over sockets.
 *
 * Each request tries the URLs in order until one returns an outcome other than "failed". `done` is called once, at the
 * latest after the client request timeout, and with "failed" if no URL has responded by then.
 */
export interface LeaderLink {
  /**
   * Renews a batch of leases. `ids` must not be empty. The outcome is for the first lease, and may include the TTLs of
   * the following leases.
   */
  leaseKeepAlive(peerUrls: readonly string[], ids: readonly bigint[], done: (outcome: KeepAliveOutcome) => void): void;
  /** True if so many renewals are in flight to this leader that hedged ones would delay others. Default: false. */
  isBusy?(peerUrls: readonly string[]): boolean;
  leaseTimeToLive(
    peerUrls: readonly string[],
    id: bigint,
    withKeys: boolean,
    done: (outcome: TimeToLiveOutcome) => void,
  ): void;
  /**
   * Asks the leader to promote a learner. `token` is the requesting client's auth token, or null if the client sent
   * none.
   */
  promote(peerUrls: readonly string[], id: bigint, token: string | null, done: (outcome: PromoteOutcome) => void): void;
}

/**
 * Sends one request to the leader and handles its outcome. Exactly one of `answered`, `leads` and `gaveUp` is called,
 * once.
 */
interface LeaderRequestHandler<Outcome> {
  /** False once no caller is waiting for the response. */
  readonly isWaiting: boolean;
  ask(peerUrls: readonly string[], done: (outcome: Outcome) => void): void;
  /** True if the outcome is final. Otherwise the request is retried. */
  isAnswer(outcome: Outcome): boolean;
  answered(outcome: Outcome): void;
  /** Called if this member has become the leader, and must serve the request itself. */
  leads(): void;
  gaveUp(reason: "NoLeader" | "Timeout"): void;
}

/**
 * The delay between attempts to reach the leader, as in etcd. Every attempt checks for a new leader, whereas etcd
 * checks only once per election timeout.
 */
const RETRY_MS = 50;

type RequestingMember = Pick<
  MemberView,
  "consensus" | "flush" | "leaderRequests" | "options" | "requestTimeoutMs" | "state"
>;

/**
 * Retries a follower's request to the leader until the leader responds. It is used for keep-alives, lease TTLs and
 * learner promotion, because only the leader knows the remaining TTLs and the learners' progress.
 *
 *   ┌─▶ leader known? ──yes──▶ send ──a response──▶ answered
 *   │        │ no                │ failed, or the leader changed
 *   └─ 50 ms ┴───────────────────┘        request timeout: "Timeout", or "NoLeader" if no leader is known then
 *
 * If this member becomes the leader meanwhile, the retries stop and the service responds from its own state.
 */
export class LeaderRequest<Outcome> {
  readonly startedMs: number;
  readonly #member: RequestingMember;
  readonly #handler: LeaderRequestHandler<Outcome>;
  readonly #limit: Timer;
  #retry: Timer | null = null;
  #attemptCount = 0;
  #isOver = false;

  constructor(member: RequestingMember, handler: LeaderRequestHandler<Outcome>) {
    this.startedMs = member.options.clock.monotonicMs();
    this.#member = member;
    this.#handler = handler;
    this.#limit = member.options.timers.after(member.requestTimeoutMs, () => {
      const reason = this.#leaderUrls() === null ? "NoLeader" : "Timeout";
      this.#end(() => handler.gaveUp(reason));
    });
  }

  begin(): void {
    this.#member.leaderRequests.add(this);
    this.#try();
  }

  /** Cancels the request. A response that still arrives is ignored. */
  abandon(): void {
    this.#isOver = true;
    this.#member.leaderRequests.delete(this);
    this.#limit.cancel();
    this.#retry?.cancel();
  }

  #try(): void {
    const handler = this.#handler;
    if (!handler.isWaiting) return this.abandon();
    if (this.#member.consensus.isLeader && this.#member.state.lessor.isPrimary) return this.#end(() => handler.leads());
    const urls = this.#leaderUrls();
    // Retry later if no leader is known, or if this member was just elected. A new leader can serve the request once it
    // has applied the first entry of its term.
    if (urls === null || this.#member.consensus.isLeader) return this.#tryLater();
    if (urls.length === 0) return this.#end(() => handler.gaveUp("NoLeader"));
    const asked = ++this.#attemptCount;
    this.#watchForNewLeader(this.#member.consensus.leader);
    handler.ask(urls, (outcome) => {
      if (this.#isOver) return;
      if (handler.isAnswer(outcome)) this.#end(() => handler.answered(outcome));
      else if (asked === this.#attemptCount) this.#tryLater();
    });
  }

  #tryLater(): void {
    this.#retry?.cancel();
    this.#retry = this.#member.options.timers.after(RETRY_MS, () => this.#try());
  }

  /**
   * Retries as soon as there is a new leader, without waiting for a response from `asked`, the previous leader. A dead
   * host does not even refuse connections, so that request would hang.
   */
  #watchForNewLeader(asked: NodeId): void {
    this.#retry = this.#member.options.timers.after(RETRY_MS, () => {
      const { leader } = this.#member.consensus;
      if (!this.#handler.isWaiting) this.abandon();
      else if (leader === asked || leader === NO_NODE) this.#watchForNewLeader(asked);
      else this.#try();
    });
  }

  /**
   * Returns the leader's peer URLs. Returns null if no leader is known, or if this member has not yet applied the entry
   * that adds the leader to the cluster.
   */
  #leaderUrls(): readonly string[] | null {
    return this.#member.state.membership.member(this.#member.consensus.leader)?.peerUrls ?? null;
  }

  #end(tell: () => void): void {
    if (this.#isOver) return;
    this.abandon();
    tell();
    this.#member.flush();
  }
}
