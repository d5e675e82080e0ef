/**
 * Gets the members of a history to agree on its nonce, a random number that no other history has. The history's ID
 * cannot be random: members that bootstrap or restore together need it before they have met.
 *
 *   the leader, if no member has a nonce ──▶ proposes one ──▶ each member stores it when it applies the entry
 *   a member that has missed the entry ────▶ copies the nonce from its leader; a leader, from any member
 *
 * The nonce is stored in `member/identity` and not in the database, because etcd and 1.3.0 skip it, and all members must
 * have the same state. So a member misses the entry if it gets a snapshot instead, or runs one of those meanwhile.
 *
 * Two nonces in one history would split it. So a leader proposes only after it has applied all earlier entries, and every
 * member that has ever started has said that it has none. In a new history, that is when its first term begins.
 */
import type { Member } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { Profile } from "./identity-protocol.ts";
import { type MemberIdentity, randomId } from "./member-identity.ts";
import type { PeerGate } from "./peer-gate.ts";

export interface NonceAgreementOptions {
  readonly identity: MemberIdentity;
  readonly member: () => Member;
  readonly gate: Pick<PeerGate, "claimedNonce">;
  /** Resolves with the profiles of these members; null unless all of them respond. */
  readonly profilesOf: (ids: readonly bigint[]) => Promise<Profile[] | null>;
}

export class NonceAgreement {
  readonly #options: NonceAgreementOptions;
  /** Every proposal of this process has the same nonce, because an earlier one may still commit. */
  #proposal: bigint | null = null;

  constructor(options: NonceAgreementOptions) {
    this.#options = options;
  }

  get isKnown(): boolean {
    return this.#options.identity.record.nonce !== undefined;
  }

  /** Call when the first entry of a term is applied. A new history then gets its nonce ahead of every client's write. */
  termBegan(): void {
    if (this.isKnown) return;

    const member = this.#options.member();
    if (hasAppliedOwnTerm(member) && otherStartedIds(member).length === 0) this.#propose(member.consensus.term);
  }

  /** Call when an entry with a nonce is applied. */
  committed(nonce: bigint): void {
    const { consensus, upstream } = this.#options.member();
    // A new member may be replaying a nonce that its cluster has since lost and replaced. The leader's is current, and
    // an observer takes that of its source.
    if (upstream === null) this.adopt(this.#options.gate.claimedNonce(consensus.leader) ?? idText(nonce));
  }

  /** Copies the nonce from another member, or proposes one. Call on a ready member until {@link isKnown}. */
  async learn(): Promise<void> {
    const { profilesOf } = this.#options;
    const member = this.#options.member();
    const { isLeader, leader, term } = member.consensus;
    const mayPropose = hasAppliedOwnTerm(member);

    const profiles = await profilesOf(isLeader ? otherStartedIds(member) : [leader]);
    if (profiles === null || member.isStopping) return;

    this.adopt(profiles.find(({ claim }) => claim.nonce !== undefined)?.claim.nonce);
    // A member that has gone back to 1.3.0 keeps its nonce, but does not tell it.
    const haveAllTold = profiles.every(({ startedIds }) => startedIds !== undefined);
    if (!this.isKnown && mayPropose && haveAllTold) this.#propose(term);
  }

  /** Stores the nonce, unless one is known. */
  adopt(nonce: string | undefined): void {
    if (nonce !== undefined && !this.isKnown) this.#options.identity.update({ nonce });
  }

  #propose(term: number): void {
    const member = this.#options.member();
    this.#proposal ??= randomId(member.options);
    member.proposeHistoryNonce(this.#proposal, term);
  }
}

/** Returns the IDs of the members that have started in this history. Those have published their client URLs. */
export function startedIdsOf({ state }: Pick<Member, "state">): bigint[] {
  return state.membership.members().flatMap(({ id, clientUrls }) => (clientUrls.length > 0 ? [id] : []));
}

function otherStartedIds(member: Member): bigint[] {
  return startedIdsOf(member).filter((id) => id !== member.id);
}

function hasAppliedOwnTerm({ consensus, state }: Member): boolean {
  return consensus.leadsInRaft && state.backend.appliedTerm === consensus.term;
}
