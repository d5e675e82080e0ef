/**
 * Completes a WAL with the entries of another member's, a donor's. Both may have gaps, and either may end with entries that a later
 * leader has replaced. An entry is taken only if Raft guarantees that it belongs to the same log.
 */
import { type Entry, EntryType } from "@quorate/raft";
import type { LogReading } from "@quorate/wal/log-reading";

/** Whether the two have different entries at an index with one term, or at one that both know to be committed. Members of one cluster cannot. */
export function areOfDifferentClusters(log: LogReading, donor: LogReading): boolean {
  const own = byIndex(log);
  return donor.entries.some(({ index, term, data }) => {
    const entry = own.get(index);
    if (entry === undefined) return false;
    return entry.term === term ? Buffer.compare(entry.data, data) !== 0 : index <= committedInBoth(log, donor);
  });
}

/** Whether the two have a request in common. Its id is unique, while clusters that were started with the same flags share other entries. */
export function shareRequest(log: LogReading, donor: LogReading): boolean {
  const own = byIndex(log);
  return donor.entries.some(
    ({ type, index, term, data }) => type === EntryType.Normal && data.length > 0 && own.get(index)?.term === term,
  );
}

/** `log` with the donor's entries in its gaps, before its beginning and behind its end. Its `gaps` may include entries that it has then. */
export function withDonatedEntries(log: LogReading, donor: LogReading): LogReading {
  const own = byIndex(log);
  const lastShared = lastSharedIndex(log, donor);
  const donated = donor.entries.filter(({ index }) => index <= lastShared && !own.has(index));
  const entries = [...log.entries, ...donated].sort((one, other) => one.index - other.index);
  return { ...log, entries, lastIndex: Math.max(log.lastIndex, entries.at(-1)?.index ?? 0) };
}

function lastSharedIndex(log: LogReading, donor: LogReading): number {
  const [ownEnds, donorEnds] = [endsOfTerms(log), endsOfTerms(donor)];
  // One leader has made all entries of a term, so two logs with entries of that term agree up to the earlier of them.
  const ofSameTerm = [...ownEnds].map(([term, index]) => Math.min(index, donorEnds.get(term) ?? 0));
  const shared = Math.max(committedInBoth(log, donor), ...ofSameTerm);
  const isPrefix = shared >= (log.entries.at(-1)?.index ?? 0);
  if (!isPrefix) return shared;
  // Entries of a later term than the donor's last may have been in the part that is lost.
  const isDonorCurrent = (donor.entries.at(-1)?.term ?? 0) >= (log.hardState?.term ?? Infinity);
  return isDonorCurrent ? Infinity : Math.max(shared, donor.hardState?.commit ?? 0);
}

function committedInBoth(log: LogReading, donor: LogReading): number {
  return Math.min(log.hardState?.commit ?? 0, donor.hardState?.commit ?? 0);
}

/** The last index of each term. */
function endsOfTerms({ entries }: LogReading): Map<number, number> {
  return new Map(entries.map(({ term, index }) => [term, index]));
}

function byIndex({ entries }: LogReading): Map<number, Entry> {
  return new Map(entries.map((entry) => [entry.index, entry]));
}
