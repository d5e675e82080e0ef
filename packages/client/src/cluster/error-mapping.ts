/**
 * Maps RPC and connection failures to this package's errors, and decides whether to retry the call and whether to fail
 * over. Connection errors include advice on how to fix them.
 */
import {
  BEHIND,
  CERTIFICATE_REFUSED,
  ERROR_KINDS,
  ERRORS,
  type ErrorKind,
  type LimitName,
  limitNamedIn,
  UNFIT_EXPLANATION,
  UNFIT_REFUSAL,
} from "@quorate/api";
import { InexactInteger, MalformedMessage } from "@quorate/protobuf";
import { RpcError, StatusCode } from "@quorate/rpc";
import {
  AccessError,
  CompactedError,
  LimitError,
  NoSpaceError,
  NotFoundError,
  type StatusName,
  StoreError,
  TimeoutError,
  UnavailableError,
  UnknownOutcomeError,
} from "../errors.ts";
import type { Endpoint } from "./endpoints.ts";
import type { Method } from "./rpc-methods.ts";

/**
 * Decodes the response of a unary call. Returns an error if it is malformed, as when a proxy or another program is at
 * the address.
 */
export function decodeResponse<Response extends object>(
  { path, response, decode }: Pick<Method<object, Response>, "path" | "response" | "decode">,
  bytes: Uint8Array,
): Response | RpcError {
  try {
    return decode?.(bytes) ?? response.decode(bytes);
  } catch (cause) {
    return unreadable(path, cause);
  }
}

/** Returns the error for a response that could not be decoded. Rethrows `cause` if it is not a decoding error. */
export function unreadable(path: string, cause: unknown): RpcError {
  if (!(cause instanceof MalformedMessage || cause instanceof InexactInteger)) throw cause;
  const error = new RpcError(
    StatusCode.Internal,
    `the response to ${path} is not a valid etcd message: ${cause.message}`,
  );
  error.cause = cause;
  return error;
}

/** Returns the error's name in the table of etcd's errors; undefined if it is not one of them. */
export function kindOf(error: RpcError): ErrorKind | undefined {
  return ERROR_KINDS.get(error.message);
}

/** True if a member rejected a call only because it has no leader or is a learner. */
export function isNoLeaderOrLearner(error: RpcError): boolean {
  const kind = kindOf(error);
  return kind === "NoLeader" || kind === "NotSupportedForLearner";
}

/** True if a member rejected a call, or closed a stream, because the member's data is older than the caller allows. */
export function isBehind(error: unknown): boolean {
  return error instanceof RpcError && error.message.startsWith(BEHIND);
}

/** True if an unfit member refused a call before proposing it, or closed a stream. */
export function isUnfit(error: unknown): boolean {
  return error instanceof RpcError && error.code === StatusCode.Unavailable && error.message === UNFIT_REFUSAL;
}

/** True if a member cannot serve a call in its present state, although it still serves serializable reads. */
export function isUnableToServe(error: unknown): boolean {
  return error instanceof RpcError && (isNoLeaderOrLearner(error) || isBehind(error) || isUnfit(error));
}

/** Returns the limit of a role for which a member has refused a call before proposing it; undefined for other errors. */
export function exceededLimit({ code, message }: RpcError): LimitName | undefined {
  return code === StatusCode.ResourceExhausted ? limitNamedIn(message) : undefined;
}

/** Returns an error's message for people. An unfit member's own text would mislead them. */
export function messageOf(error: Error): string {
  return isUnfit(error) ? UNFIT_EXPLANATION : error.message;
}

type Kinds = ReadonlySet<ErrorKind | undefined>;

/** Errors raised before the request reaches the Raft log; another member may accept it. */
const RETRY_ELSEWHERE: Kinds = new Set(["NoLeader", "NotSupportedForLearner", "NotCapable"]);
/**
 * Errors raised before the request reaches the Raft log; the same member may accept it shortly. Only reads fail with
 * LeaderChanged.
 */
const RETRY_LATER: Kinds = new Set(["TooManyRequests", "ProposalDropped", "LeaderChanged"]);
/** Errors about the auth token: it has expired, the auth revision has changed since it was issued, or it is missing. */
const BAD_TOKEN: Kinds = new Set(["InvalidAuthToken", "AuthOldRevision", "UserEmpty"]);
/**
 * The etcd errors that leave the outcome of a write unknown: the write may be in the Raft log, and may still be
 * applied. Every other etcd error means that the write was rejected, either before it was proposed or by the state
 * machine.
 */
const OUTCOME_UNKNOWN: Kinds = new Set([
  "Timeout",
  "TimeoutLeaderFailure",
  "TimeoutConnectionLost",
  "TimeoutWaitAppliedIndex",
  "TimeoutLeaderTransfer",
  "Stopped",
  "RaftStopped",
  "RequestCanceled",
  "ContextCanceled",
  "ContextDeadlineExceeded",
]);
/** Status codes that leave the outcome of a write unknown if the message is not one of etcd's. */
const OUTCOME_UNKNOWN_CODES: ReadonlySet<number> = new Set([
  StatusCode.Canceled,
  StatusCode.Unknown,
  StatusCode.DeadlineExceeded,
  StatusCode.ResourceExhausted,
  StatusCode.Internal,
  StatusCode.Unavailable,
  StatusCode.DataLoss,
]);
/** The prefix of gRPC's error for a request that exceeds the member's size limit. */
const TOO_LARGE = "grpc: received message larger than max";
/** The error for a request that a member had no memory to receive. */
const NOT_RECEIVED = "grpc: too many incomplete messages are buffered";

/** How the client may proceed after a failed attempt. */
export interface RetryDecision {
  /** The request was certainly not applied, and will not be applied later. */
  readonly isNotApplied: boolean;
  /** The next attempt should fail over to another member. */
  readonly leaves: boolean;
  /** The next attempt needs a new auth token. */
  readonly needsToken: boolean;
  /** Another attempt may succeed. */
  readonly isTransient: boolean;
  /** The same member may accept the call in a moment. */
  readonly mayRetrySameMember: boolean;
}

export function retryDecisionFor(error: RpcError): RetryDecision {
  const kind = kindOf(error);
  const needsToken = BAD_TOKEN.has(kind);
  const isHereOnly = RETRY_ELSEWHERE.has(kind);
  const mayRetrySameMember = RETRY_LATER.has(kind) || error.message === NOT_RECEIVED;
  const isLost = error.code === StatusCode.Unavailable && !mayRetrySameMember && kind !== "UnhealthyCluster";
  return {
    // An UNKNOWN status does not prove that nothing was applied. The Lock service makes several internal calls, and
    // returns UNKNOWN if one fails, even if earlier ones succeeded.
    isNotApplied:
      error.isUnseen || (isRejection(error, kind) && (kind === undefined || ERRORS[kind].code === error.code)),
    leaves: isHereOnly || isLost,
    needsToken,
    isTransient: needsToken || isHereOnly || mayRetrySameMember || isLost,
    mayRetrySameMember: mayRetrySameMember || kind === "NoLeader",
  };
}

/** True if the error proves that the call was not applied. */
function isRejection(error: RpcError, kind: ErrorKind | undefined): boolean {
  // With another code, the text is that of an inner call of the Lock service, which may have written before.
  if (error.message === UNFIT_REFUSAL) return isUnfit(error);
  if (exceededLimit(error) !== undefined) return true;
  if (kind !== undefined) return !OUTCOME_UNKNOWN.has(kind) && kind !== "NoSpace";
  return (
    !OUTCOME_UNKNOWN_CODES.has(error.code) || error.message.startsWith(TOO_LARGE) || error.message === NOT_RECEIVED
  );
}

/**
 * Converts an RPC error to the StoreError that the caller sees. `isWrite` is true if the call changes the store and is
 * not safe to retry.
 */
export function toStoreError(error: RpcError, endpoint: string, isWrite: boolean): StoreError {
  const kind = kindOf(error);
  const code = STATUS_NAMES[error.code] ?? "UNKNOWN";
  const message = code === "DEADLINE_EXCEEDED" ? "the member did not respond in time" : messageOf(error);
  // Report a write that may have been applied as having an unknown outcome. The exception is NoSpace, which always
  // becomes NoSpaceError, although etcd does apply the write that fills its database.
  if (isWrite && !error.isUnseen && !isRejection(error, kind) && kind !== "NoSpace") {
    const text = `${message}; the write may have been carried out, or may still be`;
    return new UnknownOutcomeError(text, { code, endpoint, cause: error });
  }
  const { isTransient, mayRetrySameMember } = retryDecisionFor(error);
  const details = { code, endpoint, retryable: isTransient, cause: error };
  const limit = exceededLimit(error);
  if (limit !== undefined) return new LimitError(message, { ...details, retryable: limit === "requests" }, limit);

  switch (kind) {
    case "Compacted":
      return new CompactedError(message, details);
    case "KeyNotFound":
      return new NotFoundError(message, details);
    case "NoSpace":
      return new NoSpaceError(message, details);
    case "UserEmpty":
      return new AccessError(`${message}; pass user and password to connect()`, { ...details, retryable: false });
    case "AuthFailed":
    case "InvalidAuthToken":
    case "NoPasswordUser":
      return new AccessError(message, { ...details, retryable: false });
    default:
  }
  if (isWrite && (kind === "RequestTooLarge" || message.startsWith(TOO_LARGE))) {
    return new StoreError("the write is too large: members accept 1.5 MiB by default (--max-request-bytes)", details);
  }
  if (code === "NOT_FOUND") return new NotFoundError(message, details);
  if (code === "PERMISSION_DENIED" || code === "UNAUTHENTICATED") return new AccessError(message, details);
  if (code === "DEADLINE_EXCEEDED") return new TimeoutError(message, { ...details, retryable: true });
  if (code === "UNAVAILABLE" || mayRetrySameMember)
    return new UnavailableError(message, { ...details, retryable: true });
  return new StoreError(message, details);
}

const STATUS_NAMES: readonly (StatusName | undefined)[] = [
  undefined,
  "CANCELLED",
  "UNKNOWN",
  "INVALID_ARGUMENT",
  "DEADLINE_EXCEEDED",
  "NOT_FOUND",
  "ALREADY_EXISTS",
  "PERMISSION_DENIED",
  "RESOURCE_EXHAUSTED",
  "FAILED_PRECONDITION",
  "ABORTED",
  "OUT_OF_RANGE",
  "UNIMPLEMENTED",
  "INTERNAL",
  "UNAVAILABLE",
  "DATA_LOSS",
  "UNAUTHENTICATED",
];

/** The connection failed, or the server is not a member. `cause` is the system, TLS or HTTP/2 error. */
export class ConnectionProblem extends Error {
  /** True if the problem persists until the configuration changes, so that retrying is pointless. */
  readonly isPermanent: boolean;

  constructor(message: string, cause: Error, isPermanent: boolean) {
    super(message, { cause });
    this.name = "ConnectionProblem";
    this.isPermanent = isPermanent;
  }

  /** True if the member accepted the connection but did not respond, as when it is overloaded. */
  get isSilence(): boolean {
    return this.cause instanceof RpcError && this.cause.code === StatusCode.DeadlineExceeded;
  }

  /** True if no connection came about, as at an address where nothing listens. */
  get isUnreached(): boolean {
    return (this.cause as SystemError).syscall === "connect";
  }
}

/** Explains an error of the socket to `endpoint`, or of the lookup of its host. */
export function socketProblem(endpoint: Endpoint, error: Error): ConnectionProblem {
  const { code, reason } = named(error);
  const { text, isPermanent } = explained(endpoint, code, reason);
  return new ConnectionProblem(text, error, isPermanent);
}

/** Explains that no address of `endpoint` was reached, by the problem of the first one, without naming that address. */
export function unreachedText(endpoint: Endpoint, { cause }: Error): string {
  const { code } = named(cause as Error);
  return explained(endpoint, code, code).text;
}

/**
 * Returns a {@link ConnectionProblem} that explains why the first call to `endpoint` failed, if the connection caused
 * the failure. Otherwise returns `error` unchanged. `socketError` is the socket's error, if any.
 */
export function connectionProblem(endpoint: Endpoint, socketError: Error | null, error: RpcError): Error {
  if (socketError !== null) return socketProblem(endpoint, socketError);
  if (error.code === StatusCode.DeadlineExceeded) return new ConnectionProblem("does not answer", error, false);
  if (error.code !== StatusCode.Unavailable || kindOf(error) !== undefined) return error;
  if (error.message.startsWith(CERTIFICATE_REFUSED) || isUnfit(error)) return error;
  // Members that run on Node close the connection without a TLS alert when they reject a client certificate.
  const advice = endpoint.isSecure
    ? "; if it checks clients' certificates, it does not accept the one in tls.cert"
    : "; if it expects TLS, write https:// instead of http://";
  return new ConnectionProblem(`the server has closed the connection without an answer${advice}`, error, false);
}

/** A socket or TLS error from Node. `reason` is OpenSSL's message, without the source location. */
type SystemError = Error & { readonly code?: string; readonly reason?: string; readonly syscall?: string };

/** Extracts the code and the reason from a socket error. */
function named(error: SystemError): { readonly code: string; readonly reason: string } {
  const { code = "", reason, message } = error;
  // When a write fails because the server rejected the handshake, the TLS alert is only in the message, in OpenSSL's
  // format.
  const rejection = code === "EPROTO" ? /:SSL routines:[^:]*:([^:]+):/.exec(message)?.[1] : undefined;
  if (rejection !== undefined)
    return { code: `ERR_SSL_${rejection.toUpperCase().replaceAll(" ", "_")}`, reason: rejection };
  return { code, reason: reason ?? message };
}

interface Explanation {
  readonly text: string;
  readonly isPermanent: boolean;
}

function explained({ host, path, isSecure }: Endpoint, code: string, said: string): Explanation {
  const transient = (text: string): Explanation => ({ text: `${text} (${said})`, isPermanent: false });
  const permanent = (text: string): Explanation => ({ text: `${text} (${said})`, isPermanent: true });
  switch (code) {
    case "ECONNREFUSED":
      return transient("nothing listens there; is the server running?");
    case "ENOENT":
      return path === null ? transient("cannot connect") : transient("there is no such socket; is the server running?");
    case "ENOTFOUND":
    case "EAI_AGAIN":
      return transient(`the host name ${host} cannot be resolved`);
    case "ETIMEDOUT":
    case "EHOSTUNREACH":
    case "ENETUNREACH":
      return transient("the host cannot be reached");
    case "ECONNRESET":
      if (!isSecure) return transient("the server has broken the connection");
      return transient("the TLS handshake failed; if the server does not use TLS, write http:// instead of https://");
    case "CERT_HAS_EXPIRED":
      return permanent("the member's certificate has expired");
    case "CERT_NOT_YET_VALID":
      return permanent(
        "the member's certificate is not valid yet; is the clock right? If it is, " +
          '"quorate cluster certificates" shows whether that certificate or your copy of the CA certificate has to be renewed',
      );
    case "ERR_TLS_CERT_ALTNAME_INVALID":
      return permanent("the member's certificate is for another name; tls.serverName can say which to expect");
    case "UNABLE_TO_VERIFY_LEAF_SIGNATURE":
      return permanent("the member's certificate is from an unknown authority; pass it as tls.ca");
    case "CERT_REJECTED":
      return permanent("the member's certificate is not acceptable");
    case "ERR_SSL_WRONG_VERSION_NUMBER":
    case "ERR_SSL_PACKET_LENGTH_TOO_LONG":
      return permanent("the server there speaks no TLS; write http:// instead of https://");
    default:
  }
  if (code.endsWith("_NO_APPLICATION_PROTOCOL"))
    return permanent("the server there speaks no HTTP/2, so it is no member");
  if (/ALERT_(CERTIFICATE_REQUIRED|HANDSHAKE_FAILURE)/.test(code)) {
    return permanent("the member asks for a client's certificate; pass one as tls.cert and tls.key");
  }
  if (/^ERR_SSL_.*(CERTIFICATE|UNKNOWN_CA)/.test(code))
    return permanent("the member does not accept the certificate in tls.cert");
  return transient("the connection broke");
}

/** The client's message size limits. Members have their own limits, which the client does not know. */
interface MessageLimits {
  readonly requestBytesMax: number;
  readonly answerBytesMax: number;
}

/** Returns an error if the request is too large, with the text that gRPC's own clients use. */
export function requestSizeError({ length }: Uint8Array, { requestBytesMax }: MessageLimits): RpcError | null {
  if (length <= requestBytesMax) return null;
  const text = `trying to send message larger than max (${length} vs. ${requestBytesMax})`;
  return new RpcError(StatusCode.ResourceExhausted, text);
}

export function responseSizeError(length: number, { answerBytesMax }: MessageLimits): RpcError | null {
  if (length <= answerBytesMax) return null;
  const text = `grpc: received message larger than max (${length} vs. ${answerBytesMax})`;
  return new RpcError(StatusCode.ResourceExhausted, text);
}
