/**
 * Computes the 64-bit ids of members and clusters by etcd's hashes, so that a member keeps its id when etcd is replaced by
 * Quorate. The member's name does not matter.
 */
import { createHash } from "node:crypto";

/**
 * The id of a member of a new cluster: the first eight bytes, big-endian, of the SHA-1 of its sorted peer URLs, joined
 * without a separator, and the cluster token.
 */
export function memberIdOf(peerUrls: readonly string[], token: string): bigint {
  const hash = createHash("sha1");
  for (const url of [...peerUrls].sort()) hash.update(url);
  return hash.update(token).digest().readBigUInt64BE(0);
}

/**
 * The id of a member that is added to a running cluster. Instead of the token the hash has the time of the request, so that
 * the URLs of a removed member can be used again with a new id.
 */
export function addedMemberIdOf(peerUrls: readonly string[], unixSeconds: number): bigint {
  return memberIdOf(peerUrls, String(Math.floor(unixSeconds)));
}

/** The id of a cluster: the same hash of the ids of its first members, ascending, eight bytes each. */
export function clusterIdOf(memberIds: readonly bigint[]): bigint {
  const hash = createHash("sha1");
  const eight = Buffer.alloc(8);
  for (const id of [...memberIds].sort(ascending)) {
    eight.writeBigUInt64BE(id);
    hash.update(eight);
  }
  return hash.digest().readBigUInt64BE(0);
}

/** An id as it is written everywhere: in lower-case hex without leading zeroes. */
export function idText(id: bigint): string {
  return id.toString(16);
}

export function ascending(a: bigint, b: bigint): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
