/**
 * Selects and reads the backups from which `quorate undelete` recovers deleted keys if the cluster's history is
 * compacted. On this timeline, "since" is the start of the period to undo, and "compacted" is the compaction revision:
 *
 *     ──── backup ──── since ──── backup ──── backup ──── compacted ──── backup ──── backup ──── now
 *          read                   read        read                       read
 *
 * The last backup before the period has the keys that existed then. Later backups add newer keys and values. A backup
 * also contains the store's MVCC history at that time. So the first backup after a deletion may have the exact version
 * that was deleted.
 */
import { accessSync, constants, mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import type { KeyValue, Stamp } from "@quorate/api/messages";
import { backupOf, isEncryptedName, openDestination } from "@quorate/server/backups";
import { ownAmong } from "../backup/clone-detection.ts";
import { inventoryOfDestination, inventoryOfMembers, type ListedBackup, sourceOf } from "../backup/inventory.ts";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { reasonOf } from "../command-line/go-formatting.ts";
import type { KeyRange } from "../ctl/input-parsing.ts";
import type { Session } from "../ctl/session.ts";
import type { HistoryBounds } from "./history-reader.ts";
import { counted, type Output } from "./output-format.ts";
import type { Period } from "./time-range.ts";

/** A key range and a period whose history is compacted, and that backups may still cover. */
export interface Gap {
  readonly range: KeyRange;
  readonly period: Period;
  readonly bounds: HistoryBounds;
}

export interface BackupsRead {
  /**
   * The backups that were read, oldest first. A row that came from a backup has a 1-based index into this list as its
   * `source`. `timeMs` is 0 if unknown. `keyCount` is filled in later, when `undelete` builds its plan.
   */
  readonly read: readonly {
    readonly name: string;
    readonly timeMs: number;
    readonly revision: number;
    keyCount: number;
  }[];
  /**
   * Set if the backups do not reach back to the start of the period: deletions up to `revision` cannot be found, for
   * the reason `why`. Null if the backups reach back far enough, or if --from named a specific backup. With
   * --by, `lacksAuthors` means that the backups reach back, but do not record who made each of those deletions.
   */
  readonly uncovered: { readonly revision: number; readonly why: string; readonly lacksAuthors?: true } | null;
  /** The revision range of the requested time period, narrowed by the times of the backups. */
  readonly firstRevision: number;
  readonly lastRevision: number;
}

/**
 * A backup to read. `timeMs` and `revision` are 0 if the file name does not contain them. `isNamed` is set if --from
 * named this specific backup.
 */
type Source = Pick<ListedBackup, "name" | "place" | "timeMs" | "revision" | "members"> & { readonly isNamed?: true };

/**
 * Receives a record, which is valid only during the call, and the 1-based number of its backup. A deletion comes with
 * its revision metadata, if the backup has that.
 */
export type TakeRecord = (record: KeyValue, source: number, stamp: Stamp | undefined) => void;

/** The maximum number of backups to read. Each is a full database that has to be downloaded and scanned. */
const BACKUPS_MAX = 12;

/**
 * Passes every record of the key range in the backups to `take`. --from selects the backups; by default they come from
 * the members' backup lists. Rejects with CommandError if a named backup is unavailable, or if any backup is corrupt or
 * cannot be decrypted with the age `identities`.
 */
export async function readBackups(
  session: Session,
  gap: Gap,
  take: TakeRecord,
  output: Output,
  identities: readonly string[],
): Promise<BackupsRead> {
  const found = await sourcesOf(session, gap);
  const { period, bounds } = gap;
  if (typeof found === "string") {
    return { read: [], uncovered: { revision: bounds.compactRevision, why: found }, firstRevision: 0, lastRevision: 0 };
  }
  const encrypted = found.find(({ name }) => isEncryptedName(name));
  if (encrypted !== undefined && identities.length === 0) {
    throw unreadable(encrypted, "it is encrypted with age: name the file with its private key in --identity");
  }
  let uncovered: BackupsRead["uncovered"] = null;
  const { visitSnapshotRecords } = await import("@quorate/server/offline-tools");
  const { key: first, rangeEnd: end } = gap.range;
  const isEndless = end.length === 1 && end[0] === 0;
  const read = [];
  // The backups read so far have every deletion of the period up to this revision, with its author.
  let attributedRevision = period.firstRevision - 1;
  for (const source of found) {
    const { name, timeMs } = source;
    let count = 0;
    const progress = (): string => `reading ${name}: ${counted(count, "record")}`;
    const visit = (record: KeyValue, stamp?: Stamp): void => {
      if (++count % 1000 === 0) output.progress(progress);
      if (Buffer.compare(record.key, first) < 0 || (!isEndless && Buffer.compare(record.key, end) >= 0)) return;
      take(record, read.length + 1, stamp);
    };
    const { path, remove } = await fileOf(source, session.io.environment, output);
    try {
      const { revision, compactRevision, hasMetadata } = await visitSnapshotRecords(path, visit, remove, identities);
      if (isBefore(source, period) || (hasMetadata && compactRevision <= attributedRevision))
        attributedRevision = Math.max(attributedRevision, revision);
      const isTooNew = read.length === 0 && !isBefore(source, period) && compactRevision >= period.firstRevision;
      if (isTooNew && source.isNamed !== true) {
        uncovered = {
          revision: compactRevision,
          why: `this cluster has no backup before ${name}, which is too new; ${FROM}`,
        };
      }
      read.push({ name, timeMs, revision: Math.max(source.revision, revision), keyCount: 0 });
    } catch (error) {
      if (error instanceof CommandError || typeof (error as { kind?: unknown }).kind !== "string") throw error;
      const reason = (error as { kind: string }).kind === "Digest" ? "its digest is wrong" : (error as Error).message;
      throw unreadable(source, reason.startsWith(`${path} is `) ? `it${reason.slice(path.length)}` : reason);
    } finally {
      remove();
    }
  }
  const lastGone = Math.min(bounds.compactRevision, period.lastRevision);
  if (session.values.isSet("by") && attributedRevision < lastGone) {
    uncovered ??= {
      revision: lastGone,
      why: "the backups do not record who made each of those deletions",
      lacksAuthors: true,
    };
  }
  const before = read.filter((each) => isBefore(each, period)).map(({ revision }) => revision + 1);
  const after = read.filter((each) => isAfter(each, period)).map(({ revision }) => revision);
  return {
    read,
    uncovered,
    firstRevision: Math.max(period.firstRevision, ...before),
    lastRevision: Math.min(period.lastRevision, ...after),
  };
}

/** Returns the backups that may cover the compacted part of the history. `backups` must be sorted by time. */
export function coveringOf<Each extends Pick<Source, "timeMs" | "revision">>(
  backups: readonly Each[],
  { period, bounds }: Omit<Gap, "range">,
): Each[] {
  const start = Math.max(
    0,
    backups.findLastIndex((each) => isBefore(each, period)),
  );
  const lastGone = Math.min(bounds.compactRevision, period.lastRevision);
  const end = backups.findIndex((each, i) => i >= start && (each.revision >= lastGone || isAfter(each, period)));
  return backups.slice(start, end < 0 ? undefined : end + 1);
}

function isBefore(
  { timeMs, revision }: Pick<Source, "timeMs" | "revision">,
  { since, firstRevision }: Period,
): boolean {
  // Add one second, because a backup's time is truncated to whole seconds.
  return revision < firstRevision || (timeMs > 0 && timeMs + 1000 <= (since.timeMs ?? 0));
}

function isAfter({ timeMs }: Pick<Source, "timeMs">, { until }: Period): boolean {
  return timeMs > (until.timeMs ?? Number.POSITIVE_INFINITY);
}

const FROM = "--from names a snapshot file, or a directory or s3:// URL with backups";

/** Returns the backups to read, or a text that explains why there are none. */
async function sourcesOf(session: Session, gap: Gap): Promise<readonly Source[] | string> {
  const { values, io } = session;
  const typed = values.text("from");
  if (typed === "none") return "--from none was given";
  if (values.isSet("by") && !values.isSet("identity")) {
    return "only encrypted backups record who deleted a key, so --by leaves backups out unless --identity is given";
  }
  const from = typed === "" || backupOf(typed) !== null ? typed : sourceOf(typed, io.environment);
  const named = backupOf(basename(from, ".gz"));
  const isUrl = /^\w+:\/\//.test(from);
  const stats = from === "" || isUrl ? undefined : statSync(from, { throwIfNoEntry: false });
  const isDestination = isUrl ? !/^s3:\/\/[^/]+\/.*\.db(\.gz|\.age)?$/.test(from) : stats?.isDirectory() === true;
  const isName = stats === undefined && named?.name === from;
  if (from !== "" && !isDestination && !isName) {
    return [
      { timeMs: 0, revision: 0, ...named, name: basename(from), place: dirname(from), members: [], isNamed: true },
    ];
  }
  const { backups, places, problems } = await (isDestination
    ? inventoryOfDestination(from, io.environment)
    : inventoryOfMembers(session));
  if (isName) {
    const held = backups.filter(({ name }) => name === from);
    if (held.length > 0) return [{ ...(held.find((each) => readErrorOf(each) === null) ?? held[0]!), isNamed: true }];
    throw new CommandError(EXIT.error, [`${from} is not a local file, and no member lists it`, ...problems].join("; "));
  }
  if (places.length === 0) return `${problems[0] ?? "no member has --backup-to"}; ${FROM}`;
  // Ignore backups of other clusters, whose revision numbers refer to different changes.
  const withId = backups.filter(
    ({ clusterId, revision }) => clusterId === gap.bounds.clusterId && revision <= gap.bounds.revision,
  );
  const own = ownAmong(withId, isDestination ? (await inventoryOfMembers(session)).backups : backups);
  const covering = coveringOf(own, gap);
  if (covering.length === 0) {
    const others = backups.length === 0 ? "" : `, only ${backups.length} of another or an earlier one`;
    return `${places.join(", ")} has no backup of this cluster${others}; ${FROM}`;
  }
  const oldest = covering[0]!.name;
  if (covering.length > BACKUPS_MAX) {
    return `${covering.length} backups cover that period, from ${oldest} on; --from names one, and --until leaves later ones out`;
  }
  for (const backup of covering) {
    const readError = backup.place.startsWith("s3://")
      ? await openDestination(backup.place, io.environment).then(
          () => null,
          (error: Error) => error.message,
        )
      : readErrorOf(backup);
    if (readError === null) continue;
    const names = covering.map(({ name }) => name).join(", ");
    return `${whereIs(backup)} cannot be read from here (${readError}); bring ${names} into a local directory, and name it with --from`;
  }
  return covering;
}

/** Returns why a backup in a directory cannot be read on this machine, or null if it can. */
function readErrorOf({ place, name }: Source): string | null {
  try {
    accessSync(join(place, name), constants.R_OK);
    return null;
  } catch (error) {
    return reasonOf(error as NodeJS.ErrnoException);
  }
}

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/**
 * Returns the backup as a local file, downloading it if necessary. `remove` deletes the downloaded copy, which contains
 * all of the store's secrets.
 */
async function fileOf(
  source: Source,
  environment: NodeJS.ProcessEnv,
  output: Output,
): Promise<{ path: string; remove(): void }> {
  const { place, name } = source;
  if (!/^\w+:\//.test(place)) return { path: join(place, name), remove: () => {} };
  let directory: string | undefined;
  const remove = (): void => {
    if (directory !== undefined) rmSync(directory, { recursive: true, force: true });
  };
  const interrupted = (): void => {
    remove();
    process.exit(EXIT.interrupted);
  };
  for (const signal of SIGNALS) process.on(signal, interrupted);
  try {
    const opened = await openDestination(place, environment);
    output.notice(`fetching ${opened.text}/${name}`);
    directory = mkdtempSync(join(tmpdir(), "quorate-"));
    const path = join(directory, name);
    await opened.fetch(name, path);
    return { path, remove };
  } catch (error) {
    remove();
    throw unreadable(source, (error as Error).message);
  } finally {
    for (const signal of SIGNALS) process.off(signal, interrupted);
  }
}

function unreadable(source: Source, reason: string): CommandError {
  const cause = new Error("--from names another backup, and --from none continues without one");
  return new CommandError(EXIT.error, `the backup ${whereIs(source)} cannot be read: ${reason}`, { cause });
}

function whereIs({ place, name, members }: Source): string {
  if (members.length === 0) return name;
  return `${place}/${name}${place.startsWith("s3://") ? "" : ` of the member ${members[0]}`}`;
}
