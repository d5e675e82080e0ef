/**
 * The other voters' side of an address change (see address-change.ts). When member A starts at a new address, it asks
 * each other voter B to fence off its old address. This file runs on B, and handles A's two requests:
 * 1. "look": B probes A's old URLs, and reports whether A still runs there.
 * 2. "record": B stores A's new incarnation, which is the new URL plus a counter that grows each time A moves. From
 *    then on, B rejects a copy of A at the old address.
 *
 * If A and B are the only voters beside a witness, that copy needs no B for a quorum. So unless the operator has
 * confirmed the move, B agrees only while it leads with the witness, which proves that the copy does not. B then commits
 * an entry that the copy never gets, and without which the witness does not vote for it (raft/src/witness/record.ts).
 */
import { type Member, Reconfiguration } from "@quorate/member";
import { idText, type Member as ListedMember } from "@quorate/membership";
import { isOutdated } from "../identity/identity-header.ts";
import type { MemberEntry, MoveFinding, MoveRequest, Profile, Testimony } from "../identity/identity-protocol.ts";
import type { MemberIdentity } from "../identity/member-identity.ts";
import type { PeerGate } from "../identity/peer-gate.ts";

interface AddressFenceOptions {
  readonly identity: MemberIdentity;
  readonly member: () => Member;
  readonly gate: Pick<PeerGate, "recordMove" | "urlsOf">;
  /**
   * Probes `url`, and resolves with the ID of the process that runs there as member `memberId`; null if none responds.
   * This ID is not the operating system's: it is random, and changes each time the member is opened. See
   * IdentityMonitor.processAt.
   */
  readonly processAt: (url: string, memberId: string) => Promise<string | null>;
}

/** The maximum number of other members' new peer URLs to remember. This is far more than a cluster has members. */
const CLAIMED_URLS_MAX = 24;

export class AddressFence {
  readonly #options: AddressFenceOptions;
  /**
   * The new peer URLs of the members that have sent an address change request, by member ID. Members that move at the
   * same time find each other through these URLs.
   */
  readonly #claimedUrls = new Map<string, string>();

  constructor(options: AddressFenceOptions) {
    this.#options = options;
  }

  /** The new peer URLs that other members have announced in their address change requests. */
  get newUrls(): string[] {
    const recorded = Object.values(this.#options.identity.record.others).map(({ peerUrl }) => peerUrl);
    return [...new Set([...this.#claimedUrls.values(), ...recorded.slice(-CLAIMED_URLS_MAX)])];
  }

  /**
   * Handles a request from another member, `mover`, which has started at a new address. Depending on the request,
   * checks that `mover` no longer runs at its old address, or records the new one. `mover` is known to have the same
   * cluster ID and history ID (the origin of the Raft log) as this member.
   */
  async testify(mover: Profile, request: MoveRequest): Promise<Testimony> {
    const { identity, member } = this.#options;
    const members = member().state.membership.members().map(entryOf);
    if (this.#claimedUrls.size < CLAIMED_URLS_MAX || this.#claimedUrls.has(mover.memberId))
      this.#claimedUrls.set(mover.memberId, mover.claim.peerUrl);
    const finding = await this.#find(mover, request);
    return { finding, number: identity.record.others[mover.memberId]?.number ?? 0, members, newUrls: this.newUrls };
  }

  async #find({ memberId, claim }: Profile, request: MoveRequest): Promise<MoveFinding> {
    const { identity, member, gate } = this.#options;
    const id = BigInt(`0x${memberId}`);
    const { consensus, options, state } = member();
    const { membership } = state;
    if (membership.isRemoved(id)) return { kind: "removed" };
    const known = identity.record.others[memberId];
    const needsWitness =
      !request.isConfirmed &&
      membership.witness !== null &&
      membership.voters().length === 2 &&
      membership.member(id)?.isLearner === false;
    const mayLeadElsewhere = needsWitness && consensus.witnessStatus?.isEngaged !== true;
    if (request.step === "record") {
      if (isOutdated(claim, known)) return { kind: "elsewhere", peerUrl: known!.peerUrl };
      if (mayLeadElsewhere || !gate.recordMove(id, claim)) return { kind: "notRecorded" };
      if (!needsWitness) return { kind: "recorded" };
      // Entries may still be sent to the old address until it has left the member list, so the first round does not count.
      const isListed = membership.member(id)!.peerUrls.includes(claim.peerUrl);
      const outcome = await proposePeerUrl(member(), id, claim.peerUrl, options.heartbeatMs * options.electionTicks);
      return { kind: isListed && outcome === "applied" ? "recorded" : "notRecorded" };
    }
    // A member counts its address changes, and sends the count with each request. A count that is too low normally
    // means that the sender is a stale copy of a member that has since moved, so reject it. But accept it if the sender
    // is moving away from the very URL that is recorded here for that member. Then the sender is the real member, and
    // has only lost the file that stores its count.
    if (isOutdated(claim, known) && !request.oldUrls.includes(known!.peerUrl))
      return { kind: "elsewhere", peerUrl: known!.peerUrl };
    // Probe only URLs that this member already knows for the moving member, never URLs taken from the request.
    const urls = gate.urlsOf(id, membership.member(id)?.peerUrls ?? []).filter((url) => url !== claim.peerUrl);
    return (
      (await this.findCopy(urls, memberId, claim.process)) ?? { kind: mayLeadElsewhere ? "notRecorded" : "absent" }
    );
  }

  /** Resolves with the first of `urls` at which another process than `own` responds as the member; null if there is none. */
  async findCopy(urls: readonly string[], memberId: string, own: string): Promise<MoveFinding | null> {
    const processes = await Promise.all(urls.map((url) => this.#options.processAt(url, memberId)));
    const at = processes.findIndex((process) => process !== null && process !== own);
    return at < 0 ? null : { kind: "elsewhere", peerUrl: urls[at]! };
  }
}

export function entryOf({ id, isLearner, peerUrls }: ListedMember): MemberEntry {
  return { id: idText(id), isLearner, peerUrls };
}

/**
 * Proposes `peerUrl` as the peer URL of member `id`. Resolves with "lost" if there is no outcome within `limitMs`, as when
 * the leader ignores a follower's proposal because another membership change is in progress.
 */
export function proposePeerUrl(
  member: Member,
  id: bigint,
  peerUrl: string,
  limitMs: number,
): Promise<"applied" | "rejected" | "lost"> {
  return new Promise((resolve) => {
    if (member.isStopping) return resolve("lost");
    const limit = member.options.timers.after(limitMs, () => resolve("lost"));
    new Reconfiguration(member).updatePeerUrls(id, [peerUrl], null, (_members, error) => {
      limit.cancel();
      resolve(error === null ? "applied" : "rejected");
    });
    member.flush();
  });
}
