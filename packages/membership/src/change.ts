/**
 * Changes of the cluster's membership, and their form in the log: raftpb's ConfChange, whose type and context together tell
 * which change it is.
 *
 *   change          type                     context
 *   add             AddNode, AddLearnerNode  {"id":N,"peerURLs":[..],"isLearner":true,"name":..,"clientURLs":[..]}
 *   promote         AddNode                  {"id":N,"peerURLs":null,"isPromote":true}
 *   updatePeerUrls  UpdateNode               {"id":N,"peerURLs":[..]}
 *   remove          RemoveNode               none
 *
 * A member proposes what {@link encodeChange} returns. Every applier decodes it with {@link decodeChange}, checks it with
 * `Membership.validate`, and applies it if it was not refused.
 *
 * Before that it asks whether the change may be proposed: etcd's --strict-reconfig-check, and the rule by which a learner is
 * ready to vote. These rules depend on what one member sees of the others, so only the member that gets the request checks
 * them. What every member must decide alike is checked by `Membership.validate` when the change is applied.
 *
 * Invariant: after a change that passes, a majority of the voters is started and connected, even if a voter that is being
 * added does not start.
 */
import { decodeChangeContext, encodeMember, encodePromotion, MalformedMember, type Member } from "./member-json.ts";

export type MembershipChange =
  /** A voter, or a learner. */
  | { readonly kind: "add"; readonly member: Member }
  /** A learner becomes a voter. */
  | { readonly kind: "promote"; readonly id: bigint }
  | { readonly kind: "remove"; readonly id: bigint }
  | { readonly kind: "updatePeerUrls"; readonly id: bigint; readonly peerUrls: readonly string[] };

/** raftpb's ConfChangeType, once more, because this package may not import raft. */
const WireType = { AddNode: 0, RemoveNode: 1, UpdateNode: 2, AddLearnerNode: 3 } as const;

/** The part of raftpb's ConfChange that matters here. Raft's own ConfChange has these fields and a request id. */
export interface WireChange {
  readonly type: (typeof WireType)[keyof typeof WireType];
  readonly nodeId: bigint;
  readonly context: Uint8Array;
}

/** The id of the member that changes. */
export function subjectOf(change: MembershipChange): bigint {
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
    default:
      return change satisfies never;
  }
}

/**
 * Throws {@link MalformedMember} for a change that no member proposes and none could apply: its context is not a member as
 * JSON, has another id than the change, or disagrees with its type about whether the member is a learner.
 */
export function decodeChange({ type, nodeId, context }: WireChange): MembershipChange {
  if (type === WireType.RemoveNode) return { kind: "remove", id: nodeId };
  const { member, isPromote } = decodeChangeContext(Buffer.from(context).toString());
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

/** What one member knows of another, or of itself. */
export interface MemberConnectivity {
  readonly id: bigint;
  readonly isLearner: boolean;
  /** Whether the member has published its name, which it does after its start. */
  readonly isStarted: boolean;
  readonly isSelf: boolean;
  /** For how long the connection with it has not been interrupted; null if there is none. Ignored for the member itself. */
  readonly activeMs: number | null;
}

/** Why a change may not be proposed: kinds of the API's table of errors. */
export type ReconfigRefusal = "NotEnoughStartedMembers" | "UnhealthyCluster";

/** Only connections that have lasted longer than this count, because a quorum can't rely on a member that comes and goes. */
const HEALTHY_AFTER_MS = 5000;

/** Checks whether a voter or a learner may be added to these members. */
export function checkAdd(members: readonly MemberConnectivity[], isLearner: boolean): ReconfigRefusal | null {
  const voters = votersAmong(members);
  const isFirstOfTwo = voters.length === 1 && startedAmong(voters) === 1;
  if (!isLearner && !isFirstOfTwo && startedAmong(voters) < quorumOf(voters.length + 1)) {
    return "NotEnoughStartedMembers";
  }
  // Otherwise a single voter could never get a second one: the quorum of two voters is both.
  if (voters.length === 1) return null;
  // A learner costs no quorum, so it may catch up beside the dead voter whose place it is to take. etcd counts it as a voter.
  const needed = quorumOf(isLearner ? voters.length : voters.length + 1);
  return connectedAmong(voters) < needed ? "UnhealthyCluster" : null;
}

/** Checks whether this member may be removed. An unknown id is treated as a voter's, and refused when the change is applied. */
export function checkRemove(members: readonly MemberConnectivity[], id: bigint): ReconfigRefusal | null {
  const target = members.find((each) => each.id === id);
  if (target?.isLearner) return null;
  const voters = votersAmong(members);
  const remaining = voters.filter((each) => each.id !== id);
  if (startedAmong(remaining) < quorumOf(remaining.length)) return "NotEnoughStartedMembers";
  // A member that is down is not part of any quorum, so removing it loses nothing.
  if (target === undefined || (!target.isSelf && target.activeMs === null)) return null;
  return connectedAmong(voters) - 1 < quorumOf(voters.length - 1) ? "UnhealthyCluster" : null;
}

/** Checks whether one of these members, a learner, may become a voter. It counts as started. */
export function checkPromote(members: readonly MemberConnectivity[]): ReconfigRefusal | null {
  const voters = votersAmong(members);
  return startedAmong(voters) + 1 < quorumOf(voters.length + 1) ? "NotEnoughStartedMembers" : null;
}

/** A learner is ready once it has this part of the leader's log. */
const READY_RATIO = 0.9;

export interface PromotionCandidate {
  /** Up to which index the member's log is known to match the leader's; null if raft knows no such member. */
  readonly match: number | null;
  /** The leader's own last index; at least 1. */
  readonly leaderMatch: number;
  readonly isLearner: boolean;
  /** Whether the leader has a connection with the member. */
  readonly isConnected: boolean;
}

/**
 * Checks, on the leader, whether a learner is ready to vote. Unlike etcd, it also refuses a learner that has caught up but is
 * not connected any more: as a voter that is down, it could cost the cluster its quorum.
 */
export function checkReady(candidate: PromotionCandidate): "MemberNotFound" | "LearnerNotReady" | null {
  const { match, leaderMatch, isLearner, isConnected } = candidate;
  if (match === null) return "MemberNotFound";
  if (match / leaderMatch < READY_RATIO) return "LearnerNotReady";
  // A voter passes here, and is refused when the change is applied.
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
