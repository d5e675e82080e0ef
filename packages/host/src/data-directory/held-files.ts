/**
 * Notices when the files of a running member are deleted, moved or replaced. Writes to an unlinked file succeed, so
 * nothing else would. It holds the WAL's segments, the database's files and their directories open, which identifies
 * them, and keeps the database readable for snapshots.
 *
 * Guarantees, which held-files.test.ts checks: the member's own changes raise no alarm. The disk reports a file before
 * it renames or removes it, and the database reports what its writer thread changes. Only {@link HeldFiles.findLoss}
 * decides, on the event loop, where those reports cannot be out of date. Recurring checks look in the thread pool, and
 * give it only the files that seem lost, so that a disk that hangs does not stop the event loop.
 */
import fs, { closeSync, constants, readdirSync } from "node:fs";
import { dirname, resolve } from "node:path";
import type { MemberPaths } from "@quorate/lifecycle";
import type { DatabaseHolder } from "../storage/storage-threads.ts";
import { type OpenFile, reopen } from "../system/disk.ts";
import { exists, isAbsence } from "../system/file-lookup.ts";
import { databaseFilesMax, descriptorLimit } from "../system/process-stats.ts";
import { type Fence, fences, firstLostOf, type Holdings } from "../system/write-fence.ts";

/** The checks that look at the files after a change, because a further one within two seconds may leave the same time. */
const CHECKS_AFTER_CHANGE = 5;
/** Every so many checks look at every file regardless, because some file systems keep no times for directories. */
const FULL_CHECK_EVERY = 20;

interface DirectoryState {
  /** The directory's identity and time. */
  readonly stamp: string;
  /** How many checks have found the stamp unchanged. */
  readonly quietCount: number;
}

export class HeldFiles implements Fence, DatabaseHolder {
  readonly roots: readonly string[];
  readonly files: Map<string, number | null> = new Map();
  lostPath: string | null = null;
  readonly #loss = Promise.withResolvers<void>();
  /** Resolves when {@link lostPath} is set. */
  readonly lost: Promise<void> = this.#loss.promise;
  readonly #paths: MemberPaths;
  readonly #openFile: OpenFile;
  readonly #databaseFilesMax: number = databaseFilesMax(descriptorLimit());
  /** What the last check saw of each of the files' directories. */
  #directories = new Map<string, DirectoryState>();
  #checkCount = 0;

  constructor(paths: MemberPaths, openFile: OpenFile) {
    this.roots = [paths.dataDirectory, paths.walDirectory].flatMap((path) => [path, resolve(path)]);
    this.#paths = paths;
    this.#openFile = openFile;
  }

  /** Holds what the opened member has not reported. Throws system errors. */
  start(usesBuiltInCa: boolean): void {
    const { dataDirectory, walDirectory } = this.#paths;
    const segments = readdirSync(walDirectory).filter((name) => name.endsWith(".wal"));
    // The dot makes a directory an entry of itself, so that a check looks at no directory above it.
    for (const name of [".", ...segments]) this.#hold(`${walDirectory}/${name}`);
    this.#hold(`${dataDirectory}/member/.`);
    // With the built-in CA, the member cannot start without these small files, and cannot recreate them.
    for (const path of ["authority.pem", "member.key"].map((name) => `${dataDirectory}/authority/${name}`))
      if (usesBuiltInCa && exists(path)) this.files.set(path, null);
  }

  opened(path: string, descriptor: number): void {
    if (path.endsWith(".wal") && path.startsWith(this.#paths.walDirectory)) this.#hold(path, descriptor);
  }

  leaving(path: string, isReplaced = false): void {
    const descriptor = this.files.get(path);
    if (typeof descriptor === "number") closeSync(descriptor);
    if (isReplaced && descriptor !== undefined) this.files.set(path, null);
    else this.files.delete(path);
  }

  databaseChanged(directory: string, names: readonly string[]): boolean {
    if (this.lostPath !== null) return false;
    const paths = new Set(names.map((name) => `${directory}/${name}`));
    const dropped = [...this.files.keys()].filter((path) => path.startsWith(`${directory}/`) && !paths.has(path));
    const added = [...paths].filter((path) => !this.files.has(path));
    for (const [at, path] of [...paths].entries()) {
      if (at < this.#databaseFilesMax) this.#hold(path);
      else if (!this.files.has(path)) this.files.set(path, null);
    }
    if (this.findLoss([...dropped, ...added.filter((path) => this.files.get(path) === null)])) return false;
    for (const path of dropped) this.leaving(path);
    return true;
  }

  holdingsFor(directory: string): Holdings {
    const files = [...this.files].filter(([path]) => path.startsWith(`${directory}/`) || path.endsWith("/."));
    return { roots: this.roots, files: new Map(files), lostPath: this.lostPath };
  }

  /** Leaves out the revision files, of which there may be hundreds, because it precedes each change of a directory. */
  areGone(): boolean {
    return this.findLoss([...this.files.keys()].filter((path) => !path.endsWith(".rev")));
  }

  areGoneInBackground(): Promise<boolean> {
    return this.#findLossInBackground((path) => !path.endsWith(".rev"));
  }

  /**
   * Looks for a loss, at the files only if a directory has changed lately, and at the many revision files only if theirs
   * has. Resolves with true if it has looked and found them in place, and nothing has changed since the last call.
   * Call it twice a second, one call at a time.
   */
  async check(): Promise<boolean> {
    const paths = [...new Set(Array.from(this.files.keys(), dirname))];
    const stamps = await Promise.all(paths.map(stampOf));

    this.#checkCount++;
    const isFullCheck = this.#checkCount % FULL_CHECK_EVERY === 0;
    const before = this.#directories;
    const due = new Set<string>();
    let hasChanged = false;
    this.#directories = new Map();
    for (const [i, path] of paths.entries()) {
      const stamp = stamps[i]!;
      const known = before.get(path);
      const quietCount = known?.stamp === stamp ? known.quietCount + 1 : 0;
      this.#directories.set(path, { stamp, quietCount });

      hasChanged ||= quietCount === 0;
      if (isFullCheck || quietCount < CHECKS_AFTER_CHANGE) due.add(path);
    }
    if (due.size === 0) return false;

    const isLost = await this.#findLossInBackground((path) => !path.endsWith(".rev") || due.has(dirname(path)));
    return !isLost && !hasChanged;
  }

  /** Looks at one file at a time, so that no write of the WAL queues behind hundreds of calls in the thread pool. */
  async #findLossInBackground(isIncluded: (path: string) => boolean): Promise<boolean> {
    for (const [path, descriptor] of [...this.files]) {
      if (!isIncluded(path)) continue;
      if ((await seemsLost(path, descriptor)) && this.files.has(path) && this.findLoss([path])) break;
    }
    return this.lostPath !== null;
  }

  /** Returns true, and sets {@link lostPath}, if one of these files has been deleted, moved or replaced. */
  findLoss(paths: readonly string[] = [...this.files.keys()]): boolean {
    this.lostPath ??= firstLostOf(paths.map((path) => [path, this.files.get(path) ?? null]));
    if (this.lostPath !== null) this.#loss.resolve();
    return this.lostPath !== null;
  }

  /** Closes the files and lifts the fence, unless they are gone: then both last until the process or thread exits. */
  release(): void {
    if (this.lostPath !== null) return;
    for (const path of this.files.keys()) this.leaving(path);
    fences.delete(this);
  }

  #hold(path: string, like: number | null = null): void {
    if (typeof this.files.get(path) === "number") return;
    try {
      this.files.set(path, reopen(like, path, constants.O_RDONLY, this.#openFile));
    } catch {
      // Without a descriptor, the file is still watched by its name.
      this.files.set(path, null);
    }
  }
}

/** The member may close the descriptor meanwhile, so the result is only a suspicion. */
function seemsLost(path: string, descriptor: number | null): Promise<boolean> {
  return new Promise((resolve) => {
    fs.stat(path, { bigint: true }, (error, named) => {
      if (error !== null || descriptor === null) return resolve(isAbsence(error));

      fs.fstat(descriptor, { bigint: true }, (heldError, held) => {
        resolve(heldError === null ? named.ino !== held.ino || named.dev !== held.dev : isAbsence(heldError));
      });
    });
  });
}

function stampOf(directory: string): Promise<string> {
  return new Promise((resolve) => fs.stat(directory, (_, now) => resolve(`${now?.dev} ${now?.ino} ${now?.ctimeMs}`)));
}
