/**
 * Moves a member to a new address.
 *
 * Suppose member A starts at a new address. A cannot tell whether its data directory was moved there or copied. If it
 * was copied, a second A may still run at the old address, or start there again. So A takes no part in Raft until
 * enough of the other voters reject the old address. To tell the two apart, each move gives A a new
 * "incarnation": its new URL, plus a counter that grows at each move.
 *
 * Steps, with their names in the code:
 * 1. "look": A and the other voters probe the old URL. If a second A responds, the move is rejected and nothing changes.
 * 2. "claimed": A durably stores its new incarnation.
 * 3. "recorded": enough voters durably store it (address-fence.ts), and reject the old one. A starts Raft.
 * 4. "listed": the member list has A's new URL.
 *
 * Each step may be repeated after a crash. Members that move at the same time record each other's moves while
 * they wait.
 *
 * Invariant: the voters that have not recorded the move are too few to form a quorum with a second A at the old
 * address. The one exception is a move that the operator has confirmed with --new-addresses. Then it is enough that A
 * and the voters that have recorded the move form a quorum.
 *
 * A witness (decision 0017) records no move, and a second A would have a quorum with it if there are only two voting
 * members. The other member therefore leaves that A behind in the witness's record (address-fence.ts). Nothing fences
 * off the old address of a sole member.
 */
import type { Member } from "@quorate/member";
import { idText, type Member as ListedMember, parseUrl } from "@quorate/membership";
import { assert, Backoff, sleep } from "@quorate/platform";
import { NO_NODE } from "@quorate/raft";
import { duplicateOf, type IdentityMonitor } from "../identity/identity-monitor.ts";
import type { MemberEntry, MoveFinding, MoveStep } from "../identity/identity-protocol.ts";
import type { MemberIdentity, MoveStage } from "../identity/member-identity.ts";
import type { Interruption } from "../supervisor/actions.ts";
import { entryOf, proposePeerUrl } from "./address-fence.ts";

export interface MoveOptions {
  readonly member: Member;
  readonly identity: MemberIdentity;
  readonly monitor: Pick<IdentityMonitor, "ask" | "fence">;
  /** The member list after the whole Raft log has been applied. */
  readonly members: readonly ListedMember[];
  /**
   * The URLs in --new-addresses. If the operator has included this member's new URL, that confirms that the member no
   * longer runs at its old address.
   */
  readonly newUrls: readonly string[];
  /** Additional peer URLs at which other members may be listening. */
  readonly seeds: readonly string[];
  /** The member ID in the join token of --join; null without a token, or if this data directory has used it. */
  readonly joinsAs: bigint | null;
  /** True if the member's certificate is valid for its current address. */
  readonly hasCertificate: boolean;
  /**
   * Called before this member sends its first request to a peer; not called if it sends none. From then on the member
   * must respond to its peers' requests.
   */
  readonly begins: () => void;
  /** Called each time the address change has to wait and retry, with a human-readable reason. */
  readonly waiting: (text: string) => void;
  /** Returns true once the member has been interrupted or asked to stop. */
  readonly isEnding: () => boolean;
}

/** The responses of the other voters to one round of address change requests. */
interface FenceResults {
  /** What each other voter has reported about the address change, by the voter's member ID. */
  readonly findings: ReadonlyMap<string, MoveFinding>;
  /** The highest incarnation number (address change counter) that any responding voter has recorded for this member. */
  readonly number: number;
}

/**
 * The round trips to allow for a voter's response to an address change request. Before responding, the voter connects
 * to the old URL, completes a handshake and sends a request there.
 */
const FENCE_ROUND_TRIPS = 5;
const QUERY_BACKOFF = new Backoff({ minMs: 100, maxMs: 1000 });
/**
 * The maximum number of peer URLs to learn from other voters' responses. This is far more than a cluster has members.
 */
const LEARNED_URLS_MAX = 64;
/** An unused port. A member is briefly listed with this port while it swaps addresses with another member. */
const PARKING_PORT = 1;

/**
 * Returns the old peer URLs that a member is moving away from; empty if its address is unchanged. `members` is the
 * member list after the whole Raft log has been applied.
 */
export function oldUrlsOf({ record, peerUrl }: MemberIdentity, members: readonly ListedMember[]): readonly string[] {
  const { incarnation, memberId } = record;
  const listed = members.find(({ id }) => idText(id) === memberId)?.peerUrls ?? [];
  if (incarnation === null) return listed.includes(peerUrl) ? [] : listed;
  if (incarnation.peerUrl === peerUrl && incarnation.stage !== "claimed") return [];
  const old = [...new Set([incarnation.peerUrl, ...listed])].filter((url) => url !== peerUrl);
  // `old` is empty if the member began to move from URL X to Y, and is back at X while the member list still has X. The
  // voters must record the return to X as a move too. An empty result would mean "not moved", so return X.
  return old.length > 0 ? old : [peerUrl];
}

/** Returns how many voters, besides the moving member, must record its address change. */
export function fenceCountFor(voterCount: number, isVoter: boolean, isConfirmed: boolean, hasWitness = false): number {
  const quorum = Math.floor(voterCount / 2) + 1;
  const forQuorum = isVoter ? quorum - 1 : quorum;
  if (isConfirmed || !isVoter) return Math.min(forQuorum, voterCount);
  const membersInQuorum = hasWitness ? Math.ceil(voterCount / 2) : quorum;
  const count = Math.min(Math.max(forQuorum, voterCount - membersInQuorum + 1), voterCount - 1);
  assert(
    membersInQuorum === 1 || voterCount - count < membersInQuorum,
    "the old copy has no quorum without the voters that fence it",
  );
  return count;
}

export class Move {
  readonly #options: MoveOptions;
  readonly #learnedUrls = new Set<string>();
  /** The newest known member list, and the Raft index as of which that list is current. */
  #members: readonly MemberEntry[];
  #membersIndex: number;

  constructor(options: MoveOptions) {
    this.#options = options;
    this.#members = options.members.map(entryOf);
    this.#membersIndex = options.member.consensus.lastEntry.index;
  }

  /**
   * If this member has a new address, asks the other voters to reject its old address, where a second copy of the
   * member might run. Call before the member starts. Resolves with the reason why the member must not start, or with
   * null if the member may start or is stopping.
   */
  async fenceOldAddress(): Promise<Interruption | null> {
    const { member, identity, members, isEnding, waiting } = this.#options;
    const { log, timers } = member.options;
    const oldUrls = oldUrlsOf(identity, members);
    if (oldUrls.length === 0) return null;
    const obstacle = this.#obstacle();
    if (obstacle !== null)
      return {
        kind: "duplicate",
        text: `this data directory is that of member ${idText(member.id)} at ${oldUrls[0]}, ${obstacle}`,
      };
    log.info("this member has a new address, and checks that it no longer runs at the old one", {
      from: oldUrls,
      to: identity.peerUrl,
    });
    this.#options.begins();
    const isClaimed = (): boolean =>
      identity.record.incarnation?.peerUrl === identity.peerUrl && identity.record.incarnation.stage === "claimed";
    for (let roundCount = 1; !isEnding(); roundCount++) {
      const step = isClaimed() ? "record" : "look";
      const { findings, number } = await (step === "look" ? this.#probeOldUrls(oldUrls) : this.#queryVoters({ step }));
      if (isEnding()) break;
      const refusal = this.#rejectionFrom(findings);
      if (refusal !== null) return refusal;
      const lack = this.#missingVotersText(findings, step === "look" ? "absent" : "recorded");
      const own = identity.record.incarnation?.number ?? 0;
      if (lack !== null) {
        waiting(lack);
        await sleep(timers, QUERY_BACKOFF.delayMs(roundCount));
      } else if (step === "look") this.#store(Math.max(own, number) + 1, "claimed");
      else {
        this.#store(own, "recorded");
        break;
      }
    }
    return null;
  }

  /**
   * Proposes this member's new peer URL through Raft. Call after the member has started. Resolves once the member list
   * has the new URL for this member, or this member stops. Also resolves if the update is blocked because the list has
   * that URL for another member, which is not connected.
   */
  updateMemberList(): Promise<void> {
    if (this.#options.identity.record.incarnation?.stage !== "recorded") return Promise.resolve();
    return new Promise((settled) => void this.#proposeUntilListed(settled).then(settled));
  }

  /**
   * Returns the reason why this member is not allowed to change its address; null if there is no such reason. If there
   * is a reason, the machine must join as a new member instead. The text is worded to complete an error message.
   */
  #obstacle(): string | null {
    const { joinsAs, hasCertificate, identity, member, members } = this.#options;
    const isUsed = (id: bigint): boolean =>
      id === member.id || member.state.membership.isRemoved(id) || members.some((each) => each.id === id);
    if (joinsAs !== null && !isUsed(joinsAs))
      return `and --join has a token for a new member (to move the member here instead, replace --join with --address ${parseUrl(identity.peerUrl).host})`;
    return hasCertificate
      ? null
      : "which cannot issue its certificate for the new address: it is a learner, or the log above names the error";
  }

  /**
   * Persists this member's new URL, and the count of its address changes (`number`). The other members are about to
   * reject the old address, so this member must still know of the move after a crash.
   */
  #store(number: number, stage: MoveStage): void {
    const { identity } = this.#options;
    const isDurable = identity.update({ incarnation: { number, peerUrl: identity.peerUrl, stage } });
    if (!isDurable && stage === "claimed")
      throw new Error("cannot write this member's new address into its data directory");
  }

  async #probeOldUrls(oldUrls: readonly string[]): Promise<FenceResults> {
    const { identity, monitor } = this.#options;
    const { memberId } = identity.record;
    const [survey, copy] = await Promise.all([
      this.#queryVoters({ step: "look", oldUrls }),
      monitor.fence.findCopy(oldUrls, memberId, identity.claim.process),
    ]);
    return copy === null ? survey : { ...survey, findings: new Map([...survey.findings, [memberId, copy]]) };
  }

  async #queryVoters(step: MoveStep): Promise<FenceResults> {
    const { identity, monitor, newUrls, seeds } = this.#options;
    const request = { ...step, isConfirmed: newUrls.includes(identity.peerUrl) };
    const { memberId } = identity.record;
    const listed = this.#members.flatMap(({ id, peerUrls }) => (id === memberId ? [] : peerUrls));
    const urls = new Set([...listed, ...newUrls, ...seeds, ...monitor.fence.newUrls, ...this.#learnedUrls]);
    urls.delete(identity.peerUrl);
    const outcomes = await Promise.all([...urls].map((url) => monitor.ask(url, request, FENCE_ROUND_TRIPS)));
    const findings = new Map<string, MoveFinding>();
    let number = 0;
    for (const outcome of outcomes) {
      if (outcome.kind !== "answered" || outcome.answer.testimony === undefined) continue;
      const { from, testimony } = outcome.answer;
      if (findings.get(from.memberId)?.kind !== "elsewhere") findings.set(from.memberId, testimony.finding);
      number = Math.max(number, testimony.number);
      for (const url of testimony.newUrls) if (this.#learnedUrls.size < LEARNED_URLS_MAX) this.#learnedUrls.add(url);
      if (from.position.appliedIndex <= this.#membersIndex) continue;
      this.#members = testimony.members;
      this.#membersIndex = from.position.appliedIndex;
    }
    return { findings, number };
  }

  #rejectionFrom(findings: FenceResults["findings"]): Interruption | null {
    const { member } = this.#options;
    for (const finding of findings.values())
      if (finding.kind === "elsewhere") return duplicateOf(member.id, finding.peerUrl);
    const others = this.#otherVoters();
    const removers = others.filter(({ id }) => findings.get(id)?.kind === "removed");
    return removers.length > others.length / 2 ? { kind: "removed" } : null;
  }

  #otherVoters(): MemberEntry[] {
    return this.#members.filter(({ id, isLearner }) => !isLearner && id !== this.#options.identity.record.memberId);
  }

  /**
   * Returns a message that says which voters must still confirm this member's address change; null if enough voters
   * have responded with the `wanted` result.
   */
  #missingVotersText(findings: FenceResults["findings"], wanted: MoveFinding["kind"]): string | null {
    const { identity, member, newUrls } = this.#options;
    const others = this.#otherVoters();
    const voterCount = this.#members.filter(({ isLearner }) => !isLearner).length;
    const isVoter = voterCount > others.length;
    const missing = others.filter(({ id }) => findings.get(id)?.kind !== wanted);
    const count = others.length - missing.length;
    const hasWitness = member.state.membership.witness !== null;
    const lackingCount = fenceCountFor(voterCount, isVoter, newUrls.includes(identity.peerUrl), hasWitness) - count;
    if (lackingCount <= 0) return null;
    const isHeldByWitness = hasWitness && others.length === 1 && findings.has(others[0]!.id);
    const advice =
      isHeldByWitness || count >= fenceCountFor(voterCount, isVoter, true)
        ? `If they ${isHeldByWitness ? "cannot take over with the witness" : "are down"}, and this machine is no clone, confirm the move: add --new-addresses ${identity.peerUrl.replace(/^https:\/\//, "")}`
        : "Start them; if they have new addresses too, start each member with --new-addresses and the new addresses of all; " +
          'if they are permanently lost, stop this member, run "quorate cluster rescue" here, and start it again';
    const urls = missing.map(({ peerUrls }) => peerUrls[0]).join(", ");
    return `this member has a new address, and waits for ${lackingCount} more of the voters at ${urls} to fence off the old one. ${advice}`;
  }

  async #proposeUntilListed(blocked: () => void): Promise<void> {
    const { member, identity } = this.#options;
    const { log, timers, heartbeatMs, electionTicks } = member.options;
    const { peerUrl } = identity;
    const backoff = new Backoff({ minMs: heartbeatMs * electionTicks, maxMs: 16 * heartbeatMs * electionTicks });
    let isParked = false;
    for (let failureCount = 1; !member.isStopping; failureCount++) {
      while (member.consensus.leader === NO_NODE && !member.isStopping) await sleep(timers, heartbeatMs);
      const outcome = await proposePeerUrl(member, member.id, peerUrl, backoff.delayMs(failureCount));
      if (member.isStopping) return;
      if (outcome === "applied") {
        this.#store(identity.claim.number, "listed");
        return log.info("the member list has this member's new peer URL", { "peer-url": peerUrl });
      }
      if (outcome === "lost") continue;
      const holder = member.state.membership.members().find(({ peerUrls }) => peerUrls.includes(peerUrl));
      if (holder !== undefined && member.network.activeSinceMs(holder.id) !== null) {
        // The member list has this member's new URL for another member, `holder`, which is running. The two may be
        // swapping addresses, each waiting for the other to release its old URL. To break that deadlock, release this
        // member's old URL by temporarily listing this member at an unused port.
        const parkingUrl = peerUrl.replace(/\d+$/, `${PARKING_PORT}`);
        if (!isParked)
          isParked = (await proposePeerUrl(member, member.id, parkingUrl, backoff.delayMs(1))) === "applied";
        failureCount = 1;
      } else if (holder !== undefined) {
        const text = `the member list has ${peerUrl} for another member: start that one at its new address, or remove it`;
        log.warn(text, { "member-id": idText(holder.id) });
        blocked();
      }
      await sleep(timers, backoff.delayMs(failureCount));
    }
  }
}
