/** A *base*: an opened full backup, to which increments add later changes. */
import {
  BboltStorage,
  RevisionMetadataTable,
  readTrailerSection,
  storedCompactions,
  visitMetadataRows,
} from "@quorate/mvcc";
import { throwIfBroken } from "@quorate/platform";
import type { HistoryBackup } from "../catalog/history.ts";
import { type ChainLink, linkOf } from "../format/increment-names.ts";
import { type BackupFiles, UnusableFileError } from "./backup-files.ts";

export interface Base {
  readonly backup: HistoryBackup;
  readonly storage: BboltStorage;
  /** The index of the last Raft entry that it has applied. */
  readonly index: number;
  /** It has every change after this revision, and the keys as they were at it. */
  readonly compactRevision: number;
  /** The link in its trailer. */
  readonly link: ChainLink | undefined;
  /** The encoded times and authors of its revisions, or null if it has none. */
  readonly stamps: Buffer | null;
}

/** A time this long after a backup's own is from a wrong clock. */
const CREDIBLE_MS = 10 * 60_000;

/** Rejects with UnusableFileError. */
export async function openBase(backup: HistoryBackup, files: BackupFiles): Promise<Base> {
  const source = await files.open(backup);

  try {
    const storage = new BboltStorage(backup.name, source);
    const index = storage.get("meta", Buffer.from("consistent_index"));
    const link = readTrailerSection(backup.name, source, "chain");
    return {
      backup,
      storage,
      index: index === undefined ? 0 : Number(Buffer.from(index).readBigUInt64BE()),
      compactRevision: Math.max(1, storedCompactions(storage).scheduled),
      link: linkOf(link?.toString("latin1") ?? ""),
      stamps: readTrailerSection(backup.name, source, "stamps"),
    };
  } catch (cause) {
    throwIfBroken(cause);
    // The digest of a backup has just matched, so this does not prove the file corrupt.
    throw new UnusableFileError(backup, "unreadable", (cause as Error).message, { cause });
  }
}

/** Returns the Unix time (ms) of one of a base's revisions, or null if that is not recorded. */
export function timeOf(base: Base, revision: number): number | null {
  return stampsOf(base).of([revision])[0]?.timeMs || null;
}

/** True if the base has a write after `timeMs`. Its snapshot was taken a moment after the time in its name. */
export function hasWriteAfter(base: Base, timeMs: number): boolean {
  return revisionsAround(base, timeMs).revisionAfter !== 0;
}

/**
 * Returns the revision at `timeMs` according to a base's MVCC history, or null if that does not tell. The revision
 * `known` is not later than that time.
 */
export function revisionAt(base: Base, timeMs: number, known: number): number | null {
  const { revisionBefore, revisionAfter } = revisionsAround(base, timeMs);
  const revision = revisionAfter === 0 ? base.backup.revision : revisionAfter - 1;

  const isCertain = revision <= revisionBefore || revision === known;
  return isCertain ? revision : null;
}

function revisionsAround(base: Base, timeMs: number): ReturnType<RevisionMetadataTable["revisionsAtTime"]> {
  return stampsOf(base).revisionsAtTime(timeMs + 1, base.backup.timeMs + CREDIBLE_MS);
}

function stampsOf({ backup, stamps }: Base): RevisionMetadataTable {
  return new RevisionMetadataTable({
    scan(_table, visit) {
      if (stamps !== null) visitMetadataRows(backup.name, stamps, visit);
    },
  });
}
