/** The requests that benchmarks share: gRPC method paths, keys, values and common calls. */
import { CompareTarget } from "@quorate/api";
import { CompactionRequest, PutRequest, RangeRequest, TxnRequest } from "@quorate/api/messages";

export interface Call {
  readonly path: string;
  readonly message: Uint8Array;
  /**
   * Validates a response from its first DATA frame, which starts with gRPC's five-byte prefix and is borrowed until
   * return. If it returns false, the call counts as failed. Used by both the closed and the open loop.
   */
  readonly accepts?: (buffer: Buffer, start: number, end: number) => boolean;
}

export const PATHS = {
  range: "/etcdserverpb.KV/Range",
  put: "/etcdserverpb.KV/Put",
  deleteRange: "/etcdserverpb.KV/DeleteRange",
  txn: "/etcdserverpb.KV/Txn",
  watch: "/etcdserverpb.Watch/Watch",
  leaseGrant: "/etcdserverpb.Lease/LeaseGrant",
  leaseRevoke: "/etcdserverpb.Lease/LeaseRevoke",
  leaseKeepAlive: "/etcdserverpb.Lease/LeaseKeepAlive",
  compact: "/etcdserverpb.KV/Compact",
  defragment: "/etcdserverpb.Maintenance/Defragment",
  hash: "/etcdserverpb.Maintenance/Hash",
  hashKv: "/etcdserverpb.Maintenance/HashKV",
  status: "/etcdserverpb.Maintenance/Status",
  snapshot: "/etcdserverpb.Maintenance/Snapshot",
  memberList: "/etcdserverpb.Cluster/MemberList",
  memberAdd: "/etcdserverpb.Cluster/MemberAdd",
  memberRemove: "/etcdserverpb.Cluster/MemberRemove",
} as const;

/** The size of the key space for benchmarks with random keys. */
export const KEYS = 100_000;
export const VALUE_BYTES = 256;
/** The range [key, rangeEnd) that contains all benchmark keys. */
export const ALL_KEYS: { readonly key: Buffer; readonly rangeEnd: Buffer } = {
  key: Buffer.from("bench/key/"),
  rangeEnd: Buffer.from("bench/key0"),
};
export const NO_FIELDS: Uint8Array = new Uint8Array(0);

/** Returns key number `n`. Keys are 24 bytes long, and sort in numeric order. */
export function keyOf(n: number): Buffer {
  return Buffer.from(`bench/key/${String(n).padStart(14, "0")}`);
}

/**
 * The source of values that differ from call to call: 64 KiB of an arithmetic sequence, of which each value is a slice.
 * These values are compressible: Quorate stores a million of 256 B in about a fifth of their size.
 */
const NOISE = Buffer.from(Uint8Array.from({ length: 65536 }, (_, i) => (Math.imul(i + 1, 2654435761) >>> 13) & 0xff));
export function noiseOf(n: number, sizeBytes: number): Buffer {
  const start = noiseOffsetOf(n, sizeBytes);
  return NOISE.subarray(start, start + sizeBytes);
}

function noiseOffsetOf(n: number, sizeBytes: number): number {
  return (n * 7919) % (NOISE.length - sizeBytes);
}

/**
 * A call that is encoded once, and whose keys and values are overwritten for each use. Encoding each call would take
 * CPU time from the server that shares the cores, and its garbage collections would count as the server's latency.
 */
export class CallTemplate {
  readonly #call: Call;
  /** The message followed by a copy of the noise, so that a value is copied without creating a view. */
  readonly #bytes: Buffer;
  readonly #keyEnds: readonly number[];
  readonly #valueStarts: readonly number[];

  /** `call` has `keyOf(0)` for each key that varies, and `noiseOf(0, VALUE_BYTES)` for each value that varies. */
  constructor({ path, message }: Call) {
    this.#bytes = Buffer.concat([message, NOISE]);
    const own = this.#bytes.subarray(0, message.length);
    this.#call = { path, message: own };
    this.#keyEnds = offsetsOf(keyOf(0), own).map((start) => start + keyOf(0).length);
    this.#valueStarts = offsetsOf(noiseOf(0, VALUE_BYTES), own);
  }

  /**
   * Returns the call with the keys numbered `key`, `key + keyStep` and so on, and the values numbered from `value`. Key
   * numbers must be below 100 million. The call is borrowed until the next use of this template.
   */
  filled(key: number, value: number, keyStep = 0): Call {
    const bytes = this.#bytes;
    for (let i = 0; i < this.#keyEnds.length; i++) {
      const end = this.#keyEnds[i]!;
      for (let at = end - 1, rest = key + i * keyStep; at >= end - 8; at--, rest = (rest / 10) | 0) {
        bytes[at] = 48 + (rest % 10);
      }
    }
    for (let i = 0; i < this.#valueStarts.length; i++) {
      const start = this.#call.message.length + noiseOffsetOf(value + i, VALUE_BYTES);
      bytes.copyWithin(this.#valueStarts[i]!, start, start + VALUE_BYTES);
    }
    return this.#call;
  }

  /** Returns the call with one of {@link KEYS} in every place and random values, borrowed as by {@link filled}. */
  filledAtRandom(): Call {
    return this.filled(randomBelow(KEYS), randomBelow(NOISE.length));
  }
}

function offsetsOf(part: Buffer, bytes: Buffer): number[] {
  const offsets: number[] = [];
  for (let at = bytes.indexOf(part); at >= 0; at = bytes.indexOf(part, at + part.length)) offsets.push(at);
  return offsets;
}

const PUT = new CallTemplate(putCall(keyOf(0), noiseOf(0, VALUE_BYTES)));

/** Returns the template of a transaction of `count` puts. */
export function putsTemplate(count: number): CallTemplate {
  const put = { requestPut: { key: keyOf(0), value: noiseOf(0, VALUE_BYTES) } };
  return new CallTemplate({ path: PATHS.txn, message: TxnRequest.encode({ success: new Array(count).fill(put) }) });
}

export function randomKey(): Buffer {
  return keyOf(randomBelow(KEYS));
}

export function putCall(key: Buffer, value: Buffer): Call {
  return { path: PATHS.put, message: PutRequest.encode({ key, value }) };
}

/** Returns a put of value number `value`, of 256 B, to key number `key`. Its message is borrowed until the next put. */
export function numberedPut(key: number, value: number): Call {
  return PUT.filled(key, value);
}

/** Returns a put of 256 B to a random key. Its message is borrowed until the next put. */
export function randomPut(): Call {
  return PUT.filledAtRandom();
}

/** Returns a generator of reads of a random key. Each message is borrowed until the next call. */
export function randomRanges(serializable = false): () => Call {
  const template = new CallTemplate(rangeCall(keyOf(0), serializable));
  return () => template.filledAtRandom();
}

function randomBelow(count: number): number {
  return Math.floor(Math.random() * count);
}

/** Returns a generator of 256 B puts to the keys below `count`, in scattered order. Each message is borrowed until the next put. */
export function scatteredPuts(count: number): () => Call {
  let n = 0;
  return () => {
    n++;
    return PUT.filled((n * 7919) % count, n);
  };
}

export function rangeCall(key: Buffer, serializable = false): Call {
  return { path: PATHS.range, message: RangeRequest.encode({ key, serializable }) };
}

/** Returns a physical compaction, which responds only after the revisions are removed from the database. */
export function compactionCall(revision: number): Call {
  return { path: PATHS.compact, message: CompactionRequest.encode({ revision, physical: true }) };
}

/**
 * Returns a transaction that compares the key's mod revision with `modRevision` (equal or greater, by `result`), and
 * puts the key on success or reads it on failure.
 */
export function txnCall(key: Buffer, value: Buffer, result: number, modRevision: number): Call {
  const message = TxnRequest.encode({
    compare: [{ result, target: CompareTarget.MOD, key, modRevision }],
    success: [{ requestPut: { key, value } }],
    failure: [{ requestRange: { key } }],
  });
  return { path: PATHS.txn, message };
}
