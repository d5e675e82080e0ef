/** The settings of a node, with the limits of each value and etcd's defaults. */
import type { Log, Random } from "@quorate/platform";
import { InvalidConfig } from "./errors.ts";
import { isLocalThread } from "./message.ts";
import type { ReadOnlyOption } from "./read-only.ts";
import type { LogStorage } from "./storage.ts";
import type { Index, NodeId } from "./types.ts";

export interface RaftConfig {
  /** The node ID. Must not be 0 or one of the two IDs reserved for local threads (message.ts). */
  readonly id: NodeId;
  /**
   * The minimum election timeout, in ticks. The actual timeout is random in [electionTicks, 2 × electionTicks). etcd:
   * 10.
   */
  readonly electionTicks: number;
  /** Ticks between a leader's heartbeats; less than electionTicks. etcd: 1. */
  readonly heartbeatTicks: number;
  readonly storage: LogStorage;
  /**
   * The last index applied before the restart, or 0. Entries up to this index are not delivered again. It must not
   * exceed the stored commit index. If the state machine was persisted later than the hard state, the caller must first
   * raise the hard state's commit index.
   */
  readonly applied: Index;
  /**
   * The maximum encoded size of the entries in one MsgApp; at least 1. A single entry is always allowed, whatever its
   * size. Infinity means no limit. etcd: 1 MiB.
   */
  readonly maxSizePerMessageBytes: number;
  /**
   * Like maxSizePerMessageBytes, which is the default, for a probe that is repeated while another is unanswered. Each
   * heartbeat response repeats it, so full probes would flood a follower that is already slow.
   */
  readonly maxSizePerRepeatedProbeBytes?: number;
  /** The limit on committed entries delivered but not yet applied, in encoded bytes. 0 means maxSizePerMessageBytes. */
  readonly maxCommittedSizePerReadyBytes: number;
  /**
   * The limit on data bytes that a leader has appended but not applied. Proposals above it are dropped. 0 means no
   * limit.
   */
  readonly maxUncommittedSizeBytes: number;
  /** The limit on unacknowledged MsgApps per follower; at least 1. etcd: 512. */
  readonly maxInflightMessages: number;
  /**
   * The limit on data bytes in unacknowledged MsgApps per follower: 0 for no limit, otherwise at least
   * maxSizePerMessageBytes.
   */
  readonly maxInflightBytes: number;
  /**
   * If true, a leader steps down after electionTicks without contact with a quorum, and followers of a live leader
   * ignore vote requests.
   */
  readonly checkQuorum: boolean;
  /** If true, a node runs a pre-vote before each election, and increments its term only if it could win. */
  readonly preVote: boolean;
  /**
   * If true, ties between concurrent pre-candidates are broken by node ID. When a pre-candidate grants a pre-vote to a
   * node with a smaller ID, it withdraws until its next timeout. If false, as in etcd, the pre-candidates may split the
   * vote and leave the group without a leader for an election timeout.
   */
  readonly giveWay: boolean;
  /** How linearizable reads are confirmed. "lease" requires checkQuorum. */
  readonly readOnly: ReadOnlyOption;
  /** If true, a follower drops proposals instead of forwarding them to the leader. */
  readonly disableProposalForwarding: boolean;
  /**
   * If true, a follower tags the normal proposals that it forwards with its current term, and a leader of any other
   * term rejects them. This makes retries safe: once the follower has applied an entry of a later term, a forwarded
   * proposal that is still unapplied can never be committed. etcd members accept such tagged messages, but forward
   * their own proposals without a term.
   */
  readonly forwardInTerm: boolean;
  /**
   * True for an observer, a node outside the Raft membership. It accepts snapshots even though their configuration does
   * not list it. Default false.
   */
  readonly isObserver?: boolean;
  /**
   * If true, a leader appends configuration changes even if they appear illegal. The caller must then validate each
   * change when applying it.
   */
  readonly disableConfChangeValidation: boolean;
  /** If true, a leader steps down when it applies its own removal or demotion. */
  readonly stepDownOnRemoval: boolean;
  /** If true, storage writes and applies are driven by messages (see raw-node.ts) instead of `advance`. */
  readonly asyncStorageWrites: boolean;
  readonly random: Random;
  /** The logger. It receives etcd's log messages, each as a single string without structured fields. */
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
