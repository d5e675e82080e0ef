/** The table of etcd's RPC methods, with their message types and retry properties. */

import { type MessageOf, messageTypeNamed, type RpcMethod } from "@quorate/api/messages";

export interface Method<Request extends object, Response extends object> extends RpcMethod<Request, Response> {
  /** True if the call changes state, so that it is retried only when it was certainly not applied. */
  readonly isWrite: boolean;
  /**
   * True if a member responds as soon as it has applied the write. The client uses this to detect lost writes: if a
   * later write succeeds while this write is still pending, this write will never get a response.
   */
  readonly isPrompt: boolean;
  /** True if a member serves the call locally, so that it needs no leader and may be a learner. */
  readonly isLocal?: boolean;
  /** Decodes a unary response instead of `response.decode`, and throws as that does. It may keep the bytes. */
  decode?(bytes: Uint8Array): Response;
}

/**
 * The type of an RPC method, derived from its message names: `Rpc<"Put">` takes a PutRequest and returns a PutResponse.
 */
type Rpc<Asked extends string, Answered extends string = Asked> = Method<
  MessageOf<`${Asked}Request`>,
  MessageOf<`${Answered}Response`>
>;

export const range: Rpc<"Range"> = read("etcdserverpb.KV/Range", "Range");
export const rangeStream: Rpc<"Range", "RangeStream"> = read("etcdserverpb.KV/RangeStream", "Range", "RangeStream");
export const put: Rpc<"Put"> = promptWrite("etcdserverpb.KV/Put", "Put");
export const deleteRange: Rpc<"DeleteRange"> = promptWrite("etcdserverpb.KV/DeleteRange", "DeleteRange");
export const txn: Rpc<"Txn"> = promptWrite("etcdserverpb.KV/Txn", "Txn");
export const compact: Rpc<"Compaction"> = write("etcdserverpb.KV/Compact", "Compaction");

export const watch: Rpc<"Watch"> = read("etcdserverpb.Watch/Watch", "Watch");

export const leaseGrant: Rpc<"LeaseGrant"> = promptWrite("etcdserverpb.Lease/LeaseGrant", "LeaseGrant");
export const leaseRevoke: Rpc<"LeaseRevoke"> = promptWrite("etcdserverpb.Lease/LeaseRevoke", "LeaseRevoke");
export const leaseKeepAlive: Rpc<"LeaseKeepAlive"> = read("etcdserverpb.Lease/LeaseKeepAlive", "LeaseKeepAlive");
export const leaseTimeToLive: Rpc<"LeaseTimeToLive"> = read("etcdserverpb.Lease/LeaseTimeToLive", "LeaseTimeToLive");
export const leaseLeases: Rpc<"LeaseLeases"> = read("etcdserverpb.Lease/LeaseLeases", "LeaseLeases");

export const memberAdd: Rpc<"MemberAdd"> = write("etcdserverpb.Cluster/MemberAdd", "MemberAdd");
export const memberRemove: Rpc<"MemberRemove"> = write("etcdserverpb.Cluster/MemberRemove", "MemberRemove");
export const memberUpdate: Rpc<"MemberUpdate"> = write("etcdserverpb.Cluster/MemberUpdate", "MemberUpdate");
export const memberList: Rpc<"MemberList"> = read("etcdserverpb.Cluster/MemberList", "MemberList");
export const memberPromote: Rpc<"MemberPromote"> = write("etcdserverpb.Cluster/MemberPromote", "MemberPromote");

export const alarm: Rpc<"Alarm"> = write("etcdserverpb.Maintenance/Alarm", "Alarm");
export const status: Rpc<"Status"> = local(read("etcdserverpb.Maintenance/Status", "Status"));
export const defragment: Rpc<"Defragment"> = local(write("etcdserverpb.Maintenance/Defragment", "Defragment"));
export const hash: Rpc<"Hash"> = local(read("etcdserverpb.Maintenance/Hash", "Hash"));
export const hashKV: Rpc<"HashKV"> = local(read("etcdserverpb.Maintenance/HashKV", "HashKV"));
export const snapshot: Rpc<"Snapshot"> = local(read("etcdserverpb.Maintenance/Snapshot", "Snapshot"));
export const moveLeader: Rpc<"MoveLeader"> = write("etcdserverpb.Maintenance/MoveLeader", "MoveLeader");
export const downgrade: Rpc<"Downgrade"> = write("etcdserverpb.Maintenance/Downgrade", "Downgrade");

export const authEnable: Rpc<"AuthEnable"> = write("etcdserverpb.Auth/AuthEnable", "AuthEnable");
export const authDisable: Rpc<"AuthDisable"> = write("etcdserverpb.Auth/AuthDisable", "AuthDisable");
export const authStatus: Rpc<"AuthStatus"> = read("etcdserverpb.Auth/AuthStatus", "AuthStatus");
export const authenticate: Rpc<"Authenticate"> = read("etcdserverpb.Auth/Authenticate", "Authenticate");
export const userAdd: Rpc<"AuthUserAdd"> = write("etcdserverpb.Auth/UserAdd", "AuthUserAdd");
export const userGet: Rpc<"AuthUserGet"> = read("etcdserverpb.Auth/UserGet", "AuthUserGet");
export const userList: Rpc<"AuthUserList"> = read("etcdserverpb.Auth/UserList", "AuthUserList");
export const userDelete: Rpc<"AuthUserDelete"> = write("etcdserverpb.Auth/UserDelete", "AuthUserDelete");
export const userChangePassword: Rpc<"AuthUserChangePassword"> = write(
  "etcdserverpb.Auth/UserChangePassword",
  "AuthUserChangePassword",
);
export const userGrantRole: Rpc<"AuthUserGrantRole"> = write("etcdserverpb.Auth/UserGrantRole", "AuthUserGrantRole");
export const userRevokeRole: Rpc<"AuthUserRevokeRole"> = write(
  "etcdserverpb.Auth/UserRevokeRole",
  "AuthUserRevokeRole",
);
export const roleAdd: Rpc<"AuthRoleAdd"> = write("etcdserverpb.Auth/RoleAdd", "AuthRoleAdd");
export const roleGet: Rpc<"AuthRoleGet"> = read("etcdserverpb.Auth/RoleGet", "AuthRoleGet");
export const roleList: Rpc<"AuthRoleList"> = read("etcdserverpb.Auth/RoleList", "AuthRoleList");
export const roleDelete: Rpc<"AuthRoleDelete"> = write("etcdserverpb.Auth/RoleDelete", "AuthRoleDelete");
export const roleGrantPermission: Rpc<"AuthRoleGrantPermission"> = write(
  "etcdserverpb.Auth/RoleGrantPermission",
  "AuthRoleGrantPermission",
);
export const roleRevokePermission: Rpc<"AuthRoleRevokePermission"> = write(
  "etcdserverpb.Auth/RoleRevokePermission",
  "AuthRoleRevokePermission",
);

export const lock: Rpc<"Lock"> = write("v3lockpb.Lock/Lock", "Lock");
export const unlock: Rpc<"Unlock"> = write("v3lockpb.Lock/Unlock", "Unlock");

export const campaign: Rpc<"Campaign"> = write("v3electionpb.Election/Campaign", "Campaign");
export const proclaim: Rpc<"Proclaim"> = write("v3electionpb.Election/Proclaim", "Proclaim");
export const leader: Rpc<"Leader"> = read("v3electionpb.Election/Leader", "Leader");
export const observe: Rpc<"Leader"> = read("v3electionpb.Election/Observe", "Leader");
export const resign: Rpc<"Resign"> = write("v3electionpb.Election/Resign", "Resign");

function read<Asked extends string, Answered extends string = Asked>(
  path: string,
  asked: Asked,
  answered: Answered = asked as string as Answered,
): Rpc<Asked, Answered> {
  const [prefix] = path.split(".");
  const request = messageTypeNamed(`${prefix}.${asked}Request`);
  const response = messageTypeNamed(`${prefix}.${answered}Response`);
  return { path: `/${path}`, request, response, isWrite: false, isPrompt: false } as unknown as Rpc<Asked, Answered>;
}

function write<Name extends string>(path: string, name: Name): Rpc<Name> {
  return { ...read(path, name), isWrite: true };
}

function promptWrite<Name extends string>(path: string, name: Name): Rpc<Name> {
  return { ...write(path, name), isPrompt: true };
}

function local<Name extends string>(method: Rpc<Name>): Rpc<Name> {
  return { ...method, isLocal: true };
}
