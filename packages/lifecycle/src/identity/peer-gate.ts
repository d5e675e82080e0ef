/**
 * Checks that a peer is the member that it claims to be, before any of its messages reaches Raft. The transport calls
 * this gate for each incoming Raft request and each stream that it dials.
 *
 * A peer sends three values in its identity header:
 * - its history's ID and nonce, which identify its line of Raft logs and change with each bootstrap and recovery;
 * - its incarnation: its address, with a counter that grows at each address change;
 * - a random process ID, which changes at each start.
 *
 * For a peer that claims to be member A, the gate checks in this order:
 * 1. If the history differs from ours, the peer is rejected. The two members then work out whose cluster must stop
 *    (identity-monitor.ts). If the peer's history has begun and our log has not, the peer must retry while we ask it
 *    whether we are new to it, or have lost our disk.
 * 2. If the incarnation is outdated, the peer is rejected as a duplicate of A. If it is later than the recorded one, it
 *    is recorded and replaces that one.
 * 3. If we are connected to a different process of A, the peer must retry while the gate queries A's peer URL. If the
 *    known process still responds, the peer is rejected as a duplicate. If another process responds, A has restarted,
 *    and the peer is admitted.
 *
 * No decision depends on a timeout. A process counts as a duplicate only if, after its first request, a different
 * process has responded as the same member.
 *
 * Invariant: this member has connections with at most one process of each other member.
 */
import { areOtherHistories, historyName } from "@quorate/api";
import { idText } from "@quorate/membership";
import { assert } from "@quorate/platform";
import { type Claim, decodeClaim, type Incarnation, isOutdated } from "./identity-header.ts";
import type { MemberIdentity } from "./member-identity.ts";

export type Verdict =
  | { readonly kind: "admitted" }
  | { readonly kind: "otherHistory" }
  /** The peer's identity is still being checked, so the peer should retry. */
  | { readonly kind: "undecided" }
  /** The peer is a duplicate: the real member runs at `peerUrl`, or has moved there. */
  | { readonly kind: "duplicate"; readonly peerUrl: string };

/**
 * The operations of the peer transport that {@link PeerGate} calls. The gate may call either one while the transport is
 * itself in a call to the gate.
 */
export interface GatedConnections {
  /**
   * Closes all open streams with member `id`. Before returning, calls {@link PeerGate.streamClosed} for each closed
   * stream that the local member had dialed.
   */
  disconnect(id: bigint): void;
  /** Signals that {@link PeerGate.urlsOf} has changed for member `id`. */
  moved(id: bigint): void;
}

export interface GateCallbacks {
  isRemoved(id: bigint): boolean;
  /**
   * Resolves with the ID of the process that responds as member `id` at `url`. Resolves with null if that process is
   * etcd, or if no such process responds. Never rejects.
   */
  processAt(url: string, id: bigint): Promise<string | null>;
  /**
   * Called when the member at `url` may belong to a different line of Raft logs than this member (history.ts), as after
   * a restore or --force-new-cluster.
   */
  metHistory(url: string): void;
  /** Returns false while this member must find out whether it has had a part in the history of the peer `id`. */
  mayJoinHistory(id: bigint, claimedUrl: string): boolean;
  /** Called when a peer has proved that this member is a clone of the member at `peerUrl`. */
  duplicate(peerUrl: string): void;
}

/**
 * The one process that this member currently accepts as a given peer. Other processes with the same member ID are
 * clones or restarts.
 */
interface Counterpart {
  readonly process: string;
  /** The nonce of the history in its latest claim. */
  nonce: string | undefined;
  /** The URL at which the process accepted a dial. */
  url: string;
  dialedCount: number;
  isAsked: boolean;
  /** The IDs of other processes that claimed the same member ID while this process was still responding. */
  readonly duplicates: Set<string>;
}

/**
 * The maximum number of tracked peers, and of tracked clones. This is far more than a cluster has members, or a member
 * has clones.
 */
const RECORDS_MAX = 64;
const ADMITTED: Verdict = { kind: "admitted" };
const UNDECIDED: Verdict = { kind: "undecided" };

export class PeerGate {
  readonly #identity: MemberIdentity;
  readonly #callbacks: GateCallbacks;
  readonly #counterparts = new Map<bigint, Counterpart>();
  #connections: GatedConnections | null = null;

  constructor(identity: MemberIdentity, owner: GateCallbacks) {
    this.#identity = identity;
    this.#callbacks = owner;
  }

  /**
   * Registers the peer transport with this gate. The transport calls this method once, when the transport is created.
   */
  attach(connections: GatedConnections): void {
    assert(this.#connections === null, "a gate has one transport");
    this.#connections = connections;
  }

  /** The value of the x-quorate-identity header (IDENTITY_HEADER) that this member sends. */
  get header(): string {
    return this.#identity.header;
  }

  /** Returns the URLs at which to dial a member, including a new address that the member list does not have yet. */
  urlsOf(id: bigint, listed: readonly string[]): readonly string[] {
    const moved = this.#identity.record.others[idText(id)]?.peerUrl;
    return moved === undefined || listed.includes(moved) ? listed : [moved, ...listed];
  }

  /**
   * Returns the URL of the open Raft stream that this member has dialed to member `id`; null if no stream is open. Also
   * returns null if member `id` sent no x-quorate-identity header. etcd does not send it.
   */
  urlWithClaimOf(id: bigint): string | null {
    const known = this.#counterparts.get(id);
    return known !== undefined && known.dialedCount > 0 && known.process !== "" ? known.url : null;
  }

  /** Returns the nonce of the history that member `id` has claimed, if it was admitted and knows one. */
  claimedNonce(id: bigint): string | undefined {
    return this.#counterparts.get(id)?.nonce;
  }

  /**
   * Validates the identity of a peer request from member `id`. `header` is the request's identity header, or "" if
   * absent. `peerUrl` is the first URL in the request's X-PeerURLs header.
   */
  judgeRequest(id: bigint, header: string, peerUrl: string): Verdict {
    const claim = decodeClaim(header, peerUrl);
    const verdict = this.#judgeClaim(id, claim);
    if (verdict.kind !== "admitted") return verdict;
    const known = this.#counterparts.get(id);
    if (known === undefined || known.process === claim.process || known.dialedCount === 0) {
      this.#talkTo(id, claim);
      return ADMITTED;
    }
    if (known.duplicates.has(claim.process)) return { kind: "duplicate", peerUrl: known.url };
    if (!known.isAsked) void this.#askAgain(id, known, claim.process);
    return UNDECIDED;
  }

  /**
   * Validates the process that accepted a dial of `url`. If this returns true, call {@link streamClosed} when the
   * stream closes.
   */
  acceptsStream(id: bigint, header: string, url: string): boolean {
    const claim = decodeClaim(header, url);
    const { kind } = this.#judgeClaim(id, claim);
    if (kind === "otherHistory") this.#callbacks.metHistory(url);
    if (kind !== "admitted") return false;
    const counterpart = this.#talkTo(id, claim);
    counterpart.url = url;
    counterpart.dialedCount++;
    return true;
  }

  streamClosed(id: bigint): void {
    const known = this.#counterparts.get(id);
    assert(known !== undefined && known.dialedCount > 0, "a stream that closes was accepted");
    if (--known.dialedCount === 0) known.duplicates.clear();
  }

  /**
   * Called when the process at `url` has rejected this member's Raft stream. `header` is that process's
   * x-quorate-identity header. If the process considers this member a clone, `duplicateOf` is the URL at which the
   * original runs; otherwise it is "".
   */
  dialRejected(url: string, header: string, duplicateOf: string): void {
    if (duplicateOf !== "") return this.#callbacks.duplicate(duplicateOf);
    const claim = decodeClaim(header, url);
    // A member that does not know its history may have been left out by the one that it meets.
    const mayBeLeftOut = this.#identity.record.history === null && claim.historyId !== "";
    if (mayBeLeftOut || this.isOtherHistory(claim)) this.#callbacks.metHistory(url);
  }

  /**
   * Records that member `id` has moved to a new address, and disconnects any process of that member at the old address.
   * Returns true if the record is durable.
   */
  recordMove(id: bigint, { number, peerUrl }: Incarnation): boolean {
    const { others } = this.#identity.record;
    const known = others[idText(id)];
    assert(!isOutdated({ number, peerUrl }, known), "an outdated incarnation is not recorded");
    const kept = Object.entries(others).filter(([each]) => !this.#callbacks.isRemoved(BigInt(`0x${each}`)));
    if (known === undefined && kept.length >= RECORDS_MAX) return false;
    const moved = { number: Math.max(number, known?.number ?? 0), peerUrl };
    const isDurable = this.#identity.update({ others: { ...Object.fromEntries(kept), [idText(id)]: moved } });
    if (known?.peerUrl === peerUrl) return isDurable;
    this.#connections?.disconnect(id);
    this.#connections?.moved(id);
    return isDurable;
  }

  /** True if this member and the sender of a claim both know their histories, and those differ. */
  isOtherHistory(claim: Claim): boolean {
    return areOtherHistories(historyName(claim), historyName(this.#identity.claim));
  }

  #judgeClaim(id: bigint, claim: Claim): Verdict {
    if (this.isOtherHistory(claim)) return { kind: "otherHistory" };
    if (claim.nonce !== undefined && !this.#callbacks.mayJoinHistory(id, claim.peerUrl)) return UNDECIDED;
    const known = this.#identity.record.others[idText(id)];
    if (isOutdated(claim, known)) return { kind: "duplicate", peerUrl: known!.peerUrl };
    if (claim.number > (known?.number ?? 0) && !this.#callbacks.isRemoved(id)) this.recordMove(id, claim);
    return ADMITTED;
  }

  #talkTo(id: bigint, { process, nonce }: Claim): Counterpart {
    const known = this.#counterparts.get(id);
    if (known?.process === process) {
      known.nonce ??= nonce;
      return known;
    }
    if (known !== undefined) this.#connections?.disconnect(id);
    assert((known?.dialedCount ?? 0) === 0, "no stream of the earlier process is open");
    // A sender can claim any member ID, so the size of this map must be bounded.
    if (this.#counterparts.size >= RECORDS_MAX)
      for (const [each, { dialedCount }] of this.#counterparts) if (dialedCount === 0) this.#counterparts.delete(each);
    const counterpart = { process, nonce, url: "", dialedCount: 0, isAsked: false, duplicates: new Set<string>() };
    this.#counterparts.set(id, counterpart);
    return counterpart;
  }

  /**
   * Checks whether the process known for member `id` is still running, after a second process has claimed that ID. An
   * open stream is no proof, because a stream outlives its process if the machine loses power.
   */
  async #askAgain(id: bigint, known: Counterpart, rival: string): Promise<void> {
    known.isAsked = true;
    const process = await this.#callbacks.processAt(known.url, id);
    known.isAsked = false;
    if (process === null || this.#counterparts.get(id) !== known || known.dialedCount === 0) return;
    if (process !== known.process) this.#connections?.disconnect(id);
    else if (known.duplicates.size < RECORDS_MAX) known.duplicates.add(rival);
  }
}
