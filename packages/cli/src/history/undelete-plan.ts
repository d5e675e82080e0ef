/**
 * Plans what `quorate undelete` does with each deleted key. Planning is read-only.
 *
 *     backup records ───────────┐
 *     deletions in the history ─┴─▶ sort by key ─▶ last deletion ─▶ read old value, current key, lease ─▶ outcome ─▶ sort by creation
 *
 * Only a key's last deletion is undone, and only if the user has selected that deletion. If the user has selected only
 * an earlier deletion, a client has since re-created the key and deleted it again. The key then stays deleted.
 *
 * A finished plan contains all values, so a later compaction cannot affect it.
 */
import type { Stamp } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import type { BackupsRead, Gap, TakeRecord } from "./backup-reader.ts";
import { changesOf } from "./change-stream.ts";
import { Deletions } from "./deletion-summary.ts";
import { byKeyAndRevision, ExternalSorter, foldedByKey, type Row } from "./external-sort.ts";
import type { HistoryBounds, HistoryReader, KeyAt } from "./history-reader.ts";
import { counted, type Output } from "./output-format.ts";
import { type Boundaries, type Period, periodOf, positionInPeriod } from "./time-range.ts";

/** The values of --leased. That flag decides whether deleted keys that had a lease are restored. */
export const LEASED = ["none", "living", "all"] as const;

export interface UndeleteOptions {
  readonly boundaries: Boundaries;
  /** Only deletions by this user or client address are undone; null means all deletions. */
  readonly by: string | null;
  readonly leased: (typeof LEASED)[number];
  /** Called if part of the period is compacted. Passes each backup record to `take`. */
  readBackups(gap: Gap, take: TakeRecord): Promise<BackupsRead>;
}

/**
 * What `undelete` does with a deleted key. The first value means that the key is restored; the other values are reasons
 * to skip it. JSON output calls this "fate".
 */
export type KeyOutcome =
  | "put-back"
  | "written-since"
  | "back-already"
  | "lease-ended"
  | "leased"
  | "lock"
  | "too-large";

/** The number of deleted keys that have the same outcome. */
export interface Tally {
  count: number;
  /** The first few keys with this outcome. */
  readonly examples: Pick<Row, "key" | "modRevision">[];
}

const EXAMPLES = 10;

export class Tallies extends Map<KeyOutcome, Tally> {
  add(outcome: KeyOutcome, { key, modRevision }: Pick<Row, "key" | "modRevision">): void {
    if (!this.has(outcome)) this.set(outcome, { count: 0, examples: [] });
    const tally = this.get(outcome)!;
    if (tally.count++ < EXAMPLES) tally.examples.push({ key: Buffer.from(key), modRevision });
  }

  count(outcome: KeyOutcome): number {
    return this.get(outcome)?.count ?? 0;
  }
}

export interface Plan {
  readonly period: Period;
  readonly bounds: HistoryBounds;
  /** The backups that were read; null if the history covers the whole period. */
  readonly backups: BackupsRead | null;
  readonly chosen: Deletions;
  /** Deletions that have no recorded time, and so might be either inside or outside the period. They are not undone. */
  readonly unsure: Deletions;
  /**
   * All deleted keys, in order of creation. The caller must close the sorter. If a key is to be restored, its row has
   * the value and the lease to attach. If a key was written again after its deletion, its row has the revision of that
   * write.
   */
  readonly keys: ExternalSorter<KeyOutcome>;
  readonly tallies: Tallies;
  /**
   * Totals over the keys to restore. `leased` is the number of keys whose lease is still alive, and `unleased` the
   * number whose lease has expired or was revoked. `young` is the number of keys, excluding those from backups, that
   * were created after the start of the period.
   */
  readonly sums: { sizeBytes: number; leased: number; unleased: number; young: number };
}

/**
 * The kind of a row. "chosen" is a deletion in the history that is selected for undoing, and "passed" one that is not.
 * "backup-chosen" and "backup-passed" are the same for a deletion that a backup records with its time and author.
 * "backup" is any other record from a backup.
 */
type Found = "chosen" | "passed" | "backup" | "backup-chosen" | "backup-passed";

/**
 * Builds the plan. Rejects with CompactedError if a compaction removes revisions during planning, or with another
 * StoreError or CommandError.
 */
export async function planOf(reader: HistoryReader, options: UndeleteOptions, output: Output): Promise<Plan> {
  const found = new ExternalSorter<Found>(byKeyAndRevision);
  const keys = new ExternalSorter<KeyOutcome>(
    (a, b) => a.createRevision - b.createRevision || Buffer.compare(a.key, b.key),
  );
  try {
    let bounds = await reader.bounds();
    const period = await periodOf(reader, options.boundaries, bounds.revision);
    const chosen = new Deletions();
    let backups: BackupsRead | null = null;
    if (period.firstRevision <= Math.min(bounds.compactRevision, period.lastRevision)) {
      const gap = { range: reader.range, period, bounds };
      backups = await options.readBackups(gap, backupCollector(gap, options, found, chosen));
      // Fetch the current and compaction revisions again, because reading the backups may have taken minutes.
      bounds = await reader.bounds();
    }
    const plan: Plan = {
      period,
      bounds,
      backups,
      chosen,
      unsure: new Deletions(),
      keys,
      tallies: new Tallies(),
      sums: { sizeBytes: 0, leased: 0, unleased: 0, young: 0 },
    };
    await readDeletions(reader, options, plan, found, output);
    await decide(reader, options, plan, candidatesOf(found, plan, options), output);
    return plan;
  } catch (error) {
    keys.close();
    throw error;
  } finally {
    found.close();
  }
}

/** Returns the function that adds backup records to `found`, and the selected deletions among them to `chosen`. */
function backupCollector(
  { period, bounds }: Gap,
  { by }: UndeleteOptions,
  found: ExternalSorter<Found>,
  chosen: Deletions,
): TakeRecord {
  // Backups overlap, so a deletion is listed only from the first backup that has it.
  let listed = { revision: 0, source: 0 };
  return (record, source, stamp) => {
    if (stamp === undefined || stamp.timeMs === 0) return found.add(record, "backup", source);
    const { key, modRevision: revision } = record;
    const isChosen = isBy(by, stamp) && positionInPeriod(period, revision, stamp) === "inside";
    found.add(record, isChosen ? "backup-chosen" : "backup-passed", source);
    const isListed = revision <= listed.revision && source !== listed.source;
    if (!isChosen || isListed || revision > bounds.compactRevision) return;
    chosen.add(key, revision, stamp);
    listed = { revision, source };
  };
}

function isBy(by: UndeleteOptions["by"], stamp: Stamp | undefined): boolean {
  return by === null || stamp?.user === by || stamp?.address === by;
}

/** Collects the deletions. Reads past the end of the period, in order to find each key's last deletion. */
async function readDeletions(
  reader: HistoryReader,
  { by }: UndeleteOptions,
  plan: Plan,
  found: ExternalSorter<Found>,
  output: Output,
): Promise<void> {
  const { period, bounds } = plan;
  // If no backups were read, start at the period's first revision. If a concurrent compaction then removes part of the
  // period, this read fails, and the next planning attempt reads backups.
  const firstRevision = plan.backups === null ? period.firstRevision : bounds.compactRevision + 1;
  if (period.firstRevision > period.lastRevision) return;
  let count = 0;
  for await (const deletions of changesOf(reader, {
    firstRevision,
    lastRevision: bounds.revision,
    isDeletionsOnly: true,
  })) {
    const stamps = await reader.stamps(deletions.map(({ modRevision }) => modRevision));
    for (const deletion of deletions) {
      const { key, modRevision } = deletion;
      const stamp = stamps.get(modRevision);
      const place = isBy(by, stamp) ? positionInPeriod(period, modRevision, stamp) : "outside";
      if (place !== "outside") (place === "inside" ? plan.chosen : plan.unsure).add(key, modRevision, stamp);
      found.add(deletion, place === "inside" ? "chosen" : "passed");
    }
    count += deletions.length;
    output.progress(() => `reading the history: ${counted(count, "deletion")}`);
  }
}

/** What the history and the backups contain about one key. */
interface KeyFacts {
  /**
   * `deletion` is the key's last deletion in the history. `isChosen` is true if any deletion of the key was selected to
   * be undone.
   */
  deletion?: Row<Found>;
  isChosen?: boolean;
  /**
   * `saved` is the key's newest version in the backups. `savedDeletion` is the first deletion after that version that a
   * backup contains.
   */
  saved?: Row;
  savedDeletion?: Row | undefined;
}

/**
 * Yields the candidates for restoring, which are of two kinds:
 * - The last deletion of a key, if any deletion of that key was selected to be undone.
 * - The last backed-up version of a key, if a backup shows that its deletion is selected. If no backup shows the
 *   deletion's time and author, it is enough that the key may have been deleted in the period, unless --by is given.
 */
function* candidatesOf(
  found: ExternalSorter<Found>,
  { bounds, backups }: Plan,
  { by }: UndeleteOptions,
): Generator<Row<Found>> {
  const traces = foldedByKey<Found, KeyFacts>(found, (trace = {}, row) => {
    if (row.source === 0) return { deletion: row, isChosen: trace.isChosen === true || row.tag === "chosen" };
    // For revisions after the compaction, the live history takes precedence over backups.
    if (row.modRevision > bounds.compactRevision) return trace;
    return row.createRevision === 0 ? { ...trace, savedDeletion: trace.savedDeletion ?? row } : { saved: row };
  });
  for (const { deletion, isChosen, saved, savedDeletion } of traces) {
    if (isChosen === true) yield deletion!;
    if (saved === undefined) continue;
    if (savedDeletion?.tag === "backup-chosen") yield saved as Row<Found>;
    if (by !== null || (savedDeletion !== undefined && savedDeletion.tag !== "backup")) continue;
    const { firstRevision, lastRevision, read } = backups!;
    const earliest = savedDeletion?.modRevision ?? read[saved.source - 1]!.revision + 1;
    if (earliest <= lastRevision && (savedDeletion === undefined || earliest >= firstRevision))
      yield saved as Row<Found>;
  }
}

async function decide(
  reader: HistoryReader,
  options: UndeleteOptions,
  plan: Plan,
  candidates: Iterable<Row<Found>>,
  output: Output,
): Promise<void> {
  const { keys, tallies, sums, period, bounds } = plan;
  const leases = new Map<bigint, boolean>();
  const readsOf = ({ key, tag, modRevision }: Row<Found>): KeyAt[] => {
    const now = { key, revision: bounds.revision };
    return tag === "chosen" ? [now, { key, revision: modRevision - 1 }] : [now];
  };
  const skip = (outcome: KeyOutcome, row: Omit<Row, "tag" | "source">): void => {
    keys.add({ ...row, value: row.value.subarray(0, 0) }, outcome);
    tallies.add(outcome, row);
  };
  let count = 0;
  for await (const batch of reader.read(candidates, readsOf)) {
    const ids = batch.flatMap(([row, [now, before = row]]) => (now === undefined ? [before.lease] : []));
    await lookUpLeases(reader, ids, leases);
    for (const [row, [now, before = row]] of batch) {
      if (row.tag === "passed") skip("written-since", now ?? row);
      // Nothing to restore: the key was created and deleted in one transaction, or the key from the backup was never
      // deleted.
      else if (before.createRevision === 0 || now?.createRevision === before.createRevision) continue;
      else if (now !== undefined) skip(outcomeOfExistingKey(now, before), now);
      else {
        const isAlive = leases.get(before.lease) === true;
        const outcome = outcomeOfMissingKey(before, isAlive, options.leased);
        if (outcome !== "put-back") {
          skip(outcome, before);
          continue;
        }
        keys.add({ ...before, lease: isAlive ? before.lease : 0n }, outcome, row.source);
        tallies.add(outcome, before);
        sums.sizeBytes += before.key.length + before.value.length;
        if (before.lease !== 0n) sums[isAlive ? "leased" : "unleased"]++;
        if (before.createRevision >= period.firstSureRevision && row.source === 0) sums.young++;
        if (row.source > 0) plan.backups!.read[row.source - 1]!.keyCount++;
      }
    }
    count += batch.length;
    output.progress(() => `reading the values: ${counted(count)}`);
  }
}

export function outcomeOfExistingKey(now: Pick<Row, "value">, before: Pick<Row, "value">): KeyOutcome {
  return Buffer.compare(now.value, before.value) === 0 ? "back-already" : "written-since";
}

/**
 * Decides whether to restore a deleted key that does not currently exist. Keys with a lease need care:
 * - Such a key represents a running process. If it were restored without the lease, it would never expire.
 * - A waiter's key for a lock or election is not restored. It is recognized by the lease ID at the end of its name. Its
 *   owner has stopped waiting, so the key would block all other waiters for as long as the lease lives.
 */
function outcomeOfMissingKey(
  { key, lease }: Pick<Row, "key" | "lease">,
  isAlive: boolean,
  leased: UndeleteOptions["leased"],
): KeyOutcome {
  if (lease === 0n || leased === "all") return "put-back";
  if (!isAlive) return "lease-ended";
  const name = Buffer.from(key).toString("latin1");
  if ([name, name.replace(/-\d+$/, "")].some((each) => each.endsWith(`/${lease.toString(16)}`))) return "lock";
  return leased === "living" ? "put-back" : "leased";
}

const LEASES_REMEMBERED = 10_000;

/** Records in `isAlive` whether each of the leases exists. Earlier entries may be evicted. */
async function lookUpLeases(
  { cluster }: HistoryReader,
  ids: readonly bigint[],
  isAlive: Map<bigint, boolean>,
): Promise<void> {
  if (isAlive.size > LEASES_REMEMBERED) isAlive.clear();
  const unknown = [...new Set(ids)].filter((id) => id !== 0n && !isAlive.has(id));
  const answers = await Promise.all(unknown.map((ID) => cluster.call(methods.leaseTimeToLive, { ID })));
  for (const [i, { TTL }] of answers.entries()) isAlive.set(unknown[i]!, TTL >= 0);
}
