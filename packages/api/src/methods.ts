/**
 * The table of all RPC methods that a member serves: path, kind, message types, JSON gateway paths, required
 * permission, and whether a learner serves it. A method without a row is not served. methods.test.ts checks the rows
 * against proto/.
 */

export type MethodKind = "unary" | "serverStream" | "bidi";

/**
 * The permission that a caller needs when auth is enabled:
 * - none: nothing; any token is ignored;
 * - validIfAny: nothing, but a token that is sent must be valid;
 * - byParts: the permissions of the methods that this one calls on the caller's behalf (locks and elections);
 * - identity: any valid token or certificate, even of a user that does not exist, such as a member's own;
 * - user: a user that exists and is not suspended. The classes observe, keys and leaseKeys… require that too;
 * - observe: root, or a user with a role that may observe (role-settings.ts);
 * - root: a user with the role root;
 * - rootOrSelf: root, or a query for the caller's own user or one of the caller's roles;
 * - rootUnlessGet: identity to read, root to modify (Alarm);
 * - keys: permission on the key ranges that the request names or implies;
 * - leaseKeysWrite: write permission on every key attached to the lease;
 * - leaseKeysRead: read permission on the attached keys that the response lists or counts.
 */
export type PermissionClass =
  | "none"
  | "validIfAny"
  | "byParts"
  | "identity"
  | "user"
  | "observe"
  | "root"
  | "rootOrSelf"
  | "rootUnlessGet"
  | "keys"
  | "leaseKeysWrite"
  | "leaseKeysRead";

/** Whether a learner serves the method. "serializable" means only requests with that flag set. */
export type LearnerRule = "refused" | "served" | "serializable";

export interface MethodRow {
  /** The method's path, as it appears in the :path header of an HTTP/2 request. */
  readonly path: string;
  readonly kind: MethodKind;
  /** Full message names, without the leading dot. */
  readonly request: string;
  readonly response: string;
  /** The method's POST paths on the JSON gateway; empty if the gateway does not offer it. */
  readonly http: readonly string[];
  readonly permission: PermissionClass;
  readonly learner: LearnerRule;
}

interface RowOptions {
  readonly kind?: MethodKind;
  readonly learner?: LearnerRule;
  /** Overrides for message names other than `<method>Request` and `<method>Response`. */
  readonly request?: string;
  readonly response?: string;
}

function row(
  service: string,
  method: string,
  http: readonly string[],
  permission: PermissionClass,
  options: RowOptions = {},
): MethodRow {
  const pkg = service.slice(0, service.lastIndexOf("."));
  return {
    path: `/${service}/${method}`,
    kind: options.kind ?? "unary",
    request: `${pkg}.${options.request ?? `${method}Request`}`,
    response: `${pkg}.${options.response ?? `${method}Response`}`,
    http,
    permission,
    learner: options.learner ?? "refused",
  };
}

/**
 * Creates a row for the Auth service, whose messages are named Auth<Method>Request unless the method already starts
 * with Auth.
 */
function authRow(method: string, http: string, permission: PermissionClass): MethodRow {
  const name = method.startsWith("Auth") ? method : `Auth${method}`;
  return row("etcdserverpb.Auth", method, [`/v3/auth/${http}`], permission, {
    request: `${name}Request`,
    response: `${name}Response`,
  });
}

const KV = "etcdserverpb.KV";
const LEASE = "etcdserverpb.Lease";
const CLUSTER = "etcdserverpb.Cluster";
const MAINTENANCE = "etcdserverpb.Maintenance";
const LOCK = "v3lockpb.Lock";
const ELECTION = "v3electionpb.Election";
const HEALTH = "grpc.health.v1.Health";

export const METHODS: readonly MethodRow[] = [
  row(KV, "Range", ["/v3/kv/range"], "keys", { learner: "serializable" }),
  row(KV, "RangeStream", [], "keys", { kind: "serverStream", request: "RangeRequest" }),
  row(KV, "Put", ["/v3/kv/put"], "keys"),
  row(KV, "DeleteRange", ["/v3/kv/deleterange"], "keys"),
  row(KV, "Txn", ["/v3/kv/txn"], "keys"),
  row(KV, "Compact", ["/v3/kv/compaction"], "root", {
    request: "CompactionRequest",
    response: "CompactionResponse",
  }),

  row("etcdserverpb.Watch", "Watch", ["/v3/watch"], "keys", { kind: "bidi" }),

  row(LEASE, "LeaseGrant", ["/v3/lease/grant"], "user"),
  row(LEASE, "LeaseRevoke", ["/v3/lease/revoke", "/v3/kv/lease/revoke"], "leaseKeysWrite"),
  row(LEASE, "LeaseKeepAlive", ["/v3/lease/keepalive"], "leaseKeysWrite", { kind: "bidi" }),
  row(LEASE, "LeaseTimeToLive", ["/v3/lease/timetolive", "/v3/kv/lease/timetolive"], "leaseKeysRead"),
  row(LEASE, "LeaseLeases", ["/v3/lease/leases", "/v3/kv/lease/leases"], "leaseKeysRead"),

  row(CLUSTER, "MemberAdd", ["/v3/cluster/member/add"], "root"),
  row(CLUSTER, "MemberRemove", ["/v3/cluster/member/remove"], "root"),
  row(CLUSTER, "MemberUpdate", ["/v3/cluster/member/update"], "root"),
  row(CLUSTER, "MemberList", ["/v3/cluster/member/list"], "identity"),
  row(CLUSTER, "MemberPromote", ["/v3/cluster/member/promote"], "root"),

  row(MAINTENANCE, "Alarm", ["/v3/maintenance/alarm"], "rootUnlessGet"),
  row(MAINTENANCE, "Status", ["/v3/maintenance/status"], "identity", { learner: "served" }),
  row(MAINTENANCE, "Defragment", ["/v3/maintenance/defragment"], "root"),
  row(MAINTENANCE, "Hash", ["/v3/maintenance/hash"], "root"),
  row(MAINTENANCE, "HashKV", ["/v3/maintenance/hashkv"], "root"),
  row(MAINTENANCE, "Snapshot", ["/v3/maintenance/snapshot"], "root", {
    kind: "serverStream",
    learner: "served",
  }),
  row(MAINTENANCE, "MoveLeader", ["/v3/maintenance/transfer-leadership"], "root"),
  row(MAINTENANCE, "Downgrade", ["/v3/maintenance/downgrade"], "root"),

  authRow("AuthEnable", "enable", "root"),
  authRow("AuthDisable", "disable", "root"),
  authRow("AuthStatus", "status", "validIfAny"),
  row("etcdserverpb.Auth", "Authenticate", ["/v3/auth/authenticate"], "none"),
  authRow("UserAdd", "user/add", "root"),
  authRow("UserGet", "user/get", "rootOrSelf"),
  authRow("UserList", "user/list", "root"),
  authRow("UserDelete", "user/delete", "root"),
  authRow("UserChangePassword", "user/changepw", "root"),
  authRow("UserGrantRole", "user/grant", "root"),
  authRow("UserRevokeRole", "user/revoke", "root"),
  authRow("RoleAdd", "role/add", "root"),
  authRow("RoleGet", "role/get", "rootOrSelf"),
  authRow("RoleList", "role/list", "root"),
  authRow("RoleDelete", "role/delete", "root"),
  authRow("RoleGrantPermission", "role/grant", "root"),
  authRow("RoleRevokePermission", "role/revoke", "root"),

  row(LOCK, "Lock", ["/v3/lock/lock"], "byParts"),
  row(LOCK, "Unlock", ["/v3/lock/unlock"], "byParts"),
  row(ELECTION, "Campaign", ["/v3/election/campaign"], "byParts"),
  row(ELECTION, "Proclaim", ["/v3/election/proclaim"], "byParts"),
  row(ELECTION, "Leader", ["/v3/election/leader"], "byParts"),
  row(ELECTION, "Observe", ["/v3/election/observe"], "byParts", {
    kind: "serverStream",
    request: "LeaderRequest",
    response: "LeaderResponse",
  }),
  row(ELECTION, "Resign", ["/v3/election/resign"], "byParts"),

  row(HEALTH, "Check", [], "none", { request: "HealthCheckRequest", response: "HealthCheckResponse" }),
  row(HEALTH, "Watch", [], "none", {
    kind: "serverStream",
    request: "HealthCheckRequest",
    response: "HealthCheckResponse",
  }),
  row(HEALTH, "List", [], "none", { request: "HealthListRequest", response: "HealthListResponse" }),
];

/**
 * Quorate's extension methods, whose messages are in extensions/. etcd members respond with UNIMPLEMENTED.
 */
export const EXTENSION_METHODS: readonly MethodRow[] = [
  row("quorate.Backups", "BackupList", ["/v3/quorate/backups/list"], "observe", { learner: "served" }),
  row("quorate.Certificates", "CertificateList", ["/v3/quorate/certificates/list"], "root", { learner: "served" }),
  row("quorate.Certificates", "CertificateRevoke", ["/v3/quorate/certificates/revoke"], "root", { learner: "served" }),
  row("quorate.Diagnosis", "Report", ["/v3/quorate/diagnosis/report"], "identity", { learner: "served" }),
  row("quorate.Diagnosis", "DismissUnmerged", ["/v3/quorate/diagnosis/dismiss-unmerged"], "root", {
    learner: "served",
  }),
  row("quorate.History", "Stamps", ["/v3/quorate/history/stamps"], "user", { learner: "served" }),
  row("quorate.History", "Moment", ["/v3/quorate/history/moment"], "user"),
  row("quorate.History", "Versions", ["/v3/quorate/history/versions"], "keys"),
  row("quorate.Limits", "Holdings", ["/v3/quorate/limits/holdings"], "identity", { learner: "served" }),
  row("quorate.Space", "SpaceUsage", ["/v3/quorate/space/usage"], "observe", { learner: "served" }),
  row("quorate.Space", "SpaceByPrefix", ["/v3/quorate/space/by-prefix"], "observe"),
  row("quorate.Traffic", "Top", ["/v3/quorate/traffic/top"], "observe", { learner: "served" }),
  row("quorate.Witness", "WitnessSet", ["/v3/quorate/witness/set"], "root", { response: "WitnessResponse" }),
  row("quorate.Witness", "WitnessRemove", ["/v3/quorate/witness/remove"], "root", { response: "WitnessResponse" }),
];

/** {@link METHODS} and {@link EXTENSION_METHODS} by path. */
export const METHODS_BY_PATH: ReadonlyMap<string, MethodRow> = new Map(
  [...METHODS, ...EXTENSION_METHODS].map((method) => [method.path, method]),
);

/**
 * The path of an internal RPC that lists the retained versions of a key. Only the HTTP gateway calls it, on its local
 * member; it is not served to clients.
 */
export const KEY_VERSIONS = "/quorate.KV/Versions";
