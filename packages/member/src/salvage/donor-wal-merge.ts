/**
 * Fills the gaps of a WAL with entries from another member's WAL, called the donor. Both WALs may have gaps, and either
 * may end with entries that a later leader has overwritten. A donor entry is used only if Raft guarantees that it
 * belongs to the same Raft log.
 */
import { type Entry, EntryType } from "@quorate/raft";
import type { LogReading } from "@quorate/wal/log-reading";

/**
 * True if the two WALs have different entries at the same index and term, or at an index that both know to be
 * committed. That is impossible within one cluster.
 */
export function areOfDifferentClusters(log: LogReading, donor: LogReading): boolean {
  const own = byIndex(log);
  return donor.entries.some(({ index, term, data }) => {
    const entry = own.get(index);
    if (entry === undefined) return false;
    return entry.term === term ? Buffer.compare(entry.data, data) !== 0 : index <= committedInBoth(log, donor);
  });
}

/**
 * True if both WALs contain the same client request, which proves a common history because request IDs are unique.
 * Other entries prove nothing, because they can be equal in separate clusters started with the same flags.
 */
export function shareRequest(log: LogReading, donor: LogReading): boolean {
  const own = byIndex(log);
  return donor.entries.some(
    ({ type, index, term, data }) => type === EntryType.Normal && data.length > 0 && own.get(index)?.term === term,
  );
}

/**
 * Returns `log` plus the entries from `donor`, another member's WAL, that fill its gaps or extend it at either end. The
 * result's `gaps` field is not updated, so it may still list gaps that were filled.
 */
export function withDonatedEntries(log: LogReading, donor: LogReading): LogReading {
  const own = byIndex(log);
  const lastShared = lastSharedIndex(log, donor);
  const donated = donor.entries.filter(({ index }) => index <= lastShared && !own.has(index));
  const entries = [...log.entries, ...donated].sort((one, other) => one.index - other.index);
  return { ...log, entries, lastIndex: Math.max(log.lastIndex, entries.at(-1)?.index ?? 0) };
}

function lastSharedIndex(log: LogReading, donor: LogReading): number {
  const [ownEnds, donorEnds] = [endsOfTerms(log), endsOfTerms(donor)];
  // Find how far the two logs are known to be identical. All entries of a term come from one leader. So if one log has
  // entries of term T up to index 10 and the other up to index 15, the logs are identical up to index 10.
  const ofSameTerm = [...ownEnds].map(([term, index]) => Math.min(index, donorEnds.get(term) ?? 0));
  const shared = Math.max(committedInBoth(log, donor), ...ofSameTerm);
  const isPrefix = shared >= (log.entries.at(-1)?.index ?? 0);
  if (!isPrefix) return shared;
  // This member's WAL (`log`) is a prefix of another member's WAL (`donor`), so the donor can extend it. Use the
  // donor's uncommitted entries only if its last entry is from this member's current term or later. Otherwise a later
  // leader may have replaced those entries, and the replacements may have been in the lost end of this member's WAL.
  const isDonorCurrent = (donor.entries.at(-1)?.term ?? 0) >= (log.hardState?.term ?? Infinity);
  return isDonorCurrent ? Infinity : Math.max(shared, donor.hardState?.commit ?? 0);
}

function committedInBoth(log: LogReading, donor: LogReading): number {
  return Math.min(log.hardState?.commit ?? 0, donor.hardState?.commit ?? 0);
}

/** Returns the last index of each term. */
function endsOfTerms({ entries }: LogReading): Map<number, number> {
  return new Map(entries.map(({ term, index }) => [term, index]));
}

function byIndex({ entries }: LogReading): Map<number, Entry> {
  return new Map(entries.map((entry) => [entry.index, entry]));
}
