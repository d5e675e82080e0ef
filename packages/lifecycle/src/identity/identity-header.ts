/**
 * The x-quorate-identity header, in which a member identifies its process, its copy of the data directory and its Raft
 * log history. A member sends the header in each Raft request, and in its response when a peer opens a Raft stream.
 * peer-gate.ts validates the header.
 */
import { nullOnError } from "@quorate/platform";

/**
 * The HTTP header in which a member identifies itself to its peers. Its value is a {@link Claim} in the form "process
 * ID;address change counter;history ID;peer URL;history nonce".
 */
export const IDENTITY_HEADER = "x-quorate-identity";
/**
 * The response header with which a peer rejects a clone of a member. Its value is the peer URL at which the original
 * member runs.
 */
export const DUPLICATE_HEADER = "x-quorate-duplicate";

/**
 * Identifies one copy of a member's data directory, by a number that increases each time the directory is started at a
 * different address.
 */
export interface Incarnation {
  readonly number: number;
  readonly peerUrl: string;
}

export interface Claim extends Incarnation {
  /**
   * A random hexadecimal ID, generated each time the member is opened. It is "" if the peer runs etcd or an older
   * Quorate release.
   */
  readonly process: string;
  /**
   * The hexadecimal history ID, which identifies the cluster's line of Raft logs and changes with each restore or other
   * recovery; "" if the member does not know it.
   */
  readonly historyId: string;
  /** The history's hexadecimal nonce (nonce-agreement.ts). Absent if the member does not know it, like 1.3.0. */
  readonly nonce?: string | undefined;
}

/**
 * Encodes a member's identity as the value of the x-quorate-identity header. The URL is percent-encoded, because
 * headers allow only Latin-1.
 */
export function encodeClaim({ process, number, historyId, peerUrl, nonce = "" }: Claim): string {
  return `${process};${number};${historyId};${encodeURIComponent(peerUrl)};${nonce}`;
}

/**
 * Parses the identity header of a peer request. If the header is missing or malformed, the sender is treated as an etcd
 * member at `peerUrl`. Fields that a later release appends are ignored.
 */
export function decodeClaim(header: string, peerUrl: string): Claim {
  const parts = /^([0-9a-f]{1,16});(\d{1,9});([0-9a-f]{0,16});([!-:<-~]{0,1024})(?:;([0-9a-f]{1,16}))?(?:;|$)/.exec(
    header,
  );
  const claimedUrl = parts === null ? null : urlIn(parts[4]!);
  if (parts === null || claimedUrl === null) return { process: "", number: 0, historyId: "", peerUrl };

  const claim = { process: parts[1]!, number: Number(parts[2]), historyId: parts[3]!, peerUrl: claimedUrl };
  return parts[5] === undefined ? claim : { ...claim, nonce: parts[5] };
}

/** Reads a percent-encoded URL; null if it is malformed. */
export function urlIn(encoded: string): string | null {
  return nullOnError(() => decodeURIComponent(encoded));
}

/**
 * Returns true if a peer is a stale copy of a member. For example, member A has moved to a new address, and a copy of
 * its earlier data directory then starts at the old address.
 *
 * `claimed` is the address and the count of address changes that the peer has sent. `known` is what this member has
 * recorded for A. A copy at A's current address, such as a reverted disk, counts as A itself.
 */
export function isOutdated(claimed: Incarnation, known: Incarnation | undefined): boolean {
  return known !== undefined && claimed.peerUrl !== known.peerUrl && claimed.number <= known.number;
}
