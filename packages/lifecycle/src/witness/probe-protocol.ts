/**
 * The requests that a member sends to each member, itself included, before and after it changes the witness. They travel
 * as JSON on POST /members/witness. IDs are hexadecimal.
 */
import {
  type Check,
  either,
  integerIn,
  isCount,
  isText,
  listOf,
  matching,
  oneOf,
  parsed,
  shape,
} from "../json-shapes.ts";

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
      /** Unused, and sent empty: 1.3.0 rejects a result without it. */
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

const isUint32: Check = integerIn(0, 2 ** 32 - 1);
const isVersion: Check = shape({ sequence: isUint32, writer: isUint32 });
const areWriters: Check = listOf(isUint32, WRITERS_MAX);

/** Returns null if the text is malformed. */
export function parseProbe(text: string): Probe | null {
  const record = { location: isLocation, witnessId: matching(/^[1-9a-f][0-9a-f]{0,15}$/) };
  const isSwap = shape({ kind: oneOf("swap"), ...record, expected: isVersion, writers: areWriters });
  return parsed(text, either(shape({ kind: oneOf("status") }), shape({ kind: oneOf("read"), ...record }), isSwap));
}

/** Returns null if the text is malformed. */
export function parseProbeResult(text: string): ProbeResult | null {
  const oldObservers = listOf(isText, Number.POSITIVE_INFINITY);
  const isResult = either(
    shape({ kind: oneOf("status"), memberId: isText, usableWitnessId: isText, flushedIndex: isCount, oldObservers }),
    shape({ kind: oneOf("read"), version: either(oneOf(null), isVersion) }),
    shape({ kind: oneOf("swap"), winners: areWriters, tookMs: isUint32 }),
    shape({ kind: oneOf("failed"), message: isText }),
  );
  return parsed(text, isResult);
}
