/**
 * Notices when the files of a running member are deleted, moved or replaced, and keeps their bytes until
 * save-held-files.ts has written them back. Writes to an unlinked file succeed, so nothing else would notice.
 *
 *   WAL segments, database files     held open, which keeps the bytes of an unlinked file
 *   member/ and the WAL's directory  held open, which tells a moved or unmounted directory from a deleted one
 *   identity, markers, authority/    small files that many places rewrite: their contents are kept in memory
 *
 * Guarantees, which held-files.test.ts checks: the member's own changes raise no alarm. The disk reports a file before
 * it renames or removes it, and the database reports what its writer thread changes. Only {@link HeldFiles.findLoss}
 * decides, on the event loop, where those reports cannot be out of date.
 */
import { type BigIntStats, closeSync, constants, existsSync, fstatSync, readdirSync, stat } from "node:fs";
import { readdir, readFile } from "node:fs/promises";
import { basename } from "node:path";
import { type MemberPaths, markerPath } from "@quorate/lifecycle";
import { WITNESS_MARKER_DIRECTORY } from "@quorate/member";
import type { ManifestState } from "@quorate/mvcc";
import type { Log } from "@quorate/platform";
import type { DatabaseHolder } from "../storage/storage-threads.ts";
import { type FileObserver, isAt, isSameFile, type OpenFile, type PinnedDirectories, reopen } from "../system/disk.ts";
import { databaseFilesMax, descriptorLimit } from "../system/process-stats.ts";

/** Each round of calls takes a turn of the event loop, and a WAL write may have to wait for it in the thread pool. */
const STATS_AT_ONCE = 16;

export interface HeldFile {
  /** A read-only descriptor. Null if the file could not be opened, so that only its absence is noticed. */
  readonly descriptor: number | null;
  /** The status of the descriptor; null without one. */
  status: BigIntStats | null;
  /** True while the database's writer may rename a new file over this one. */
  mayBeReplaced: boolean;
}

export interface SmallFile {
  readonly contents: Buffer;
  /** True if the last listing lacked the file. It is forgotten at the next, unless the member's files are lost by then. */
  isMissing: boolean;
}

export class HeldFiles implements FileObserver, DatabaseHolder {
  borrowed: ReadonlyMap<string, number> | null = null;
  /** The WAL's segments and the files of the open databases, by path. */
  readonly files: Map<string, HeldFile> = new Map();
  /** member/ and the WAL's directory, by path. */
  readonly directories: Map<string, HeldFile> = new Map();
  readonly smallFiles: Map<string, SmallFile> = new Map();
  /** The segments that the WAL opened before {@link start}, including spare ones that it then removed. */
  readonly initialSegments: Set<string> = new Set();
  /** The path that was first found deleted, moved or replaced, or null. */
  lostPath: string | null = null;
  readonly #paths: MemberPaths;
  readonly #openFile: OpenFile;
  readonly #log: Log;
  /** The directories of the small files, each with the pattern of their names. */
  readonly #listed: ReadonlyMap<string, RegExp>;
  /** The mtime of each of those directories at the last two listings. */
  readonly #listedAt = new Map<string, readonly [bigint | undefined, bigint | undefined]>();
  /** The small files that the member never removes, and cannot recreate. */
  readonly #required: readonly string[];
  readonly #databaseFilesMax: number = databaseFilesMax(descriptorLimit());
  #isFrozen = false;

  constructor(paths: MemberPaths, openFile: OpenFile, log: Log) {
    this.#log = log;
    const data = paths.dataDirectory;
    this.#paths = paths;
    this.#openFile = openFile;
    this.#listed = new Map([
      [data, /^(observer|unmerged|dismissed)\.json$/],
      [`${data}/authority`, /^(?!.*\.(new|spool)$)/],
      // The marker `damaged` is left out, because a deleted file may be its cause.
      [
        `${data}/member`,
        /^(owner|identity|forced|roster\.json|superseded|removed|forgetful|diverged(-peers)?|merged)$/,
      ],
      [`${data}/member/${WITNESS_MARKER_DIRECTORY}`, /^version$/],
    ]);
    this.#required = [markerPath(data, "identity"), `${data}/authority/authority.pem`];
  }

  /** Holds what the opened member has not reported. Call once. Throws system errors. */
  async start(): Promise<void> {
    const { dataDirectory, walDirectory } = this.#paths;
    for (const path of [`${dataDirectory}/member`, walDirectory]) this.directories.set(path, this.#open(path));
    for (const name of readdirSync(walDirectory)) {
      const path = `${walDirectory}/${name}`;
      if (name.endsWith(".wal") && !this.files.has(path)) this.files.set(path, this.#open(path));
    }
    await this.#readSmallFiles();
  }

  /** The directories in which the member's disks may work. There are none before {@link start} and after {@link freeze}. */
  readonly pinned = (): PinnedDirectories => {
    const held = this.#isFrozen ? [] : [...this.directories];
    return new Map(held.flatMap(([path, { descriptor }]) => (descriptor === null ? [] : [[path, descriptor]])));
  };

  opened(path: string, descriptor: number): void {
    if (this.#isFrozen || !path.endsWith(".wal") || !path.startsWith(this.#paths.walDirectory)) return;
    if (this.directories.size === 0) this.initialSegments.add(path);
    this.leaving(path);
    this.files.set(path, this.#open(path, descriptor));
  }

  leaving(path: string): void {
    if (this.#isFrozen) return;
    close(this.files.get(path));
    this.files.delete(path);
  }

  databaseChanged(directory: string, names: readonly string[], manifest: ManifestState): void {
    if (this.#isFrozen) return;
    const manifestPath = `${directory}/manifest`;
    const paths = new Set([manifestPath, `${directory}/version`, ...names.map((name) => `${directory}/${name}`)]);
    let openCount = 0;
    for (const [path, { descriptor }] of this.files) {
      if (!path.startsWith(`${directory}/`)) continue;
      if (!paths.has(path)) this.leaving(path);
      else if (descriptor !== null) openCount++;
    }
    if (manifest === "replaced") {
      const replacement = this.#open(manifestPath);
      // If the new manifest is already deleted, keep the old one, which describes the same contents.
      if (replacement.descriptor !== null || existsSync(manifestPath)) {
        this.leaving(manifestPath);
        this.files.set(manifestPath, replacement);
      }
    }
    for (const path of paths) {
      if (this.files.has(path)) continue;
      this.files.set(path, openCount++ < this.#databaseFilesMax ? this.#open(path) : unopened());
    }
    this.files.get(manifestPath)!.mayBeReplaced = manifest === "mayBeReplaced";
  }

  /**
   * Like {@link findLoss}, but blocks the event loop only if something looks wrong. It also reads the small files that
   * have changed. One call at a time.
   */
  async check(): Promise<boolean> {
    if ((await looksDisplaced([...this.directories, ...this.files])) && this.findLoss()) return true;
    await this.#readSmallFiles();
    return this.#required.some((path) => this.smallFiles.get(path)?.isMissing)
      ? this.findLoss()
      : this.lostPath !== null;
  }

  /** Returns true if a file has been deleted, moved or replaced. The first time, it logs and sets {@link lostPath}. */
  findLoss(): boolean {
    if (this.#isFrozen || this.lostPath !== null) return this.lostPath !== null;
    this.lostPath =
      [...this.directories, ...this.files].find(([path, file]) => !isInPlace(path, file))?.[0] ??
      this.#required.find((path) => this.smallFiles.has(path) && !isInPlace(path, unopened())) ??
      null;
    if (this.lostPath !== null)
      this.#log.error("a file in use was deleted, moved or replaced", { path: this.lostPath });
    return this.lostPath !== null;
  }

  /** Reads the small files of each directory that has changed. Never rejects. */
  async #readSmallFiles(): Promise<void> {
    const statuses = await Promise.all([...this.#listed.keys()].map(statusInBackground));
    for (const [directory, pattern] of this.#listed) {
      const mtime = statuses.shift()?.mtimeNs;
      const earlier = this.#listedAt.get(directory) ?? [-1n, -1n];
      // List it twice after a change, because a further change within the clock's resolution leaves the same mtime.
      if (earlier.every((each) => each === mtime)) continue;
      this.#listedAt.set(directory, [earlier[1], mtime]);
      const found = new Map<string, SmallFile>();
      for (const name of await readdir(directory).catch(() => [])) {
        const contents = pattern.test(name) ? await readFile(`${directory}/${name}`).catch(() => null) : null;
        if (contents !== null) found.set(`${directory}/${name}`, { contents, isMissing: false });
      }
      // A directory that has taken the place of ours holds another member's files, or old ones.
      if (await looksDisplaced([...this.directories])) {
        if ([...this.directories].some(([path, held]) => !isInPlace(path, held))) return;
      }
      for (const [path, file] of this.smallFiles) {
        if (path !== `${directory}/${basename(path)}` || found.has(path)) continue;
        if (file.isMissing && this.lostPath === null) this.smallFiles.delete(path);
        file.isMissing = true;
      }
      for (const [path, file] of found) this.smallFiles.set(path, file);
    }
  }

  /** Ignores all further reports, so that the files can be copied. The member must be closed. */
  async freeze(): Promise<void> {
    // By a second call, the small files on disk may be another member's.
    if (this.#isFrozen) return;
    this.#isFrozen = true;
    await this.#readSmallFiles();
  }

  /** Returns the paths of the files whose bytes are held, and at which there is no file. */
  missingPaths(): string[] {
    const kept = [...this.files].filter(([, { descriptor }]) => descriptor !== null);
    return [...kept, ...this.smallFiles].map(([path]) => path).filter((path) => !existsSync(path));
  }

  /** Call when the files are written back: the member itself has then moved the held directories aside. */
  releaseDirectories(): void {
    for (const directory of this.directories.values()) close(directory);
    this.directories.clear();
  }

  /** Closes all descriptors, which frees the space of unlinked files. Releasing twice does nothing. */
  release(): void {
    this.#isFrozen = true;
    this.releaseDirectories();
    for (const file of this.files.values()) close(file);
    this.files.clear();
    this.smallFiles.clear();
  }

  #open(path: string, like: number | null = this.borrowed?.get(path) ?? null): HeldFile {
    try {
      const { O_RDONLY } = constants;
      const descriptor = like === null ? this.#openFile(path, O_RDONLY) : reopen(like, path, O_RDONLY, this.#openFile);
      return { descriptor, status: fstatSync(descriptor, { bigint: true }), mayBeReplaced: false };
    } catch {
      return unopened();
    }
  }
}

/** False only if the path is certainly missing, or certainly names another file than the descriptor does. */
export function isInPlace(path: string, file: HeldFile): boolean {
  if (file.descriptor === null || file.mayBeReplaced) return isAt(path, null);
  if (!isAt(path, file.descriptor)) return false;
  try {
    file.status = fstatSync(file.descriptor, { bigint: true });
  } catch {
    // With the old numbers, the next check only asks again.
  }
  return true;
}

/** Resolves with false if all files are in place. True is only a suspicion, because the member's own changes go on. */
async function looksDisplaced(files: readonly (readonly [string, HeldFile])[]): Promise<boolean> {
  for (let start = 0; start < files.length; start += STATS_AT_ONCE) {
    const suspicions = files.slice(start, start + STATS_AT_ONCE).map(async ([path, { status }]) => {
      const now = await statusInBackground(path);
      return now === undefined || (status !== null && !isSameFile(now, status));
    });
    if ((await Promise.all(suspicions)).includes(true)) return true;
  }
  return false;
}

function statusInBackground(path: string): Promise<BigIntStats | undefined> {
  return new Promise((resolve) => stat(path, { bigint: true }, (_, status) => resolve(status)));
}

function unopened(): HeldFile {
  return { descriptor: null, status: null, mayBeReplaced: false };
}

function close(file: HeldFile | undefined): void {
  if (typeof file?.descriptor === "number") closeSync(file.descriptor);
}
