/**
 * Plans what `quorate undelete` does with each deleted key. Planning is read-only.
 *
 *     every version, if compacted ─┐
 *     or the history's deletions ──┴─▶ sort by key ─▶ last deletion ─▶ read old value, current key, lease ─▶ outcome ─▶ sort by creation
 *
 * Only a key's last deletion is undone, and only if the user has selected that deletion. If the user has selected only
 * an earlier deletion, a client has since re-created the key and deleted it again. The key then stays deleted.
 *
 * A finished plan contains all values, so a later compaction cannot affect it.
 */
import type { Stamp } from "@quorate/api/messages";
import type { ReadingPlan } from "@quorate/backups/catalog/reading-plan";
import { methods } from "@quorate/client/cluster";
import { isWaiterKey } from "@quorate/client/wait-queue";
import type { KeyRange } from "../ctl/input-parsing.ts";
import type { Session } from "../ctl/session.ts";
import { Tallies } from "../desired-state/tallies.ts";
import type { Change } from "../desired-state/transaction.ts";
import type { StoredFile } from "./backup-reader.ts";
import { selectBackups, selectPeriod, UNSEEN_TEXT } from "./backup-selection.ts";
import { changesOf } from "./change-stream.ts";
import { Deletions } from "./deletion-summary.ts";
import { byKeyAndRevision, ExternalSorter, foldedByKey, type Row } from "./external-sort.ts";
import type { HistoryBounds, HistoryReader, KeyAt } from "./history-reader.ts";
import { counted, type Output } from "./output-format.ts";
import { type VisitPast, visitPast } from "./past-revisions.ts";
import { type Boundaries, type Period, periodOf, positionInPeriod } from "./time-range.ts";

/** The values of --leased. That flag decides whether deleted keys that had a lease are restored. */
export const LEASED = ["none", "living", "all"] as const;

export interface UndeleteOptions {
  readonly range: KeyRange;
  readonly boundaries: Boundaries;
  /** Only deletions by this user or client address are undone; null means all deletions. */
  readonly by: string | null;
  readonly leased: (typeof LEASED)[number];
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
  | "being-deleted"
  | "maybe-stale"
  | "too-large";

export interface BackupsRead {
  /**
   * The backups that were read, oldest first, and then all increments as one. A row that came from one has a 1-based
   * index into this list as its `source`. `keyCount` is the number of keys to put back from it.
   */
  readonly read: readonly (StoredFile & { keyCount: number })[];
  /**
   * Set if the backups do not cover the period: deletions up to `revision` may not be found, for the reason `why`. With
   * --by, `lacksAuthors` means that the backups reach back, but do not record who made each of those deletions.
   */
  readonly uncovered: { readonly revision: number; readonly why: string; readonly lacksAuthors?: true } | null;
  /** What the backups and increments lack of the period, as sentences. Null where gaps are normal: between full backups. */
  readonly omissions: readonly string[] | null;
  /**
   * Backups that could not be seen may have changes up to this revision; 0 if there are none. A key that was deleted by then
   * is not put back, because a stale value would keep a later `undelete` from writing the right one.
   */
  readonly unseenRevision: number;
}

export interface Plan {
  readonly period: Period;
  /** The member's history. Without a member, all that was read counts as compacted. */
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
  readonly tallies: Tallies<KeyOutcome>;
  /**
   * Totals over the keys to restore. `leased` is the number of keys whose lease is still alive, and `unleased` the
   * number whose lease has expired or was revoked. `young` is the number of keys, excluding those from backups, that
   * were created after the start of the period.
   */
  readonly sums: { sizeBytes: number; leased: number; unleased: number; young: number };
}

/**
 * The kind of a row: a deletion that is selected for undoing, a deletion that is not, a version with its value, or a
 * version that a backup which could not be seen may have replaced.
 */
type Found = "chosen" | "passed" | "version" | "maybe-stale";

/** The part of a plan that says what was deleted. */
type Findings = Pick<Plan, "period" | "bounds" | "backups">;

interface Lists extends Pick<Plan, "chosen" | "unsure"> {
  readonly found: ExternalSorter<Found>;
  /** The names of the files that the `source` of a found row counts, from 1. */
  readonly files: string[];
}

/**
 * Builds the plan. Without a `reader`, the plan only lists the deletions in the backups of --from, and has no keys.
 * Rejects with CompactedError if a compaction removes revisions during planning, or with another StoreError or
 * CommandError.
 */
export async function planOf(
  session: Session,
  reader: HistoryReader | null,
  options: UndeleteOptions,
  output: Output,
): Promise<Plan> {
  const found = new ExternalSorter<Found>(byKeyAndRevision, { isThinned: true });
  const keys = new ExternalSorter<KeyOutcome>(byCreation);
  try {
    const [chosen, unsure] = [new Deletions(), new Deletions()];
    const lists: Lists = { found, chosen, unsure, files: [] };
    const findings = await (reader === null
      ? findInPast(session, null, options, lists, output)
      : findInHistory(session, reader, options, lists, output));
    const sums = { sizeBytes: 0, leased: 0, unleased: 0, young: 0 };
    const plan: Plan = { ...findings, chosen, unsure, keys, tallies: new Tallies(), sums };
    if (reader !== null) await decide(reader, options, plan, candidatesOf(lists, plan), output);
    return plan;
  } catch (error) {
    keys.close();
    throw error;
  } finally {
    found.close();
  }
}

function isBy(by: UndeleteOptions["by"], stamp: Stamp | undefined): boolean {
  return by === null || stamp?.user === by || stamp?.address === by;
}

/**
 * Collects the deletions in the member's history, which is cheap because it reads no values. Reads past the end of the
 * period, in order to find each key's last deletion. Turns to the backups if they are needed and available.
 */
async function findInHistory(
  session: Session,
  reader: HistoryReader,
  options: UndeleteOptions,
  lists: Lists,
  output: Output,
): Promise<Findings> {
  const { boundaries, by } = options;
  const { found, chosen, unsure } = lists;
  const bounds = await reader.bounds();
  const period = await periodOf(reader, boundaries, bounds.revision);
  if (period.firstRevision > period.lastRevision) return { period, bounds, backups: null };
  let backups: BackupsRead | null = null;
  if (period.firstRevision <= bounds.compactRevision) {
    const selected = await selectBackups(session, reader, output);
    const source = selectPeriod(session.values, selected, period, bounds.compactRevision);
    if (source.kind === "plan") return findInPast(session, { reader, period, source }, options, lists, output);

    const uncovered = { revision: bounds.compactRevision, why: source.why };
    backups = { read: [], uncovered, omissions: null, unseenRevision: 0 };
  }
  // If a concurrent compaction removes part of the period, this read fails, and the next planning attempt reads backups.
  const firstRevision = Math.max(period.firstRevision, bounds.compactRevision + 1);
  const revisions = { firstRevision, lastRevision: bounds.revision, isDeletionsOnly: true };
  let count = 0;
  for await (const deletions of changesOf(reader, revisions)) {
    const stamps = await reader.stamps(deletions.map(({ modRevision }) => modRevision));
    for (const deletion of deletions) {
      const { key, modRevision } = deletion;
      const stamp = stamps.get(modRevision);
      const place = isBy(by, stamp) ? positionInPeriod(period, modRevision, stamp) : "outside";
      if (place !== "outside") (place === "inside" ? chosen : unsure).add(key, modRevision, stamp);
      found.add(deletion, place === "inside" ? "chosen" : "passed");
    }
    count += deletions.length;
    output.progress(() => `reading the history: ${counted(count, "deletion")}`);
  }
  return { period, bounds, backups };
}

/**
 * Collects the deletions and the versions before them, from the backups and from the member's history after those.
 * `member` is null if none runs.
 */
async function findInPast(
  session: Session,
  member: { reader: HistoryReader; period: Period; source: ReadingPlan } | null,
  { range, boundaries, by }: UndeleteOptions,
  { found, chosen, unsure, files }: Lists,
  output: Output,
): Promise<Findings> {
  let lacksAuthors = false;
  const visit: VisitPast = (record, stamp, isInPeriod, file) => {
    const { key, modRevision, createRevision } = record;
    const source = file === "" ? 0 : files.indexOf(file) + 1 || files.push(file);
    if (createRevision !== 0) return found.add(record, "version", source);
    const isDated = (stamp?.timeMs ?? 0) > 0;
    lacksAuthors ||= source > 0 && isInPeriod && !isDated;
    const isSelected = isInPeriod && isBy(by, stamp);
    // The member's history can place a deletion without a time. A backup cannot, so there it is enough that it may fit.
    const isUnsure = source === 0 && positionInPeriod(member!.period, modRevision, stamp) === "unsure";
    if (isSelected && (isDated || source === 0 || member === null))
      (isUnsure ? unsure : chosen).add(key, modRevision, stamp);
    found.add(record, isSelected && !isUnsure ? "chosen" : "passed", source);
  };
  const past = await visitPast(session, { reader: null, ...member, range, boundaries }, visit, output);
  const { period, revision, gaps } = past;
  const { isContinuous, isNamed } = past.source as ReadingPlan;
  const bounds = (await member?.reader.bounds()) ?? { clusterId: "", compactRevision: revision, revision };
  // Gaps between full backups are normal, and so is a named backup that does not reach back.
  const gap = isContinuous ? gaps.at(-1) : gaps.find(({ after }) => after === 0 && !isNamed);
  let uncovered: BackupsRead["uncovered"] = gap === undefined ? null : { revision: gap.until, why: gap.why };

  const unseenRevision = past.lacksUnseen ? (gaps.at(-1)?.until ?? 0) : 0;
  if (unseenRevision > 0) uncovered = { revision: unseenRevision, why: UNSEEN_TEXT };

  if (by !== null && (lacksAuthors || gaps.length > 0)) {
    const why = "the backups do not record who made each of those deletions";
    uncovered ??= { revision: Math.min(bounds.compactRevision, period.lastRevision), why, lacksAuthors: true };
  }
  const read = past.files.map((file) => ({ ...file, keyCount: 0 }));
  const namesGaps = past.hasChain || past.lacksUnseen || member === null;
  const omissions = namesGaps ? past.uncovered : null;
  return { period, bounds, backups: { read, uncovered, omissions, unseenRevision } };
}

/**
 * Yields a candidate for each key of which any deletion was selected to be undone: the version before its last
 * deletion, or that deletion itself if it is not selected or the version is still to be read from the member.
 */
function* candidatesOf({ found, files }: Lists, { backups }: Plan): Generator<Row<Found>> {
  const sources = files.map((file) => backups!.read.findIndex(({ name }) => name === file) + 1);
  type Trace = { version?: Row<Found>; candidate?: Row<Found>; isChosen?: boolean };
  const traces = foldedByKey<Found, Trace>(found, (trace = {}, row) => {
    if (row.tag === "version") return { ...trace, version: row };
    if (row.tag === "passed") return { ...trace, candidate: row };

    const version = trace.version ?? row;
    const mayBeStale = row.modRevision <= (backups?.unseenRevision ?? 0);
    if (mayBeStale) return { candidate: { ...version, tag: "maybe-stale" }, isChosen: true };

    // The member's history has the value that it deleted, even if a backup has delivered the same version first.
    return {
      candidate: { ...version, source: row.source === 0 ? 0 : (sources[version.source - 1] ?? 0) },
      isChosen: true,
    };
  });
  for (const { candidate, isChosen } of traces) if (isChosen === true) yield candidate!;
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
      else if (row.tag === "maybe-stale") skip("maybe-stale", before);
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

/** Yields the puts that the plan makes, in the order of creation. Each requires that its key is absent. */
export function* keysToRestore({ keys }: Plan): Generator<Change> {
  for (const row of keys) if (row.tag === "put-back") yield { ...row, modRevision: 0 };
}

function byCreation(a: Row, b: Row): number {
  return a.createRevision - b.createRevision || Buffer.compare(a.key, b.key);
}

/** Returns a plan that replaces `plan`, in which the keys that `isRefused` picks are not put back. */
export function withRefusals(plan: Plan, isRefused: (row: Row) => boolean): Plan {
  const { tallies, sums, period, backups } = plan;
  const keys = new ExternalSorter<KeyOutcome>(byCreation);
  for (const row of plan.keys) {
    const outcome = row.tag === "put-back" && isRefused(row) ? "being-deleted" : row.tag;
    keys.add(row, outcome, row.source);
    if (outcome === row.tag) continue;
    tallies.add(outcome, row);
    if (--tallies.get("put-back")!.count === 0) tallies.delete("put-back");
    sums.sizeBytes -= row.key.length + row.value.length;
    if (row.lease !== 0n) sums.leased--;
    if (row.source > 0) backups!.read[row.source - 1]!.keyCount--;
    else if (row.createRevision >= period.firstSureRevision) sums.young--;
  }
  plan.keys.close();
  return { ...plan, keys };
}

function outcomeOfExistingKey(now: Pick<Row, "value">, before: Pick<Row, "value">): KeyOutcome {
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
  if (isWaiterKey({ key: Buffer.from(key).toString("latin1"), lease })) return "lock";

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
