/**
 * Decides for each Raft request and each dialed stream whether the other end is the member that it claims to be. The transport asks
 * before any message reaches Raft.
 *
 *   a claim ─┬─ another history ───────────────────────▶ rejected; the two compare their histories (identity-monitor.ts)
 *            ├─ an outdated incarnation ───────────────▶ rejected as a duplicate
 *            ├─ a later incarnation ───────────────────▶ recorded, and admitted in place of the earlier one
 *            └─ another process than the one that answers at the member's peer URL
 *                 └─ held off while that URL is asked again ─┬─ the known process answers ─▶ rejected as a duplicate
 *                                                            └─ another one answers ───────▶ admitted: the member has restarted
 *
 * No verdict rests on a timeout. A process is a duplicate only if another has answered as the same member after it was first heard.
 *
 * Invariant: this member has connections with at most one process of each other member.
 */
import { idText } from "@quorate/membership";
import { assert } from "@quorate/platform";
import { type Claim, decodeClaim, type Incarnation, isOutdated } from "./identity-header.ts";
import type { MemberIdentity } from "./member-identity.ts";

export type Verdict =
  | { readonly kind: "admitted" }
  | { readonly kind: "otherHistory" }
  /** The caller should try again. */
  | { readonly kind: "undecided" }
  /** The member runs at `peerUrl`, or has moved there. */
  | { readonly kind: "duplicate"; readonly peerUrl: string };

/** The transport operations that the peer gate uses. Both may be called reentrantly, from within a call to the gate. */
export interface GatedConnections {
  /** Closes all open streams with this member, and reports each dialed one to {@link PeerGate.streamClosed} before it returns. */
  disconnect(id: bigint): void;
  /** Signals that {@link PeerGate.urlsOf} has changed for member `id`. */
  moved(id: bigint): void;
}

export interface GateCallbacks {
  isRemoved(id: bigint): boolean;
  /** Asks which process answers as the member at `url`; "" for etcd and earlier releases, null if none does. Never rejects. */
  processAt(url: string, id: bigint): Promise<string | null>;
  /** The member at `url` may have another history. */
  metHistory(url: string): void;
  /** Called when a peer has proved that this member is a clone of the member at `peerUrl`. */
  duplicate(peerUrl: string): void;
}

/** The process of another member with which this member communicates. */
interface Counterpart {
  readonly process: string;
  /** The URL at which the process accepted a dial. */
  url: string;
  dialedCount: number;
  isAsked: boolean;
  /** The IDs of other processes that claimed to be this member while this process was still responding. */
  readonly duplicates: Set<string>;
}

/** The limit on tracked peers and clones. Far more than a cluster has members, or a member has clones. */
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

  /** Registers the transport, which calls this once when it is created. */
  attach(connections: GatedConnections): void {
    assert(this.#connections === null, "a gate has one transport");
    this.#connections = connections;
  }

  /** This member's claim, for IDENTITY_HEADER. */
  get header(): string {
    return this.#identity.header;
  }

  /** Returns the URLs at which to dial a member, including a new address that the member list does not have yet. */
  urlsOf(id: bigint, listed: readonly string[]): readonly string[] {
    const moved = this.#identity.record.others[idText(id)]?.peerUrl;
    return moved === undefined || listed.includes(moved) ? listed : [moved, ...listed];
  }

  /**
   * Returns the URL at which a member has accepted a stream with an identity claim; null if no stream is open, or the
   * member is etcd or an earlier release.
   */
  urlWithClaimOf(id: bigint): string | null {
    const known = this.#counterparts.get(id);
    return known !== undefined && known.dialedCount > 0 && known.process !== "" ? known.url : null;
  }

  /** Validates a request from member `id`. `header` may be "". `peerUrl` is the first URL in its X-PeerURLs. */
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

  /** The process at `url` has rejected a dial. `header` is its claim, and `duplicateOf` the URL in DUPLICATE_HEADER or "". */
  dialRejected(url: string, header: string, duplicateOf: string): void {
    if (duplicateOf !== "") return this.#callbacks.duplicate(duplicateOf);
    const { historyId } = decodeClaim(header, url);
    if (historyId !== "" && historyId !== this.#identity.claim.historyId) this.#callbacks.metHistory(url);
  }

  /** Records a member's new address, and disconnects its earlier incarnation. Returns true if the record is durable. */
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

  #judgeClaim(id: bigint, claim: Claim): Verdict {
    const { history, others } = this.#identity.record;
    if (history !== null && claim.historyId !== "" && claim.historyId !== history.id) return { kind: "otherHistory" };
    const known = others[idText(id)];
    if (isOutdated(claim, known)) return { kind: "duplicate", peerUrl: known!.peerUrl };
    if (claim.number > (known?.number ?? 0) && !this.#callbacks.isRemoved(id)) this.recordMove(id, claim);
    return ADMITTED;
  }

  #talkTo(id: bigint, { process }: Claim): Counterpart {
    const known = this.#counterparts.get(id);
    if (known?.process === process) return known;
    if (known !== undefined) this.#connections?.disconnect(id);
    assert((known?.dialedCount ?? 0) === 0, "no stream of the earlier process is open");
    // The sender chooses its ID, so the map must be bounded.
    if (this.#counterparts.size >= RECORDS_MAX)
      for (const [each, { dialedCount }] of this.#counterparts) if (dialedCount === 0) this.#counterparts.delete(each);
    const counterpart = { process, url: "", dialedCount: 0, isAsked: false, duplicates: new Set<string>() };
    this.#counterparts.set(id, counterpart);
    return counterpart;
  }

  /**
   * Checks whether the known process still runs. An open stream does not prove that: it outlives its process if the
   * machine loses power.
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
