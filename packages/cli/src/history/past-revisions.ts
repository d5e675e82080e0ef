/**
 * The one source of old revisions. It joins backups and increments (backup-reader.ts) with the member's history:
 *
 *     backup ─ increments ─ backup ─ increments ─▶┊            read only if the period begins in compacted history
 *                                     compacted ──┊── the member's history ──▶ now
 *
 * If the backups end before the member's history begins, the keys at the compaction revision bridge the gap: they show
 * what has changed or vanished, but not when. The same holds between two backups without increments.
 *
 * Memory grows with the number of keys that exist at one time, and not with their values or versions.
 */

import type { KeyValue, Stamp } from "@quorate/api/messages";
import type { HistoryBackup } from "@quorate/backups/catalog/history";
import { mayBeUnseen, narrowed, type ReadingPlan } from "@quorate/backups/catalog/reading-plan";
import { CompactedError } from "@quorate/client";
import { checkMemory } from "@quorate/host/system/memory-check";
import { CommandError } from "../command/errors.ts";
import { type KeyRange, rangeOfPrefix } from "../command/input-parsing.ts";
import { counted, type Output } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import {
  type BackupsRequest,
  beginningText,
  endText,
  type Gap,
  gapText,
  identitiesOf,
  memberIdsInBackup,
  readBackups,
  type StoredFile,
} from "./backup-reader.ts";
import { noticeCaveats, noticeUnusedSource, type Selection, selectBackups, selectPeriod } from "./backup-selection.ts";
import { changesOf } from "./change-stream.ts";
import type { HistoryBounds, HistoryReader } from "./history-reader.ts";
import { doubtsAboutOrigin, isOfReplaced, isOnRecord, type StoredPast, writerOf } from "./provenance.ts";
import { type Boundaries, type Period, periodOf, positionInPeriod } from "./time-range.ts";

export interface PastRequest {
  /** The member, or null to read only what --from names. */
  readonly reader: HistoryReader | null;
  readonly range: KeyRange;
  readonly boundaries: Boundaries;
  /** The backups to begin with, if the caller has found them already. */
  readonly source?: Selection;
  /** If true, the changes after the period may be left out. Default: false. */
  readonly endsWithPeriod?: boolean;
}

/**
 * Receives a version of a key, whose bytes are borrowed. A deletion has `createRevision` 0, and always follows a version
 * of its key. A change that has no time, or lies in a gap, counts as in the period if it may be. `file` is the name of
 * the backup, INCREMENTS, or "" for the member's history.
 */
export type VisitPast = (record: KeyValue, stamp: Stamp | undefined, isInPeriod: boolean, file: string) => void;

export interface Past {
  readonly period: Period;
  /** The period, narrowed by the times of the backups. It places a change that has no time of its own. */
  readonly narrowedPeriod: Period;
  /** The revision of the keys "as they were". Changes are known only after it. */
  readonly baseRevision: number;
  /** The last revision that was read. */
  readonly revision: number;
  /** The backups that were used, or why there are none; null if the member's history was enough. */
  readonly source: Selection | null;
  /** The full backups that were read, oldest first, and the increments as one. */
  readonly files: readonly StoredFile[];
  /** The gaps that may reach into the period, and unless `endsWithPeriod` the later ones, oldest first. */
  readonly gaps: readonly Gap[];
  /** One sentence for each way in which the changes of the period are incomplete or inexact. The caller prints them. */
  readonly uncovered: readonly string[];
  /** The one of them that says that the backups end before the period does, or null. */
  readonly unknownEnd: string | null;
  /** True if the backups are of a continuous backup, so that a gap is not normal. */
  readonly hasChain: boolean;
  /** True if what is missing may be in backups that could not be seen. A notice has named those. */
  readonly lacksUnseen: boolean;
  /** Resolves with the reasons why the backups may not be the past of the reader's cluster (desired-state/doubts.ts). */
  doubtsAboutOrigin(): Promise<string[]>;
}

/** The maximum number of passes. Each compaction that overtakes the reading costs up to two. */
const PASSES_MAX = 6;

/**
 * Visits the keys as they were before the period, and then every change up to now. The versions of each key come in
 * ascending order, each once, also if a compaction overtakes the reading. Rejects with CommandError or StoreError.
 */
export async function visitPast(
  session: Session,
  request: PastRequest,
  visit: VisitPast,
  output: Output,
): Promise<Past> {
  const { reader, boundaries } = request;
  const identities = await identitiesOf(session.values);
  const found = request.source ?? (reader === null ? await selectBackups(session, null, output) : null);
  if (found !== null && found.kind !== "plan") throw new CommandError(found.why);

  let bounds: HistoryBounds = (await reader?.bounds()) ?? {
    clusterId: "",
    compactRevision: found!.end.revision,
    revision: found!.end.revision,
  };
  const period = await periodOf(reader ?? WITHOUT_TIMES, boundaries, bounds.revision);
  const past = new PastReader(session, request, period, visit, output);
  for (let pass = 1, coveredRevision = 0; ; pass++) {
    if (reader === null || bounds.compactRevision > Math.max(coveredRevision, past.neededRevision)) {
      coveredRevision = bounds.compactRevision;
      const listed = (pass === 1 ? found : null) ?? (await selectBackups(session, reader, output));
      const source = selectPeriod(session.values, listed, past.remainingPeriod, bounds.compactRevision);
      if (source.kind !== "plan" && reader === null) throw new CommandError(source.why);
      await past.readBackups(source, bounds, { identities, environment: session.io.environment });
      if (reader === null || past.isComplete) break;
      // Reading the backups may have taken minutes.
      bounds = await reader.bounds();
      if (pass < PASSES_MAX - 1) continue;
    }
    try {
      await past.readHistory(reader, bounds);
      break;
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
      if (pass >= PASSES_MAX) throw new CommandError("the history is compacted faster than it can be read");
      bounds = await reader.bounds();
    }
  }
  output.endProgress();
  const result = past.result();
  if (result.source?.kind === "plan")
    noticeCaveats(result.source, result.source.backups[0]!, result.gaps.length > 0, output);
  if (result.source === null) await noticeUnusedSource(session, output);
  return result;
}

/** Without a member, any revision may be in a period of time, until its own time tells. */
const WITHOUT_TIMES = { moment: async () => ({ revisionBefore: 0, firstRevisionSince: 1, revisionAfter: 0 }) };

class PastReader {
  readonly #request: PastRequest;
  readonly #period: Period;
  readonly #visit: VisitPast;
  readonly #session: Session;
  readonly #output: Output;
  /** The keys that exist after what was visited, as Latin-1 text, each with the revision of its last version. */
  readonly #live = new Map<string, number>();
  readonly #files: StoredFile[] = [];
  readonly #gaps: Gap[] = [];
  /** What each pass has read of the backups, and up to which revision. */
  readonly #readings: { source: ReadingPlan; request: BackupsRequest; revision: number }[] = [];
  /** The period, narrowed by the times of the backups. It places what has no time of its own. */
  #possible: Period;
  #source: Past["source"] = null;
  #baseRevision = 0;
  /** Everything up to this revision has been visited. */
  #revision = 0;
  #unsureCount = 0;
  #hasChain = false;
  /** True if the plan of any pass may lack files that this request needs. */
  #mayHaveUnseen = false;
  /** Why nothing after `#revision` is known, if the member's history does not begin there. */
  #endReason = "";
  /** While all keys at the end of a gap are visited: those that existed before it, and were not among them so far. */
  #vanished: Set<string> | null = null;

  constructor(session: Session, request: PastRequest, period: Period, visit: VisitPast, output: Output) {
    this.#request = request;
    this.#period = this.#possible = period;
    this.#visit = visit;
    this.#session = session;
    this.#output = output;
  }

  /** The revision at which the member must be readable, so that nothing of the period is missed. */
  get neededRevision(): number {
    return Math.max(this.#revision, this.#period.firstRevision - 1);
  }

  get remainingPeriod(): Period {
    return this.#revision === 0 ? this.#period : { ...this.#period, since: {}, firstRevision: this.#revision + 1 };
  }

  get isComplete(): boolean {
    return this.#request.endsWithPeriod === true && this.#revision >= this.#possible.lastRevision;
  }

  async readBackups(
    source: Selection,
    bounds: HistoryBounds,
    access: Pick<BackupsRequest, "environment" | "identities">,
  ): Promise<void> {
    const hasReadBackups = this.#source?.kind === "plan";
    if (!hasReadBackups) this.#source = source;
    if (source.kind !== "plan") {
      // A compaction has overtaken the reading, and the backups that have those revisions can no longer be seen.
      if (hasReadBackups && source.kind === "unseen") this.#mayHaveUnseen = true;
      this.#endReason = source.why;
      return;
    }

    const mayLackLater = source.mayLackLaterFiles && !this.#request.endsWithPeriod;
    if (source.mayLackFiles || mayLackLater) this.#mayHaveUnseen = true;
    if (source.end.revision <= this.#revision) return;

    this.#possible = withSureRevisions(narrowed(this.#possible, source), source.backups);
    const { range, endsWithPeriod } = this.#request;
    // The member's history takes precedence over a backup, which may lack times and authors, or be another cluster's.
    const storedRevision = source.isContinuous && !source.isNamed ? bounds.revision : bounds.compactRevision;
    const lastRevision = Math.min(storedRevision, endsWithPeriod ? this.#possible.lastRevision : storedRevision);
    const gap = (each: Gap): void => {
      this.#endKeys();
      const why = this.#revision === 0 ? beginningText(source) : this.#endReason;
      // A file that --from names may be compacted beyond the point where the member's history takes over.
      if (each.after === 0) this.#beginKeys(Math.min(each.until, storedRevision), why);
      else if (each.until > this.#revision) this.#gaps.push(each);
    };
    if (this.#revision >= lastRevision) return;

    const request = { ...access, range, lastRevision, gap };
    const result = await readBackups(source, request, this.#take.bind(this), this.#output);
    const { files, revision, hasChain } = result;
    this.#readings.push({ source, request, revision });
    this.#files.push(...files.filter((file) => !this.#files.some(({ name }) => name === file.name)));
    this.#endKeys();
    this.#revision = Math.max(this.#revision, revision);
    this.#endReason = endText(source, { ...result, revision: this.#revision });
    this.#hasChain = source.isContinuous || hasChain;
  }

  /** Rejects with CompactedError. A later call continues where this one has stopped. */
  async readHistory(reader: HistoryReader, { compactRevision, revision }: HistoryBounds): Promise<void> {
    const start = Math.max(compactRevision, this.#revision || this.neededRevision);
    if (start > this.#revision) await this.#readKeys(reader, start);
    const lastRevision = this.#request.endsWithPeriod ? this.#period.lastRevision : revision;
    for await (const changes of changesOf(reader, { firstRevision: start + 1, lastRevision })) {
      await this.#takeAll(reader, changes, this.#revision);
      // The last revision may have more changes in the next batch.
      this.#revision = changes.at(-1)!.modRevision - 1;
      this.#output.progress(() => `reading the history: revision ${this.#revision} of ${lastRevision}`);
    }
    this.#revision = Math.max(start, lastRevision);
  }

  /** Visits how the member's keys at `revision` differ from what was visited. */
  async #readKeys(reader: HistoryReader, revision: number): Promise<void> {
    this.#beginKeys(revision, this.#endReason);
    try {
      for await (const keys of reader.keysAt(revision)) {
        await this.#takeAll(reader, keys, revision);
        this.#output.progress(() => `reading the keys: ${counted(this.#live.size)}`);
      }
    } catch (error) {
      // The keys that were not read have not vanished, and the next pass may close the gap.
      this.#vanished = null;
      this.#gaps.pop();
      throw error;
    }
    this.#endKeys();
    this.#revision = revision;
  }

  /** Visits records of the member that a compaction up to `revision` leaves alone. Rejects with CompactedError. */
  async #takeAll(reader: HistoryReader, records: readonly KeyValue[], revision: number): Promise<void> {
    const stamps = await reader.stamps(records.map(({ modRevision }) => modRevision));
    // A compaction may have removed the times and authors since the records were read.
    const hasAll = records.every(({ modRevision }) => stamps.has(modRevision));
    if (!hasAll && ((await reader.moment(1))?.compactRevision ?? 0) > revision)
      throw new CompactedError(`revision ${revision} was compacted`, { code: "OUT_OF_RANGE" });
    for (const record of records) this.#take(record, stamps.get(record.modRevision), "");
  }

  /** Announces that all keys at the revision `until` come next. */
  #beginKeys(until: number, why: string): void {
    if (this.#revision === 0) this.#baseRevision = until;
    if (until <= this.#revision) return;
    this.#gaps.push({ after: this.#revision, until, why });
    this.#vanished = new Set(this.#live.keys());
  }

  #endKeys(): void {
    const vanished = this.#vanished ?? [];
    this.#vanished = null;
    const file = this.#files.at(-1)?.name ?? "";
    for (const name of vanished) {
      checkMemory();
      this.#take(deletionOf(Buffer.from(name, "latin1"), this.#gaps.at(-1)!.until), undefined, file);
    }
  }

  /** Visits a record, unless an earlier pass has done so. */
  #take(record: KeyValue, stamp: Stamp | undefined, file: string): void {
    const { modRevision } = record;
    if (this.#vanished !== null && modRevision > this.#gaps.at(-1)!.until) this.#endKeys();
    const name = nameOf(record.key);
    this.#vanished?.delete(name);
    const known = this.#live.get(name);
    if (modRevision <= this.#revision) return;
    if (record.createRevision === 0) {
      if (known === undefined || known > modRevision) return;
      this.#live.delete(name);
    } else {
      if (known !== undefined && known >= modRevision) return;
      this.#live.set(name, modRevision);
      // A key that was created again in a gap must have been deleted before.
      if (known !== undefined && record.createRevision > known + 1) {
        const isInPeriod = this.#mayBeInPeriod({ after: known, until: record.createRevision - 1 });
        const from = file || (this.#files.at(-1)?.name ?? "");
        this.#visit(deletionOf(record.key, record.createRevision - 1), undefined, isInPeriod, from);
      }
    }
    this.#visit(record, stamp, modRevision > this.#baseRevision && this.#isInPeriod(record, stamp), file);
  }

  #isInPeriod({ modRevision, createRevision }: KeyValue, stamp: Stamp | undefined): boolean {
    if (stamp !== undefined && stamp.timeMs > 0) return positionInPeriod(this.#period, modRevision, stamp) === "inside";
    const gap = this.#gaps.at(-1);
    if (createRevision === 0 && modRevision === gap?.until) return this.#mayBeInPeriod(gap);
    const position = positionInPeriod(this.#possible, modRevision, undefined);
    if (position === "unsure") this.#unsureCount++;
    return position !== "outside";
  }

  #mayBeInPeriod({ after, until }: Omit<Gap, "why">): boolean {
    return until >= this.#possible.firstRevision && after < this.#possible.lastRevision;
  }

  result(): Past {
    const period = this.#period;
    const source = this.#source;
    const revision = this.#revision;
    const hasChain = this.#hasChain;
    const mayHaveUnseen = this.#mayHaveUnseen || (source?.kind === "plan" && mayBeUnseen(source, hasChain));

    // A key that was deleted in the period may have been written and deleted again in a later gap.
    const needsLater = !this.#request.endsWithPeriod;
    const isLater = ({ after }: Gap): boolean => after >= this.#possible.lastRevision;
    const gaps = this.#gaps.filter((gap) => this.#mayBeInPeriod(gap) || (needsLater && isLater(gap)));

    const uncovered = gaps.map(gapText);
    if (this.#unsureCount > 0)
      uncovered.push(`${counted(this.#unsureCount, "change")} without a recorded time may be outside the period`);
    const { timeMs = Infinity, revision: lastRevision = Infinity } = period.until;
    const hasEnded = this.#files.some((file) => file.timeMs > timeMs) && revision >= this.#possible.lastRevision;
    const endsEarly = this.#request.reader === null && lastRevision > revision && !hasEnded;
    const unknownEnd = endsEarly ? `the changes after revision ${revision} are unknown: ${this.#endReason}` : null;
    if (unknownEnd !== null) uncovered.push(unknownEnd);

    const isIncomplete = gaps.length > 0 || endsEarly;
    const lacksUnseen = isIncomplete && mayHaveUnseen;
    const read = { baseRevision: this.#baseRevision, revision, files: this.#files, hasChain };
    const narrowedPeriod = this.#possible;
    const doubtsAboutOrigin = (): Promise<string[]> => this.#doubtsAboutOrigin();
    return { ...read, period, narrowedPeriod, source, gaps, uncovered, unknownEnd, lacksUnseen, doubtsAboutOrigin };
  }

  async #doubtsAboutOrigin(): Promise<string[]> {
    const { reader } = this.#request;
    if (reader === null) return [];

    const doubts: string[] = [];
    for (const { source, request, revision } of this.#readings) {
      const used = source.backups.filter((backup) => backup.revision <= revision);
      const first = source.backups[0]!;
      const isRecorded = (backup: HistoryBackup): boolean =>
        isOnRecord(source.catalog, backup, Math.min(revision, backup.end.revision));
      if ([first, ...used].every(isRecorded)) continue;

      const ofAllKeys = { ...request, range: rangeOfPrefix(new Uint8Array(0)), gap: () => {} };
      const stored: StoredPast = {
        name: first.name,
        revision,
        writer: isOfReplaced(source.catalog, first)
          ? "replaced"
          : await writerOf(this.#session, await memberIdsInBackup(first, request)),
        scan: (visit) => readBackups(source, ofAllKeys, visit, this.#output),
      };
      doubts.push(...(await doubtsAboutOrigin(reader, stored, this.#output)));
    }
    return doubts;
  }
}

/** True if changes may be missing. What a single revision has changed shows in the keys before and after it. */
export function hidesChanges({ after, until }: Gap): boolean {
  return after === 0 || until > after + 1;
}

/** What follows a backup from after --since is surely not before the period. */
function withSureRevisions(period: Period, backups: readonly HistoryBackup[]): Period {
  const later = backups.filter(({ timeMs }) => timeMs >= (period.since.timeMs ?? Infinity));
  return {
    ...period,
    firstSureRevision: Math.min(period.firstSureRevision, ...later.map(({ revision }) => revision + 1)),
  };
}

function deletionOf(key: Uint8Array, modRevision: number): KeyValue {
  return { key, value: key.subarray(0, 0), modRevision, createRevision: 0, version: 0, lease: 0n };
}

function nameOf(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString("latin1");
}
