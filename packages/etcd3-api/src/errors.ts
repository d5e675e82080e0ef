/**
 * The errors of the etcd3-compatible API. The error class is chosen by etcd's error text, or else by the gRPC status.
 * Each error's `cause` is the original error from Quorate's client, which names the member.
 */
import { ERRORS, type ErrorKind } from "@quorate/api";
import { ClosedError, type StatusName, StoreError, UnknownOutcomeError } from "@quorate/client/internal-api";

/** Marks errors after which the call is safe to retry and may succeed. */
export const RecoverableError: unique symbol = Symbol.for("@quorate/client RecoverableError");

/** True if the call is safe to retry and may then succeed. */
export function isRecoverableError(error: Error): boolean {
  return (error as { [RecoverableError]?: boolean })[RecoverableError] === true;
}

abstract class NamedError extends Error {
  constructor(message?: string, options?: ErrorOptions) {
    super(message, options);
    this.name = new.target.name;
  }
}

/** The client was used in a way that it does not support. */
export class ClientRuntimeError extends NamedError {}

/** A method was called after `close()`. */
export class ClientClosedError extends NamedError {
  constructor(namespace: string, options?: ErrorOptions) {
    super(`${namespace} was called, but the client is closed`, options);
  }
}

/** The general error for a failed call. It is used if no more specific error class applies. */
export class GRPCGenericError extends NamedError {}

abstract class RecoverableGrpcError extends GRPCGenericError {
  constructor(message?: string, options?: ErrorOptions) {
    super(message, options);
    Object.assign(this, { [RecoverableError]: true });
  }
}

export class GRPCProtocolError extends GRPCGenericError {}
export class GRPCInternalError extends RecoverableGrpcError {}
export class GRPCCancelledError extends RecoverableGrpcError {}
export class GRPCUnknownError extends RecoverableGrpcError {}
export class GRPCInvalidArgumentError extends GRPCGenericError {}
/** The call's deadline passed without a response. */
export class GRPCDeadlineExceededError extends RecoverableGrpcError {}
export class GRPCNotFoundError extends GRPCGenericError {}
export class GRPCAlreadyExistsError extends GRPCGenericError {}
export class GRPCResourceExhastedError extends RecoverableGrpcError {}
export class GRPCFailedPreconditionError extends GRPCGenericError {}
export class GRPCAbortedError extends RecoverableGrpcError {}
export class GRPCNotImplementedError extends GRPCGenericError {}
export class GRPCOutOfRangeError extends GRPCGenericError {}
export class GRPCDataLossError extends GRPCGenericError {}
/** No member could serve the call. */
export class GRPCUnavailableError extends RecoverableGrpcError {}
export class GRPCUnauthenticatedError extends GRPCGenericError {}

/** The general error for a request that etcd rejected. It is used if no more specific error class applies. */
export class EtcdError extends NamedError {}

/** The lease has expired or was revoked. */
export class EtcdLeaseInvalidError extends NamedError {
  constructor(leaseID: string, options?: ErrorOptions) {
    super(/^-?\d+$/.test(leaseID) ? `the lease ${leaseID} has expired or was revoked` : leaseID, options);
  }
}

export class EtcdRoleExistsError extends NamedError {}
export class EtcdUserExistsError extends NamedError {}
/** The role to revoke is not granted to the user. */
export class EtcdRoleNotGrantedError extends NamedError {}
export class EtcdRoleNotFoundError extends NamedError {}
export class EtcdUserNotFoundError extends NamedError {}
/** Another client holds the lock. */
export class EtcdLockFailedError extends NamedError {}
/** The user or the password is wrong. */
export class EtcdAuthenticationFailedError extends NamedError {}
export class EtcdInvalidAuthTokenError extends NamedError {}
/** The user lacks permission. */
export class EtcdPermissionDeniedError extends NamedError {}

/** A member closed the watch stream gracefully. The watch resumes on another member. */
export class EtcdWatchStreamEnded extends NamedError {
  constructor(options?: ErrorOptions) {
    super("the member has ended the watch stream", options);
  }
}

/** The campaign is over: the candidate resigned, or lost its lease. */
export class NotCampaigningError extends NamedError {
  constructor(message = "this campaign is over", options?: ErrorOptions) {
    super(message, options);
  }
}

/** A software transaction conflicted with other writers on every attempt. */
export class STMConflictError extends NamedError {
  constructor() {
    super("others have changed what the transaction has read, each time it was tried");
  }
}

type ErrorClass = new (message: string, options?: ErrorOptions) => Error;

const BY_KIND: readonly (readonly [ErrorKind, ErrorClass])[] = [
  ["RoleAlreadyExists", EtcdRoleExistsError],
  ["UserAlreadyExists", EtcdUserExistsError],
  ["RoleNotGranted", EtcdRoleNotGrantedError],
  ["RoleNotFound", EtcdRoleNotFoundError],
  ["UserNotFound", EtcdUserNotFoundError],
  ["AuthFailed", EtcdAuthenticationFailedError],
  ["PermissionDenied", EtcdPermissionDeniedError],
  ["InvalidAuthToken", EtcdInvalidAuthTokenError],
  ["LeaseNotFound", EtcdLeaseInvalidError],
];

const BY_STATUS: Readonly<Record<StatusName, readonly [number, ErrorClass]>> = {
  CANCELLED: [1, GRPCCancelledError],
  UNKNOWN: [2, GRPCUnknownError],
  INVALID_ARGUMENT: [3, GRPCInvalidArgumentError],
  DEADLINE_EXCEEDED: [4, GRPCDeadlineExceededError],
  NOT_FOUND: [5, GRPCNotFoundError],
  ALREADY_EXISTS: [6, GRPCAlreadyExistsError],
  PERMISSION_DENIED: [7, EtcdPermissionDeniedError],
  RESOURCE_EXHAUSTED: [8, GRPCResourceExhastedError],
  FAILED_PRECONDITION: [9, GRPCFailedPreconditionError],
  ABORTED: [10, GRPCAbortedError],
  OUT_OF_RANGE: [11, GRPCOutOfRangeError],
  UNIMPLEMENTED: [12, GRPCNotImplementedError],
  INTERNAL: [13, GRPCInternalError],
  UNAVAILABLE: [14, GRPCUnavailableError],
  DATA_LOSS: [15, GRPCDataLossError],
  UNAUTHENTICATED: [16, GRPCUnauthenticatedError],
};

function classByText(message: string): ErrorClass | undefined {
  return BY_KIND.find(([kind]) => message.includes(ERRORS[kind].message))?.[1];
}

/** Returns the error for one of etcd's error texts. */
export function castGrpcErrorMessage(message: string): Error {
  return new (classByText(message) ?? EtcdError)(message);
}

/** Converts a StoreError to this API's error class. Other errors, such as abort reasons, are returned unchanged. */
export function castGrpcError(error: unknown, called = "a method"): Error {
  if (error instanceof ClosedError) return new ClientClosedError(called, { cause: error });
  if (!(error instanceof StoreError)) return error as Error;
  const [number, byStatus] = BY_STATUS[error.code];
  const text = `${number} ${error.code}: ${error.message}`;
  const cast = new (classByText(error.message) ?? byStatus)(text, { cause: error });
  // A write with an unknown outcome must not be retried by code that relies on isRecoverableError.
  if (error instanceof UnknownOutcomeError) Object.assign(cast, { [RecoverableError]: false });
  return cast;
}
