/** Key ranges, and their translation into a namespace. */
import { isBytes, type KeyRange, KeySpace, prefixRange } from "@quorate/client/internal-api";
import { castGrpcError } from "./errors.ts";
import type { IRequestOp, KVClient } from "./services/kv.ts";

/** One key, a range, or all keys with a prefix. */
export type Rangable =
  Range | string | Buffer | { start: string | Buffer; end: string | Buffer } | { prefix: string | Buffer };

/**
 * The keys from `start` (inclusive) to `end` (exclusive). An empty `end` means only `start`; a zero byte means
 * unbounded.
 */
export class Range {
  readonly start: Buffer;
  readonly end: Buffer;

  constructor(start: Buffer | string, end: Buffer | string = "") {
    this.start = toBuffer(start);
    this.end = toBuffer(end);
  }

  /** Returns the range of keys that begin with `prefix`; all keys if it is empty. */
  static prefix(prefix: string | Buffer): Range {
    const { key, rangeEnd } = prefixRange(toBuffer(prefix));
    return new Range(toBuffer(key), toBuffer(rangeEnd));
  }

  static from(v: Rangable): Range {
    if (v instanceof Range) return v;
    if (typeof v === "string" || isBytes(v)) return new Range(v);
    return "prefix" in v ? Range.prefix(v.prefix) : new Range(v.start, v.end);
  }

  /** True if the range contains `value`. */
  includes(value: string | Buffer): boolean {
    const key = toBuffer(value);
    if (this.end.length === 0) return key.equals(this.start);
    return this.start.compare(key) <= 0 && (isUnbounded(this.end) || this.end.compare(key) > 0);
  }

  /** Returns -1 if this range is entirely before the other, 1 if it is entirely after, and 0 if they overlap. */
  compare(other: Range): number {
    if (isBefore(this, other)) return -1;
    return isBefore(other, this) ? 1 : 0;
  }
}

function isBefore(first: Range, second: Range): boolean {
  if (first.end.length === 0) return first.start.compare(second.start) < 0;
  return !isUnbounded(first.end) && first.end.compare(second.start) <= 0;
}

/** True if `bound` is the zero byte, which means unbounded on either side of a range. */
export function isUnbounded(bound: Buffer): boolean {
  return bound.length === 1 && bound[0] === 0;
}

/**
 * Converts a string, a number (as decimal digits) or bytes to a Buffer. Throws TypeError for values such as
 * `undefined`.
 */
export function toBuffer(input: string | Uint8Array | number): Buffer {
  if (input instanceof Buffer) return input;
  if (isBytes(input)) return Buffer.from(input.buffer, input.byteOffset, input.byteLength);
  return Buffer.from(typeof input === "number" ? String(input) : input);
}

/** A namespace for binary keys. It decodes key names as Latin-1, which is lossless. */
export class ByteSpace extends KeySpace {
  override name(key: Uint8Array): string {
    return Buffer.from(this.nameBytes(key)).toString("latin1");
  }

  /** Returns the range from `start` to `end`. A zero byte on either side means unbounded. */
  selection(start: Buffer, end: Buffer): KeyRange {
    return { from: isUnbounded(start) ? "" : start, to: isUnbounded(end) ? undefined : end };
  }
}

/**
 * The KV methods that request builders call. They are implemented by the cluster client, and by software transactions
 * (STM), which buffer writes until the commit.
 */
export type KeyCalls = Pick<KVClient, "range" | "put" | "deleteRange" | "txn">;

/** A builder that can be an operation of a transaction. */
export interface IOperation {
  op(): Promise<IRequestOp>;
}

interface KeyRequest {
  key?: Buffer | undefined;
  range_end?: Buffer | undefined;
}

/** Returns the request with the namespace prefix added to its keys. */
export function inSpace<Request extends KeyRequest>(space: ByteSpace, request: Request): Request {
  const { key = toBuffer(""), range_end: end = toBuffer("") } = request;
  try {
    if (end.length === 0) return { ...request, key: toBuffer(space.key(key)) };
    // Pass an inverted range through unchanged except for the prefix; etcd treats it as empty.
    if (!isUnbounded(end) && key.compare(end) >= 0)
      return { ...request, key: space.key(key), range_end: space.key(end) };
    const range = space.range(space.selection(key, end));
    return { ...request, key: toBuffer(range.key), range_end: toBuffer(range.rangeEnd) };
  } catch (error) {
    throw castGrpcError(error);
  }
}
