/**
 * Fences the witness of a cluster that a recovery replaces. An old member and the witness are a quorum, so they would be
 * a second cluster until that member reaches the new one. Members never create a record, so deleting it prevents that.
 *
 * Guarantees, which cluster-recreation.test.ts, force-new-cluster.test.ts and tests/witness-recovery.test.ts check:
 * - the record is deleted before the recovery takes effect. A crash in between leaves the old cluster with all its data,
 *   and the recovery can be repeated;
 * - a recovery from a copy deletes nothing, because it may be a drill beside the running cluster;
 * - a failed deletion does not prevent the recovery.
 */
import type { WitnessIdentity } from "@quorate/raft";
import type { CachedWitness } from "../directory/member-list-cache.ts";
import type { WitnessStore } from "../witness/store.ts";

/** Where a recovery runs. */
export interface RecoverySite {
  /** What the member noted in the data directory when it last ran; undefined if it noted no witness. */
  readonly cached: CachedWitness | undefined;
  /** The data directory's current fingerprint. */
  readonly fingerprint: string;
  /** True if the recovered member keeps a peer URL of the old member list, and that URL leads to this machine. */
  readonly hasListedAddress: boolean;
}

/** Returns a clause that says why the recovery may be a drill, or null if it replaces a member that used this witness. */
export function drillSignOf(witnessId: bigint, { cached, fingerprint, hasListedAddress }: RecoverySite): string | null {
  if (cached?.id !== witnessId) return "no member is known to have used the witness from this data directory";
  if (cached.usedFrom !== fingerprint) return "the data directory was copied or moved";
  // A clone of a whole machine has the same fingerprint.
  return hasListedAddress ? null : "the member is not at its listed address";
}

/** Deletes the record. Resolves with null, or with a clause that says why it may still exist. Never rejects. */
export function deleteOldWitness(
  store: Pick<WitnessStore, "delete">,
  { clusterId, witnessId }: WitnessIdentity,
): Promise<string | null> {
  return store.delete({ clusterId, witnessId }).then(
    (wasThere) =>
      wasThere
        ? null
        : "it was not found, so it is already deleted or this machine sees other storage, such as an unmounted share",
    (error: Error) => error.message,
  );
}
