/**
 * Plans what `quorate undelete` does with each deleted key. Planning is read-only.
 *
 *     every version, if compacted ─┐
 *     or the history's deletions ──┴─▶ sort by key ─▶ last deletion ─▶ read old value, current key, lease ─▶ outcome ─▶ sort by creation
 *
 * Only a key's last deletion is undone, and only if the user has selected that deletion. If the user has selected only
 * an earlier deletion, a client has since re-created the key and deleted it again. The key then stays deleted.
 *
 * A key is held back (desired-state/doubts.ts) unless its deletion is surely in the period, and every change from its last
 * version until now is known.
 *
 * A finished plan contains all values, so a later compaction cannot affect it.
 */
import type { Stamp } from "@quorate/api/messages";
import type { ReadingPlan } from "@quorate/backups/catalog/reading-plan";
import { type Change, Tallies } from "@quorate/changes";
import { methods } from "@quorate/client/cluster";
import type { KeyRange } from "../command/input-parsing.ts";
import { gapText, type StoredFile } from "../history/backup-reader.ts";
import { selectBackups, selectPeriod, UNSEEN_TEXT } from "../history/backup-selection.ts";
import { changesOf } from "../history/change-stream.ts";
import { Deletions } from "../history/deletion-summary.ts";
import { byKeyAndRevision, ExternalSorter, foldedByKey, type Row } from "../history/external-sort.ts";
import type { HistoryBounds, HistoryReader, KeyAt } from "../history/history-reader.ts";
import { hidesChanges, type VisitPast, visitPast } from "../history/past-revisions.ts";
import { type Boundaries, type Period, periodOf, positionInPeriod } from "../history/time-range.ts";
import { counted, type Output } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import { type DeletedKey, type KeyOutcome, outcomeOf, type UndeletePolicy } from "./undelete-outcome.ts";

export interface UndeleteOptions extends UndeletePolicy {
  readonly range: KeyRange;
  readonly boundaries: Boundaries;
  /** Only deletions by this user or client address are undone; null means all deletions. */
  readonly by: string | null;
}

export interface BackupsRead {
  /**
   * The backups that were read, oldest first, and then all increments as one. A row that came from one has a 1-based
   * index into this list as its `source`. `keyCount` is the number of keys to put back from it.
   */
  readonly read: readonly (StoredFile & { keyCount: number })[];
  /** Set if the backups do not cover the period: deletions up to `revision` may not be found, for the reason `why`. */
  readonly uncovered: { readonly revision: number; readonly why: string } | null;
  /** What the backups and increments lack of the period, as sentences. */
  readonly omissions: readonly string[];
  /** Why they may not be this cluster's past. */
  readonly originDoubts: readonly string[];
}

export interface Plan {
  readonly period: Period;
  /** The member's history. Without a member, all that was read counts as compacted. */
  readonly bounds: HistoryBounds;
  /** The last revision whose deletions were read. */
  readonly historyRevision: number;
  /** The backups that were read; null if the history covers the whole period. */
  readonly backups: BackupsRead | null;
  readonly chosen: Deletions;
  /** Deletions that have no recorded time, and so might be either inside or outside the period. */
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
 * The kind of a row: a deletion that is selected for undoing, one that is and came from the end of a lease, one that may
 * be but has no time, one that is not, or a version with its value.
 */
type Found = "chosen" | "expired" | "undated" | "passed" | "version";

/** A key's version before its last deletion, or else that deletion. */
export interface Candidate extends Row<Found>, Pick<DeletedKey, "doubt" | "hasExpired"> {}

/** The part of a plan that says what was deleted, and how sure that is. */
interface Findings extends Pick<Plan, "period" | "bounds" | "backups" | "historyRevision"> {
  /** It places the deletions that have no time. */
  readonly narrowedPeriod: Period;
  /** Every change after this revision is known. */
  readonly exactAfterRevision: number;
}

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
    if (reader !== null) await decideOutcomes(reader, options, plan, candidatesOf(lists, findings), output);
    return plan;
  } catch (error) {
    keys.close();
    throw error;
  } finally {
    found.close();
  }
}

const TAGS = { unsure: "undated", outside: "passed" } as const;

function tagOfChosen(stamp: Stamp | undefined): Found {
  return stamp?.request.startsWith("lease-") ? "expired" : "chosen";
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
  const exact = { period, narrowedPeriod: period, bounds, historyRevision: bounds.revision, exactAfterRevision: 0 };
  if (period.firstRevision > period.lastRevision) return { ...exact, backups: null };

  let backups: BackupsRead | null = null;
  if (period.firstRevision <= bounds.compactRevision) {
    const selected = await selectBackups(session, reader, output);
    const source = selectPeriod(session.values, selected, period, bounds.compactRevision);
    if (source.kind === "plan") return findInPast(session, { reader, period, source }, options, lists, output);

    const uncovered = { revision: bounds.compactRevision, why: source.why };
    backups = {
      read: [],
      uncovered,
      omissions: [gapText({ after: 0, until: uncovered.revision, why: source.why })],
      originDoubts: [],
    };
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
      found.add(deletion, place === "inside" ? tagOfChosen(stamp) : TAGS[place]);
    }
    count += deletions.length;
    output.progress(() => `reading the history: ${counted(count, "deletion")}`);
  }
  return { ...exact, backups };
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
    const isUnsure = source === 0 && positionInPeriod(member!.period, modRevision, stamp) === "unsure";
    if (isSelected && (isDated || source === 0 || member === null))
      (isUnsure ? unsure : chosen).add(key, modRevision, stamp);

    const selectedTag = isDated ? tagOfChosen(stamp) : "undated";
    found.add(record, isSelected ? selectedTag : "passed", source);
  };
  const past = await visitPast(session, { reader: null, ...member, range, boundaries }, visit, output);
  const { period, narrowedPeriod, revision } = past;
  const bounds = (await member?.reader.bounds()) ?? { clusterId: "", compactRevision: revision, revision };

  const gap = past.gaps.findLast(hidesChanges);
  let uncovered = gap === undefined ? null : { revision: gap.until, why: past.lacksUnseen ? UNSEEN_TEXT : gap.why };
  if (by !== null && (lacksAuthors || past.gaps.length > 0)) {
    const why = "the backups do not record who made each of those deletions";
    uncovered = {
      revision: Math.min(bounds.compactRevision, period.lastRevision),
      why: past.lacksUnseen ? UNSEEN_TEXT : why,
    };
  }

  const originDoubts = await past.doubtsAboutOrigin();
  const exactAfterRevision = originDoubts.length > 0 ? Infinity : (gap?.until ?? 0);
  const read = past.files.map((file) => ({ ...file, keyCount: 0 }));
  const backups = { read, uncovered, omissions: past.uncovered, originDoubts };
  return { period, narrowedPeriod, bounds, historyRevision: revision, backups, exactAfterRevision };
}

/**
 * Yields a candidate for each key of which any deletion was selected to be undone: the version before its last
 * deletion, or that deletion itself if it is not selected or the version is still to be read from the member.
 */
function* candidatesOf({ found, files }: Lists, findings: Findings): Generator<Candidate> {
  const sources = files.map((file) => findings.backups!.read.findIndex(({ name }) => name === file) + 1);
  type Trace = { version?: Row<Found>; candidate?: Candidate; isChosen?: boolean };
  const traces = foldedByKey<Found, Trace>(found, (trace = {}, row) => {
    if (row.tag === "version") return { ...trace, version: row };
    if (row.tag === "passed") return { ...trace, candidate: row };

    // The member's history has the value that it deleted, even if a backup has delivered the same version first.
    const version = trace.version ?? row;
    const source = row.source === 0 ? 0 : (sources[version.source - 1] ?? 0);
    const candidate = { ...version, source, doubt: doubtAbout(row, findings), hasExpired: row.tag === "expired" };
    return { candidate, isChosen: true };
  });
  for (const { candidate, isChosen } of traces) if (isChosen === true) yield candidate!;
}

function doubtAbout({ modRevision, tag }: Row<Found>, findings: Findings): Candidate["doubt"] {
  if (modRevision <= findings.exactAfterRevision) return "maybe-stale";

  const isPlaced = tag !== "undated" || positionInPeriod(findings.narrowedPeriod, modRevision, undefined) === "inside";
  return isPlaced ? undefined : "undated";
}

/** Reads what the candidates lack, and adds each to `plan` with its outcome. Rejects with StoreError. */
export async function decideOutcomes(
  reader: HistoryReader,
  policy: UndeletePolicy,
  plan: Plan,
  candidates: Iterable<Candidate>,
  output: Output,
): Promise<void> {
  const { keys, tallies, sums, period, bounds } = plan;
  const leases = new Map<bigint, boolean>();
  const readsOf = ({ key, tag, modRevision }: Row<Found>): KeyAt[] => {
    const now = { key, revision: bounds.revision };
    const lacksValue = tag !== "version" && tag !== "passed";
    return lacksValue ? [now, { key, revision: modRevision - 1 }] : [now];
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
      if (row.tag === "passed") {
        skip("written-since", now ?? row);
        continue;
      }

      // The key was created and deleted in one transaction, or the key from the backup was never deleted.
      const hasNothingToRestore = before.createRevision === 0 || now?.createRevision === before.createRevision;
      if (hasNothingToRestore) continue;

      const isLeaseAlive = leases.get(before.lease) === true;
      const outcome = outcomeOf({ before, now, isLeaseAlive, hasExpired: row.hasExpired, doubt: row.doubt }, policy);
      if (outcome !== "put-back") {
        skip(outcome, now ?? before);
        continue;
      }

      keys.add({ ...before, lease: isLeaseAlive ? before.lease : 0n }, outcome, row.source);
      tallies.add(outcome, before);
      sums.sizeBytes += before.key.length + before.value.length;
      if (before.lease !== 0n) sums[isLeaseAlive ? "leased" : "unleased"]++;
      if (before.createRevision >= period.firstSureRevision && row.source === 0) sums.young++;
      if (row.source > 0) plan.backups!.read[row.source - 1]!.keyCount++;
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

/** Returns a plan that replaces `plan`. `judge` gives each key to put back its final outcome. */
export function withRefusals(plan: Plan, judge: (row: Row) => KeyOutcome): Plan {
  const { tallies, sums, period, backups } = plan;
  const keys = new ExternalSorter<KeyOutcome>(byCreation);
  for (const row of plan.keys) {
    const outcome = row.tag === "put-back" ? judge(row) : row.tag;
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
