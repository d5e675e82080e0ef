/**
 * The table of all client-visible errors: the gRPC code and message for each kind.
 *
 * Services respond with a kind or throw {@link ApiError}; lower-level packages throw their own subclasses of
 * {@link RequestRejection}. etcd clients match errors by their exact text, so the texts are part of the API, and
 * errors.test.ts compares them with etcd's. Some codes look wrong but match what etcd sends; those rows have a comment.
 */

import { Rejection } from "@quorate/platform";
import { StatusCode } from "@quorate/protobuf";

export { StatusCode };

/** Every client-visible error: the name of its gRPC code, and its message. */
const ROWS = {
  // Errors about keys, values and transactions.
  EmptyKey: ["InvalidArgument", "etcdserver: key is not provided"],
  KeyNotFound: ["InvalidArgument", "etcdserver: key not found"],
  ValueProvided: ["InvalidArgument", "etcdserver: value is provided"],
  LeaseProvided: ["InvalidArgument", "etcdserver: lease is provided"],
  TooManyOperations: ["InvalidArgument", "etcdserver: too many operations in txn request"],
  DuplicateKey: ["InvalidArgument", "etcdserver: duplicate key given in txn request"],
  InvalidClientApiVersion: ["InvalidArgument", "etcdserver: invalid client api version"],
  InvalidSortOption: ["InvalidArgument", "etcdserver: invalid sort option"],
  Compacted: ["OutOfRange", "etcdserver: mvcc: required revision has been compacted"],
  FutureRevision: ["OutOfRange", "etcdserver: mvcc: required revision is a future revision"],
  NoSpace: ["ResourceExhausted", "etcdserver: mvcc: database space exceeded"],
  RangeStreamSortUnsupported: ["Unimplemented", "RangeStream does not support custom sort orders"],
  RangeStreamFilterUnsupported: ["Unimplemented", "RangeStream does not support revision filters"],
  RequestTooLarge: ["InvalidArgument", "etcdserver: request is too large"],
  WatchCanceled: ["Canceled", "etcdserver: watch canceled"],

  // Errors about leases.
  LeaseNotFound: ["NotFound", "etcdserver: requested lease not found"],
  LeaseExists: ["FailedPrecondition", "etcdserver: lease already exists"],
  LeaseTtlTooLarge: ["OutOfRange", "etcdserver: too large lease TTL"],
  NotPrimaryLessor: ["Unknown", "not a primary lessor"],

  // Errors about cluster membership.
  MemberExists: ["FailedPrecondition", "etcdserver: member ID already exist"],
  PeerUrlExists: ["FailedPrecondition", "etcdserver: Peer URLs already exists"],
  MemberBadUrls: ["InvalidArgument", "etcdserver: given member URLs are invalid"],
  MemberNotFound: ["NotFound", "etcdserver: member not found"],
  MemberNotLearner: ["FailedPrecondition", "etcdserver: can only promote a learner member"],
  LearnerNotReady: ["FailedPrecondition", "etcdserver: can only promote a learner member which is in sync with leader"],
  TooManyLearners: ["FailedPrecondition", "etcdserver: too many learner members in cluster"],
  ClusterIdMismatch: ["FailedPrecondition", "etcdserver: cluster ID mismatch"],
  // etcd declares this error as FailedPrecondition, but its handler returns the error without a gRPC status, so clients
  // receive Unknown.
  NotEnoughStartedMembers: ["Unknown", "etcdserver: re-configuration failed due to not enough started members"],
  UnhealthyCluster: ["Unavailable", "etcdserver: unhealthy cluster"],

  // Errors about users, roles and auth tokens.
  RootUserNotExist: ["FailedPrecondition", "etcdserver: root user does not exist"],
  RootRoleNotExist: ["FailedPrecondition", "etcdserver: root user does not have root role"],
  UserAlreadyExists: ["FailedPrecondition", "etcdserver: user name already exists"],
  UserEmpty: ["InvalidArgument", "etcdserver: user name is empty"],
  UserNotFound: ["FailedPrecondition", "etcdserver: user name not found"],
  RoleAlreadyExists: ["FailedPrecondition", "etcdserver: role name already exists"],
  RoleNotFound: ["FailedPrecondition", "etcdserver: role name not found"],
  RoleEmpty: ["InvalidArgument", "etcdserver: role name is empty"],
  AuthFailed: ["InvalidArgument", "etcdserver: authentication failed, invalid user ID or password"],
  PermissionNotGiven: ["InvalidArgument", "etcdserver: permission not given"],
  PermissionDenied: ["PermissionDenied", "etcdserver: permission denied"],
  RoleNotGranted: ["FailedPrecondition", "etcdserver: role is not granted to the user"],
  PermissionNotGranted: ["FailedPrecondition", "etcdserver: permission is not granted to the role"],
  AuthNotEnabled: ["FailedPrecondition", "etcdserver: authentication is not enabled"],
  InvalidAuthToken: ["Unauthenticated", "etcdserver: invalid auth token"],
  InvalidAuthManagement: ["InvalidArgument", "etcdserver: invalid auth management"],
  AuthOldRevision: ["InvalidArgument", "etcdserver: revision of auth store is old"],
  NoPasswordUser: ["Unknown", "auth: authentication failed, password was given for no password user"],
  VerifyOnly: ["Unknown", "auth: token signing attempted with verify-only key"],
  PasswordTooLong: ["Unknown", "bcrypt: password length exceeds 72 bytes"],

  // Errors about leadership, timeouts and overload.
  NoLeader: ["Unavailable", "etcdserver: no leader"],
  NotLeader: ["FailedPrecondition", "etcdserver: not leader"],
  LeaderChanged: ["Unavailable", "etcdserver: leader changed"],
  NotCapable: ["FailedPrecondition", "etcdserver: not capable"],
  Stopped: ["Unavailable", "etcdserver: server stopped"],
  Timeout: ["Unavailable", "etcdserver: request timed out"],
  TimeoutLeaderFailure: ["Unavailable", "etcdserver: request timed out, possibly due to previous leader failure"],
  TimeoutConnectionLost: ["Unavailable", "etcdserver: request timed out, possibly due to connection lost"],
  TimeoutWaitAppliedIndex: [
    "Unavailable",
    "etcdserver: request timed out, waiting for the applied index took too long",
  ],
  TimeoutLeaderTransfer: ["Unknown", "etcdserver: request timed out, leader transfer took too long"],
  // etcd declares this error as ResourceExhausted, but its handler returns the error without a gRPC status, so clients
  // receive Unknown.
  TooManyRequests: ["Unknown", "etcdserver: too many requests"],
  Corrupt: ["DataLoss", "etcdserver: corrupt cluster"],
  NotSupportedForLearner: ["FailedPrecondition", "etcdserver: rpc not supported for learner"],
  BadLeaderTransferee: ["FailedPrecondition", "etcdserver: bad leader transferee"],
  ProposalDropped: ["Unknown", "raft proposal dropped"],
  RaftStopped: ["Unknown", "raft: stopped"],
  RequestCanceled: ["Canceled", "etcdserver: request canceled"],
  ContextCanceled: ["Canceled", "context canceled"],
  ContextDeadlineExceeded: ["DeadlineExceeded", "context deadline exceeded"],

  // Errors about versions and downgrades.
  WrongDowngradeVersionFormat: ["InvalidArgument", "etcdserver: wrong downgrade target version format"],
  InvalidDowngradeTargetVersion: ["InvalidArgument", "etcdserver: invalid downgrade target version"],
  ClusterVersionUnavailable: ["FailedPrecondition", "etcdserver: cluster version not found during downgrade"],
  DowngradeInProgress: ["FailedPrecondition", "etcdserver: cluster has a downgrade job in progress"],
  NoInflightDowngrade: ["FailedPrecondition", "etcdserver: no inflight downgrade job"],
  UnknownMethod: ["Unknown", "etcdserver: unknown method"],

  // Errors about locks and elections. If the Lock or Election service fails with an error that is not in this group,
  // the client receives that error's message with the code Unknown.
  LeaderFieldMissing: ["Unknown", '"leader" field must be provided'],
  ElectionNoLeader: ["Unknown", "election: no leader"],
  ElectionNotLeader: ["Unknown", "election: not leader"],
  SessionExpired: ["Unknown", "mutex: session is expired"],

  // gRPC transport errors.
  UnknownService: ["NotFound", "unknown service"],
  MalformedRequest: ["Internal", "grpc: error unmarshalling request: proto: cannot parse invalid wire-format data"],
} as const;

export type ErrorKind = keyof typeof ROWS;

export interface ErrorRow {
  readonly code: StatusCode;
  readonly message: string;
}

/** The gRPC code and message for each error kind. */
export const ERRORS: Readonly<Record<ErrorKind, ErrorRow>> = rows();

/** The kind of each error, by its message. */
export const ERROR_KINDS: ReadonlyMap<string, ErrorKind> = new Map(
  Object.entries(ERRORS).map(([kind, { message }]) => [message, kind as ErrorKind]),
);

function rows(): Record<ErrorKind, ErrorRow> {
  const entries = Object.entries(ROWS).map(([kind, [code, message]]) => [kind, { code: StatusCode[code], message }]);
  return Object.fromEntries(entries);
}

/**
 * The base class of errors that reject a request with a client-visible reason. A subclass whose `kind` has no row in
 * {@link ERRORS} does not compile, so a caught rejection can always be sent to the client. Any other error is a bug.
 */
export abstract class RequestRejection extends Rejection {
  abstract readonly kind: ErrorKind;
}

/**
 * An error that rejects a request with the standard message for its kind, from {@link ERRORS}. Details belong in
 * `cause`, which is never sent to the client.
 */
export class ApiError extends RequestRejection {
  readonly kind: ErrorKind;
  readonly code: StatusCode;
  constructor(kind: ErrorKind, options?: { cause?: unknown }) {
    super(ERRORS[kind].message, options);
    this.name = "ApiError";
    this.kind = kind;
    this.code = ERRORS[kind].code;
  }
}

/** Begins the message with which a member rejects a client certificate, such as a revoked one. The reason follows. */
export const CERTIFICATE_REFUSED = "certificate refused: ";

/**
 * The response header by which a loopback port tells a plaintext caller that keys need a certificate. Its value is the
 * percent-encoded path of the data directory, which holds one.
 */
export const DATA_DIRECTORY_HEADER = "quorate-data-dir";

type RejectedWatch = "PermissionDenied" | "InvalidAuthToken" | "AuthOldRevision" | "UserEmpty";

/**
 * The values of WatchResponse.cancel_reason for a rejected watcher. They are plain text in an OK stream, not a gRPC
 * status. A watcher canceled by compaction or by its client has no reason.
 */
export const watchCancelReasons: Readonly<
  Record<RejectedWatch | "Compacted" | "EmptyWatcherRange" | "DuplicateWatchId", string>
> = {
  Compacted: ERRORS.Compacted.message,
  PermissionDenied: `rpc error: code = PermissionDenied desc = ${ERRORS.PermissionDenied.message}`,
  InvalidAuthToken: `rpc error: code = Unauthenticated desc = ${ERRORS.InvalidAuthToken.message}`,
  AuthOldRevision: `rpc error: code = InvalidArgument desc = ${ERRORS.AuthOldRevision.message}`,
  UserEmpty: `rpc error: code = InvalidArgument desc = ${ERRORS.UserEmpty.message}`,
  EmptyWatcherRange: "mvcc: watcher range is empty",
  DuplicateWatchId: "mvcc: duplicate watch ID provided on the WatchStream",
};

/**
 * Begins the cancel reason of a watcher whose events do not fit into the member's memory. The response's
 * `compact_revision` is then the first revision after those events, which may not exist yet. etcd has no such limit.
 */
export const TOO_MANY_WATCH_EVENTS = "too little memory for the watch events";
/** The cancel reason of a new watcher that does not fit into the member's memory. etcd has no such limit. */
export const TOO_MANY_WATCHERS = "etcdserver: too many watchers on this member";
