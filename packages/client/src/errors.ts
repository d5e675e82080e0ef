/**
 * The errors of calls to the store. All extend {@link StoreError}; programs branch on the subclass.
 *
 *     StoreError
 *     ├─ UnavailableError       no member was available; nothing was changed
 *     ├─ TimeoutError           no response in time; nothing was changed
 *     ├─ UnknownOutcomeError    the response to a write was lost: it may or may not be applied
 *     ├─ CompactedError         the requested revision was compacted
 *     ├─ ConflictError          another client changed the key
 *     ├─ NotFoundError          there is no such key, lease, user or member
 *     ├─ LeaseLostError         the lease has expired or was revoked
 *     ├─ AccessError            authentication failed, or permission was denied
 *     ├─ NoSpaceError           the database is full: only reads and deletes are accepted
 *     ├─ LimitError             a limit of the user's role was reached; nothing was changed
 *     ├─ CodecError             a value is not what the key's codec expects
 *     └─ ClosedError            the client was closed
 *
 * A call whose `signal` is aborted rejects with the signal's reason, as `fetch` does.
 */
import { identifyErrors } from "./realms.ts";

/** The names of gRPC's status codes. */
export type StatusName =
  | "CANCELLED"
  | "UNKNOWN"
  | "INVALID_ARGUMENT"
  | "DEADLINE_EXCEEDED"
  | "NOT_FOUND"
  | "ALREADY_EXISTS"
  | "PERMISSION_DENIED"
  | "RESOURCE_EXHAUSTED"
  | "FAILED_PRECONDITION"
  | "ABORTED"
  | "OUT_OF_RANGE"
  | "UNIMPLEMENTED"
  | "INTERNAL"
  | "UNAVAILABLE"
  | "DATA_LOSS"
  | "UNAUTHENTICATED";

/** The fields from which a {@link StoreError} is constructed. */
export interface StoreErrorDetails {
  readonly code: StatusName;
  /** The member that responded, such as "https://a:2379"; "" if none did. */
  readonly endpoint?: string | undefined;
  /** True if the call is safe to retry and may then succeed. */
  readonly retryable?: boolean | undefined;
  readonly cause?: unknown;
}

/**
 * The base class of all errors of calls to the store. `cause` is the original error, if any.
 *
 * `instanceof` and `name` hold after minification and across copies of the package, such as those that Next.js makes.
 */
export class StoreError extends Error {
  /** The gRPC status code. */
  readonly code: StatusName;
  /** The member that responded, such as "https://a:2379"; "" if none did. */
  readonly endpoint: string;
  /** True if the call is safe to retry and may then succeed. */
  readonly retryable: boolean;

  constructor(message: string, { code, endpoint = "", retryable = false, cause }: StoreErrorDetails) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = new.target.name;
    this.code = code;
    this.endpoint = endpoint;
    this.retryable = retryable;
  }
}

/**
 * No member was reachable, or none has a leader. Nothing was changed. The message gives the reason for each endpoint.
 * `retryable` is false for a permanent problem, such as an untrusted certificate.
 */
export class UnavailableError extends StoreError {}

/**
 * The call timed out, and nothing was changed. A write that may have been applied fails with
 * {@link UnknownOutcomeError} instead.
 */
export class TimeoutError extends StoreError {}

/**
 * A write was sent, but the connection was lost or the call timed out before the response arrived. The write may have
 * been applied, may be applied later, or may never be. Read before you retry, or make the write idempotent.
 */
export class UnknownOutcomeError extends StoreError {}

/** The requested revision has been compacted. */
export class CompactedError extends StoreError {
  /** The oldest revision that can still be read; 0 if the member did not report it. */
  readonly compactRevision: number;

  constructor(message: string, details: StoreErrorDetails, compactRevision = 0) {
    super(message, details);
    this.compactRevision = compactRevision;
  }
}

/** A conditional write failed: the key already exists, or another client changed it. */
export class ConflictError extends StoreError {}

/** There is no such key, lease, user, role or member. */
export class NotFoundError extends StoreError {}

/** The lease has expired or was revoked, and its keys are gone. */
export class LeaseLostError extends StoreError {}

/**
 * The user name or password is wrong, the user lacks permission, or the client certificate is revoked. The message of a
 * denied read, write or watch names its keys, with their namespace.
 */
export class AccessError extends StoreError {}

/**
 * The database has reached its quota, and accepts only reads and deletes. The write was not applied, with one
 * exception: etcd applies the write that fills its database and still returns this error.
 */
export class NoSpaceError extends StoreError {}

/**
 * The call would exceed a limit of the user's role, and nothing was changed. The client has not retried it. `retryable`
 * is true only for the limit "requests", which passes by itself.
 */
export class LimitError extends StoreError {
  /** The name of the limit. */
  readonly limit: "storage" | "requests" | "watches" | "leases";

  constructor(message: string, details: StoreErrorDetails, limit: LimitError["limit"]) {
    super(message, details);
    this.limit = limit;
  }
}

/** A value cannot be encoded, or stored bytes are not what the key's codec expects. */
export class CodecError extends StoreError {}

/** The client was closed. An in-flight write may have been applied; the message mentions it if there was one. */
export class ClosedError extends StoreError {
  constructor(message = "the client was closed") {
    super(message, { code: "CANCELLED" });
  }
}

identifyErrors({
  StoreError,
  UnavailableError,
  TimeoutError,
  UnknownOutcomeError,
  CompactedError,
  ConflictError,
  NotFoundError,
  LeaseLostError,
  AccessError,
  NoSpaceError,
  LimitError,
  CodecError,
  ClosedError,
});
