/**
 * Selects and reads the backups and increments that stand in for compacted history. On this timeline, "since" is the
 * start of the period, and "compacted" is the compaction revision:
 *
 *     ──── backup ──── since ──── backup ──── backup ──── compacted ──── backup ──── backup ──── now
 *          read                   read        read                       read
 *
 * The last backup before the period has the keys that existed then. Its increments have every later change. Where there
 * are none, later backups add newer keys and values, and the store's MVCC history at their time. So the first backup
 * after a deletion may have the exact version that was deleted.
 */
import { accessSync, constants, existsSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import type { Gap, RevisionsRequest, RevisionVisitor } from "@quorate/backups/reading/past-revisions";
import { throwIfBroken } from "@quorate/platform";
import { localTimeText } from "@quorate/platform/formats";
import { type Archive, backupOf, isEncryptedName, listArchive, openDestination } from "@quorate/server/backups";
import { latestHistoryIn, ownAmong } from "../backup/clone-detection.ts";
import { inventoryOfDestination, inventoryOfMembers, type ListedBackup, sourceOf } from "../backup/inventory.ts";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { type Flag, type FlagValues, flag } from "../command-line/flags.ts";
import { reasonOf } from "../command-line/go-formatting.ts";
import { badArguments, failureOf } from "../ctl/command.ts";
import type { KeyRange } from "../ctl/input-parsing.ts";
import type { Session } from "../ctl/session.ts";
import { type HistoryBounds, type HistoryReader, withHistoryReader } from "./history-reader.ts";
import { counted, type Output } from "./output-format.ts";
import type { Period } from "./time-range.ts";

export const SOURCE_FLAGS: readonly Flag[] = [
  flag(
    "from",
    "string",
    'a snapshot file, a name from "quorate backup list", a directory or s3:// URL with backups, or "none"',
  ),
  flag("identity", "strings", "files with the age private keys that decrypt encrypted backups"),
];

/** Reads the files of --identity. Call it once, because a file may be a pipe. Rejects with CommandError. */
export async function identitiesOf(values: FlagValues): Promise<string[]> {
  if (!values.isSet("identity")) return [];
  const { readIdentities } = await import("@quorate/server/offline-tools");
  const text = values.text("identity");
  try {
    return readIdentities(existsSync(text) ? [text] : text.split(","));
  } catch (error) {
    throw new CommandError(EXIT.error, (error as Error).message);
  }
}

/** A backup or an increment. `timeMs` and `revision` are 0 if the file name does not contain them. */
export type StoredFile = Pick<ListedBackup, "name" | "timeMs" | "revision">;

export interface Source extends ListedBackup {
  /** What its place holds, or why that cannot be listed from this machine. */
  readonly archive: Archive | string;
  /** Its increments, in order; null if it was not made with --backup-continuous, or they have expired. */
  readonly increments: readonly StoredFile[] | null;
}

/** The backups of one cluster's history. */
export interface BackupSource {
  /** Oldest first, and never empty. */
  readonly backups: readonly Source[];
  /** True if --from named the first backup. */
  readonly isNamed: boolean;
  /** True if any of the backups has increments. */
  readonly isContinuous: boolean;
  /** The newest stored revision, and its file's time. The revision is 2^53 - 1 if the file's name does not tell. */
  readonly revision: number;
  readonly timeMs: number;
  /** The number of backups in the same place that were left out because they are of another history. */
  readonly foreignCount: number;
}

export type { Gap };

/** The name under which all increments are reported as one file. */
export const INCREMENTS = "increments";

/** The maximum number of backups without increments to read. Each is a full database to download and scan. */
const BACKUPS_MAX = 12;
const FROM = "--from names a snapshot file, or a directory or s3:// URL with backups";

/**
 * Finds the backups that --from selects, by default those that the members list. With a `reader`, they are its
 * cluster's unless --from names one. Resolves with the reason if there are none. Rejects with CommandError if --from
 * is unusable or ambiguous.
 */
export async function findBackups(session: Session, reader: HistoryReader | null): Promise<BackupSource | string> {
  const { values, io } = session;
  const typed = values.text("from");
  if (typed === "none") return "--from none was given";
  const from = typed === "" || backupOf(typed) !== null ? typed : sourceOf(typed, io.environment);
  const isUrl = /^\w+:\/\//.test(from);
  const stats = from === "" || isUrl ? undefined : statSync(from, { throwIfNoEntry: false });
  const isDestination = isUrl ? !/^s3:\/\/[^/]+\/.*\.db(\.gz|\.age)?$/.test(from) : stats?.isDirectory() === true;
  const isName = stats === undefined && backupOf(from) !== null;
  if (from !== "" && !isDestination && !isName) return namedSourceOf(dirname(from), basename(from), io.environment);
  const { backups, places, problems } = await (isDestination
    ? inventoryOfDestination(from, io.environment)
    : inventoryOfMembers(session, 0));
  if (isName) {
    const held = backups.filter(({ name }) => name === from);
    const { place } = held.find((each) => readErrorOf(each) === null) ?? held[0] ?? {};
    if (place !== undefined) return namedSourceOf(place, from, io.environment);
    throw new CommandError(EXIT.error, [`${from} is not a local file, and no member lists it`, ...problems].join("; "));
  }
  if (places.length === 0) return `${problems[0] ?? "no member has --backup-to"}; ${FROM}`;
  const all = await withIncrements(backups, io.environment);
  if (reader === null) {
    if (all.length === 0) return `${from} has no backups`;
    const latest = await latestHistoryIn(archiveOf(all[0]!));
    const own = all.filter(({ name }) => latest.has(name));
    return sourceFrom(own, false, all.length - own.length);
  }
  // Ignore backups of other clusters, whose revision numbers refer to different changes.
  const { clusterId, revision } = await reader.header();
  const withId = all.filter(
    (each) => each.clusterId === clusterId.toString(16) && lastFileOf(each).revision <= revision,
  );
  const written = ownAmong(withId, isDestination ? (await inventoryOfMembers(session, 0)).backups : backups);
  const { withoutUndone } = await import("@quorate/backups/backup-choice");
  const own = written.some(({ increments }) => increments) ? withoutUndone(written, lastFileOf, Date.now()) : written;
  if (own.length > 0) return sourceFrom(own, false, 0);
  const others = backups.length === 0 ? "" : `, only ${backups.length} of another or an earlier one`;
  return `${places.join(", ")} has no backup of this cluster${others}; ${FROM}`;
}

/** A backup with increments stands for its series from there on, and any other file only for itself. */
async function namedSourceOf(place: string, name: string, environment: NodeJS.ProcessEnv): Promise<BackupSource> {
  const parsed = backupOf(basename(name, ".gz"));
  const listed = parsed?.name === name ? await inventoryOfDestination(place, environment).catch(() => null) : null;
  const all = await withIncrements(listed?.backups ?? [], environment);
  const first = all.find((each) => each.name === name);
  if (first?.increments) {
    const isOwn = ({ clusterId, series }: Source): boolean => clusterId === first.clusterId && series === first.series;
    return sourceFrom(all.slice(all.indexOf(first)).filter(isOwn), true, 0);
  }
  const archive = await openDestination(place, environment).then(
    (destination): Archive => ({ destination, backups: [], increments: [] }),
    (error: Error) => error.message,
  );
  const unknown = { timeMs: 0, revision: 0, clusterId: "", series: "", sizeBytes: 0, members: [], isOwn: false };
  return sourceFrom([{ ...unknown, ...parsed, name, place, archive, increments: null }], true, 0);
}

async function withIncrements(backups: readonly ListedBackup[], environment: NodeJS.ProcessEnv): Promise<Source[]> {
  const archives = new Map<string, Archive | string>();
  for (const place of new Set(backups.map((each) => each.place))) {
    const listing = openDestination(place, environment).then(listArchive);
    archives.set(place, await listing.catch((error: Error) => error.message));
  }
  const { incrementsAfter } = await import("@quorate/backups/archive");
  return backups.map((backup) => {
    const archive = archives.get(backup.place)!;
    if (typeof archive === "string") return { ...backup, archive, increments: null };
    // A member's listing does not have the links.
    const linked = { ...backup, link: archive.backups.find(({ name }) => name === backup.name)?.link };
    return { ...linked, archive, increments: linked.link === undefined ? null : incrementsAfter(archive, linked) };
  });
}

function sourceFrom(backups: readonly Source[], isNamed: boolean, foreignCount: number): BackupSource {
  const { revision, timeMs } = backups.map(lastFileOf).reduce((a, b) => (a.revision > b.revision ? a : b));
  const isContinuous = backups.some(({ increments }) => increments !== null);
  return { backups, isNamed, isContinuous, revision: revision || Number.MAX_SAFE_INTEGER, timeMs, foreignCount };
}

function lastFileOf(backup: Source): StoredFile {
  const last = backup.increments?.at(-1);
  return last !== undefined && last.revision > backup.revision ? last : backup;
}

/** A period, of which the history in `bounds` lacks the beginning. */
interface CompactedPeriod {
  readonly period: Period;
  readonly bounds: HistoryBounds;
}

/** Returns the part of `found` that is to be read for a period, or the reason why none can be. */
export function coveringSourceOf(
  values: FlagValues,
  found: BackupSource | string,
  wanted: CompactedPeriod,
): BackupSource | string {
  // A member without --backup-continuous may have made backups beside a chain, which has more than they do.
  const isNeeded = (backup: Source, at: number, all: readonly Source[]): boolean =>
    backup.increments !== null ||
    !all.slice(0, at).some((each) => each.increments !== null && lastFileOf(each).revision >= backup.revision);
  const covering = typeof found === "string" ? [] : coveringOf(found.backups.filter(isNeeded), wanted);
  const fullOnly = covering.filter(({ increments }) => increments === null);
  const isContinuous = fullOnly.length < covering.length;
  if (values.isSet("by") && !values.isSet("identity") && !isContinuous && values.text("from") !== "none") {
    return "only increments and encrypted backups record who deleted a key, so --by leaves backups out unless --identity is given";
  }
  if (typeof found === "string") return found;
  if (fullOnly.length > BACKUPS_MAX) {
    return `${covering.length} backups cover that period, from ${covering[0]!.name} on; --from names one, and --until leaves later ones out`;
  }
  const absent = found.isNamed ? undefined : covering.find((each) => readErrorOf(each) !== null);
  if (absent !== undefined) {
    const names = covering.map(({ name }) => name).join(", ");
    return `${whereIs(absent)} cannot be read from here (${readErrorOf(absent)}); bring ${names} into a local directory, and name it with --from`;
  }
  // Increments go on beyond the compaction, which may advance while they are read. Any backup may bridge a corrupt one.
  const all = isContinuous ? found.backups.slice(found.backups.indexOf(covering[0]!)) : covering;
  const backups = all.filter((each) => covering.includes(each) || readErrorOf(each) === null);
  return sourceFrom(backups, found.isNamed, found.foreignCount);
}

/** Returns the backups that may cover the compacted part of the history. `backups` must be sorted by time. */
export function coveringOf<Each extends Pick<StoredFile, "timeMs" | "revision">>(
  backups: readonly Each[],
  { period, bounds }: CompactedPeriod,
): Each[] {
  const start = Math.max(
    0,
    backups.findLastIndex((each) => isBefore(each, period)),
  );
  const lastGone = Math.min(bounds.compactRevision, period.lastRevision);
  const end = backups.findIndex((each, i) => i >= start && (each.revision >= lastGone || isAfter(each, period)));
  return backups.slice(start, end < 0 ? undefined : end + 1);
}

function isBefore({ timeMs, revision }: Omit<StoredFile, "name">, { since, firstRevision }: Period): boolean {
  // Add one second, because a backup's time is truncated to whole seconds.
  return revision < firstRevision || (timeMs > 0 && timeMs + 1000 <= (since.timeMs ?? 0));
}

function isAfter({ timeMs }: Pick<StoredFile, "timeMs">, { until }: Period): boolean {
  return timeMs > (until.timeMs ?? Number.POSITIVE_INFINITY);
}

/** Narrows the revisions that may be in a period, by the times of the backups and increments. */
export function narrowed(period: Period, { backups }: BackupSource): Period {
  let { firstRevision, lastRevision } = period;
  for (const file of new Set(backups.flatMap((each) => [each, ...(each.increments ?? [])]))) {
    if (isBefore(file, period)) firstRevision = Math.max(firstRevision, file.revision + 1);
    if (isAfter(file, period)) lastRevision = Math.min(lastRevision, file.revision);
  }
  return { ...period, firstRevision, lastRevision };
}

export interface BackupsRequest extends Required<Omit<RevisionsRequest, "backups">> {
  /** The age private keys. */
  readonly identities: readonly string[];
}

/**
 * Visits all records of the first backup, and then the later changes that are in the same place, in ascending order.
 * A file's name is a backup's, or INCREMENTS. Resolves with what was read, the last revision, and the gap at which the
 * reading has ended early, if any. Rejects with CommandError if a backup is corrupt or cannot be decrypted.
 */
export async function readBackups(
  all: readonly Source[],
  request: BackupsRequest,
  visit: RevisionVisitor,
  output: Output,
): Promise<{ files: StoredFile[]; revision: number; end: Gap | undefined }> {
  const backups = all.filter(({ place }) => place === all[0]!.place);
  const encrypted = backups.find(({ name }) => isEncryptedName(name));
  if (encrypted !== undefined && request.identities.length === 0) {
    const reason = "it is encrypted with age: name the file with its private key in --identity";
    throw unreadable(`the backup ${whereIs(encrypted)} cannot be read: ${reason}`);
  }
  const names = new Set(backups.map(({ name }) => name));
  const options = { ...request, directory: tmpdir(), progress: (text: string) => output.progress(() => text) };
  const take: RevisionVisitor = (record, stamp, name) => visit(record, stamp, names.has(name) ? name : INCREMENTS);
  const { visitRevisions } = await import("@quorate/backups/reading/past-revisions");
  const { DestinationFiles } = await import("@quorate/server/archive-files");
  const archive = archiveOf(backups[0]!);
  const opened = new DestinationFiles(archive.destination, { ...options, keepsAll: false });
  const reading = visitRevisions(archive, { ...request, backups }, opened, take).finally(() => opened.close());
  const { revision, gaps, ...read } = await reading.catch((error: Error) => {
    throwIfBroken(error);
    if (error instanceof CommandError) throw error;
    if (error.message.startsWith("the backup ")) throw unreadable(error.message);
    const backup = backups.find(({ name }) => error.message.includes(name)) ?? backups[0]!;
    throw unreadable(`the backup ${whereIs(backup)} cannot be read: ${error.message}`);
  });
  const files: StoredFile[] = read.files.map((file) => ({ ...file, revision: file.revision || revision }));
  const last = backups.flatMap(({ increments }) => increments ?? []).find((each) => each.revision >= revision);
  if (last !== undefined && revision > files[0]!.revision)
    files.push({ name: INCREMENTS, timeMs: last.timeMs, revision });
  return { files, revision, end: gaps.find(({ after }) => after >= revision) };
}

/** Describes a gap. One after revision 0 is what lies before the oldest backup. */
export function gapText({ after, until, why }: Gap): string {
  const revisions = after === 0 ? `up to revision ${until}` : `from revision ${after + 1} to ${until}`;
  return `the changes ${revisions} are not all stored: ${why}`;
}

/** Says why nothing before the first backup is known. */
export function beginningText({ backups, isNamed }: BackupSource): string {
  const { name } = backups[0]!;
  return isNamed ? `${name} is compacted` : `this cluster has no backup before ${name}, which is too new; ${FROM}`;
}

/** Says where the backups end. `revision` is the last that was read. */
export function endText(source: BackupSource, revision: number): string {
  const { backups, isNamed, isContinuous, timeMs, foreignCount } = source;
  const { name, place } = backups.at(-1)!;
  const when = timeMs === 0 || revision < source.revision ? "" : ` (${localTimeText(timeMs)})`;
  const others = `; it also has ${counted(foreignCount, "backup")} of another or an earlier cluster, of which --from can name one`;
  return `${isNamed && !isContinuous ? name : place} ends at revision ${revision}${when}${foreignCount > 0 ? others : ""}`;
}

/**
 * Like `withHistoryReader`, for `history` and `diff`. `work` gets no reader if --from names a file, or backups that are
 * not of the cluster that responds, so that two histories are never shown as one.
 */
export function withReaderToShow(
  session: Session,
  range: KeyRange,
  work: (reader: HistoryReader | null, output: Output) => Promise<void>,
): Promise<void> {
  const from = session.values.text("from");
  if (from === "" && session.values.isSet("from")) throw badArguments("--from is empty");
  const choose: typeof work = async (reader, output) => {
    if (reader === null || from === "" || from === "none") return work(reader, output);
    const found = await findBackups(session, reader);
    if (typeof found === "string") output.notice("only the backups are read, because none is of the running cluster");
    return work(typeof found === "string" || found.isNamed ? null : reader, output);
  };
  return withHistoryReader(session, range, choose, true);
}

/**
 * Returns the backups that `history` and `diff` read for compacted history: those of --from, and otherwise the members'
 * if they have increments. Null if there are none. Rejects with CommandError only for --from.
 */
export async function backupsToShow(
  session: Session,
  reader: HistoryReader | null,
  output: Output,
): Promise<BackupSource | null> {
  const { values } = session;
  if (values.text("from") === "none") return null;
  if (values.isSet("from")) {
    const found = await findBackups(session, reader);
    if (typeof found === "string") throw new CommandError(EXIT.error, found);
    return found;
  }
  const found = await findBackups(session, reader).catch((error: unknown) => failureOf(error).message);
  const backups = typeof found === "string" ? [] : found.backups.filter((each) => readErrorOf(each) === null);
  if (backups.every(({ increments }) => increments === null)) return null;
  const isLocked = !values.isSet("identity") && backups.some(({ name }) => isEncryptedName(name));
  if (!isLocked) return sourceFrom(backups, false, 0);
  output.notice("the continuous backup has older changes, and is encrypted: --identity names the file with its key");
  return null;
}

/** Returns why a backup cannot be read on this machine, or null if it can. */
function readErrorOf({ place, name, archive }: ListedBackup & Partial<Source>): string | null {
  try {
    if (!place.startsWith("s3://")) accessSync(join(place, name), constants.R_OK);
    return typeof archive === "string" ? archive : null;
  } catch (error) {
    return reasonOf(error as NodeJS.ErrnoException);
  }
}

function archiveOf(backup: Source): Archive {
  if (typeof backup.archive !== "string") return backup.archive;
  throw unreadable(`the backup ${whereIs(backup)} cannot be read: ${backup.archive}`);
}

function unreadable(text: string): CommandError {
  const cause = new Error("--from names another backup, and --from none continues without one");
  return new CommandError(EXIT.error, text, { cause });
}

function whereIs({ place, name, members }: Source): string {
  if (members.length === 0) return name;
  return `${place}/${name}${place.startsWith("s3://") ? "" : ` of the member ${members[0]}`}`;
}
