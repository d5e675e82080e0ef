/**
 * Detects a split brain: two clusters that both list a member at the same address. For example, a member's machine is
 * reinstalled and bootstraps a new cluster, while the old cluster still lists that machine.
 *
 * Raft requests cannot reveal this if the two clusters have different CAs, because no TLS handshake succeeds. So
 * members exchange a summary, which is a short description of their cluster:
 * 1. A member sends its summary (POST /members/summary) to the address of each disconnected peer, without certificates
 *    if necessary.
 * 2. The process at that address responds with its own summary.
 * 3. If the cluster IDs or the histories' nonces differ, each side records the other cluster. etcd and 1.3.0 send no
 *    nonce, so a leader also records a caller with its own cluster ID that has never been its member.
 *
 * A recovered cluster also sends its summary to each old member that it has failed to fence. The old cluster may not
 * list the recovered member, and then has no other way to learn of the split.
 *
 * Invariants:
 * - summaries are not authenticated, so they lead only to status findings and log lines. This file cannot stop or
 *   change a member;
 * - a summary contains no key, no name and no revision;
 * - the records are limited in number and size, and expire when the other cluster stops sending and responding.
 */
import { type ForeignCluster, splitText } from "@quorate/health";
import type { MemberView } from "@quorate/member";
import { idText, type Member } from "@quorate/membership";
import { assert, type Clock, type Log } from "@quorate/platform";
import { type Lineage, lineageOf } from "../disaster-recovery/lineage.ts";
import { integerIn, isBoolean, isId, matching, optional, parsed, shape } from "../json-shapes.ts";

/**
 * The description that a cluster sends to another cluster. Some or all of the details are missing if that cluster runs etcd.
 */
export interface Summary {
  /**
   * The hexadecimal cluster ID; "" if the peer is known to belong to another cluster, but that cluster's ID is unknown.
   */
  readonly clusterId: string;
  /** The nonce of the cluster's history (nonce-agreement.ts), if the member knows it. */
  readonly nonce?: string;
  readonly memberCount?: number;
  readonly hasWrites?: boolean;
  /** True if disaster recovery created the described cluster to replace the one that receives this description. */
  readonly isSuccessor?: boolean;
  /** True if the responding cluster runs beside the caller, which replaces it and is not a mere copy. */
  readonly isPredecessor?: true;
}

/** With `isSuccessor`, the two IDs are those that the caller's data had before the recovery. */
export interface CallerSummary extends Summary {
  /** The caller's hexadecimal member ID. Absent if a recovered cluster has no record of its former one. */
  readonly memberId?: string | undefined;
  /** The caller's own peer URL. */
  readonly peerUrl: string;
  /** The peer URL to which the sender sent the summary. */
  readonly claimedUrl: string;
}

/** The current state of this member's cluster. */
export interface OwnCluster {
  readonly clusterId: bigint;
  /** 0 if it is unknown. */
  readonly historyNonce: bigint;
  readonly memberId: bigint;
  readonly members: readonly Member[];
  readonly removedIds: readonly bigint[];
  readonly isLeader: boolean;
  readonly revision: number;
  readonly lineage: Pick<Lineage, "replaces" | "successors"> | null;
}

/** An address at which the old cluster may still run, and the IDs that the recovered data had in that cluster. */
export type Unfenced = Pick<CallerSummary, "claimedUrl" | "clusterId" | "memberId">;

export interface SplitDetectorOptions {
  /** Returns the state of this member's cluster; null while the member is stopping, when its database may be closed. */
  readonly own: () => OwnCluster | null;
  /** The peers that have no connection to this member. */
  readonly disconnected: () => readonly Member[];
  readonly unfenced: () => readonly Unfenced[];
  /** Sends the summary to its `claimedUrl`. Resolves with null if no cluster answers there. Never rejects. */
  readonly exchange: (summary: CallerSummary) => Promise<Summary | null>;
  readonly electionTimeoutMs: number;
  readonly clock: Clock;
  readonly log: Log;
}

export const CALLERS_MAX = 8;
/** How often {@link SplitDetector.check} should be called. */
export const CHECK_EVERY_MS = 1000;
/**
 * How long to remember another cluster after it last contacted this member, counted in rounds of the periodic
 * split-brain check. One round lasts {@link CHECK_EVERY_MS} plus up to one election timeout.
 */
const CHECKS_REMEMBERED = 5;
const LOG_EVERY_MS = 60_000;
const MEMBER_COUNT_MAX = 10_000;
const isPlainUrl = matching(/^(https?|unixs?):\/\/[\w.:/[\]-]{1,260}$/);

export class SplitDetector {
  readonly #options: SplitDetectorOptions;
  /** The other clusters that respond at the address of one of this cluster's members, by peer URL. */
  readonly #answering = new Map<string, ForeignCluster>();
  /**
   * The other clusters that have contacted this member as if it were one of their own members, by cluster ID, oldest
   * first.
   */
  readonly #callers = new Map<string, { readonly other: ForeignCluster; readonly atMs: number }>();
  readonly #asking = new Set<string>();
  #loggedMs = Number.NEGATIVE_INFINITY;

  constructor(options: SplitDetectorOptions) {
    this.#options = options;
  }

  /** The foreign clusters currently detected, for the member's status report. */
  get foreignClusters(): ForeignCluster[] {
    const { clock, electionTimeoutMs } = this.#options;
    const sinceMs = clock.monotonicMs() - CHECKS_REMEMBERED * (CHECK_EVERY_MS + electionTimeoutMs);
    const callers = [...this.#callers.values()].filter(({ atMs }) => atMs > sinceMs);
    return [...this.#answering.values(), ...callers.map(({ other }) => other)];
  }

  /**
   * Asks the process at each disconnected peer's address which cluster it belongs to, and sends a summary of this
   * cluster. Resolves when all requests have completed.
   */
  async check(): Promise<void> {
    const peers = this.#options.disconnected();
    const unfenced = this.#options.unfenced();
    if (peers.length + unfenced.length === 0) return this.#answering.clear();
    const own = this.#options.own();
    if (own === null) return;
    // Disaster recovery can add members of the old cluster to this cluster before they have restarted as part of it.
    // Skip such members until they start. The old cluster still responds at their addresses until it is fenced, which
    // is normal and no split brain.
    const awaited = Object.values(own.lineage?.successors ?? {});
    const urls = peers
      .filter(({ id, clientUrls }) => clientUrls.length > 0 || !awaited.includes(idText(id)))
      .flatMap(({ peerUrls }) => peerUrls)
      .concat(unfenced.map(({ claimedUrl }) => claimedUrl));
    for (const url of this.#answering.keys()) if (!urls.includes(url)) this.#answering.delete(url);
    const formerAt = (url: string) => unfenced.find(({ claimedUrl }) => claimedUrl === url);
    await Promise.all(urls.filter((url) => !this.#asking.has(url)).map((url) => this.#ask(url, own, formerAt(url))));
  }

  /**
   * Returns this cluster's summary, as the response to `caller`. Also remembers `caller` if it belongs to another
   * cluster. Returns null while the member is stopping.
   */
  answer(caller: CallerSummary): Summary | null {
    const own = this.#options.own();
    if (own === null) return null;
    const isSuccessor = own.lineage?.replaces.includes(caller.clusterId) === true;
    const other = this.#foreignClusterOf(caller, own);
    if (other !== null) {
      this.#callers.delete(caller.clusterId);
      if (this.#callers.size === CALLERS_MAX) this.#callers.delete(this.#callers.keys().next().value!);
      this.#callers.set(caller.clusterId, { other, atMs: this.#options.clock.monotonicMs() });
      assert(this.#callers.size <= CALLERS_MAX, "callers cannot fill the memory");
      this.#log(other, own);
    }
    return { ...summaryOf(own), isSuccessor, ...(other?.lineage === "successor" && { isPredecessor: true }) };
  }

  /** Treats another request that has this cluster's ID as a summary without details. Ignores malformed arguments. */
  heard(memberId: string, peerUrl: string): void {
    const own = this.#options.own();
    const claimedUrl = own?.members.find(({ id }) => id === own.memberId)?.peerUrls[0];
    if (own !== null && claimedUrl !== undefined && isId(memberId) && isPlainUrl(peerUrl))
      this.answer({ clusterId: idText(own.clusterId), memberId, peerUrl, claimedUrl });
  }

  /** Returns the caller's cluster; null if the call is no sign of a split. */
  #foreignClusterOf({ isSuccessor, memberId, nonce, ...told }: CallerSummary, own: OwnCluster): ForeignCluster | null {
    const other = { ...told, isCaller: true };
    const hasSameId = told.clusterId === idText(own.clusterId);
    const id = memberId === undefined ? null : BigInt(`0x${memberId}`);
    const listed = own.members.find((each) => (id === null ? each.peerUrls.includes(told.peerUrl) : each.id === id));
    if (isSuccessor) {
      const isRelated = hasSameId || own.lineage?.replaces.includes(told.clusterId);
      // The caller is only a copy, such as a test restore, if the member whose data it has still runs here.
      const isCopy = listed !== undefined && !this.#options.disconnected().some((each) => each.id === listed.id);
      return isRelated && !isCopy ? { ...other, lineage: "successor" } : null;
    }
    // A restore may not know which cluster it replaces, and no caller may make a recovered cluster look reinstalled.
    if (!hasSameId) return { ...other, ...(own.lineage && { lineage: "predecessor" }) };
    if (isOtherNonce(nonce, own)) return { ...other, isOtherHistory: true };
    // A removed member calls until it exits, and cannot be recognized if it sends no ID.
    const mayBeRemoved = id === null ? own.removedIds.length > 0 : own.removedIds.includes(id);
    // A follower may not have heard of a new member yet.
    const isUnknown = own.isLeader && listed === undefined && !mayBeRemoved;
    return isUnknown ? { ...other, isUnknownMember: true } : null;
  }

  async #ask(claimedUrl: string, own: OwnCluster, former: Unfenced | undefined): Promise<void> {
    const peerUrl = own.members.find(({ id }) => id === own.memberId)?.peerUrls[0];
    if (peerUrl === undefined) return;
    this.#asking.add(claimedUrl);
    const ids = former === undefined ? { memberId: idText(own.memberId) } : { ...former, isSuccessor: true };
    const answer = await this.#options.exchange({ ...summaryOf(own), ...ids, peerUrl, claimedUrl });
    this.#asking.delete(claimedUrl);
    const hasSameId = answer?.clusterId === idText(own.clusterId);
    const isOtherHistory = former === undefined && hasSameId && isOtherNonce(answer.nonce, own);
    const isSplit = former === undefined ? !hasSameId || isOtherHistory : answer?.isPredecessor;
    if (answer === null || !isSplit) return void this.#answering.delete(claimedUrl);
    const { isSuccessor, isPredecessor: _, nonce: _nonce, ...facts } = answer;
    const told = { ...facts, ...(isOtherHistory && { isOtherHistory }) };
    const place = { peerUrl: claimedUrl, claimedUrl, isCaller: false, ...(former && { isFormer: true as const }) };
    const other: ForeignCluster = { ...told, ...place, ...(isSuccessor === true ? { lineage: "successor" } : {}) };
    this.#answering.set(claimedUrl, other);
    this.#log(other, own);
  }

  /**
   * Logs the split brain here instead of leaving that to the periodic health diagnosis, whose results a member without
   * a quorum does not log.
   */
  #log(other: ForeignCluster, { members, revision }: OwnCluster): void {
    const { clock, log } = this.#options;
    if (clock.monotonicMs() - this.#loggedMs < LOG_EVERY_MS) return;
    this.#loggedMs = clock.monotonicMs();
    log.warn('two clusters claim one address; "quorate cluster status" tells how to end the split', {
      finding: splitText(other, { memberCount: members.length, revision }),
      "remote-peer-cluster-id": other.clusterId,
    });
  }
}

export function ownClusterOf({
  id,
  state,
  consensus,
  isStopping,
  options,
}: Pick<MemberView, "consensus" | "id" | "isStopping" | "options" | "state">): OwnCluster | null {
  if (isStopping) return null;
  const { membership, store } = state;
  const ids = { clusterId: membership.clusterId, memberId: id };
  return {
    ...ids,
    historyNonce: options.identity?.historyNonce ?? 0n,
    members: membership.members(),
    removedIds: membership.removedIds(),
    isLeader: consensus.isLeader,
    revision: store.revision,
    lineage: lineageOf(state),
  };
}

export function disconnectedFrom({ id, state, network }: Pick<MemberView, "id" | "network" | "state">): Member[] {
  return state.membership.members().filter((each) => each.id !== id && network.activeSinceMs(each.id) === null);
}

function summaryOf({ clusterId, historyNonce, members, revision }: OwnCluster): Summary {
  const summary = { clusterId: idText(clusterId), memberCount: members.length, hasWrites: revision > 1 };
  return historyNonce === 0n ? summary : { ...summary, nonce: idText(historyNonce) };
}

function isOtherNonce(nonce: string | undefined, { historyNonce }: OwnCluster): boolean {
  return nonce !== undefined && historyNonce !== 0n && nonce !== idText(historyNonce);
}

/** Parses a {@link Summary} from JSON; null if `text` is malformed. Unknown fields are dropped. */
export function summaryIn(text: string): Summary | null {
  const isSummary = shape({
    clusterId: isId,
    nonce: optional(isId),
    memberCount: integerIn(1, MEMBER_COUNT_MAX),
    hasWrites: isBoolean,
  });
  const summary = parsed<Required<Summary>>(text, isSummary);
  if (summary === null) return null;
  const { clusterId, nonce, memberCount, hasWrites, isSuccessor, isPredecessor } = summary;
  return {
    clusterId,
    ...(nonce && { nonce }),
    memberCount,
    hasWrites,
    isSuccessor: isSuccessor === true,
    ...(isPredecessor === true && { isPredecessor }),
  };
}

/**
 * Parses a {@link CallerSummary}; null if it is malformed. Its URLs appear in suggested commands, so spaces, quotes and
 * control characters are rejected.
 */
export function callerSummaryIn(text: string): CallerSummary | null {
  const summary = summaryIn(text);
  const caller = parsed<CallerSummary>(
    text,
    shape({ peerUrl: isPlainUrl, claimedUrl: isPlainUrl, memberId: optional(isId) }),
  );
  if (summary === null || caller === null) return null;
  const { peerUrl, claimedUrl, memberId } = caller;
  return { ...summary, peerUrl, claimedUrl, ...(memberId && { memberId }) };
}
