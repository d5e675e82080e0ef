/**
 * What members ask each other besides raft's messages, and the possible outcomes. Both sides share one set of outcomes: the member
 * that answers turns them into statuses and texts (server/src/peers/peer-handler.ts), the one that asked turns those back
 * (peer-client.ts beside it).
 *
 *   client ─▶ follower ── LeaderInquiry ─▶ LeaderLink ~~~ the leader's peer port ─▶ PeerRequests
 */

import type { SelfReport } from "@quorate/health";
import type { Member } from "@quorate/membership";
import type { SnapshotForm } from "@quorate/mvcc";
import type { Timer } from "@quorate/platform";
import { NO_NODE, type NodeId } from "@quorate/raft";
import type { OutgoingSnapshot } from "../consensus/peer-network.ts";
import type { MemberView } from "../member-view.ts";
import type { ReplicationSender } from "../observer/replication-sender.ts";

/** What the peer port asks its own member on behalf of others. Every `done` is called once, now or later. */
export interface PeerRequests {
  /** The body of /version: the same JSON as on the client port. */
  versionBody(): string;
  members(): readonly Member[];
  /** How this member is, for the console of another one. */
  selfReport(): SelfReport;
  /** Promotes a learner; only the leader can. `token`: the auth token of the client that asked, null if it sent none. */
  promote(id: bigint, token: string | null, done: (outcome: PromoteOutcome) => void): void;
  /** Hashes all keys up to a revision. Revision 0 stands for the current one. */
  hashKv(revision: number, done: (outcome: HashKvOutcome) => void): void;
  /**
   * Renews a lease; only the leader can. It first waits until all committed entries are applied, for at most a second,
   * and then gives up with "timed out".
   */
  leaseKeepAlive(id: bigint, done: (outcome: KeepAliveOutcome) => void): void;
  /** Tells how long a lease has left. Leader and waiting are as for {@link leaseKeepAlive}. */
  leaseTimeToLive(id: bigint, withKeys: boolean, done: (outcome: TimeToLiveOutcome) => void): void;
  /** Whether a downgrade is under way, by a linearizable read. */
  downgradeEnabled(done: (outcome: DowngradeOutcome) => void): void;
  /** Gives the whole database to an observer, or to a member whose own is damaged. Needs no leader. */
  database(request: DatabaseRequest, done: (outcome: DatabaseOutcome) => void): void;
  /** Takes the lines of observers. */
  readonly replicationSender: Pick<ReplicationSender, "accept" | "canAccept">;
}

export interface DatabaseRequest {
  /** The member that asks; 0n for an observer. */
  readonly memberId: bigint;
  /** The database must have applied this entry: the log of the member that asks has no earlier ones. */
  readonly leastIndex: number;
  /** null only asks whether a database could be given. */
  readonly form: SnapshotForm | null;
}

export type DatabaseOutcome =
  /** `snapshot` is null if no form was asked for. */
  | { readonly kind: "given"; readonly snapshot: OutgoingSnapshot | null }
  /** It may be given a little later. */
  | { readonly kind: "behind" }
  | Failed;

/** Any failure that has no outcome of its own; the text is for people. */
export interface Failed {
  readonly kind: "failed";
  readonly message: string;
}

export type PromoteOutcome =
  | { readonly kind: "promoted"; readonly members: readonly Member[] }
  | { readonly kind: "not found" }
  | { readonly kind: "not a learner" }
  | { readonly kind: "not in sync" }
  | Failed;

export interface HashKv {
  /** The store's revision when hashing began. */
  readonly revision: number;
  readonly hash: number;
  /** -1: never compacted. */
  readonly compactRevision: number;
  /** The last revision that is part of the hash. */
  readonly hashRevision: number;
}

export type HashKvOutcome =
  | { readonly kind: "hashed"; readonly hashed: HashKv }
  | { readonly kind: "compacted" }
  | { readonly kind: "future revision" }
  | Failed;

export type KeepAliveOutcome =
  /** `furtherTtlsSeconds`: of the leases behind the first, in order and as far as the leader has come. Default: of none. */
  | { readonly kind: "renewed"; readonly ttlSeconds: number; readonly furtherTtlsSeconds?: readonly number[] }
  | { readonly kind: "not found" }
  /** The leader had not applied all committed entries in time. */
  | { readonly kind: "timed out" }
  | Failed;

/** The most leases that one request to the leader names. */
export const RENEWALS_PER_REQUEST_MAX = 512;

/**
 * Renews the first lease, and then those behind it until one has to wait. The answer never waits for a later lease: it would promise
 * the earlier ones more time than they have left.
 */
export function renewInOrder(
  leader: Pick<PeerRequests, "leaseKeepAlive">,
  ids: readonly bigint[],
  done: (outcome: KeepAliveOutcome) => void,
): void {
  leader.leaseKeepAlive(ids[0]!, (first) => {
    if (first.kind !== "renewed") return done(first);
    const ttls: number[] = [];
    for (let i = 1; i < ids.length && ttls.length === i - 1; i++) {
      leader.leaseKeepAlive(ids[i]!, (outcome) => {
        if (outcome.kind === "renewed") ttls.push(outcome.ttlSeconds);
      });
    }
    done({ ...first, furtherTtlsSeconds: [...ttls] });
  });
}

export type TimeToLiveOutcome =
  | {
      readonly kind: "found";
      readonly ttlSeconds: number;
      readonly grantedTtlSeconds: number;
      /** Empty if not asked for. */
      readonly keys: readonly Uint8Array[];
    }
  | { readonly kind: "not found" }
  | { readonly kind: "timed out" }
  | Failed;

export type DowngradeOutcome = { readonly kind: "answered"; readonly isEnabled: boolean } | Failed;

/** No URL gave a usable answer: the connection failed, time ran out, or the answer was to some other question. */
export interface Unreachable {
  readonly kind: "unreachable";
  /** What went wrong with the last URL tried. */
  readonly message: string;
  /** Something answered there by HTTP, but not this question. */
  readonly isOtherService?: boolean;
}

/** Error texts that members recognise in each other's answers, and which are therefore etcd's, word for word. */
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
 * What a follower asks the leader on behalf of its own clients, over the leader's peer port: only the
 * leader keeps the time of leases, and only it knows how far a learner has caught up. server/src/peers/leader-client.ts
 * makes the link that uses sockets.
 *
 * Each question goes to the URLs in order until one answers with something else than "failed". `done` is called once,
 * at the latest when a client's request times out, and with "failed" if no URL has answered by then.
 */
export interface LeaderLink {
  /** The outcome is about the first of `ids`, of which there is at least one. It may tell of further ones. */
  leaseKeepAlive(peerUrls: readonly string[], ids: readonly bigint[], done: (outcome: KeepAliveOutcome) => void): void;
  leaseTimeToLive(
    peerUrls: readonly string[],
    id: bigint,
    withKeys: boolean,
    done: (outcome: TimeToLiveOutcome) => void,
  ): void;
  /** `token`: the auth token of the client that asked, null if it sent none. */
  promote(peerUrls: readonly string[], id: bigint, token: string | null, done: (outcome: PromoteOutcome) => void): void;
}

/** The link of a member that runs without a network: every question fails at once. */
export const NO_LEADER_LINK: LeaderLink = {
  leaseKeepAlive: (_urls, _ids, done) => done(UNREACHABLE),
  leaseTimeToLive: (_urls, _id, _withKeys, done) => done(UNREACHABLE),
  promote: (_urls, _id, _token, done) => done(UNREACHABLE),
};

const UNREACHABLE = { kind: "failed", message: "this member has no network connection to other members" } as const;

/** The question, and what to do with the answer. One of `answered`, `leads` and `gaveUp` is called, once. */
interface LeaderRequestHandler<Outcome> {
  /** False when nobody waits for the answer any more. */
  readonly isWaiting: boolean;
  ask(peerUrls: readonly string[], done: (outcome: Outcome) => void): void;
  /** True if the outcome is an answer. Otherwise the leader is asked again. */
  isAnswer(outcome: Outcome): boolean;
  answered(outcome: Outcome): void;
  /** This member has become the leader: answer here. */
  leads(): void;
  gaveUp(reason: "NoLeader" | "Timeout"): void;
}

/** Time between two tries, as in etcd. etcd looks for a new leader only once an election timeout; here every try does. */
const RETRY_MS = 50;

/**
 * Lets a follower ask the leader until it answers. Keep-alives, the time to live of a lease and the promotion of a learner need
 * that, for only the leader knows how long leases have left and how far learners have come.
 *
 *   ┌─▶ leader known? ──yes──▶ ask it ──an answer──▶ answered
 *   │        │ no                │ failed, or another leads
 *   └─ 50 ms ┴───────────────────┘        request timeout: "Timeout", or "NoLeader" if none is known then
 *
 * If this member becomes the leader meanwhile, the inquiry ends and the service answers from its own state.
 */
export class LeaderRequest<Outcome> {
  readonly #member: Pick<MemberView, "consensus" | "flush" | "options" | "requestTimeoutMs" | "state">;
  readonly #handler: LeaderRequestHandler<Outcome>;
  readonly #limit: Timer;
  #retry: Timer | null = null;
  #attemptCount = 0;
  #isOver = false;

  constructor(
    member: Pick<MemberView, "consensus" | "flush" | "options" | "requestTimeoutMs" | "state">,
    handler: LeaderRequestHandler<Outcome>,
  ) {
    this.#member = member;
    this.#handler = handler;
    this.#limit = member.options.timers.after(member.requestTimeoutMs, () => {
      const reason = this.#leaderUrls() === null ? "NoLeader" : "Timeout";
      this.#end(() => handler.gaveUp(reason));
    });
  }

  begin(): void {
    this.#try();
  }

  /** Ends the inquiry without an answer. One that still arrives is ignored. */
  abandon(): void {
    this.#isOver = true;
    this.#limit.cancel();
    this.#retry?.cancel();
  }

  #try(): void {
    const handler = this.#handler;
    if (!handler.isWaiting) return this.abandon();
    if (this.#member.consensus.isLeader && this.#member.state.lessor.isPrimary) return this.#end(() => handler.leads());
    const urls = this.#leaderUrls();
    // This member is elected, but has not applied the first entry of its term. It can answer itself in a moment.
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

  /** Asks the next leader as soon as there is one, without waiting for `asked`: a machine that is gone does not even refuse. */
  #watchForNewLeader(asked: NodeId): void {
    this.#retry = this.#member.options.timers.after(RETRY_MS, () => {
      const { leader } = this.#member.consensus;
      if (!this.#handler.isWaiting) this.abandon();
      else if (leader === asked || leader === NO_NODE) this.#watchForNewLeader(asked);
      else this.#try();
    });
  }

  /** Peer URLs of the leader; null if none is known, or if the entry that adds it is not applied here yet. */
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
