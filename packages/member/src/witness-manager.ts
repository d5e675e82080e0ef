/**
 * Connects Consensus to the witness that the applied membership names (decision 0017). On the leader, it also
 * replicates the sequence number of the witness's record, so that every member recognizes a rollback even after a
 * restart, and it removes a witness that the cluster has outgrown.
 */
import type { MembershipChange, Witness } from "@quorate/membership";
import type { WitnessStorage } from "@quorate/raft";
import type { Consensus } from "./consensus/consensus.ts";
import type { PeerNetwork } from "./consensus/peer-network.ts";
import type { MemberOptions } from "./member-options.ts";
import type { Proposals } from "./proposals/proposals.ts";
import type { StateMachine } from "./state-machine/state-machine.ts";

/** Returns the storage at a witness's location. It does not throw: an unusable location fails each operation. */
export type OpenWitness = (witness: Witness) => WitnessStorage;

interface WitnessManagerDeps {
  readonly memberId: bigint;
  readonly network: Pick<PeerNetwork, "activeSinceMs">;
  readonly state: Pick<StateMachine, "membership">;
  readonly consensus: Pick<Consensus, "commitIndex" | "isLeader" | "progress" | "setWitness" | "witnessStatus">;
  readonly proposals: Pick<Proposals, "proposeChange">;
  /** Undefined in a process that cannot use a witness, to which the witness is a voter that is down. */
  readonly openWitness: OpenWitness | undefined;
  readonly witnessRetired: ((witness: Witness) => void) | undefined;
}

type WitnessManagerOptions = Pick<MemberOptions, "electionTicks" | "log">;

/**
 * A witness is removed when an additional voter and all others have kept up for this many election timeouts. The delay
 * keeps the witness during the replacement of a member, which briefly adds a voter.
 */
const RETIRE_AFTER_ELECTIONS = 30;

export class WitnessManager {
  readonly #deps: WitnessManagerDeps;
  readonly #options: WitnessManagerOptions;
  #witnessId: bigint | undefined;
  #ticks = 0;
  #isProposing = false;
  /** The witness whose retirement this member has proposed. */
  #retiring: Witness | null = null;
  /** The number of consecutive checks at which the cluster did not need the witness. */
  #surplusCount = 0;
  #commitAtLastCheck = 0;

  constructor(deps: WitnessManagerDeps, options: WitnessManagerOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Call at the start, and whenever the applied membership has changed. */
  membershipChanged(): void {
    const { state, consensus, openWitness } = this.#deps;
    const { witness, clusterId } = state.membership;
    if (witness?.id === this.#witnessId || openWitness === undefined) return;
    this.#witnessId = witness?.id;
    if (this.#retiring !== null) this.#deps.witnessRetired?.(this.#retiring);
    this.#retiring = null;
    if (witness === null) return consensus.setWitness(null);
    consensus.setWitness({
      clusterId,
      witnessId: witness.id,
      storage: openWitness(witness),
      electionTicks: this.#options.electionTicks,
      log: this.#options.log,
      replicatedSequence: () => state.membership.witness?.sequence ?? 0,
      hasRemoved: (id) => state.membership.isRemoved(id),
      hasStarted: (id) => Boolean(state.membership.member(id)?.name),
    });
  }

  /** Call once per heartbeat interval. */
  tick(): void {
    const { state, consensus } = this.#deps;
    const { witness } = state.membership;
    if (witness === null || ++this.#ticks % this.#options.electionTicks !== 0) return;
    this.#surplusCount = this.#isSurplus(witness) ? this.#surplusCount + 1 : 0;
    this.#commitAtLastCheck = consensus.commitIndex;
    if (!consensus.isLeader || this.#isProposing) return;
    const sequence = consensus.witnessStatus?.sequence ?? 0;
    if (this.#surplusCount >= RETIRE_AFTER_ELECTIONS) {
      this.#retiring = witness;
      this.#propose({ kind: "remove", id: witness.id });
    } else if (sequence > witness.sequence) this.#propose({ kind: "updateWitness", witness: { ...witness, sequence } });
  }

  /** True if this member leads more voters than the witness was added for, and all are connected and keep up. */
  #isSurplus({ voterCount }: Witness): boolean {
    const { memberId, consensus, network } = this.#deps;
    const voters = consensus.progress.filter(({ isLearner }) => !isLearner);
    return (
      voters.length > voterCount &&
      voters.every(
        ({ id, match }) => match >= this.#commitAtLastCheck && (id === memberId || network.activeSinceMs(id) !== null),
      )
    );
  }

  /** A change that fails is proposed again at the next check. */
  #propose(change: MembershipChange): void {
    const ended = (): void => {
      this.#isProposing = false;
    };
    this.#isProposing = true;
    this.#deps.proposals.proposeChange(change, { applied: ended, failed: ended }, null);
  }
}
