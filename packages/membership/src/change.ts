/**
 * Membership changes, and their encoding in the Raft log as a raftpb.ConfChange, whose type and context together
 * identify the change.
 *
 *   change          type                     context
 *   add             AddNode, AddLearnerNode  {"id":N,"peerURLs":[..],"isLearner":true,"name":..,"clientURLs":[..]}
 *   promote         AddNode                  {"id":N,"peerURLs":null,"isPromote":true}
 *   updatePeerUrls  UpdateNode               {"id":N,"peerURLs":[..]}
 *   remove          RemoveNode               none
 *   addWitness      AddNode                  see witness.ts
 *   updateWitness   UpdateNode               the same
 *
 * A member proposes the result of {@link encodeChange}. Every applier decodes it with {@link decodeChange}, checks it
 * with `Membership.validate`, and applies it unless it is rejected.
 *
 * This file also has the checks before a proposal: etcd's --strict-reconfig-check, and whether a learner is ready for
 * promotion. They depend on one member's view of the others, so only the member that receives the request runs them.
 * Checks that must be deterministic on all members are in `Membership.validate`.
 *
 * After a change that passes the checks, a quorum of the voters is started and connected, even if a newly
 * added voter never starts.
 */
import { decodeChangeContext, encodeMember, encodePromotion, MalformedMember, type Member } from "./member-json.ts";
import { decodeWitness, encodeWitness, type Witness } from "./witness.ts";

export type MembershipChange =
  /** Adds a voter or a learner. */
  | { readonly kind: "add"; readonly member: Member }
  /** Promotes a learner to a voter. */
  | { readonly kind: "promote"; readonly id: bigint }
  /** Removes a member or the witness. */
  | { readonly kind: "remove"; readonly id: bigint }
  | { readonly kind: "updatePeerUrls"; readonly id: bigint; readonly peerUrls: readonly string[] }
  | { readonly kind: "addWitness"; readonly witness: Witness }
  /** Raises the witness's `sequence`. The other fields keep their values. */
  | { readonly kind: "updateWitness"; readonly witness: Witness };

/** A copy of raftpb's ConfChangeType, because this package must not import the raft package. */
const WireType = { AddNode: 0, RemoveNode: 1, UpdateNode: 2, AddLearnerNode: 3 } as const;

/** The fields of raftpb.ConfChange that this package needs. The full message also has a request ID. */
export interface WireChange {
  readonly type: (typeof WireType)[keyof typeof WireType];
  readonly nodeId: bigint;
  readonly context: Uint8Array;
}

/** Returns the ID of the member or witness that the change affects. */
export function subjectOf(change: MembershipChange): bigint {
  if ("witness" in change) return change.witness.id;
  return change.kind === "add" ? change.member.id : change.id;
}

export function encodeChange(change: MembershipChange): WireChange {
  switch (change.kind) {
    case "add": {
      const type = change.member.isLearner ? WireType.AddLearnerNode : WireType.AddNode;
      return { type, nodeId: change.member.id, context: Buffer.from(encodeMember(change.member)) };
    }
    case "promote":
      return { type: WireType.AddNode, nodeId: change.id, context: Buffer.from(encodePromotion(change.id)) };
    case "remove":
      return { type: WireType.RemoveNode, nodeId: change.id, context: new Uint8Array(0) };
    case "updatePeerUrls": {
      const member = { id: change.id, peerUrls: change.peerUrls, isLearner: false, name: "", clientUrls: [] };
      return { type: WireType.UpdateNode, nodeId: change.id, context: Buffer.from(encodeMember(member)) };
    }
    case "addWitness":
    case "updateWitness": {
      const type = change.kind === "addWitness" ? WireType.AddNode : WireType.UpdateNode;
      return { type, nodeId: change.witness.id, context: Buffer.from(encodeWitness(change.witness)) };
    }
    default:
      return change satisfies never;
  }
}

/**
 * Decodes a ConfChange. Throws {@link MalformedMember} for a change that no member would propose. That is the case if
 * the context is not a member in JSON, if the context and the change have different member IDs, or if they disagree on
 * whether the member is a learner.
 */
export function decodeChange({ type, nodeId, context }: WireChange): MembershipChange {
  if (type === WireType.RemoveNode) return { kind: "remove", id: nodeId };
  const text = Buffer.from(context).toString();
  const witness = decodeWitness(text);
  if (witness !== null) {
    if (witness.id !== nodeId || type === WireType.AddLearnerNode) {
      throw new MalformedMember(`raft and the context disagree about witness ${nodeId.toString(16)}`);
    }
    return { kind: type === WireType.AddNode ? "addWitness" : "updateWitness", witness };
  }
  const { member, isPromote } = decodeChangeContext(text);
  if (member.id !== nodeId) {
    throw new MalformedMember(`change of member ${nodeId.toString(16)} describes member ${member.id.toString(16)}`);
  }
  switch (type) {
    case WireType.UpdateNode:
      return { kind: "updatePeerUrls", id: nodeId, peerUrls: member.peerUrls };
    case WireType.AddNode:
    case WireType.AddLearnerNode:
      if (member.isLearner !== (type === WireType.AddLearnerNode)) {
        throw new MalformedMember(`raft and the context disagree whether member ${nodeId.toString(16)} is a learner`);
      }
      return isPromote ? { kind: "promote", id: nodeId } : { kind: "add", member };
    default:
      return type satisfies never;
  }
}

/** One member's view of another member, or of itself, for the reconfiguration checks. */
export interface MemberConnectivity {
  readonly id: bigint;
  readonly isLearner: boolean;
  /** True if the member has published its name, which it does after it starts. */
  readonly isStarted: boolean;
  readonly isSelf: boolean;
  /**
   * How long the connection to the member has been up without interruption; null if it is down. Ignored for the local
   * member.
   */
  readonly activeMs: number | null;
}

/** The API errors that prevent a membership change from being proposed. */
export type ReconfigRefusal = "NotEnoughStartedMembers" | "UnhealthyCluster";

/**
 * A connection counts as healthy only after it has been up for this long, because a quorum cannot rely on a flapping
 * member.
 */
const HEALTHY_AFTER_MS = 5000;

/** Checks whether a voter or a learner may be added to these members. */
export function checkAdd(members: readonly MemberConnectivity[], isLearner: boolean): ReconfigRefusal | null {
  const voters = votersAmong(members);
  const isFirstOfTwo = voters.length === 1 && startedAmong(voters) === 1;
  if (!isLearner && !isFirstOfTwo && startedAmong(voters) < quorumOf(voters.length + 1)) {
    return "NotEnoughStartedMembers";
  }
  // Skip the connectivity check for a single voter. Otherwise a second voter could never be added, because a quorum of
  // two voters needs both to be connected.
  if (voters.length === 1) return null;
  // Adding a learner does not raise the quorum. A learner can therefore be added, and catch up, while the dead voter
  // that it will replace is still a member. etcd, in contrast, counts the new learner as a voter here.
  const needed = quorumOf(isLearner ? voters.length : voters.length + 1);
  return connectedAmong(voters) < needed ? "UnhealthyCluster" : null;
}

/**
 * Checks whether the member with this ID may be removed. An unknown ID is treated as a voter here, and is rejected
 * later, when the change is applied.
 */
export function checkRemove(members: readonly MemberConnectivity[], id: bigint): ReconfigRefusal | null {
  const target = members.find((each) => each.id === id);
  if (target?.isLearner) return null;
  const voters = votersAmong(members);
  const remaining = voters.filter((each) => each.id !== id);
  if (startedAmong(remaining) < quorumOf(remaining.length)) return "NotEnoughStartedMembers";
  // A member that is down contributes to no quorum, so removing it is safe.
  if (target === undefined || (!target.isSelf && target.activeMs === null)) return null;
  return connectedAmong(voters) - 1 < quorumOf(voters.length - 1) ? "UnhealthyCluster" : null;
}

/** Checks whether a learner among these members may be promoted. The learner counts as started. */
export function checkPromote(members: readonly MemberConnectivity[]): ReconfigRefusal | null {
  const voters = votersAmong(members);
  return startedAmong(voters) + 1 < quorumOf(voters.length + 1) ? "NotEnoughStartedMembers" : null;
}

/** A learner is ready for promotion once it has this fraction of the leader's Raft log. */
const READY_RATIO = 0.9;

export interface PromotionCandidate {
  /**
   * The index up to which the member's Raft log is known to match the leader's; null if Raft does not know the member.
   */
  readonly match: number | null;
  /** The leader's own last index; at least 1. */
  readonly leaderMatch: number;
  readonly isLearner: boolean;
  /** True if the leader is connected to the member. */
  readonly isConnected: boolean;
}

/**
 * Checks, on the leader, whether a learner is ready for promotion. Unlike etcd, it also rejects a learner that has
 * caught up but is disconnected: as a voter that is down, it could cause quorum loss.
 */
export function checkReady(candidate: PromotionCandidate): "MemberNotFound" | "LearnerNotReady" | null {
  const { match, leaderMatch, isLearner, isConnected } = candidate;
  if (match === null) return "MemberNotFound";
  if (match / leaderMatch < READY_RATIO) return "LearnerNotReady";
  // A member that is already a voter passes this check, and its promotion is rejected when the change is applied.
  return isLearner && !isConnected ? "LearnerNotReady" : null;
}

function votersAmong(members: readonly MemberConnectivity[]): MemberConnectivity[] {
  return members.filter((each) => !each.isLearner);
}

function startedAmong(members: readonly MemberConnectivity[]): number {
  return members.filter((each) => each.isStarted).length;
}

function connectedAmong(members: readonly MemberConnectivity[]): number {
  return members.filter((each) => each.isSelf || (each.activeMs !== null && each.activeMs > HEALTHY_AFTER_MS)).length;
}

function quorumOf(count: number): number {
  return Math.floor(count / 2) + 1;
}
