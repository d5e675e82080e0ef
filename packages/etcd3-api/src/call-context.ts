/** The types for per-call default options and for mocking the cluster in tests. */
import type { CallOptions, IDuplexStream } from "./calls.ts";
import type {
  IAuthenticateRequest,
  IAuthRoleAddRequest,
  IAuthRoleDeleteRequest,
  IAuthRoleGetRequest,
  IAuthRoleGrantPermissionRequest,
  IAuthRoleRevokePermissionRequest,
  IAuthUserAddRequest,
  IAuthUserChangePasswordRequest,
  IAuthUserDeleteRequest,
  IAuthUserGetRequest,
  IAuthUserGrantRoleRequest,
  IAuthUserRevokeRoleRequest,
} from "./services/auth.ts";
import type {
  IMemberAddRequest,
  IMemberListRequest,
  IMemberPromoteRequest,
  IMemberRemoveRequest,
  IMemberUpdateRequest,
} from "./services/cluster.ts";
import type {
  ICompactionRequest,
  IDeleteRangeRequest,
  IPutRequest,
  IRangeRequest,
  ITxnRequest,
} from "./services/kv.ts";
import type { ILeaseGrantRequest, ILeaseRevokeRequest, ILeaseTimeToLiveRequest } from "./services/lease.ts";
import type { IAlarmRequest, IDowngradeRequest, IHashKVRequest, IMoveLeaderRequest } from "./services/maintenance.ts";

/** The description of a call that is passed to `defaultCallOptions`. */
export type CallContext =
  | { service: "KV"; method: "range"; isStream: false; params: IRangeRequest }
  | { service: "KV"; method: "put"; isStream: false; params: IPutRequest }
  | { service: "KV"; method: "deleteRange"; isStream: false; params: IDeleteRangeRequest }
  | { service: "KV"; method: "txn"; isStream: false; params: ITxnRequest }
  | { service: "KV"; method: "compact"; isStream: false; params: ICompactionRequest }
  | { service: "Lease"; method: "leaseGrant"; isStream: false; params: ILeaseGrantRequest }
  | { service: "Lease"; method: "leaseRevoke"; isStream: false; params: ILeaseRevokeRequest }
  | { service: "Lease"; method: "leaseTimeToLive"; isStream: false; params: ILeaseTimeToLiveRequest }
  | { service: "Lease"; method: "leaseLeases"; isStream: false }
  | { service: "Cluster"; method: "memberAdd"; isStream: false; params: IMemberAddRequest }
  | { service: "Cluster"; method: "memberRemove"; isStream: false; params: IMemberRemoveRequest }
  | { service: "Cluster"; method: "memberUpdate"; isStream: false; params: IMemberUpdateRequest }
  | { service: "Cluster"; method: "memberList"; isStream: false; params: IMemberListRequest }
  | { service: "Cluster"; method: "memberPromote"; isStream: false; params: IMemberPromoteRequest }
  | { service: "Maintenance"; method: "alarm"; isStream: false; params: IAlarmRequest }
  | { service: "Maintenance"; method: "status"; isStream: false }
  | { service: "Maintenance"; method: "defragment"; isStream: false }
  | { service: "Maintenance"; method: "hash"; isStream: false }
  | { service: "Maintenance"; method: "hashKV"; isStream: false; params: IHashKVRequest }
  | { service: "Maintenance"; method: "moveLeader"; isStream: false; params: IMoveLeaderRequest }
  | { service: "Maintenance"; method: "downgrade"; isStream: false; params: IDowngradeRequest }
  | { service: "Auth"; method: "authEnable"; isStream: false }
  | { service: "Auth"; method: "authDisable"; isStream: false }
  | { service: "Auth"; method: "authStatus"; isStream: false }
  | { service: "Auth"; method: "authenticate"; isStream: false; params: IAuthenticateRequest }
  | { service: "Auth"; method: "userAdd"; isStream: false; params: IAuthUserAddRequest }
  | { service: "Auth"; method: "userGet"; isStream: false; params: IAuthUserGetRequest }
  | { service: "Auth"; method: "userList"; isStream: false }
  | { service: "Auth"; method: "userDelete"; isStream: false; params: IAuthUserDeleteRequest }
  | { service: "Auth"; method: "userChangePassword"; isStream: false; params: IAuthUserChangePasswordRequest }
  | { service: "Auth"; method: "userGrantRole"; isStream: false; params: IAuthUserGrantRoleRequest }
  | { service: "Auth"; method: "userRevokeRole"; isStream: false; params: IAuthUserRevokeRoleRequest }
  | { service: "Auth"; method: "roleAdd"; isStream: false; params: IAuthRoleAddRequest }
  | { service: "Auth"; method: "roleGet"; isStream: false; params: IAuthRoleGetRequest }
  | { service: "Auth"; method: "roleList"; isStream: false }
  | { service: "Auth"; method: "roleDelete"; isStream: false; params: IAuthRoleDeleteRequest }
  | { service: "Auth"; method: "roleGrantPermission"; isStream: false; params: IAuthRoleGrantPermissionRequest }
  | { service: "Auth"; method: "roleRevokePermission"; isStream: false; params: IAuthRoleRevokePermissionRequest }
  | { service: "Watch"; method: "watch"; isStream: true }
  | { service: "Lease"; method: "leaseKeepAlive"; isStream: true }
  | { service: "Maintenance"; method: "snapshot"; isStream: true };

/** Options for all calls, or a function that returns them for each call. */
export type CallOptionsFactory = CallOptions | ((context: CallContext) => CallOptions);

/** The name of one of etcd's services. */
export type ServiceName = CallContext["service"];

/**
 * An object that executes calls. `client.mock()` accepts such an object, or an object that has only the `exec` method.
 */
export interface ICallable {
  exec<T>(service: ServiceName, method: string, params: unknown, options?: CallOptions): Promise<T>;
  open<T, R>(service: ServiceName, method: string, options?: CallOptions): Promise<IDuplexStream<T, R>>;
}
