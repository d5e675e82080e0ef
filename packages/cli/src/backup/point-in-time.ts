/** Finds the store at the moment of --to, for `quorate cluster restore` and `quorate backup export`. */
import { basename, dirname } from "node:path";
import { endOf, type Moment } from "@quorate/backups/archive";
import { type PastStore, storeAt } from "@quorate/backups/past-store";
import { localTimeText } from "@quorate/platform/formats";
import { DestinationFiles } from "@quorate/server/archive-files";
import { backupOf, listArchive, openDestination } from "@quorate/server/backups";
import { pastTimeOf } from "../time/time-arguments.ts";

export interface PointInTimeRequest {
  readonly moment: Moment;
  /** A directory or s3://BUCKET/PREFIX, or any backup of the wanted cluster in it. */
  readonly source: string;
  readonly environment: NodeJS.ProcessEnv;
  /** The age private keys for encrypted files. */
  readonly identities: readonly string[];
  /** The directory for temporary files. */
  readonly directory: string;
}

export interface PointInTime {
  readonly store: PastStore;
  readonly files: DestinationFiles;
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

/** Calls `use` while the files are open. Rejects with UnreachableError, another user-facing Error, or that of `use`. */
export async function withPointInTime<Result>(
  { moment, source, environment, identities, directory }: PointInTimeRequest,
  use: (found: PointInTime) => Result,
): Promise<Result> {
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
    const [end] = own.map((each) => endOf(archive, each)).sort((a, b) => b.revision - a.revision);
    const plan = [
      `That is revision ${store.revision}, with the last change at ${localTimeText(store.timeMs)}.`,
      ...store.remarks,
      ...(end!.revision > store.revision
        ? [
            `The backups go on to revision ${end!.revision} of ${localTimeText(end!.timeMs)}. Those later writes are left out.`,
          ]
        : []),
    ];
    return use({ store, files, origin: `${destination.text}/${backup.name}`, plan });
  } finally {
    files.close();
  }
}
