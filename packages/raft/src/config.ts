/** The settings of a node, with the limits of each value and etcd's defaults. */
import type { Log, Random } from "@quorate/platform";
import { InvalidConfig } from "./errors.ts";
import { isLocalThread } from "./message.ts";
import type { ReadOnlyOption } from "./read-only.ts";
import type { LogStorage } from "./storage.ts";
import type { Index, NodeId } from "./types.ts";

export interface RaftConfig {
  /** Any id but 0 and the two that stand for local threads (message.ts). */
  readonly id: NodeId;
  /** Ticks without a leader before campaigning, at least; the actual number is random in [this, 2 × this). etcd: 10. */
  readonly electionTicks: number;
  /** Ticks between a leader's heartbeats; less than electionTicks. etcd: 1. */
  readonly heartbeatTicks: number;
  readonly storage: LogStorage;
  /**
   * Entries up to this index were applied before the restart and are not handed out again; 0 for none. At most the stored
   * commit index: if the state machine was stored later than the hard state, the caller raises the latter's commit first.
   */
  readonly applied: Index;
  /** Encoded entry bytes per MsgApp, at least 1; one entry is always allowed. Infinity: no limit. etcd: 1 MiB. */
  readonly maxSizePerMessageBytes: number;
  /** Encoded bytes of committed entries handed out and not yet applied; 0 means as maxSizePerMessageBytes. */
  readonly maxCommittedSizePerReadyBytes: number;
  /** Data bytes a leader has appended and not yet applied, above which it drops proposals; 0: no limit. */
  readonly maxUncommittedSizeBytes: number;
  /** Unanswered MsgApps per follower; at least 1. etcd: 512. */
  readonly maxInflightMessages: number;
  /** Data bytes in unanswered MsgApps per follower; 0: no limit; otherwise at least maxSizePerMessageBytes. */
  readonly maxInflightBytes: number;
  /** A leader that hears from no quorum for electionTicks steps down; followers of a live leader refuse to vote. */
  readonly checkQuorum: boolean;
  /** Before an election, a node asks the others whether it could win, and raises its term only if it could. */
  readonly preVote: boolean;
  /**
   * If several nodes ask for pre-votes at the same time, only one goes on: a pre-candidate that grants a pre-vote to a
   * node with a smaller id gives up until its next timeout. Without this, as in etcd, they may split the votes, and the
   * group has no leader for an election timeout.
   */
  readonly giveWay: boolean;
  /** "lease" requires checkQuorum. */
  readonly readOnly: ReadOnlyOption;
  /** Drop proposals made to a follower instead of passing them to its leader. */
  readonly disableProposalForwarding: boolean;
  /**
   * A follower forwards its own normal entries in a message that carries its leader's term, and a leader of another term
   * refuses it. So once an entry of a later term is applied, forwarded entries that were not applied never will be, and may
   * be proposed again. etcd's members accept such messages, but send their own without a term.
   */
  readonly forwardInTerm: boolean;
  /** The node is in no configuration and never will be, and takes snapshots all the same. Default false. */
  readonly isObserver?: boolean;
  /** A leader appends configuration changes even if they look illegal; the caller must check them when it applies them. */
  readonly disableConfChangeValidation: boolean;
  /** A leader that applies its own removal or demotion steps down. */
  readonly stepDownOnRemoval: boolean;
  /** Storage and application are driven by messages (see raw-node.ts) instead of `advance`. */
  readonly asyncStorageWrites: boolean;
  readonly random: Random;
  /** Receives log lines with etcd's texts, each one string without fields. */
  readonly log: Log;
}

/** Throws InvalidConfig if the values contradict the limits above. */
export function checkRaftConfig(config: RaftConfig): void {
  if (config.id === 0n || isLocalThread(config.id)) throw new InvalidConfig(`id ${config.id} is reserved`);
  if (!(config.heartbeatTicks > 0)) {
    throw new InvalidConfig(`heartbeatTicks is ${config.heartbeatTicks}, must be greater than 0`);
  }
  if (!(config.electionTicks > config.heartbeatTicks)) {
    throw new InvalidConfig(`electionTicks is ${config.electionTicks}, must be greater than heartbeatTicks`);
  }
  if (!(config.maxSizePerMessageBytes > 0)) {
    throw new InvalidConfig(`maxSizePerMessageBytes is ${config.maxSizePerMessageBytes}, must be greater than 0`);
  }
  if (!(config.maxInflightMessages > 0)) {
    throw new InvalidConfig(`maxInflightMessages is ${config.maxInflightMessages}, must be greater than 0`);
  }
  if (config.maxInflightBytes !== 0 && config.maxInflightBytes < config.maxSizePerMessageBytes) {
    throw new InvalidConfig(`maxInflightBytes is ${config.maxInflightBytes}, must be at least maxSizePerMessageBytes`);
  }
  if (config.readOnly === "lease" && !config.checkQuorum) {
    throw new InvalidConfig("readOnly is lease, which requires checkQuorum");
  }
}
