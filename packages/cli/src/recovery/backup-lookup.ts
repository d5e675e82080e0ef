/**
 * Locates the backup for `quorate cluster restore`, given a path, an s3:// URL, or a name from `quorate backup list`.
 */
import { join, resolve } from "node:path";
import type { UnreadableSource } from "@quorate/backups/catalog/archive";
import { backupOf } from "@quorate/backups/format/backup-names";
import type { FileAddress } from "@quorate/backups/reading/backup-files";
import { kindOf, openForReading, type ParsedSource, parseSource, savedDestination } from "@quorate/host/backups";
import { exists } from "@quorate/host/system/file-lookup";
import { placeOf } from "../backup/source-arguments.ts";
import { CommandError } from "../command/errors.ts";
import { printLine } from "../command/lines.ts";
import { shellQuote } from "../connection/suggested-commands.ts";

export interface BackupSearch {
  /** The value of --from, if given. */
  readonly from: string | undefined;
  /**
   * The data directories of the members on this machine. Each directory records the backup destination of its member.
   */
  readonly dataDirectories: readonly string[];
  readonly environment: NodeJS.ProcessEnv;
  /** Returns an unused path for a download, on a volume with free space. */
  downloadPath(): string;
}

export interface FoundBackup {
  /** The path of a snapshot file or a data directory on this machine. */
  readonly path: string;
  /** The original path or URL, for messages. */
  readonly origin: string;
  /** The Unix time in the backup's name, in milliseconds; null if the name contains none. */
  readonly timeMs: number | null;
}

/**
 * Locates the backup that the user has named. Rejects with a user-facing Error. A path that does not exist is returned
 * unchanged, so that the code that opens the path reports the error.
 */
export async function findBackup(typed: string, search: BackupSearch): Promise<FoundBackup> {
  const source = parsedOperand(typed, search, "file")!;
  if (source.kind === "name") return findByName(source.name, search);

  // Keep a path that needs no expansion as the user typed it, for display.
  const path = placeOf(source) === resolve(typed) ? typed : placeOf(source);
  if (source.kind === "destination") {
    await rejectUnlessDataDirectory(source.place, path, search.environment);
    return { path, origin: path, timeMs: null };
  }

  const isPlainPath = search.from === undefined && kindOf(source.place).isOnFileSystem;
  return isPlainPath ? { path, origin: path, timeMs: backupOf(source.name)?.timeMs ?? null } : fetched(source, search);
}

/** Combines the operand of `restore` with --from. Returns null if neither is given. Throws {@link CommandError}. */
export function parsedOperand(
  typed: string | undefined,
  { from, environment }: Pick<BackupSearch, "environment" | "from">,
  likely: "file" | "destination",
): ParsedSource | null {
  if (from === undefined) return typed === undefined ? null : parsed("the backup's path", typed, environment, likely);

  const source = parsed("--from", from, environment, "destination");
  if (typed === undefined) return source;
  if (typed.includes("/")) throw new CommandError("with --from, name the backup without a directory");

  return { kind: "file", place: placeOf(source), name: typed };
}

/** Returns the backup destinations of the environment and of the members here, and the settings that cannot be read. */
export function knownDestinations({ dataDirectories, environment }: BackupSearch): {
  destinations: string[];
  unreadable: UnreadableSource[];
} {
  const destinations = new Set<string>();
  const unreadable: UnreadableSource[] = [];
  const add = (place: string, read: () => string | null): void => {
    try {
      const destination = read();
      if (destination !== null) destinations.add(destination);
    } catch (error) {
      unreadable.push({
        place,
        problem: (error as Error).message,
        remedy: 'give "cluster restore" the destination as --from',
      });
    }
  };

  const { ETCD_BACKUP_TO } = environment;
  if (ETCD_BACKUP_TO) add("$ETCD_BACKUP_TO", () => placeOf(parseSource(ETCD_BACKUP_TO, environment)));
  for (const directory of dataDirectories) add(`the destination of ${directory}`, () => savedDestination(directory));

  return { destinations: [...destinations], unreadable };
}

/** Returns the path of a backup, which is downloaded if necessary. Rejects with a user-facing Error. */
export async function fetched({ place, name }: FileAddress, search: BackupSearch): Promise<FoundBackup> {
  const destination = await openForReading(place, search.environment, printLine);
  const origin = `${destination.text}/${name}`;
  const timeMs = backupOf(name)?.timeMs ?? null;

  const localPath = destination.localPath(name);
  if (localPath !== null) {
    if (!exists(localPath)) throw new CommandError(`${destination.text} has no ${name}`);
    return { path: localPath, origin, timeMs };
  }

  const path = search.downloadPath();
  printLine(`Fetching ${origin} ...`);
  await destination.fetch(name, path).catch((error: Error) => {
    throw new CommandError(`cannot fetch ${origin}: ${error.message}`, { cause: error });
  });
  return { path, origin, timeMs };
}

async function findByName(name: string, search: BackupSearch): Promise<FoundBackup> {
  const { destinations, unreadable } = knownDestinations(search);
  const problems = unreadable.map(({ place, problem }) => `${place}: ${problem}`);
  for (const place of destinations) {
    try {
      return await fetched({ place, name }, search);
    } catch (error) {
      problems.push((error as Error).message);
    }
  }

  const why =
    problems.length === 0 ? `${name} is no file here, and no member here has --backup-to` : problems.join("; ");
  throw new CommandError(
    `${why}. --from names another backup destination; a backup in another machine's directory has to be copied here`,
  );
}

function parsed(what: string, ...args: Parameters<typeof parseSource>): ParsedSource {
  try {
    return parseSource(...args);
  } catch (error) {
    throw new CommandError(`${what}: ${(error as Error).message}`, { cause: error });
  }
}

/** A directory of backups would otherwise be reported as a data directory without `member/`. */
async function rejectUnlessDataDirectory(place: string, shown: string, environment: NodeJS.ProcessEnv): Promise<void> {
  if (!kindOf(place).isOnFileSystem) throw new CommandError(`${place} is no single backup: ${choiceIn(place)}`);
  if (exists(join(place, "member"))) return;

  const destination = await openForReading(place, environment);
  const backups = await destination.list();
  if (backups.length > 0) {
    throw new CommandError(`${shown} holds backups, of which one has to be named: ${choiceIn(shown)}`);
  }
}

function choiceIn(destination: string): string {
  return `"quorate backup list ${shellQuote(destination)}" shows them, and --to latest takes the newest`;
}
