/** Which keys a request is for: by their bytes, and as they are in the store if a namespace stands before them. */
import { type KeyRange, KeySpace, prefixRange } from "@quorate/client/internal-api";
import { castGrpcError } from "./errors.ts";
import type { IRequestOp, KVClient } from "./services/kv.ts";

/** One key, a range, or all keys with a prefix. */
export type Rangable =
  | Range
  | string
  | Buffer
  | { start: string | Buffer; end: string | Buffer }
  | { prefix: string | Buffer };

/** The keys from `start`, included, to `end`, excluded. An empty `end` means `start` alone; a zero byte, no end. */
export class Range {
  readonly start: Buffer;
  readonly end: Buffer;

  constructor(start: Buffer | string, end: Buffer | string = "") {
    this.start = toBuffer(start);
    this.end = toBuffer(end);
  }

  /** All keys that begin with `prefix`; all there are, if it is empty. */
  static prefix(prefix: string | Buffer): Range {
    const { key, rangeEnd } = prefixRange(toBuffer(prefix));
    return new Range(toBuffer(key), toBuffer(rangeEnd));
  }

  static from(v: Rangable): Range {
    if (v instanceof Range) return v;
    if (typeof v === "string" || v instanceof Uint8Array) return new Range(v);
    return "prefix" in v ? Range.prefix(v.prefix) : new Range(v.start, v.end);
  }

  /** Whether `value` is one of the keys. */
  includes(value: string | Buffer): boolean {
    const key = toBuffer(value);
    if (this.end.length === 0) return key.equals(this.start);
    return this.start.compare(key) <= 0 && (isUnbounded(this.end) || this.end.compare(key) > 0);
  }

  /** -1 if all keys of this range come before those of the other, 1 if all come after, 0 if they have some in common. */
  compare(other: Range): number {
    if (isBefore(this, other)) return -1;
    return isBefore(other, this) ? 1 : 0;
  }
}

function isBefore(first: Range, second: Range): boolean {
  if (first.end.length === 0) return first.start.compare(second.start) < 0;
  return !isUnbounded(first.end) && first.end.compare(second.start) <= 0;
}

/** Whether `bound` is the zero byte, which means no bound at either side of a range. */
export function isUnbounded(bound: Buffer): boolean {
  return bound.length === 1 && bound[0] === 0;
}

/** The bytes of a text, a number's digits, or the bytes themselves. Throws a TypeError for what has no bytes, as `undefined`. */
export function toBuffer(input: string | Uint8Array | number): Buffer {
  if (input instanceof Buffer) return input;
  if (input instanceof Uint8Array) return Buffer.from(input.buffer, input.byteOffset, input.byteLength);
  return Buffer.from(typeof input === "number" ? String(input) : input);
}

/** A namespace whose keys may be any bytes. Entries name them in Latin-1, one character a byte, so that nothing is lost. */
export class ByteSpace extends KeySpace {
  override name(key: Uint8Array): string {
    return Buffer.from(this.nameBytes(key)).toString("latin1");
  }

  /** The keys from `start` to `end`. A zero byte at either side means no bound there. */
  selection(start: Buffer, end: Buffer): KeyRange {
    return { from: isUnbounded(start) ? "" : start, to: isUnbounded(end) ? undefined : end };
  }
}

/** Who carries out requests: the cluster, or a software transaction that keeps its writes until the end. */
export type KeyCalls = Pick<KVClient, "range" | "put" | "deleteRange" | "txn">;

/** A builder that can be a step of a transaction. */
export interface IOperation {
  op(): Promise<IRequestOp>;
}

interface KeyRequest {
  key?: Buffer | undefined;
  range_end?: Buffer | undefined;
}

/** The request with its keys as they are in the store. */
export function inSpace<Request extends KeyRequest>(space: ByteSpace, request: Request): Request {
  const { key = toBuffer(""), range_end: end = toBuffer("") } = request;
  try {
    if (end.length === 0) return { ...request, key: toBuffer(space.key(key)) };
    // A range that ends before it begins has no keys, which etcd says itself.
    if (!isUnbounded(end) && key.compare(end) >= 0)
      return { ...request, key: space.key(key), range_end: space.key(end) };
    const range = space.range(space.selection(key, end));
    return { ...request, key: toBuffer(range.key), range_end: toBuffer(range.rangeEnd) };
  } catch (error) {
    throw castGrpcError(error);
  }
}
