/**
 * Computes the 64-bit member and cluster IDs with etcd's hashes, so that a member keeps its ID when Quorate replaces
 * etcd. The member's name is not part of the hash.
 */
import { createHash } from "node:crypto";

/**
 * Returns the ID of a member of a new cluster: the first eight bytes, big-endian, of the SHA-1 of its sorted peer URLs
 * (joined without a separator) and the cluster token.
 */
export function memberIdOf(peerUrls: readonly string[], token: string): bigint {
  const hash = createHash("sha1");
  for (const url of [...peerUrls].sort()) hash.update(url);
  return hash.update(token).digest().readBigUInt64BE(0);
}

/**
 * Returns the ID of a member that is added to a running cluster. The hash uses the time of the request instead of the
 * token, so that a removed member's URLs can be reused with a new ID.
 */
export function addedMemberIdOf(peerUrls: readonly string[], unixSeconds: number): bigint {
  return memberIdOf(peerUrls, String(Math.floor(unixSeconds)));
}

/**
 * Returns a cluster's ID: the first eight bytes, big-endian, of the SHA-1 of its initial members' IDs. The member IDs
 * are hashed in ascending order, as eight bytes each.
 */
export function clusterIdOf(memberIds: readonly bigint[]): bigint {
  const hash = createHash("sha1");
  const eight = Buffer.alloc(8);
  for (const id of [...memberIds].sort(ascending)) {
    eight.writeBigUInt64BE(id);
    hash.update(eight);
  }
  return hash.digest().readBigUInt64BE(0);
}

/** Formats an ID as lower-case hex without leading zeroes. */
export function idText(id: bigint): string {
  return id.toString(16);
}

export function ascending(a: bigint, b: bigint): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
