/** A member's part in the move of another one (address-change.ts): it looks for that member at its old URLs, and records its new incarnation. */
import type { Member } from "@quorate/member";
import { idText } from "@quorate/membership";
import { isOutdated } from "../identity/identity-header.ts";
import type { MoveFinding, MoveRequest, Profile, Testimony } from "../identity/identity-protocol.ts";
import type { MemberIdentity } from "../identity/member-identity.ts";
import type { PeerGate } from "../identity/peer-gate.ts";

interface WitnessOptions {
  readonly identity: MemberIdentity;
  readonly member: () => Member;
  readonly gate: Pick<PeerGate, "recordMove" | "urlsOf">;
  /** As IdentityMonitor.processAt. */
  readonly processAt: (url: string, memberId: string) => Promise<string | null>;
}

/** Far more than the members of one cluster. */
const CLAIMED_URLS_MAX = 24;

export class MoveWitness {
  readonly #options: WitnessOptions;
  /** The new URLs of the members that have asked, by their IDs. Members that move at the same time find each other by these. */
  readonly #claimedUrls = new Map<string, string>();

  constructor(options: WitnessOptions) {
    this.#options = options;
  }

  /** Peer URLs at which other members have claimed to be. */
  get newUrls(): string[] {
    const recorded = Object.values(this.#options.identity.record.others).map(({ peerUrl }) => peerUrl);
    return [...new Set([...this.#claimedUrls.values(), ...recorded.slice(-CLAIMED_URLS_MAX)])];
  }

  /** `mover` belongs to this member's cluster and history. */
  async testify(mover: Profile, request: MoveRequest): Promise<Testimony> {
    const { identity, member } = this.#options;
    const members = member()
      .state.membership.members()
      .map(({ id, isLearner, peerUrls }) => ({ id: idText(id), isLearner, peerUrls }));
    if (this.#claimedUrls.size < CLAIMED_URLS_MAX || this.#claimedUrls.has(mover.memberId))
      this.#claimedUrls.set(mover.memberId, mover.claim.peerUrl);
    const finding = await this.#find(mover, request);
    return { finding, number: identity.record.others[mover.memberId]?.number ?? 0, members, newUrls: this.newUrls };
  }

  async #find({ memberId, claim }: Profile, request: MoveRequest): Promise<MoveFinding> {
    const { identity, member, gate, processAt } = this.#options;
    const id = BigInt(`0x${memberId}`);
    const { membership } = member().state;
    if (membership.isRemoved(id)) return { kind: "removed" };
    const known = identity.record.others[memberId];
    if (request.step === "record") {
      if (isOutdated(claim, known)) return { kind: "elsewhere", peerUrl: known!.peerUrl };
      return { kind: gate.recordMove(id, claim) ? "recorded" : "notRecorded" };
    }
    // A directory that has lost its identity file has a number that is too low, and is still the one that has moved.
    if (isOutdated(claim, known) && !request.oldUrls.includes(known!.peerUrl))
      return { kind: "elsewhere", peerUrl: known!.peerUrl };
    // The witness dials only URLs that it knows itself.
    const urls = gate.urlsOf(id, membership.member(id)?.peerUrls ?? []).filter((url) => url !== claim.peerUrl);
    const processes = await Promise.all(urls.map((url) => processAt(url, memberId)));
    const at = processes.findIndex((process) => process !== null && process !== claim.process);
    return at < 0 ? { kind: "absent" } : { kind: "elsewhere", peerUrl: urls[at]! };
  }
}
