/**
 * Takes a member to a new address. Its data directory may have moved, or may be a copy whose original still runs or will start again, and
 * nothing on this machine tells which. So the member takes no part in Raft until the other voters have fenced off the old address.
 *
 *   look: this member and the voters ask at the old URL ── the member runs there ─▶ rejected as a duplicate; nothing has changed
 *     └─▶ "claimed": the next incarnation is durable here
 *           └─▶ "recorded": enough voters have it durably (address-change-witness.ts), and reject the old one ─▶ Raft starts
 *                 └─▶ "listed": the member list has the new URL
 *
 * Each step may be repeated after a crash. Members that move at the same time testify for each other while they wait.
 *
 * Invariant: a copy at the old address has no quorum with the voters that have not recorded the move. Only an operator's confirmation
 * lowers that to a quorum that includes the moving member.
 */
import { type Member, Reconfiguration } from "@quorate/member";
import { idText, type Member as ListedMember } from "@quorate/membership";
import { assert, Backoff, sleep } from "@quorate/platform";
import { NO_NODE } from "@quorate/raft";
import { duplicateOf, type IdentityMonitor } from "../identity/identity-monitor.ts";
import type { MemberEntry, MoveFinding, MoveRequest } from "../identity/identity-protocol.ts";
import type { MemberIdentity, MoveStage } from "../identity/member-identity.ts";
import type { Interruption } from "../supervisor/actions.ts";

export interface MoveOptions {
  readonly member: Member;
  readonly identity: MemberIdentity;
  readonly monitor: Pick<IdentityMonitor, "ask" | "processAt" | "witness">;
  /** The members once the whole log is applied. */
  readonly members: readonly ListedMember[];
  /** From --new-addresses. If they have this member's own URL, the operator confirms that its original does not run. */
  readonly newUrls: readonly string[];
  /** Further peer URLs at which members may be. */
  readonly seeds: readonly string[];
  /** The member that the join token of --join admits; null without one. */
  readonly joinsAs: bigint | null;
  /** Whether its certificate is valid at its present address. */
  readonly hasCertificate: boolean;
  /** Is called before the first question, if there is one. From then on the member has to answer those of the others. */
  readonly begins: () => void;
  /** Is called in each round of waiting, with a sentence for people. */
  readonly waiting: (text: string) => void;
  /** True once the member has been interrupted or told to stop. */
  readonly isEnding: () => boolean;
}

/** What the members have said in one round. */
interface WitnessResults {
  /** By the ID of the witness. */
  readonly findings: ReadonlyMap<string, MoveFinding>;
  /** The highest number that a witness has recorded for this member. */
  readonly number: number;
}

/** A witness connects, shakes hands and asks at the old URL before it answers. */
const WITNESS_ROUND_TRIPS = 5;
const QUERY_BACKOFF = new Backoff({ minMs: 100, maxMs: 1000 });
/** Far more than the members of one cluster. */
const LEARNED_URLS_MAX = 64;
/** Nothing listens at this port. A member is listed there for a moment if it swaps addresses with another. */
const PARKING_PORT = 1;

/** The URLs that a member is leaving; none if it stays where it was. `members`: as in {@link MoveOptions}. */
export function oldUrlsOf({ record, peerUrl }: MemberIdentity, members: readonly ListedMember[]): readonly string[] {
  const { incarnation, memberId } = record;
  const listed = members.find(({ id }) => idText(id) === memberId)?.peerUrls ?? [];
  if (incarnation === null) return listed.includes(peerUrl) ? [] : listed;
  if (incarnation.peerUrl === peerUrl && incarnation.stage !== "claimed") return [];
  const old = [...new Set([incarnation.peerUrl, ...listed])].filter((url) => url !== peerUrl);
  // A member that returns to its listed URL in the middle of a move has to be recorded there, too.
  return old.length > 0 ? old : [peerUrl];
}

/** How many voters besides the moving member have to record its move. */
export function witnessCountFor(voterCount: number, isVoter: boolean, isConfirmed: boolean): number {
  const quorum = Math.floor(voterCount / 2) + 1;
  const forQuorum = isVoter ? quorum - 1 : quorum;
  if (isConfirmed || !isVoter) return Math.min(forQuorum, voterCount);
  const count = Math.min(Math.max(forQuorum, voterCount - quorum + 1), voterCount - 1);
  assert(voterCount === 1 || voterCount - count < quorum, "the old copy has no quorum without the witnesses");
  return count;
}

export class Move {
  readonly #options: MoveOptions;
  readonly #learnedUrls = new Set<string>();
  /** The newest member list that is known, and the index of the entry up to which it counts. */
  #members: readonly MemberEntry[];
  #membersIndex: number;

  constructor(options: MoveOptions) {
    this.#options = options;
    this.#members = options.members.map(({ id, isLearner, peerUrls }) => ({ id: idText(id), isLearner, peerUrls }));
    this.#membersIndex = options.member.consensus.lastEntry.index;
  }

  /** Call before the member starts. Resolves with why it must not start; otherwise with null, also if it is ending. */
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
      const { findings, number } = await (step === "look"
        ? this.#probeOldUrls(oldUrls)
        : this.#queryWitnesses({ step }));
      if (isEnding()) break;
      const refusal = this.#rejectionFrom(findings);
      if (refusal !== null) return refusal;
      const lack = this.#missingWitnessesText(findings, step === "look" ? "absent" : "recorded");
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

  /** Call when the member has started. Resolves when the member list has its URL, another member's entry is in the way, or it stops. */
  updateMemberList(): Promise<void> {
    if (this.#options.identity.record.incarnation?.stage !== "recorded") return Promise.resolve();
    return new Promise((settled) => void this.#proposeUntilListed(settled).then(settled));
  }

  /** Why this machine has to become a new member instead, as the end of a sentence; null if the member may move. */
  #obstacle(): string | null {
    const { joinsAs, hasCertificate, member, members } = this.#options;
    const isUsed = (id: bigint): boolean =>
      id === member.id || member.state.membership.isRemoved(id) || members.some((each) => each.id === id);
    if (joinsAs !== null && !isUsed(joinsAs)) return "and --join has a token for a new member";
    return hasCertificate
      ? null
      : "which cannot issue its certificate for the new address: it is a learner, or the log above names the error";
  }

  /** A move that is not durable would be forgotten while the other members reject the old incarnation. */
  #store(number: number, stage: MoveStage): void {
    const { identity } = this.#options;
    const isDurable = identity.update({ incarnation: { number, peerUrl: identity.peerUrl, stage } });
    if (!isDurable && stage === "claimed")
      throw new Error("cannot write this member's new address into its data directory");
  }

  async #probeOldUrls(oldUrls: readonly string[]): Promise<WitnessResults> {
    const { identity, monitor } = this.#options;
    const { memberId } = identity.record;
    const [survey, ...processes] = await Promise.all([
      this.#queryWitnesses({ step: "look", oldUrls }),
      ...oldUrls.map((url) => monitor.processAt(url, memberId)),
    ]);
    const at = processes.findIndex((process) => process !== null && process !== identity.claim.process);
    if (at < 0) return survey;
    const found: MoveFinding = { kind: "elsewhere", peerUrl: oldUrls[at]! };
    return { ...survey, findings: new Map([...survey.findings, [memberId, found]]) };
  }

  async #queryWitnesses(request: MoveRequest): Promise<WitnessResults> {
    const { identity, monitor, newUrls, seeds } = this.#options;
    const { memberId } = identity.record;
    const listed = this.#members.flatMap(({ id, peerUrls }) => (id === memberId ? [] : peerUrls));
    const urls = new Set([...listed, ...newUrls, ...seeds, ...monitor.witness.newUrls, ...this.#learnedUrls]);
    urls.delete(identity.peerUrl);
    const outcomes = await Promise.all([...urls].map((url) => monitor.ask(url, request, WITNESS_ROUND_TRIPS)));
    const findings = new Map<string, MoveFinding>();
    let number = 0;
    for (const outcome of outcomes) {
      // An earlier release admits any copy, whatever this member does.
      if (outcome.kind === "earlierRelease" && outcome.memberId !== null)
        findings.set(outcome.memberId, { kind: request.step === "look" ? "absent" : "recorded" });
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

  #rejectionFrom(findings: WitnessResults["findings"]): Interruption | null {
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

  /** Null if enough voters have the `wanted` finding. */
  #missingWitnessesText(findings: WitnessResults["findings"], wanted: MoveFinding["kind"]): string | null {
    const { identity, newUrls } = this.#options;
    const others = this.#otherVoters();
    const voterCount = this.#members.filter(({ isLearner }) => !isLearner).length;
    const isVoter = voterCount > others.length;
    const missing = others.filter(({ id }) => findings.get(id)?.kind !== wanted);
    const count = others.length - missing.length;
    const lackingCount = witnessCountFor(voterCount, isVoter, newUrls.includes(identity.peerUrl)) - count;
    if (lackingCount <= 0) return null;
    const advice =
      count >= witnessCountFor(voterCount, isVoter, true)
        ? `If they are down, and this machine is no clone, confirm the move: add --new-addresses ${identity.peerUrl.replace(/^https:\/\//, "")}`
        : "If they have new addresses too, start each member with --new-addresses and the new addresses of all";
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
      const outcome = await this.#propose(peerUrl, backoff.delayMs(failureCount));
      if (member.isStopping) return;
      if (outcome === "applied") {
        this.#store(identity.claim.number, "listed");
        return log.info("the member list has this member's new peer URL", { "peer-url": peerUrl });
      }
      if (outcome === "lost") continue;
      const holder = member.state.membership.members().find(({ peerUrls }) => peerUrls.includes(peerUrl));
      if (holder !== undefined && member.network.activeSinceMs(holder.id) !== null) {
        // The holder has moved as well, and may be waiting for this member's old URL.
        if (!isParked)
          isParked =
            (await this.#propose(peerUrl.replace(/\d+$/, `${PARKING_PORT}`), backoff.delayMs(1))) === "applied";
        failureCount = 1;
      } else if (holder !== undefined) {
        const text = `the member list has ${peerUrl} for another member: start that one at its new address, or remove it`;
        log.warn(text, { "member-id": idText(holder.id) });
        blocked();
      }
      await sleep(timers, backoff.delayMs(failureCount));
    }
  }

  /** "lost": there was no outcome within `limitMs`. Raft drops a change of members while another is under way. */
  #propose(peerUrl: string, limitMs: number): Promise<"applied" | "rejected" | "lost"> {
    const { member } = this.#options;
    return new Promise((resolve) => {
      if (member.isStopping) return resolve("lost");
      const limit = member.options.timers.after(limitMs, () => resolve("lost"));
      new Reconfiguration(member).updatePeerUrls(member.id, [peerUrl], null, (_members, error) => {
        limit.cancel();
        resolve(error === null ? "applied" : "rejected");
      });
      member.flush();
    });
  }
}
