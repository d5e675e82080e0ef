/**
 * Holds reads and streams to a bound on their age and revision (api/src/staleness-bounds.ts). Quorate's members keep the bound themselves, and
 * say so by a header. etcd and earlier releases ignore it, so there a linearizable read takes its place, which is within any bound.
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

/** What a client knows of the revisions that it has seen. */
export interface Seen {
  /** Its reads are never from before this revision; 0 for a client that does not ask for that. */
  seenRevision: number;
}

/** One Range with a bound, through all its attempts. */
export class BoundedRead {
  readonly #request: Init<RangeRequest>;
  readonly #bound: Bound;
  readonly #seen: Seen;
  /** What the client had seen when the read began. */
  readonly #seenRevision: number;
  /** What a member must have to answer alone. */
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

  /** False once only a linearizable read will do. */
  get isSerializable(): boolean {
    return this.#isSerializable;
  }

  /** The request for the next attempt, which goes to `member`. `asked` is the one that the caller has made. */
  messageFor(member: Member, asked: Uint8Array): Uint8Array {
    if (member.ignoresBounds && this.#hasAge) this.#isSerializable = false;
    const isAsAsked = this.#isSerializable === (this.#request.serializable === true);
    return isAsAsked ? asked : RangeRequest.encode({ ...this.#request, serializable: false });
  }

  /** A revision that the member is known to have is left out, so that the headers of most calls are the same. */
  metadataFor(member: Member, metadata: Metadata): Metadata {
    if (!this.#isSerializable) return metadata;
    const aged = withMaxAge(metadata, this.#bound.maxAgeMs);
    return member.revision >= this.#leastRevision ? aged : [...aged, [MIN_REVISION, `${this.#leastRevision}`]];
  }

  /** Whether the answer is within the bound. If not, the next attempt is linearizable; if it was already, this is the call's error. */
  judge(member: Member, { header }: RangeResponse, headers: ReadonlyMap<string, string> | null): boolean | RpcError {
    const revision = header?.revision ?? 0;
    if (this.#isSerializable) {
      if (this.#hasAge && headers?.has(AGE) !== true) member.ignoresBounds = true;
      this.#isSerializable = revision >= this.#leastRevision && !(this.#hasAge && member.ignoresBounds);
      return this.#isSerializable;
    }
    // The store was restored from a backup, and what the client has seen is gone.
    if (revision < this.#seenRevision) this.#seen.seenRevision = revision;
    return revision >= this.#bound.minRevision || futureRevision(this.#bound.minRevision, revision);
  }

  /** Whether a linearizable attempt may succeed where the last one has failed: only that can tell that a revision is in the future. */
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

/** A connection encodes headers once for each object, so the same age gives the same object. It belongs to the process: it only remembers. */
const AGED: WeakMap<Metadata, { readonly maxAgeMs: number; readonly metadata: Metadata }> = new WeakMap();
/** Go's durations end at 292 years. */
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

/** How old the member of a watch stream may become. */
export interface StreamAge {
  readonly maxAgeMs: number;
  /** A key that the client may read. */
  readonly key: Uint8Array;
}

/** As at members with the default election timeout, a stream's bound counts as this at least. */
const STREAM_AGE_MS_MIN = 1_000;
/** A timer cannot wait for longer than 24 days. */
const STREAM_AGE_MS_MAX = 24 * 3_600_000;

/**
 * Does for a stream what a member that ignores its bound does not: makes a linearizable read there at each quarter of the bound, and
 * calls `behind` if one takes the other three.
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
      // etcd gives a read up by itself after 7 s. Other errors, such as that of an old token, say nothing about the member.
      (error: RpcError) => error.code === StatusCode.DeadlineExceeded || kindOf(error) === "Timeout",
    );
    if (this.#isStopped) return;
    if (isLate) this.#behind();
    else this.#timer = timers.after(Math.max(0, beganMs + quarterMs - clock.monotonicMs()), () => void this.#check());
  }
}
