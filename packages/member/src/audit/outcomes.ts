/**
 * Turns a gRPC status into the `outcome` and `error` of an audit line. Only the fixed texts of the API's error table
 * are logged. Any other message may quote the request, so the name of its status code stands in for it.
 */
import { ERRORS, type ErrorKind, StatusCode, watchCancelReasons } from "@quorate/api";

/** "unknown" means that the request may have taken effect, or may still do so. */
export type Outcome = "ok" | "denied" | "failed" | "unknown";

export interface Verdict {
  readonly outcome: Outcome;
  readonly error?: string | undefined;
}

export const OK: Verdict = { outcome: "ok" };

/** The message with which a request is refused while a required audit log is failing. */
export const AUDIT_UNAVAILABLE = "etcdserver: the audit log cannot be written, so the request was not executed";

const DENIALS: readonly ErrorKind[] = [
  "PermissionDenied",
  "InvalidAuthToken",
  "AuthOldRevision",
  "AuthFailed",
  "NoPasswordUser",
  "TooManyRequests",
];
/** These errors are denials if they are about the caller, and failures if they are about a user in the request. */
const ABOUT_USER: readonly ErrorKind[] = ["UserEmpty", "UserNotFound"];
const UNCERTAIN: readonly ErrorKind[] = [
  "LeaderChanged",
  "Stopped",
  "RaftStopped",
  "Timeout",
  "TimeoutLeaderFailure",
  "TimeoutConnectionLost",
  "TimeoutWaitAppliedIndex",
  "TimeoutLeaderTransfer",
  "RequestCanceled",
  "ContextCanceled",
  "ContextDeadlineExceeded",
];
/** The codes with which a request is rejected before it is executed. */
const CERTAIN_CODES: readonly number[] = [
  StatusCode.InvalidArgument,
  StatusCode.FailedPrecondition,
  StatusCode.Internal,
  StatusCode.ResourceExhausted,
  StatusCode.Unimplemented,
];

const KIND_BY_MESSAGE: ReadonlyMap<string, ErrorKind> = new Map([
  ...(Object.keys(ERRORS) as ErrorKind[]).map((kind) => [ERRORS[kind].message, kind] as const),
  ...(["PermissionDenied", "InvalidAuthToken", "AuthOldRevision", "UserEmpty"] as const).map(
    (kind) => [watchCancelReasons[kind], kind] as const,
  ),
]);
const CODE_NAMES: ReadonlyMap<number, string> = new Map(Object.entries(StatusCode).map(([name, code]) => [code, name]));

export interface Circumstances {
  /** True if the request changes state and has reached its method. */
  readonly mayHaveEffect: boolean;
  /** True if auth is on and the caller is no existing user. */
  readonly isStranger: boolean;
}

/**
 * Returns the verdict for a call's status, or for a watcher's cancel reason. The message decides, because locks and
 * elections pass on an inner error without its code.
 */
export function verdictOf(code: number, message: string, { mayHaveEffect, isStranger }: Circumstances): Verdict {
  if (code === StatusCode.Ok) return OK;
  if (message === AUDIT_UNAVAILABLE) return { outcome: "denied", error: message };
  const kind = KIND_BY_MESSAGE.get(message);
  const error = kind === undefined ? (CODE_NAMES.get(code) ?? "Unknown") : ERRORS[kind].message;
  if (kind !== undefined && (DENIALS.includes(kind) || (isStranger && ABOUT_USER.includes(kind)))) {
    return { outcome: "denied", error };
  }
  const isUncertain = kind === undefined ? !CERTAIN_CODES.includes(code) : UNCERTAIN.includes(kind);
  return { outcome: mayHaveEffect && isUncertain ? "unknown" : "failed", error };
}
