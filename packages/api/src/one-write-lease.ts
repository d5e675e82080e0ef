/**
 * A one-write lease is granted for a single write, as by `put --ttl`, and ends when no key needs it. Its ID says so,
 * because the ID is the one part of a lease that etcd and every release keep in logs, snapshots and backups. To them it
 * is an ordinary lease.
 */

/**
 * The upper half of the ID. A server makes its IDs of 16 bits of its member ID and the time, which these bits put in
 * 2024 for etcd, and out of Quorate's reach.
 */
const MARK = 0x771e_9000n;

/** Returns the ID with these 32 random bits. A caller whose grant finds it taken draws another. */
export function oneWriteLeaseId(randomBits: number): bigint {
  return (MARK << 32n) | BigInt(randomBits);
}

export function isOneWriteLease(id: bigint): boolean {
  return id >> 32n === MARK;
}
