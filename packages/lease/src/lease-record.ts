/**
 * Encodes and decodes the rows of the table `lease` in etcd's format, so that snapshots can be exchanged with etcd:
 *
 *     key     ID, 8 bytes, big-endian, two's complement: negative IDs are valid and sort after the positive ones
 *     value   leasepb.Lease   08 ID   10 TTL   18 RemainingTTL   7a user          zero fields are absent
 *
 * The user, who was granted the lease, is our own field. etcd skips it.
 */
import { RequestRejection } from "@quorate/api";
import { Reader, varintSize, varintSizeBig, writeVarint, writeVarintBig } from "@quorate/protobuf";

/** The lease does not exist. Also thrown for a grant of ID 0, which is not a valid lease ID. */
export class LeaseNotFoundError extends RequestRejection {
  readonly kind = "LeaseNotFound";
  constructor(operation: "grant" | "revoke", id: bigint) {
    super(`lease ${operation}: lease ${id} not found`);
    this.name = "LeaseNotFoundError";
  }
}

export class LeaseExistsError extends RequestRejection {
  readonly kind = "LeaseExists";
  constructor(id: bigint) {
    super(`lease grant: lease ${id} already exists`);
    this.name = "LeaseExistsError";
  }
}

export class LeaseTtlTooLargeError extends RequestRejection {
  readonly kind = "LeaseTtlTooLarge";
  constructor(id: bigint, ttlSeconds: number, limitSeconds: number) {
    super(`lease grant: lease ${id} asks for ${ttlSeconds} s, at most ${limitSeconds} s allowed`);
    this.name = "LeaseTtlTooLargeError";
  }
}

/**
 * A row of the lease table is not a valid etcd or Quorate record. The database is corrupt, and the error is not
 * recoverable.
 */
export class LeaseRecordCorruptError extends Error {
  readonly kind = "LeaseRecordCorrupt";
  constructor(key: Uint8Array, reason: string, cause?: unknown) {
    super(`read of lease record ${Buffer.from(key).toString("hex")}: ${reason}`, { cause });
    this.name = "LeaseRecordCorruptError";
  }
}

const ID = 0x08;
const TTL = 0x10;
const REMAINING_TTL = 0x18;
const USER = 0x7a;
const KEY_SIZE_BYTES = 8;

interface LeaseRecord {
  readonly id: bigint;
  readonly ttlSeconds: number;
  readonly remainingTtlSeconds: number;
  /** Absent if the lease was granted without authentication, or the row was written by etcd. */
  readonly user?: string | undefined;
}

export function encodeLeaseKey(id: bigint): Uint8Array {
  const key = Buffer.allocUnsafe(KEY_SIZE_BYTES);
  key.writeBigInt64BE(id);
  return key;
}

export function encodeLeaseRecord(lease: LeaseRecord): Uint8Array {
  let sizeBytes = 1 + varintSizeBig(lease.id);
  if (lease.ttlSeconds !== 0) sizeBytes += 1 + varintSize(lease.ttlSeconds);
  if (lease.remainingTtlSeconds !== 0) sizeBytes += 1 + varintSize(lease.remainingTtlSeconds);
  const userBytes = lease.user === undefined ? 0 : Buffer.byteLength(lease.user);
  if (userBytes !== 0) sizeBytes += 1 + varintSize(userBytes) + userBytes;

  const bytes = Buffer.allocUnsafe(sizeBytes);
  bytes[0] = ID;
  let at = writeVarintBig(bytes, 1, lease.id);
  if (lease.ttlSeconds !== 0) {
    bytes[at] = TTL;
    at = writeVarint(bytes, at + 1, lease.ttlSeconds);
  }
  if (lease.remainingTtlSeconds !== 0) {
    bytes[at] = REMAINING_TTL;
    at = writeVarint(bytes, at + 1, lease.remainingTtlSeconds);
  }
  if (userBytes !== 0) {
    bytes[at] = USER;
    bytes.write(lease.user!, writeVarint(bytes, at + 1, userBytes));
  }
  return bytes;
}

/** Decodes a row of the lease table. Throws {@link LeaseRecordCorruptError}. */
export function decodeLeaseRecord(key: Uint8Array, value: Uint8Array): LeaseRecord {
  if (key.length !== KEY_SIZE_BYTES) throw new LeaseRecordCorruptError(key, `key of ${key.length} bytes, expected 8`);
  let id = 0n;
  let ttlSeconds = 0;
  let remainingTtlSeconds = 0;
  let user: string | undefined;
  const reader = new Reader();
  reader.reset(value, 0, value.length);
  try {
    while (reader.position < reader.end) {
      const tag = reader.tag();
      if (tag === ID) id = reader.int64Big();
      else if (tag === TTL) ttlSeconds = reader.int64();
      else if (tag === REMAINING_TTL) remainingTtlSeconds = reader.int64();
      else if (tag === USER) user = Buffer.from(reader.bytes()).toString();
      else reader.skip(tag);
    }
  } catch (error) {
    throw new LeaseRecordCorruptError(key, "not an encoded Lease", error);
  }
  const keyId = new DataView(key.buffer, key.byteOffset, KEY_SIZE_BYTES).getBigInt64(0);
  if (id !== keyId || id === 0n) throw new LeaseRecordCorruptError(key, `holds lease ${id}`);
  return { id, ttlSeconds, remainingTtlSeconds, ...(user && { user }) };
}
