/**
 * Decides what `quorate undelete` does with each deleted key. It only reads.
 *
 *     backups' records ─────────┐
 *     deletions in the history ─┴─▶ by key ─▶ its last deletion ─▶ its value before, itself now, its lease ─▶ fate ─▶ by creation
 *
 * Only a key's last deletion is taken back. If that one is not among those chosen, somebody has written the key since and deleted it
 * again, and their word holds. A finished plan has all values, so a compaction cannot harm it.
 */
import type { KeyValue, Stamp } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import type { BackupsRead, Gap } from "./backup-reader.ts";
import { changesOf } from "./change-stream.ts";
import { Deletions } from "./deletion-summary.ts";
import { byKeyAndRevision, foldedByKey, type Row, SortedRows } from "./external-sort.ts";
import type { Extent, KeyAt, Past } from "./history-reader.ts";
import { counted, type Output } from "./output-format.ts";
import { type Ends, type Period, periodOf, placeOf } from "./time-range.ts";

/** Which keys that had a lease come back. */
export const LEASED = ["none", "living", "all"] as const;

export interface Wish {
  readonly ends: Ends;
  /** A user or an address; null for everybody's deletions. */
  readonly by: string | null;
  readonly leased: (typeof LEASED)[number];
  /** Called if a part of the period is compacted. It passes the backups' records to `take`, each with its backup's number. */
  readBackups(gap: Gap, take: (record: KeyValue, source: number) => void): Promise<BackupsRead>;
}

/** What becomes of a deleted key. All but the first are reasons to leave it. */
export type Fate = "put-back" | "written-since" | "back-already" | "lease-ended" | "leased" | "lock" | "too-large";

/** The keys of one fate. */
export interface Tally {
  count: number;
  /** The first few. */
  readonly examples: Pick<Row, "key" | "modRevision">[];
}

const EXAMPLES = 10;

export class Tallies extends Map<Fate, Tally> {
  add(fate: Fate, { key, modRevision }: Pick<Row, "key" | "modRevision">): void {
    if (!this.has(fate)) this.set(fate, { count: 0, examples: [] });
    const tally = this.get(fate)!;
    if (tally.count++ < EXAMPLES) tally.examples.push({ key: Buffer.from(key), modRevision });
  }

  count(fate: Fate): number {
    return this.get(fate)?.count ?? 0;
  }
}

export interface Plan {
  readonly period: Period;
  readonly extent: Extent;
  /** Null if the history has the whole period. */
  readonly backups: BackupsRead | null;
  readonly chosen: Deletions;
  /** Deletions without a time that may lie in the period or outside. They are not taken back. */
  readonly unsure: Deletions;
  /**
   * Every key, in the order of creation; the caller closes them. One to put back has its value and the lease that it shall have. One
   * that was written since has the revision of that write.
   */
  readonly keys: SortedRows<Fate>;
  readonly tallies: Tallies;
  /** Sums over the keys to put back. */
  readonly sums: { sizeBytes: number; leased: number; unleased: number; young: number };
}

/** A deletion in the history that is to be taken back, one that is not, or a record of a backup. */
type Found = "chosen" | "passed" | "backup";

/** Rejects with CompactedError if a compaction takes what it is reading, with another StoreError, and with CommandError. */
export async function planOf(past: Past, wish: Wish, output: Output): Promise<Plan> {
  const found = new SortedRows<Found>(byKeyAndRevision);
  const keys = new SortedRows<Fate>((a, b) => a.createRevision - b.createRevision || Buffer.compare(a.key, b.key));
  try {
    let extent = await past.extent();
    const period = await periodOf(past, wish.ends, extent.revision);
    let backups: BackupsRead | null = null;
    if (period.firstRevision <= Math.min(extent.compactRevision, period.lastRevision)) {
      const take = (record: KeyValue, source: number): void => found.add(record, "backup", source);
      backups = await wish.readBackups({ range: past.range, period, extent }, take);
      // That may have taken minutes.
      extent = await past.extent();
    }
    const plan: Plan = {
      period,
      extent,
      backups,
      chosen: new Deletions(),
      unsure: new Deletions(),
      keys,
      tallies: new Tallies(),
      sums: { sizeBytes: 0, leased: 0, unleased: 0, young: 0 },
    };
    await readDeletions(past, wish, plan, found, output);
    await decide(past, wish, plan, candidatesOf(found, plan), output);
    return plan;
  } catch (error) {
    keys.close();
    throw error;
  } finally {
    found.close();
  }
}

/** Reads beyond the period's end, to know each key's last deletion. */
async function readDeletions(
  past: Past,
  { by }: Wish,
  plan: Plan,
  found: SortedRows<Found>,
  output: Output,
): Promise<void> {
  const { period, extent } = plan;
  // Without backups a compaction that has reached the period meanwhile must not pass unnoticed: the read fails, and the next plan knows.
  const firstRevision = plan.backups === null ? period.firstRevision : extent.compactRevision + 1;
  if (period.firstRevision > period.lastRevision) return;
  const isBy = (stamp: Stamp | undefined): boolean => by === null || stamp?.user === by || stamp?.address === by;
  let count = 0;
  for await (const deletions of changesOf(past, {
    firstRevision,
    lastRevision: extent.revision,
    isDeletionsOnly: true,
  })) {
    const stamps = await past.stamps(deletions.map(({ modRevision }) => modRevision));
    for (const deletion of deletions) {
      const { key, modRevision } = deletion;
      const stamp = stamps.get(modRevision);
      const place = isBy(stamp) ? placeOf(period, modRevision, stamp) : "outside";
      if (place !== "outside") (place === "inside" ? plan.chosen : plan.unsure).add(key, modRevision, stamp);
      found.add(deletion, place === "inside" ? "chosen" : "passed");
    }
    count += deletions.length;
    output.progress(() => `reading the history: ${counted(count, "deletion")}`);
  }
}

/** The facts about one key that the plan has gathered from history and backups. */
interface Trace {
  /** Its last deletion in the history, and whether any was chosen. */
  deletion?: Row<Found>;
  isChosen?: boolean;
  /** Its newest version in the backups, and the deletion that a backup has after that. */
  saved?: Row;
  savedDeletion?: Row | undefined;
}

/** The last deletion of a key that has a chosen one, or the last version that the backups have of a key that may have been deleted. */
function* candidatesOf(found: SortedRows<Found>, { extent, backups }: Plan): Generator<Row<Found>> {
  const traces = foldedByKey<Found, Trace>(found, (trace = {}, row) => {
    if (row.note !== "backup") return { deletion: row, isChosen: trace.isChosen === true || row.note === "chosen" };
    // The history knows better what has happened after the compaction.
    if (row.modRevision > extent.compactRevision) return trace;
    return row.createRevision === 0 ? { ...trace, savedDeletion: trace.savedDeletion ?? row } : { saved: row };
  });
  for (const { deletion, isChosen, saved, savedDeletion } of traces) {
    if (isChosen === true) yield deletion!;
    if (saved === undefined) continue;
    const { firstRevision, lastRevision, read } = backups!;
    const earliest = savedDeletion?.modRevision ?? read[saved.source - 1]!.revision + 1;
    if (earliest <= lastRevision && (savedDeletion === undefined || earliest >= firstRevision))
      yield saved as Row<Found>;
  }
}

async function decide(
  past: Past,
  wish: Wish,
  plan: Plan,
  candidates: Iterable<Row<Found>>,
  output: Output,
): Promise<void> {
  const { keys, tallies, sums, period, extent } = plan;
  const leases = new Leases(past);
  const readsOf = ({ key, note, modRevision }: Row<Found>): KeyAt[] => {
    const now = { key, revision: extent.revision };
    return note === "chosen" ? [now, { key, revision: modRevision - 1 }] : [now];
  };
  const leave = (fate: Fate, row: Omit<Row, "note" | "source">): void => {
    keys.add({ ...row, value: row.value.subarray(0, 0) }, fate);
    tallies.add(fate, row);
  };
  let count = 0;
  for await (const batch of past.read(candidates, readsOf)) {
    await leases.learn(batch.flatMap(([row, [now, before = row]]) => (now === undefined ? [before.lease] : [])));
    for (const [row, [now, before = row]] of batch) {
      if (row.note === "passed") leave("written-since", now ?? row);
      // The transaction that deleted the key has also made it, or the backup's key was never deleted.
      else if (before.createRevision === 0 || now?.createRevision === before.createRevision) continue;
      else if (now !== undefined) leave(fateOfPresent(now, before), now);
      else {
        const isLiving = leases.isLiving(before.lease);
        const fate = fateOfAbsent(before, isLiving, wish.leased);
        if (fate !== "put-back") {
          leave(fate, before);
          continue;
        }
        keys.add({ ...before, lease: isLiving ? before.lease : 0n }, fate, row.source);
        tallies.add(fate, before);
        sums.sizeBytes += before.key.length + before.value.length;
        if (before.lease !== 0n) sums[isLiving ? "leased" : "unleased"]++;
        if (before.createRevision >= period.firstSureRevision && row.source === 0) sums.young++;
        if (row.source > 0) plan.backups!.read[row.source - 1]!.keyCount++;
      }
    }
    count += batch.length;
    output.progress(() => `reading the values: ${counted(count)}`);
  }
}

export function fateOfPresent(now: Pick<Row, "value">, before: Pick<Row, "value">): Fate {
  return Buffer.compare(now.value, before.value) === 0 ? "back-already" : "written-since";
}

/**
 * A key with a lease stands for a running program. If it came back without the lease it would stay for ever. A place in the line of a
 * lock or an election, whose name ends with its lease, would block all others for as long as a program lives that no longer waits there.
 */
function fateOfAbsent({ key, lease }: Pick<Row, "key" | "lease">, isLiving: boolean, leased: Wish["leased"]): Fate {
  if (lease === 0n || leased === "all") return "put-back";
  if (!isLiving) return "lease-ended";
  const name = Buffer.from(key).toString("latin1");
  if ([name, name.replace(/-\d+$/, "")].some((each) => each.endsWith(`/${lease.toString(16)}`))) return "lock";
  return leased === "living" ? "put-back" : "leased";
}

const LEASES_REMEMBERED = 10_000;

class Leases {
  readonly #past: Past;
  readonly #isLiving = new Map<bigint, boolean>();

  constructor(past: Past) {
    this.#past = past;
  }

  async learn(ids: readonly bigint[]): Promise<void> {
    if (this.#isLiving.size > LEASES_REMEMBERED) this.#isLiving.clear();
    const unknown = [...new Set(ids)].filter((id) => id !== 0n && !this.#isLiving.has(id));
    const answers = await Promise.all(unknown.map((ID) => this.#past.cluster.call(methods.leaseTimeToLive, { ID })));
    for (const [i, { TTL }] of answers.entries()) this.#isLiving.set(unknown[i]!, TTL >= 0);
  }

  /** For the ids that were learnt last. */
  isLiving(id: bigint): boolean {
    return this.#isLiving.get(id) === true;
  }
}
