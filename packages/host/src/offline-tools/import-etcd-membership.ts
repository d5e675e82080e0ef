/**
 * Collects what an etcd data directory records about the cluster's members, for `membersOfDirectory` to reconcile, and
 * makes the checks of etcd 3.6 and 3.7 on the same records: no content of the v2 API, no newer cluster version, and no
 * more learners than allowed. Reads no file.
 */
import { decodeV2Request, RaftOp, RaftRequestView, v3FormOf } from "@quorate/api";
import { ClusterMemberAttrSetRequest } from "@quorate/api/messages";
import type { EtcdLog } from "@quorate/etcd-wal";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import {
  decodeChange,
  decodeV2Store,
  idText,
  type MemberList,
  type Membership,
  MembershipConflict,
  type MembershipEvent,
  membersOfDirectory,
  type Roles,
  rolesText,
  tooOldMessage,
  VERSIONS,
} from "@quorate/membership";
import { MalformedMessage } from "@quorate/protobuf";
import { decodeConfChange, type Entry, EntryType, type Snapshot } from "@quorate/raft";
import { problemOf } from "./etcd-entries.ts";

export interface EtcdRecords {
  /** The directory's path, for messages. */
  readonly dataDirectory: string;
  readonly log: EtcdLog;
  /** The .snap file at the start of the log; null if there is none. */
  readonly snapFile: Snapshot | null;
  readonly appliedIndex: number;
  readonly tables: Membership;
  /** The Raft configuration in the table `meta`; null if there is none. */
  readonly stored: Roles | null;
  /** The --max-learners with which the member will run. */
  readonly maxLearners: number;
  /** True if no entry was applied since a restore by etcdctl 3.4, so that only the .snap file has the members. */
  readonly isRestoredBy34: boolean;
}

/** Returns the members at the applied index. Throws RefusedError, or MalformedMember for an unreadable v2 store. */
export function checkedMembers(records: EtcdRecords): MemberList {
  const { dataDirectory, log, snapFile, appliedIndex, tables, stored, maxLearners } = records;
  const refusal = (why: string): RefusedError => new RefusedError(`${dataDirectory} cannot be converted: ${why}`);
  const { clusterVersion } = tables;
  const tooOld = tooOldMessage(VERSIONS.etcd, clusterVersion);
  if (tooOld !== null) throw refusal(tooOld);
  const v2Store = snapFile === null ? null : decodeV2Store(snapFile.data);
  const v2Path = v2Store?.userPaths[0] ?? log.entries.map(v2WriteOf).find((path) => path !== null);
  if (v2Path !== undefined) {
    throw refusal(
      `it has data of etcd's v2 API, such as ${JSON.stringify(v2Path.replace(/^\/1\//, "/"))}, which would be lost. Start etcd again with --enable-v2, ` +
        'copy what you need, delete all v2 keys ("ETCDCTL_API=2 etcdctl rm --recursive KEY"), users and roles, and then restart etcd once with --snapshot-count=1',
    );
  }
  const events = (isApplied: boolean): MembershipEvent[] =>
    log.entries.filter(({ index }) => index <= appliedIndex === isApplied).flatMap(eventsOf);
  const pending = events(false);
  let list: MemberList;
  try {
    list = membersOfDirectory({
      tables: tables.list(),
      clusterVersion: records.isRestoredBy34 ? null : clusterVersion,
      stored,
      snapshot: snapshotRoles(records),
      v2Store: log.start.index === 0 ? { members: [], removedIds: [] } : v2Store,
      applied: events(true),
      pending,
    });
  } catch (error) {
    if (!(error instanceof MembershipConflict)) throw error;
    throw refusal(`its records of the members conflict: ${error.message}. Start etcd again, ${remedyOf(error)}`);
  }
  const { memberId } = log.identity;
  // The tables of etcd 3.4 are ahead of its applied index.
  const hasLeft = tables.isRemoved(memberId) && pending.some((it) => it.kind === "remove" && it.id === memberId);
  if (hasLeft || list.removedIds.includes(memberId)) {
    throw new RefusedError(`member ${idText(memberId)} was removed from its cluster: it cannot rejoin`);
  }
  const learnerCount = list.members.filter(({ isLearner }) => isLearner).length;
  if (learnerCount > maxLearners) {
    throw refusal(`its cluster has ${learnerCount} learners: give the same --max-learners as the other members have`);
  }
  return list;
}

function remedyOf({ surplusIds }: MembershipConflict): string {
  if (surplusIds.length > 0) {
    return `and run ${surplusIds.map((id) => `"etcdctl member remove ${idText(id)}"`).join(" and ")}`;
  }
  return 'stop its clients, run "etcdctl snapshot save FILE", and create a new cluster with "quorate utl snapshot restore FILE"';
}

/** Returns the Raft configuration at the start of the log. etcd 3.4 has it only in the .snap file. */
function snapshotRoles({ log: { start }, snapFile }: EtcdRecords): Roles {
  if (start.index === 0) return { voters: [], learners: [] };
  const [inFile, inWal] = [snapFile?.metadata.confState ?? null, start.confState];
  if (inFile !== null && inWal !== null && rolesText(inFile) !== rolesText(inWal)) {
    throw new MembershipConflict(`the .snap file has ${rolesText(inFile)}, but the WAL has ${rolesText(inWal)}`);
  }
  const roles = inFile ?? inWal;
  if (roles === null) throw new MembershipConflict(`the .snap file of entry ${start.index} is missing`);
  if (roles.votersOutgoing.length > 0) throw new MembershipConflict("Raft is changing several members at once");
  return roles;
}

const request = new RaftRequestView();

function eventsOf(entry: Entry): MembershipEvent[] {
  const { type, data } = entry;
  if (data.length === 0 || problemOf(entry) !== null) return [];
  if (type === EntryType.ConfChange) return [decodeChange(decodeConfChange(data))];
  request.decode(data, 0, data.length);
  if (request.op !== RaftOp.ClusterMemberAttrSet) return [];
  const { memberID, memberAttributes } = ClusterMemberAttrSetRequest.decode(request.buffer, request.start, request.end);
  const { name = "", clientUrls = [] } = memberAttributes ?? {};
  return [{ kind: "publish", id: memberID, name, clientUrls }];
}

/** Returns the path that the entry writes through the v2 API, or null. */
function v2WriteOf({ type, data }: Entry): string | null {
  try {
    const v2 = type === EntryType.Normal ? decodeV2Request(data) : null;
    return v2 !== null && v3FormOf(v2).op === "None" ? v2.path : null;
  } catch (error) {
    if (error instanceof MalformedMessage) return null;
    throw error;
  }
}
