/**
 * Revokes the one-write leases that no key needs (`api/src/one-write-lease.ts`).
 *
 * The entry is an ordinary LeaseRevoke, so etcd applies it alike. It would delete any key of the
 * lease, and the log has no conditional form of it. So the leader decides as it appends the entry: the lease has no key
 * in the applied state, and no entry ahead of the revocation names it. A later write finds no lease, and is refused.
 */
import { oneWriteLeaseId, RaftOp } from "@quorate/api";
import { LeaseRevokeRequest } from "@quorate/api/messages";
import type { Lessor } from "@quorate/lease";
import { asBuffer } from "@quorate/platform/bytes";
import type { Proposals } from "../proposals/proposals.ts";

export function revokeUnneededLeases(lessor: Lessor, proposals: Pick<Proposals, "proposeOwnIf">): void {
  let searched: readonly Uint8Array[] | null = null;
  let named: ReadonlySet<bigint> = new Set();

  for (const id of lessor.unneeded()) {
    const isStillUnneeded = (unapplied: readonly Uint8Array[] | null): boolean => {
      if (unapplied === null || lessor.keyCount(id) > 0) return false;

      if (unapplied !== searched) {
        named = oneWriteLeasesIn(unapplied);
        searched = unapplied;
      }
      return !named.has(id);
    };
    proposals.proposeOwnIf(isStillUnneeded, RaftOp.LeaseRevoke, LeaseRevokeRequest.encode({ ID: id }));
  }
}

/** An ID is encoded as a varint of nine bytes. The first five hold its random bits. */
const RANDOM_BYTES = 5;
/** The three bytes that follow those in every such ID. The ninth differs in a padded varint. */
const MARK_BYTES: Uint8Array = LeaseRevokeRequest.encode({ ID: oneWriteLeaseId(0) }).slice(-4, -1);

/**
 * Finds the IDs without decoding the entries, at any depth of a transaction. A value that happens to contain one only
 * postpones its revocation.
 */
function oneWriteLeasesIn(entries: readonly Uint8Array[]): Set<bigint> {
  const ids = new Set<bigint>();
  for (const entry of entries) {
    const data = asBuffer(entry);
    for (let at = data.indexOf(MARK_BYTES, RANDOM_BYTES); at >= 0; at = data.indexOf(MARK_BYTES, at + 1)) {
      const lowBits = data.subarray(at - RANDOM_BYTES, at).reduceRight((sum, byte) => sum * 128 + (byte & 0x7f), 0);
      ids.add(oneWriteLeaseId(lowBits % 2 ** 32));
    }
  }
  return ids;
}
