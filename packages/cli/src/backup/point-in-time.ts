/** Writes a snapshot of the store at the moment of --to, for `quorate cluster restore` and `quorate backup export`. */
import { basename, dirname } from "node:path";
import { endOf, type Moment } from "@quorate/backups/archive";
import { storeAt } from "@quorate/backups/reading/past-store";
import { localTimeText } from "@quorate/platform/formats";
import { type ArchiveFilesOptions, DestinationFiles } from "@quorate/server/archive-files";
import { backupOf, listArchive, openDestination } from "@quorate/server/backups";
import { pastTimeOf } from "../time/time-arguments.ts";

export interface PointInTimeRequest extends Pick<ArchiveFilesOptions, "identities" | "directory"> {
  readonly moment: Moment;
  /** A directory or s3://BUCKET/PREFIX, or any backup of the wanted cluster in it. */
  readonly source: string;
  readonly environment: NodeJS.ProcessEnv;
}

export interface PointInTime {
  /** The snapshot file. */
  readonly path: string;
  /** The Unix time of its newest change, in ms. */
  readonly timeMs: number;
  /** The path or URL of the full backup that it is based on. */
  readonly origin: string;
  /** Sentences that say which revision it is, and what it lacks. */
  readonly plan: readonly string[];
}

/** Parses --to. A number is a revision, so a Unix time needs an "@". Throws CommandError. */
export function momentOf(typed: string, nowMs: number): Moment {
  const text = typed.trim();
  if (text.toLowerCase() === "latest") return {};
  if (/^[1-9]\d*$/.test(text) && Number.isSafeInteger(Number(text))) return { revision: Number(text) };
  return { timeMs: pastTimeOf("to", text, nowMs) };
}

/**
 * Writes the new file `newPath`, or else an unlinked one that also has the backup's CA. Rejects with UnreachableError, or
 * another user-facing Error.
 */
export async function writePointInTime(request: PointInTimeRequest, newPath?: string): Promise<PointInTime> {
  const { moment, source, environment, identities, directory } = request;
  const name = backupOf(basename(source))?.name;
  const destination = await openDestination(name === undefined ? source : dirname(source), environment);
  const archive = await listArchive(destination).catch((cause: Error) => {
    throw new Error(`cannot list ${destination.text}: ${cause.message}`, { cause });
  });
  const named = archive.backups.find((each) => each.name === name);
  if (archive.backups.length === 0 || (name !== undefined && named === undefined)) {
    throw new Error(`${destination.text} has no ${name ?? "backups"}`);
  }
  const files = new DestinationFiles(destination, { identities, directory, keepsAll: true });
  try {
    const store = await storeAt(archive, moment, files, named);
    const { backup } = store.base;
    const own = archive.backups.filter(
      ({ clusterId, series }) => clusterId === backup.clusterId && series === backup.series,
    );
    const end = own.map((each) => endOf(archive, each)).sort((a, b) => b.revision - a.revision)[0]!;
    const later = `The backups go on to revision ${end.revision} of ${localTimeText(end.timeMs)}. Those later writes are left out.`;
    const plan = [
      `That is revision ${store.revision}, with the last change at ${localTimeText(store.timeMs)}.`,
      ...store.remarks,
      ...(end.revision > store.revision ? [later] : []),
    ];
    const path = files.writeSnapshot(store, newPath);
    return { path, timeMs: store.timeMs, origin: `${destination.text}/${backup.name}`, plan };
  } finally {
    files.close();
  }
}
