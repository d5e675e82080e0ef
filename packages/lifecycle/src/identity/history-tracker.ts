/**
 * Keeps the history of one open member: completes it when the member is ready, says whether clients have used it, and gets one for a member
 * that has none.
 *
 *   a follower ──▶ takes its leader's, because the leader's log has led to its own
 *   a leader ────▶ takes that of a bootstrap, once every other member has said that it has no other. So a cluster that began with etcd or
 *                  an earlier release gets an ID when all its members run this one
 *   an observer ─▶ takes the ID of the member that it follows
 */
import type { Member } from "@quorate/member";
import { idText } from "@quorate/membership";
import { Backoff } from "@quorate/platform";
import { authVersionOf } from "../disaster-recovery/auth-differences.ts";
import { bootstrapHistory, type History, type Use } from "./history.ts";
import type { InquiryOutcome, Profile } from "./identity-protocol.ts";
import type { MemberIdentity } from "./member-identity.ts";
import type { PeerGate } from "./peer-gate.ts";

interface HistoryTrackerOptions {
  readonly identity: MemberIdentity;
  readonly member: () => Member;
  readonly gate: Pick<PeerGate, "urlWithClaimOf">;
  readonly ask: (url: string) => Promise<InquiryOutcome>;
}

const ASK_BACKOFF = new Backoff({ minMs: 250, maxMs: 15_000 });
/** A history with more revisions than this counts as used, whatever has made them. */
const EXPIRIES_MAX = 100_000;

export class HistoryTracker {
  readonly #options: HistoryTrackerOptions;
  #isUsed = false;
  /** Up to here, the history's revisions are expiries of leases. */
  #checkedRevision = 0;
  #failureCount = 0;
  /** Infinity while a question is under way. */
  #dueMs = 0;

  constructor(options: HistoryTrackerOptions) {
    this.#options = options;
  }

  get use(): Use {
    const { history } = this.#options.identity.record;
    if (history === null || history.by === "bootstrap") return "used";
    this.#isUsed ||= this.#hasClientWrites(history);
    if (this.#isUsed) return "used";
    const { appliedIndex, lastEntry } = this.#options.member().consensus;
    return appliedIndex >= lastEntry.index ? "unused" : "undecided";
  }

  /** The history to store when the member is ready. Its applied state shows then whether a forced start has taken effect. */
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

  /** Call now and then while the member is ready. */
  async learn(): Promise<void> {
    const { identity } = this.#options;
    const member = this.#options.member();
    const { clock, log } = member.options;
    if (identity.record.history !== null || clock.monotonicMs() < this.#dueMs) return;
    this.#dueMs = Number.POSITIVE_INFINITY;
    const history = await (member.upstream !== null ? ofSource(member) : this.#ofOthers(member));
    this.#dueMs = clock.monotonicMs() + ASK_BACKOFF.delayMs(++this.#failureCount);
    if (history === null || member.isStopping) return;
    identity.update({ history });
    log.info("this member knows its cluster's history ID now", { "history-id": history.id });
  }

  async #ofOthers({ id, consensus, state }: Member): Promise<History | null> {
    if (!consensus.isLeader) return (await this.#profilesOf([consensus.leader]))?.[0]?.history ?? null;
    const first = bootstrapHistory(state.membership.clusterId);
    const others = state.membership.members().flatMap((each) => (each.id === id ? [] : [each.id]));
    const profiles = await this.#profilesOf(others);
    return profiles?.every(({ history }) => history === null || history.id === first.id) ? first : null;
  }

  /** Null unless all these members answer. Nobody is asked unless all are connected, and run a release that has histories. */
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

  /** Leases expire without any client. A revision whose stamp a compaction has dropped counts as a client's. */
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

/** An observer needs only the ID. */
function ofSource({ upstream }: Member): History | null {
  const id =
    upstream!.connections.find(({ status: standing }) => standing?.id === upstream!.sourceId)?.status?.historyId ?? 0n;
  return id === 0n ? null : { id: idText(id), by: "bootstrap", atMs: 0, formerUrls: [] };
}
