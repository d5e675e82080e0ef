/**
 * Locates the backup for `quorate cluster restore`, given a path, an s3:// URL, or a name from `quorate backup list`.
 */
import { existsSync, statSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import {
  backupOf,
  isRecorded,
  listWithSeries,
  openDestination,
  readLedger,
  readSource,
  savedDestination,
} from "@quorate/server/backups";
import { seriesWarnings } from "../../backup/clone-detection.ts";
import { CommandFailure, printLine } from "../confirmation-prompt.ts";
import { shellQuote } from "../suggested-commands.ts";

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
  const { from, environment } = search;
  // With --from, `typed` is a backup's name, so do not resolve it as a path. Keep a path that needs no expansion as the
  // user typed it, for display.
  const source = from !== undefined || typed === "" ? typed : sourceOf("the backup's path", typed, environment);
  const given = source === resolve(typed) ? typed : source;
  const name = given.slice(given.lastIndexOf("/") + 1);
  if (from !== undefined) {
    if (name !== given) throw new CommandFailure("with --from, name the backup without a directory");
    return fetched(sourceOf("--from", from, environment), name, search);
  }
  if (/^\w+:\/\//.test(given)) {
    if (!/^s3:\/\/[^/]+\/.*\.\w+$/.test(given)) {
      const { text } = await openDestination(given, environment);
      throw new CommandFailure(`${text} is no single backup: ${choiceIn(text)}`);
    }
    return fetched(given.slice(0, -name.length), name, search);
  }
  if (existsSync(given) || backupOf(given) === null) {
    await rejectBackupDirectory(given);
    return { path: given, origin: given, timeMs: backupOf(name)?.timeMs ?? null };
  }
  const { destinations, problems } = knownDestinations(search);
  for (const destination of destinations) {
    try {
      return await fetched(destination, name, search);
    } catch (error) {
      problems.push((error as Error).message);
    }
  }
  const why =
    problems.length === 0 ? `${name} is no file here, and no member here has --backup-to` : problems.join("; ");
  throw new CommandFailure(
    `${why}. --from names another backup destination; a backup in another machine's directory has to be copied here`,
  );
}

/** Returns the backup destinations of the environment and of the members here, and why one of them is unusable. */
export function knownDestinations({ dataDirectories, environment }: BackupSearch): {
  destinations: string[];
  problems: string[];
} {
  const problems: string[] = [];
  const destinations = new Set<string>();
  try {
    if (environment.ETCD_BACKUP_TO)
      destinations.add(sourceOf("ETCD_BACKUP_TO", environment.ETCD_BACKUP_TO, environment));
  } catch (error) {
    problems.push((error as Error).message);
  }
  for (const destination of dataDirectories.map(savedDestination))
    if (destination !== null) destinations.add(destination);
  return { destinations: [...destinations], problems };
}

export function sourceOf(what: string, typed: string, environment: NodeJS.ProcessEnv): string {
  try {
    return readSource(typed, environment);
  } catch (error) {
    throw new CommandFailure(`${what}: ${(error as Error).message}`, { cause: error });
  }
}

async function fetched(text: string, name: string, search: BackupSearch): Promise<FoundBackup> {
  const destination = await openDestination(text, search.environment);
  const origin = `${destination.text}/${name}`;
  const timeMs = backupOf(name)?.timeMs ?? null;
  if (!origin.startsWith("s3://")) {
    if (statSync(origin, { throwIfNoEntry: false }) === undefined)
      throw new CommandFailure(`${destination.text} has no ${name}`);
    return { path: origin, origin, timeMs };
  }
  const path = search.downloadPath();
  printLine(`Fetching ${origin} ...`);
  await destination.fetch(name, path).catch((error: Error) => {
    throw new CommandFailure(`cannot fetch ${origin}: ${error.message}`, { cause: error });
  });
  return { path, origin, timeMs };
}

/**
 * Rejects with a specific message if `path` is a directory of backups. Such a directory would otherwise be reported as
 * a data directory without `member/`.
 */
async function rejectBackupDirectory(path: string): Promise<void> {
  if (path === "" || existsSync(join(path, "member"))) return;
  const backups = await (await openDestination(resolve(path))).list().catch(() => []);
  if (backups.length > 0)
    throw new CommandFailure(`${path} holds backups, of which one has to be named: ${choiceIn(path)}`);
}

/**
 * Returns warnings if the backup might come from a clone of the cluster, such as a copied VM. A clone has the same
 * cluster ID, so its backups look like the real cluster's. There are no warnings if a member on this machine has
 * recorded that its cluster wrote this backup. `origin` is the backup's original path or URL. Never rejects.
 */
export async function provenanceWarnings(
  origin: string,
  { dataDirectories, environment }: Pick<BackupSearch, "dataDirectories" | "environment">,
): Promise<string[]> {
  const named = backupOf(basename(origin).replace(/\.gz$/, ""));
  if (named === null) return [];
  const listed = await openDestination(dirname(origin), environment)
    .then(listWithSeries)
    .catch(() => []);
  const backup = listed.find(({ name }) => name === named.name) ?? named;
  const ledgers = dataDirectories.map(readLedger).filter((ledger) => ledger?.clusterId === backup.clusterId);
  const records = ledgers.flatMap((ledger) => ledger!.records);
  if (records.some((record) => isRecorded(backup, [record]))) return [];
  const remarks = seriesWarnings(listed.filter(({ clusterId }) => clusterId === backup.clusterId));
  if (ledgers.length === 0 || backup.series === "") return remarks;
  return [
    "Warning: the member here has no record that its cluster wrote this backup. It may be from a clone, which has the same cluster id.",
    ...remarks,
  ];
}

function choiceIn(destination: string): string {
  return `"quorate backup list ${shellQuote(destination)}" shows them`;
}
