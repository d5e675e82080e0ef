/**
 * The errors of this API. Programs tell them apart by class: first by what etcd says, then by gRPC's status. The `cause` of each is
 * the client's own error, which also names the member.
 */
import { ERRORS, type ErrorKind } from "@quorate/api";
import { ClosedError, type StatusName, StoreError, UnknownOutcomeError } from "@quorate/client/internal-api";

/** Marks errors after which the same call may succeed, and does no harm if it is made again. */
export const RecoverableError: unique symbol = Symbol("RecoverableError");

/** Whether the same call may succeed later, and does no harm if it is made again. */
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

/** A call failed, and no other class says more. */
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
/** No answer came before the call's deadline. */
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

/** etcd refused something, and no other class says more. */
export class EtcdError extends NamedError {}

/** The lease has expired or was revoked. */
export class EtcdLeaseInvalidError extends NamedError {
  constructor(leaseID: string, options?: ErrorOptions) {
    super(/^-?\d+$/.test(leaseID) ? `the lease ${leaseID} has expired or was revoked` : leaseID, options);
  }
}

export class EtcdRoleExistsError extends NamedError {}
export class EtcdUserExistsError extends NamedError {}
/** The user does not have the role that was to be taken away. */
export class EtcdRoleNotGrantedError extends NamedError {}
export class EtcdRoleNotFoundError extends NamedError {}
export class EtcdUserNotFoundError extends NamedError {}
/** Somebody else holds the lock. */
export class EtcdLockFailedError extends NamedError {}
/** The user or the password is wrong. */
export class EtcdAuthenticationFailedError extends NamedError {}
export class EtcdInvalidAuthTokenError extends NamedError {}
/** The user may not do this. */
export class EtcdPermissionDeniedError extends NamedError {}

/** A member ended a watch stream in order. The watch goes on on another. */
export class EtcdWatchStreamEnded extends NamedError {
  constructor(options?: ErrorOptions) {
    super("the member has ended the watch stream", options);
  }
}

/** The campaign is over: it was resigned, or its lease was lost. */
export class NotCampaigningError extends NamedError {
  constructor(message = "this campaign is over", options?: ErrorOptions) {
    super(message, options);
  }
}

/** Others have changed what a software transaction has read, each time it was tried. */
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

/** The error for a text of etcd. */
export function castGrpcErrorMessage(message: string): Error {
  return new (classByText(message) ?? EtcdError)(message);
}

/** The error of this API for one of the client's own. Others, such as the reason of an aborted signal, stay as they are. */
export function castGrpcError(error: unknown, called = "a method"): Error {
  if (error instanceof ClosedError) return new ClientClosedError(called, { cause: error });
  if (!(error instanceof StoreError)) return error as Error;
  const [number, byStatus] = BY_STATUS[error.code];
  const text = `${number} ${error.code}: ${error.message}`;
  const cast = new (classByText(error.message) ?? byStatus)(text, { cause: error });
  // Whoever repeats calls by isRecoverableError must not write twice.
  if (error instanceof UnknownOutcomeError) Object.assign(cast, { [RecoverableError]: false });
  return cast;
}
