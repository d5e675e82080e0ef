/**
 * Bounded staleness for reads and streams. A bound consists of a maximum age and a minimum revision of the data
 * (api/src/staleness-bounds.ts). Quorate members enforce the bound, and confirm that in a response header. etcd
 * ignores the bound. With etcd the client falls back to a linearizable read, which
 * satisfies any bound.
 */
import { AGE, type Bound, ERRORS, MAX_AGE, MIN_REVISION } from "@quorate/api";
import { type Init, RangeRequest, type RangeResponse } from "@quorate/api/messages";
import type { Timer } from "@quorate/platform";
import { type Metadata, RpcError, StatusCode } from "@quorate/rpc";
import type { ClientPlatform } from "./client-platform.ts";
import { kindOf } from "./error-mapping.ts";
import type { Member } from "./member-connection.ts";
import { range } from "./rpc-methods.ts";

export const UNBOUNDED: Bound = { maxAgeMs: Number.POSITIVE_INFINITY, minRevision: 0 };

/** The client's state for monotonic reads. */
export interface Seen {
  /** Reads never return a revision older than this; 0 if the client does not require monotonic reads. */
  seenRevision: number;
}

/** The state of one Range with a staleness bound, across all its attempts. */
export class BoundedRead {
  readonly #request: Init<RangeRequest>;
  readonly #bound: Bound;
  readonly #seen: Seen;
  /** The highest revision that the client had seen when this read started. */
  readonly #seenRevision: number;
  /** The revision that a member must have to serve the read locally. */
  readonly #leastRevision: number;
  #isSerializable: boolean;

  constructor(request: Init<RangeRequest>, bound: Bound, seen: Seen) {
    this.#request = request;
    this.#bound = bound;
    this.#seen = seen;
    this.#seenRevision = seen.seenRevision;
    this.#leastRevision = Math.max(bound.minRevision, seen.seenRevision, request.revision ?? 0);
    this.#isSerializable = request.serializable === true;
  }

  /** False once the read has fallen back to linearizable. */
  get isSerializable(): boolean {
    return this.#isSerializable;
  }

  /** Returns the encoded request for the next attempt, on `member`. `asked` is the caller's original request. */
  messageFor(member: Member, asked: Uint8Array): Uint8Array {
    if (member.ignoresBounds && this.#hasAge) this.#isSerializable = false;
    const isAsAsked = this.#isSerializable === (this.#request.serializable === true);
    return isAsAsked ? asked : RangeRequest.encode({ ...this.#request, serializable: false });
  }

  /**
   * Returns `metadata` plus the headers that tell the member how stale its data may be. The minimum-revision header is
   * omitted if the member is known to have reached that revision. Most calls can then share the same headers.
   */
  metadataFor(member: Member, metadata: Metadata): Metadata {
    if (!this.#isSerializable) return metadata;
    const aged = withMaxAge(metadata, this.#bound.maxAgeMs);
    return member.revision >= this.#leastRevision ? aged : [...aged, [MIN_REVISION, `${this.#leastRevision}`]];
  }

  /**
   * Checks a response against the staleness bound. Returns true if the response satisfies the bound. Otherwise, a
   * serializable attempt returns false, and the read must be retried as a linearizable read. A linearizable attempt
   * returns the error with which the call must fail.
   */
  judge(member: Member, { header }: RangeResponse, headers: ReadonlyMap<string, string> | null): boolean | RpcError {
    const revision = header?.revision ?? 0;
    if (this.#isSerializable) {
      if (this.#hasAge && headers?.has(AGE) !== true) member.ignoresBounds = true;
      this.#isSerializable = revision >= this.#leastRevision && !(this.#hasAge && member.ignoresBounds);
      return this.#isSerializable;
    }
    // The store was restored from a backup, so the revision that the client has seen no longer exists.
    if (revision < this.#seenRevision) this.#seen.seenRevision = revision;
    return revision >= this.#bound.minRevision || futureRevision(this.#bound.minRevision, revision);
  }

  /**
   * Returns true if a serializable read failed with FutureRevision. In that case, this method also switches the read to
   * linearizable for the retry. The revision might exist in the cluster, and the member that responded might merely
   * lag.
   */
  shouldRetryLinearizable(error: RpcError): boolean {
    if (!this.#isSerializable || kindOf(error) !== "FutureRevision") return false;
    this.#isSerializable = false;
    return true;
  }

  get #hasAge(): boolean {
    return this.#bound.maxAgeMs !== Number.POSITIVE_INFINITY;
  }
}

export function futureRevision(asked: number, newest: number): RpcError {
  const text = `the store is at revision ${newest} and has not come to ${asked}; it may have been restored from a backup`;
  return new RpcError(ERRORS.FutureRevision.code, text);
}

/**
 * A process-wide cache that maps call metadata to a copy with the maximum-age (staleness) header added. A connection
 * encodes the headers only once per metadata object, so calls with the same maximum age must reuse the same object.
 */
const AGED: WeakMap<Metadata, { readonly maxAgeMs: number; readonly metadata: Metadata }> = new WeakMap();
/**
 * The cap on the maximum age (the staleness bound) that is sent to members. The cap exists because Go's durations
 * overflow at 292 years.
 */
const AGE_MS_MAX = 9e12;

export function withMaxAge(metadata: Metadata, maxAgeMs: number): Metadata {
  if (maxAgeMs === Number.POSITIVE_INFINITY) return metadata;
  let aged = AGED.get(metadata);
  if (aged?.maxAgeMs !== maxAgeMs) {
    aged = { maxAgeMs, metadata: [...metadata, [MAX_AGE, `${Math.floor(Math.min(maxAgeMs, AGE_MS_MAX))}ms`]] };
    AGED.set(metadata, aged);
  }
  return aged.metadata;
}

/** The staleness bound of a watch stream. */
export interface StreamAge {
  readonly maxAgeMs: number;
  /** A key that the client has permission to read, for the reads that check the member's staleness. */
  readonly key: Uint8Array;
}

/**
 * The smallest staleness bound that a stream may have. Members with the default election timeout use the same minimum.
 */
const STREAM_AGE_MS_MIN = 1_000;
/**
 * The largest staleness bound that a stream may have. The limit exists because a timer cannot wait for longer than 24
 * days.
 */
const STREAM_AGE_MS_MAX = 24 * 3_600_000;

/**
 * Detects from the client side that a stream's member is too stale, for servers that ignore the staleness bound (the
 * maximum age of the data). It sends a linearizable read at intervals of a quarter of the bound. If a read takes longer
 * than three quarters of the bound, it calls `behind`.
 */
export class StalenessChecks {
  readonly #platform: ClientPlatform;
  readonly #member: Member;
  readonly #age: StreamAge;
  readonly #metadata: () => Metadata;
  readonly #behind: () => void;
  #timer: Timer | null = null;
  #isStopped = false;

  constructor(platform: ClientPlatform, member: Member, age: StreamAge, metadata: () => Metadata, behind: () => void) {
    this.#platform = platform;
    this.#member = member;
    this.#age = age;
    this.#metadata = metadata;
    this.#behind = behind;
    void this.#check();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #check(): Promise<void> {
    const { clock, timers } = this.#platform;
    const quarterMs = Math.min(Math.max(this.#age.maxAgeMs, STREAM_AGE_MS_MIN), STREAM_AGE_MS_MAX) / 4;
    const beganMs = clock.monotonicMs();
    const options = { metadata: this.#metadata(), deadlineMs: beganMs + 3 * quarterMs };
    const isLate = await this.#member.ask(range, { key: this.#age.key, countOnly: true }, options).then(
      () => false,
      // etcd times a read out after 7 s. Other errors, such as an expired token, do not indicate lag.
      (error: RpcError) => error.code === StatusCode.DeadlineExceeded || kindOf(error) === "Timeout",
    );
    if (this.#isStopped) return;
    if (isLate) this.#behind();
    else this.#timer = timers.after(Math.max(0, beganMs + quarterMs - clock.monotonicMs()), () => void this.#check());
  }
}
