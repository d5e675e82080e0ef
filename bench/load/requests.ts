/** What the questions ask for: the methods' paths, keys and values, and the calls that several questions make. */
import { CompareTarget } from "@quorate/api";
import { CompactionRequest, PutRequest, RangeRequest, TxnRequest } from "@quorate/api/messages";

export interface Call {
  readonly path: string;
  readonly message: Uint8Array;
  /**
   * Gets the first DATA frame of the answer, borrowed until return, which begins with gRPC's five bytes. Returns whether the answer is the
   * one expected; if not, the call counts as failed. The closed and the open loop ask it.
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

/** How many keys there are where random ones are asked for. */
export const KEYS = 100_000;
/** All keys are from the first on and before the second. */
export const ALL_KEYS: { readonly key: Buffer; readonly rangeEnd: Buffer } = {
  key: Buffer.from("bench/key/"),
  rangeEnd: Buffer.from("bench/key0"),
};
export const NO_FIELDS: Uint8Array = new Uint8Array(0);

/** Keys of 24 bytes, in the order of their numbers. */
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

/** Puts of 256 B to the keys below `count`, in an order that jumps about. */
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

/** Is answered when the revisions are gone from the database. */
export function compactionCall(revision: number): Call {
  return { path: PATHS.compact, message: CompactionRequest.encode({ revision, physical: true }) };
}

/** If the revision of the key's last change is equal to `modRevision`, or greater, then put, else range. */
export function txnCall(key: Buffer, value: Buffer, result: number, modRevision: number): Call {
  const message = TxnRequest.encode({
    compare: [{ result, target: CompareTarget.MOD, key, modRevision }],
    success: [{ requestPut: { key, value } }],
    failure: [{ requestRange: { key } }],
  });
  return { path: PATHS.txn, message };
}
