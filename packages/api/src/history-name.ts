/**
 * How members and clients tell two stores apart that have the same cluster ID, as after `snapshot restore` or a second
 * bootstrap with the same flags.
 *
 * A history is one unbroken line of Raft logs. Its name is "ID-NONCE", both hexadecimal. The ID is fixed before a
 * history's members have met, so it may repeat. The nonce is random, and the members agree on it through their log. A
 * part is empty while it is unknown, as both are for etcd.
 */

/**
 * The response header that has the name of the member's history. `Status` and `AuthStatus` have it, because Quorate's
 * clients begin each connection with one of the two.
 */
export const HISTORY = "quorate-history";

export function historyName(parts: { readonly historyId: string; readonly nonce?: string | undefined }): string {
  return `${parts.historyId}-${parts.nonce ?? ""}`;
}

/** True if the two names certainly belong to different histories. An absent name may belong to any. */
export function areOtherHistories(one = "", other = ""): boolean {
  const otherParts = other.split("-");
  return one.split("-").some((part, at) => {
    const otherPart = otherParts[at] ?? "";
    return part !== "" && otherPart !== "" && part !== otherPart;
  });
}
