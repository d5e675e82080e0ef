/** What a member says of itself with each Raft request, and with its response to each dial of a stream. peer-gate.ts judges it. */

/** Carries a {@link Claim} as "process;incarnation;history ID;peer URL". */
export const IDENTITY_HEADER = "x-quorate-identity";
/** A rejection tells a copy of a member by this header at which peer URL the member runs. */
export const DUPLICATE_HEADER = "x-quorate-duplicate";

/** A data directory's claim to be the member. It gets a higher number each time it starts at another address. */
export interface Incarnation {
  readonly number: number;
  readonly peerUrl: string;
}

export interface Claim extends Incarnation {
  /** Hexadecimal, and drawn each time the member is opened. "" for etcd and earlier releases. */
  readonly process: string;
  /** Hexadecimal; "" if the member does not know it. */
  readonly historyId: string;
}

/** The URL is percent-encoded, because a header takes only Latin-1. */
export function encodeClaim({ process, number, historyId, peerUrl }: Claim): string {
  return `${process};${number};${historyId};${encodeURIComponent(peerUrl)}`;
}

/** A sender whose header is missing or malformed counts as etcd at `peerUrl`. Fields that a later release appends are ignored. */
export function decodeClaim(header: string, peerUrl: string): Claim {
  const parts = /^([0-9a-f]{1,16});(\d{1,9});([0-9a-f]{0,16});([!-:<-~]{0,1024})(?:;|$)/.exec(header);
  const claimedUrl = parts === null ? null : urlIn(parts[4]!);
  if (parts === null || claimedUrl === null) return { process: "", number: 0, historyId: "", peerUrl };
  return { process: parts[1]!, number: Number(parts[2]), historyId: parts[3]!, peerUrl: claimedUrl };
}

/** Reads a percent-encoded URL; null if it is malformed. */
export function urlIn(encoded: string): string | null {
  try {
    return decodeURIComponent(encoded);
  } catch {
    return null;
  }
}

/** Whether `claimed` is a copy that `known` has left behind. A copy at the same address is the member, as a reverted disk is. */
export function isOutdated(claimed: Incarnation, known: Incarnation | undefined): boolean {
  return known !== undefined && claimed.peerUrl !== known.peerUrl && claimed.number <= known.number;
}
