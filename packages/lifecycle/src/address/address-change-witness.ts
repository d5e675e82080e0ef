/**
 * Confirms (witnesses) another member's move to a new address; see address-change.ts. This member probes the moving
 * member's old URLs. It then records that member's new incarnation: the new URL, with a counter that grows at each
 * move.
 */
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
  /**
   * Resolves with the ID of the process that responds as member `memberId` at `url`. The ID is random, and changes each
   * time the member is opened. See IdentityMonitor.processAt.
   */
  readonly processAt: (url: string, memberId: string) => Promise<string | null>;
}

/** The maximum number of other members' new peer URLs to remember. This is far more than a cluster has members. */
const CLAIMED_URLS_MAX = 24;

export class MoveWitness {
  readonly #options: WitnessOptions;
  /**
   * The new peer URLs of the members that have sent an address change request, by member ID. Members that move at the
   * same time find each other through these URLs.
   */
  readonly #claimedUrls = new Map<string, string>();

  constructor(options: WitnessOptions) {
    this.#options = options;
  }

  /** The new peer URLs that other members have announced in their address change requests. */
  get newUrls(): string[] {
    const recorded = Object.values(this.#options.identity.record.others).map(({ peerUrl }) => peerUrl);
    return [...new Set([...this.#claimedUrls.values(), ...recorded.slice(-CLAIMED_URLS_MAX)])];
  }

  /**
   * Handles a request to confirm that another member, `mover`, is changing its address. `mover` belongs to the same
   * cluster as this member, and its Raft log has the same origin.
   */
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
    // Each address change increments the moving member's counter. Accept a counter that is too low if the sender is
    // leaving the URL that this member has recorded for it. Such a sender is still the same member, but has lost the
    // file that stores its counter.
    if (isOutdated(claim, known) && !request.oldUrls.includes(known!.peerUrl))
      return { kind: "elsewhere", peerUrl: known!.peerUrl };
    // Probe only URLs that this member already knows for the moving member, never URLs taken from the request.
    const urls = gate.urlsOf(id, membership.member(id)?.peerUrls ?? []).filter((url) => url !== claim.peerUrl);
    const processes = await Promise.all(urls.map((url) => processAt(url, memberId)));
    const at = processes.findIndex((process) => process !== null && process !== claim.process);
    return at < 0 ? { kind: "absent" } : { kind: "elsewhere", peerUrl: urls[at]! };
  }
}
