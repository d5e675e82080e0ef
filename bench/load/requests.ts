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
  memberAdd: "/etcdserverpb.Cluster/MemberAdd",
  memberRemove: "/etcdserverpb.Cluster/MemberRemove",
} as const;

/** The size of the key space for benchmarks with random keys. */
export const KEYS = 100_000;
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

/** Incompressible bytes that differ from call to call. */
const NOISE = Buffer.from(Uint8Array.from({ length: 65536 }, (_, i) => (Math.imul(i + 1, 2654435761) >>> 13) & 0xff));
export function noiseOf(n: number, sizeBytes: number): Buffer {
  const start = (n * 7919) % (NOISE.length - sizeBytes);
  return NOISE.subarray(start, start + sizeBytes);
}

export function randomKey(): Buffer {
  return keyOf(Math.floor(Math.random() * KEYS));
}

export function randomValue(): Buffer {
  return noiseOf(Math.floor(Math.random() * NOISE.length), 256);
}

export function putCall(key: Buffer, value: Buffer): Call {
  return { path: PATHS.put, message: PutRequest.encode({ key, value }) };
}

export function randomPut(): Call {
  return putCall(randomKey(), randomValue());
}

/** Returns a generator of 256 B puts to the keys below `count`, in scattered order. */
export function scatteredPuts(count: number): () => Call {
  let n = 0;
  return () => {
    n++;
    return putCall(keyOf((n * 7919) % count), noiseOf(n, 256));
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
