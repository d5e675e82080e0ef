/**
 * Tracks which history a running member belongs to. A history (history.ts) is one unbroken line of Raft logs, which
 * begins with a bootstrap or a recovery. Each member stores a record of how its history began.
 *
 * This file has three jobs:
 * 1. It completes the stored record when the member is ready.
 * 2. It reports whether clients have written since the history began.
 * 3. It obtains the record and the nonce (nonce-agreement.ts) for a member that lacks them.
 *
 * The source of a missing record depends on the member's role:
 * - A follower copies its leader's record, because its Raft log derives from the leader's.
 * - A leader assumes an ordinary bootstrap, once every other member has reported that it has no different history. So a
 *   cluster that began with etcd or an older Quorate release gets a history ID when all its members run this release.
 * - An observer takes the history ID and the nonce of the member that it replicates from.
 */
import type { Member } from "@quorate/member";
import { idText } from "@quorate/membership";
import { Backoff } from "@quorate/platform";
import { authVersionOf } from "../disaster-recovery/auth-differences.ts";
import { bootstrapHistory, type History, type Use } from "./history.ts";
import type { InquiryOutcome, Profile } from "./identity-protocol.ts";
import type { MemberIdentity } from "./member-identity.ts";
import { NonceAgreement } from "./nonce-agreement.ts";
import type { PeerGate } from "./peer-gate.ts";

interface HistoryTrackerOptions {
  readonly identity: MemberIdentity;
  readonly member: () => Member;
  readonly gate: Pick<PeerGate, "claimedNonce" | "urlWithClaimOf">;
  readonly ask: (url: string) => Promise<InquiryOutcome>;
}

const ASK_BACKOFF = new Backoff({ minMs: 250, maxMs: 15_000 });
/**
 * The maximum number of revisions to inspect when checking whether clients have written since a recovery. With more new
 * revisions than this, clients are assumed to have written, even if all those revisions are lease expiries.
 */
const EXPIRIES_MAX = 100_000;

export class HistoryTracker {
  readonly nonce: NonceAgreement;
  readonly #options: HistoryTrackerOptions;
  #isUsed = false;
  /** All revisions since the recovery, up to this revision, are known to be lease expiries and not client writes. */
  #checkedRevision = 0;
  #failureCount = 0;
  /**
   * The monotonic time at which this member next asks its peers for the record of how the cluster began (history.ts);
   * Infinity while a request is in flight.
   */
  #dueMs = 0;

  constructor(options: HistoryTrackerOptions) {
    this.#options = options;
    this.nonce = new NonceAgreement({ ...options, profilesOf: (ids) => this.#profilesOf(ids) });
  }

  get use(): Use {
    const { history } = this.#options.identity.record;
    if (history === null || history.by === "bootstrap") return "used";
    this.#isUsed ||= this.#hasClientWrites(history);
    if (this.#isUsed) return "used";
    const { appliedIndex, lastEntry } = this.#options.member().consensus;
    return appliedIndex >= lastEntry.index ? "unused" : "undecided";
  }

  /**
   * Returns the record of how this cluster began (by a bootstrap or a recovery), with its starting revision filled in.
   * Call once the member is ready: only then does the applied state show whether --force-new-cluster has taken effect.
   */
  completed(): History | null {
    const { forced, history } = this.#options.identity.record;
    const { auth, membership, store } = this.#options.member().state;
    const isForced = forced?.fork?.removedIds.every((id) => membership.isRemoved(BigInt(`0x${id}`))) === true;
    const begun = isForced ? forced : history;
    if (begun === null || begun.unusedAuthVersion !== undefined) return begun;
    this.#isUsed = false;
    this.#checkedRevision = 0;
    return { unusedAtRevision: store.revision, ...begun, unusedAuthVersion: authVersionOf(auth) };
  }

  /**
   * Obtains the record of how this cluster began (history.ts) and its nonce, if this member lacks them. Call
   * periodically while the member is ready.
   */
  async learn(): Promise<void> {
    const { identity } = this.#options;
    const member = this.#options.member();
    const { clock } = member.options;
    const isComplete = identity.record.history !== null && this.nonce.isKnown;
    if (isComplete || clock.monotonicMs() < this.#dueMs) return;
    if (member.upstream !== null) return this.#copyFromSource(member);

    this.#dueMs = Number.POSITIVE_INFINITY;
    if (identity.record.history === null) this.#adopt(await this.#ofOthers(member));
    if (!this.nonce.isKnown && !member.isStopping) await this.nonce.learn();
    this.#dueMs = clock.monotonicMs() + ASK_BACKOFF.delayMs(++this.#failureCount);
  }

  #adopt(history: History | null): void {
    const { identity } = this.#options;
    const member = this.#options.member();
    if (history === null || identity.record.history !== null || member.isStopping) return;
    identity.update({ history });
    member.options.log.info("this member knows its cluster's history ID now", { "history-id": history.id });
  }

  /** The other fields of an observer's record are placeholders, because it needs only the ID. */
  #copyFromSource({ upstream }: Member): void {
    const source = upstream!.connections.find(({ status }) => status?.id === upstream!.sourceId)?.status;
    if (!source || source.hasDiverged) return;

    const { historyId, historyNonce } = source;
    if (historyId !== 0n) this.#adopt({ id: idText(historyId), by: "bootstrap", atMs: 0, formerUrls: [] });
    if (historyNonce !== 0n) this.nonce.adopt(idText(historyNonce));
  }

  async #ofOthers({ id, consensus, state }: Member): Promise<History | null> {
    if (!consensus.isLeader) return (await this.#profilesOf([consensus.leader]))?.[0]?.history ?? null;
    const first = bootstrapHistory(state.membership.clusterId);
    const others = state.membership.members().flatMap((each) => (each.id === id ? [] : [each.id]));
    const profiles = await this.#profilesOf(others);
    return profiles?.every(({ history }) => history === null || history.id === first.id) ? first : null;
  }

  /**
   * Fetches each of these members' description of itself and its cluster (a Profile); null unless all respond. Sends no
   * request unless all are connected and run a release that supports such requests.
   */
  async #profilesOf(ids: readonly bigint[]): Promise<Profile[] | null> {
    const { ask, gate, identity } = this.#options;
    const urls = ids.flatMap((id) => gate.urlWithClaimOf(id) ?? []);
    if (urls.length < ids.length) return null;
    const profiles = (await Promise.all(urls.map(ask))).flatMap((outcome, at) => {
      const from = outcome.kind === "answered" ? outcome.answer.from : null;
      return from?.memberId === idText(ids[at]!) && from.clusterId === identity.record.clusterId ? [from] : [];
    });
    return profiles.length === ids.length ? profiles : null;
  }

  /**
   * Returns true if clients have written to the cluster since the given recovery or --force-new-cluster start.
   * Revisions from lease expiries do not count. If compaction has removed the record of what caused a revision, that
   * revision counts as a client write.
   */
  #hasClientWrites({ by, unusedAtRevision = 0, unusedAuthVersion }: History): boolean {
    const { auth, backend, membership, store } = this.#options.member().state;
    if (authVersionOf(auth) > (unusedAuthVersion ?? Number.POSITIVE_INFINITY)) return true;
    if (by === "force" && membership.members().length > 1) return true;
    const first = Math.max(unusedAtRevision, this.#checkedRevision) + 1;
    const count = Math.max(0, store.revision + 1 - first);
    if (count > EXPIRIES_MAX) return true;
    const stamps = backend.revisionMetadata.of(Array.from({ length: count }, (_, at) => first + at));
    if (stamps.length < count || stamps.some(({ request }) => request !== "lease-expiry")) return true;
    this.#checkedRevision = first + count - 1;
    return false;
  }
}
