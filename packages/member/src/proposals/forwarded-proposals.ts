/**
 * Validates the proposals that followers forward to the leader, before they enter the Raft log. A committed entry that
 * cannot be decoded would crash every member, again at every restart, so it must be rejected here.
 */

import { DEPTH_IN_ENTRY, DeleteRangeView, decodeTxnRequest, PutView, RaftOp, RaftRequestView } from "@quorate/api";
import {
  AlarmRequest,
  ClusterMemberAttrSetRequest,
  ClusterVersionSetRequest,
  CompactionRequest,
  DowngradeInfoSetRequest,
  LeaseCheckpointRequest,
  LeaseGrantRequest,
  LeaseRevokeRequest,
} from "@quorate/api/messages";
import { decodeChange, MalformedMember, parseVersion } from "@quorate/membership";
import { type OpVisitor, walkOps } from "@quorate/mvcc";
import { MalformedMessage as MalformedWire } from "@quorate/protobuf";
import { decodeConfChange, EntryType, MalformedMessage, type Message, MessageType } from "@quorate/raft";
import { ENTRY_BYTES } from "../consensus/peer-network.ts";
import { AUTH_REQUEST_TYPES } from "../state-machine/auth-applier.ts";

const request = new RaftRequestView();
const put = new PutView();
const deleteRange = new DeleteRangeView();
const PUTS_HAVE_KEYS: OpVisitor = { put: ({ key }) => key.length > 0 };
const NO_KEY = "a put without a key";

/**
 * Throws MalformedMessage if the message forwards an entry that members could not apply. Called for every message from
 * a peer.
 */
export function checkForwarded(message: Message): void {
  if (message.type !== MessageType.Prop) return;
  for (const { type, data } of message.entries) {
    // Check only the hard size limit, which is the same on all members. The configured request limit may differ between
    // members, and the member that received the request has already checked its own.
    if (data.length > ENTRY_BYTES) throw new MalformedMessage("an entry that is too large to be sent to other members");
    if (type === EntryType.ConfChange) checkChange(data);
    else if (type === EntryType.Normal) checkOperation(data);
    else throw new MalformedMessage("only changes of one member at a time are proposed");
  }
}

function checkChange(data: Uint8Array): void {
  const change = decodeConfChange(data);
  if (change.nodeId === 0n) throw new MalformedMessage("a change of the configuration names no member");
  try {
    decodeChange(change);
  } catch (cause) {
    if (!(cause instanceof MalformedMember)) throw cause;
    throw new MalformedMessage("a configuration change that no member could apply", { cause });
  }
}

function checkOperation(data: Uint8Array): void {
  if (data.length === 0) return;
  try {
    request.decode(data, 0, data.length);
    decodeOperation(request.op, request.buffer, request.start, request.end);
  } catch (cause) {
    if (!(cause instanceof MalformedWire)) throw cause;
    throw new MalformedMessage("an operation that no member could apply", { cause });
  }
}

/** The request types of operations whose only validation is that they decode successfully. */
const REQUEST_TYPES: Readonly<
  Partial<Record<RaftOp, { decode(buffer: Uint8Array, start: number, end: number): object }>>
> = {
  ...AUTH_REQUEST_TYPES,
  [RaftOp.Compaction]: CompactionRequest,
  [RaftOp.LeaseGrant]: LeaseGrantRequest,
  [RaftOp.LeaseRevoke]: LeaseRevokeRequest,
  [RaftOp.LeaseCheckpoint]: LeaseCheckpointRequest,
  [RaftOp.Alarm]: AlarmRequest,
  [RaftOp.ClusterVersionSet]: ClusterVersionSetRequest,
  [RaftOp.ClusterMemberAttrSet]: ClusterMemberAttrSetRequest,
};

/** Decodes an operation as the applier will, only to see whether that throws. */
function decodeOperation(op: RaftOp, buffer: Uint8Array, start: number, end: number): void {
  switch (op) {
    case RaftOp.Put:
      put.decode(buffer, start, end);
      if (put.keyEnd === put.keyStart) throw new MalformedMessage(NO_KEY);
      return;
    case RaftOp.DeleteRange:
      return deleteRange.decode(buffer, start, end);
    case RaftOp.Txn:
      if (!walkOps(decodeTxnRequest(buffer, start, end, DEPTH_IN_ENTRY).txn, PUTS_HAVE_KEYS))
        throw new MalformedMessage(NO_KEY);
      return;
    case RaftOp.DowngradeInfoSet: {
      const { enabled, ver } = DowngradeInfoSetRequest.decode(buffer, start, end);
      // An invalid version would crash an etcd member in the same cluster.
      if (enabled && parseVersion(ver) === null)
        throw new MalformedMessage(`a downgrade to ${ver}, which is not a valid version`);
      return;
    }
    case RaftOp.Range:
    case RaftOp.DowngradeVersionTest:
      return;
    default: {
      const type = REQUEST_TYPES[op];
      if (type === undefined) throw new MalformedMessage(`operation ${op}, which this version does not know`);
      type.decode(buffer, start, end);
    }
  }
}
