/**
 * The requests that a member sends to each member, itself included, before and after it changes the witness. They travel
 * as JSON on POST /members/witness. IDs are hexadecimal.
 */

/** A version of the temporary record on which storage is tested. `writer` tells competing writes apart. */
export interface TestVersion {
  readonly sequence: number;
  readonly writer: number;
}

export interface TestRecord {
  readonly location: string;
  readonly witnessId: string;
}

export type Probe =
  | { readonly kind: "status" }
  | ({ readonly kind: "read" } & TestRecord)
  /** Starts one compare-and-swap from `expected` for each of `writers`, all at once. */
  | ({ readonly kind: "swap"; readonly expected: TestVersion; readonly writers: readonly number[] } & TestRecord);

export type ProbeResult =
  | {
      readonly kind: "status";
      readonly memberId: string;
      /** The witness in the member's applied state, if the member can use its record; otherwise "". */
      readonly usableWitnessId: string;
      /** The Raft index up to which the member's applied state survives a crash. */
      readonly flushedIndex: number;
      /** The names of the connected observers whose release does not support a witness. */
      readonly oldObservers: readonly string[];
    }
  | { readonly kind: "read"; readonly version: TestVersion | null }
  | { readonly kind: "swap"; readonly winners: readonly number[]; readonly tookMs: number }
  /** `message` is the storage's error. */
  | { readonly kind: "failed"; readonly message: string };

/** The maximum size of an encoded probe. */
export const PROBE_BYTES_MAX = 8192;
const LOCATION_LENGTH_MAX = 768;
const WRITERS_MAX = 8;

/** True for an absolute path or an s3:// URL. A relative path would depend on each member's working directory. */
export function isLocation(text: unknown): text is string {
  return typeof text === "string" && text.length <= LOCATION_LENGTH_MAX && /^(?:\/|s3:\/\/)\P{Cc}*$/u.test(text);
}

/** Returns null if the text is malformed. */
export function parseProbe(text: string): Probe | null {
  const { kind, location, witnessId, expected, writers } = fieldsIn(text);
  if (kind === "status") return { kind };
  if (!isLocation(location) || typeof witnessId !== "string" || !/^[1-9a-f][0-9a-f]{0,15}$/.test(witnessId))
    return null;
  if (kind === "read") return { kind, location, witnessId };
  if (kind !== "swap" || !isVersion(expected) || !areWriters(writers)) return null;
  return { kind, location, witnessId, expected, writers };
}

/** Returns null if the text is malformed. */
export function parseProbeResult(text: string): ProbeResult | null {
  const { kind, memberId, usableWitnessId, flushedIndex, oldObservers, version, winners, tookMs, message } =
    fieldsIn(text);
  switch (kind) {
    case "status":
      if (typeof memberId !== "string" || typeof usableWitnessId !== "string") return null;
      if (!Array.isArray(oldObservers) || oldObservers.some((name) => typeof name !== "string")) return null;
      if (typeof flushedIndex !== "number" || !Number.isSafeInteger(flushedIndex)) return null;
      return { kind, memberId, usableWitnessId, flushedIndex, oldObservers };
    case "read":
      return version === null || isVersion(version) ? { kind, version } : null;
    case "swap":
      return areWriters(winners) && isCount(tookMs) ? { kind, winners, tookMs } : null;
    case "failed":
      return typeof message === "string" ? { kind, message } : null;
    default:
      return null;
  }
}

function fieldsIn(text: string): Record<string, unknown> {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

function isCount(value: unknown): value is number {
  return typeof value === "number" && Object.is(value, value >>> 0);
}

function isVersion(value: unknown): value is TestVersion {
  const { sequence, writer } = (value ?? {}) as Record<string, unknown>;
  return isCount(sequence) && isCount(writer);
}

function areWriters(value: unknown): value is number[] {
  return Array.isArray(value) && value.length <= WRITERS_MAX && value.every(isCount);
}
