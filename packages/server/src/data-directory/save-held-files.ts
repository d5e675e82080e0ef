/**
 * Handles a closed member whose files were deleted, moved or replaced while it ran (held-files.ts).
 *
 * `planWriteBack` decides what to do. To write the files back, the held bytes are copied into a new member directory,
 * which is swapped for what is left. The result is the member as a crash would have left it.
 */

import {
  createReadStream,
  createWriteStream,
  existsSync,
  fstatSync,
  read,
  readlinkSync,
  readSync,
  rmSync,
  statSync,
} from "node:fs";
import { basename, dirname, relative, resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import { promisify } from "node:util";
import { shellQuote } from "@quorate/health";
import {
  asideName,
  hasEtcdWal,
  hasOffer,
  type MemberPaths,
  markerPath,
  planWriteBack,
  stage,
  stagedIn,
} from "@quorate/lifecycle";
import { DataDirectoryError, MemberIdFile, type Platform } from "@quorate/member";
import { sleep, throwIfBroken } from "@quorate/platform";
import { Wal, walIdentityOf } from "@quorate/wal";
import { DirectoryLock } from "../system/directory-lock.ts";
import { writePrivateFile } from "../system/private-file.ts";
import { type HeldFile, type HeldFiles, isInPlace } from "./held-files.ts";
import { makeDurably } from "./open-data-directory.ts";
import { adoptStaged, filesOf } from "./staging-and-quarantine.ts";

const RETRY_MS = 2000;
const SWAP_ATTEMPTS_MAX = 5;
const CHUNK_BYTES = 1024 * 1024;
const readAt = promisify(read);

/**
 * Puts the held files back into the data directory. While that fails, as on a full volume, it logs why and tries again,
 * until `isStopping` returns true: the bytes are lost when the process exits. `locks` are released once the copy is
 * complete, so that no other process starts from the remains.
 *
 * Rejects with DataDirectoryError if the member must not be opened again. The message says where its data is.
 */
export async function saveHeldFiles(
  held: HeldFiles,
  locks: readonly DirectoryLock[],
  memberId: bigint,
  paths: MemberPaths,
  platform: Platform,
  isStopping: () => boolean,
  attempt = 1,
): Promise<void> {
  const { dataDirectory, walDirectory } = paths;
  const { disk, log, timers } = platform;
  const member = `${dataDirectory}/member`;
  const ownerFile = new MemberIdFile({ disk, directory: member, log });
  await held.freeze();
  const isIntact = [...held.files.values()].every((file) => file.descriptor === null || isLinked(file));
  const moved = [...held.directories].filter(([path, each]) => isIntact && !isInPlace(path, each) && isLinked(each));
  const uncopied = moved.find(([path]) =>
    path === member ? ownerFile.read() !== memberId : !Wal.exists({ disk, directory: walDirectory }),
  );
  const found = {
    files: moved.length === 0 ? "lost" : uncopied === undefined ? "copied" : "moved",
    hasOtherWal: hasOtherWal(held, walDirectory, platform),
  } as const;
  // Whether the place is claimed or staged matters only once the copy is complete.
  const first = planWriteBack({ ...found, isClaimed: false, isStaged: false });
  if (first.kind === "exit" && first.cause === "replaced") {
    const [path, directory] = moved[0]!;
    const place = placeOf(directory) ?? "the place to which they were moved";
    throw new DataDirectoryError(
      `${path} now holds other data, which the next start uses; this member's files are in ${place}`,
    );
  }
  if (first.kind === "exit") {
    const [path, directory] = uncopied!;
    const advice = adviceFor(resolve(path), directory, resolve(member));
    // Without a trace of the member, the next start would begin an empty cluster here. A returning volume hides it.
    if (path === member && ownerFile.read() === null) leaveOwnerFile(member, memberId, platform);
    throw new DataDirectoryError(`${path} ${advice}`);
  }
  // The process may be killed before the copy is complete, and the locks may have been deleted too.
  const isMarked = ownerFile.read() === null && !found.hasOtherWal;
  if (isMarked) leaveOwnerFile(member, memberId, platform);
  const copy = `${dataDirectory}/member.unfinished`;
  for (let logged = ""; ; await sleep(timers, RETRY_MS)) {
    try {
      await writeCopy(held, copy, paths, platform);
      break;
    } catch (error) {
      throwIfBroken(error);
      if (existsSync(copy)) rmSync(copy, { recursive: true, force: true });
      const problem = `${held.lostPath} was deleted or replaced, and this member cannot write its files back: ${(error as Error).message}`;
      if (isStopping()) throw new DataDirectoryError(problem, { cause: error });
      if (problem !== logged)
        log.error(
          `${problem}. Keep it running, because only this process has them: it tries again until there is space and permission`,
        );
      logged = problem;
    }
  }
  for (const lock of locks) lock.release();
  const isReplaced = hasOtherWal(held, walDirectory, platform);
  if (isReplaced && isMarked && ownerFile.read() === memberId) ownerFile.remove();
  const isClaimed = isReplaced || (ownerFile.read() ?? memberId) !== memberId || (await DirectoryLock.isHeld(member));
  // In a retry, a journal or a claimed directory is the earlier attempt's own, and may lack files.
  const isStaged = attempt === 1 ? stagedIn(dataDirectory, disk) !== null : hasOffer(dataDirectory, disk);
  const plan = planWriteBack({ files: "lost", hasOtherWal: isReplaced, isClaimed, isStaged });
  if (plan.kind === "saveBeside") {
    const kept = `${dataDirectory}/aside/${asideName("saved", platform)}`;
    makeDurably(kept, platform);
    disk.rename(copy, `${kept}/member`);
    disk.syncDirectory(kept);
    log.warn("other data has taken this member's place, so its own files are saved beside it", { directory: kept });
    if (!plan.mustExit) return;
    throw new DataDirectoryError(`${member} now belongs to another member or process; this one's files are in ${kept}`);
  }
  // The copy waits under the name of any claimed directory, so that an earlier release would adopt it too.
  stage(copy, dataDirectory, "following", filesOf(platform));
  if (attempt > SWAP_ATTEMPTS_MAX) {
    // The next start adopts the copy, instead of a WAL that would open even without its last segments.
    throw new DataDirectoryError(
      `files in ${member} were deleted again each time this member wrote them back; the next start puts a complete copy in place`,
    );
  }
  // From here on, it is the member itself that moves its directories.
  held.releaseDirectories();
  // Whatever deleted the files may strike again, and the swap keeps the copy inside member/.
  const isComplete = await adoptStaged(paths, platform, "damaged").then(
    () => held.missingPaths().length === 0,
    (error: Error) => {
      if (((error.cause ?? error) as NodeJS.ErrnoException).code === "ENOENT") return false;
      throw error;
    },
  );
  if (!isComplete) return saveHeldFiles(held, locks, memberId, paths, platform, isStopping, attempt + 1);
  log.warn("the member's files are written back", { "data-dir": dataDirectory });
}

/**
 * True if the WAL's directory holds a WAL that is not this member's or a copy of it. The owner file cannot tell: a
 * restored directory has none, and may get the same member ID.
 */
function hasOtherWal(held: HeldFiles, walDirectory: string, { disk }: Platform): boolean {
  const own = [...held.files].map(([path, { descriptor }]) =>
    path.endsWith(".wal") && descriptor !== null
      ? walIdentityOf((into) => readSync(descriptor, into, { position: 0 }))
      : null,
  );
  const isOther = (name: string): boolean => {
    const file = disk.open(`${walDirectory}/${name}`, "read");
    try {
      const identity = walIdentityOf((into) => file.read(into, into.length, 0));
      return identity !== null && !own.includes(identity);
    } finally {
      file.close();
    }
  };
  try {
    return (
      hasEtcdWal(disk, walDirectory) ||
      disk.readDirectory(walDirectory).some((name) => name.endsWith(".wal") && isOther(name))
    );
  } catch (error) {
    // The directory is gone, or is still being deleted.
    throwIfBroken(error);
    return false;
  }
}

/** Durably writes a complete member directory, and the small files outside of member/ that are missing. */
async function writeCopy(held: HeldFiles, copy: string, paths: MemberPaths, platform: Platform): Promise<void> {
  const member = `${paths.dataDirectory}/member`;
  const directories = new Set<string>();
  const written: string[] = [];
  const placeFor = (path: string): string => {
    makeDurably(dirname(path), platform);
    directories.add(dirname(path));
    written.push(path);
    return path;
  };
  rmSync(copy, { recursive: true, force: true });
  for (const [path, { contents }] of held.smallFiles) {
    if (path.startsWith(`${member}/`)) writePrivateFile(placeFor(`${copy}/${relative(member, path)}`), contents);
    else if (!existsSync(path)) writePrivateFile(placeFor(path), contents);
  }
  for (const [path, { descriptor }] of held.files) {
    if (descriptor === null && !existsSync(path)) {
      // The next start notices a missing database file, and repairs it. But a WAL opens even without its last segments.
      if (path.endsWith(".wal")) {
        platform.log.error("a deleted WAL segment was not held open, so its entries are lost", { path });
        writePrivateFile(placeFor(`${copy}/${basename(markerPath(paths.dataDirectory, "rolledBack"))}`), "");
      }
      continue;
    }
    const to = placeFor(`${copy}/${path.endsWith(".wal") ? `wal/${basename(path)}` : relative(member, path)}`);
    // A stream closes its descriptor when it is destroyed, but a failed attempt must leave the file held.
    const source = descriptor === null ? createReadStream(path) : chunksOf(descriptor);
    await pipeline(source, createWriteStream(to, { flags: "wx", mode: 0o600, flush: true }));
  }
  for (const directory of directories) platform.disk.syncDirectory(directory);
  // Whatever deleted the files may still be running.
  for (const path of written) statSync(path);
}

async function* chunksOf(descriptor: number): AsyncGenerator<Buffer> {
  for (let position = 0; ; ) {
    const { bytesRead, buffer } = await readAt(descriptor, Buffer.allocUnsafe(CHUNK_BYTES), 0, CHUNK_BYTES, position);
    if (bytesRead === 0) return;
    position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

/** False if the file or directory was deleted, or if that is unknown. */
function isLinked({ descriptor }: HeldFile): boolean {
  try {
    return descriptor !== null && fstatSync(descriptor).nlink > 0;
  } catch {
    return false;
  }
}

/** Says what happened to a directory that is intact but not at `path`, and how to get it back. */
function adviceFor(path: string, directory: HeldFile, member: string): string {
  const intact = "Its files are intact, and this member has stopped";
  let to = placeOf(directory);
  if (to === null) {
    return `was moved, or its volume was unmounted or covered by another. ${intact}: put it back, and start the member again`;
  }
  const moved = `was moved to ${to}. ${intact}. Before you start it again, put them back`;
  if (existsSync(path)) return moved;
  // Find the directory that was renamed, which may be one above.
  const emptied = [path];
  while (!existsSync(dirname(emptied.at(-1)!)) && basename(emptied.at(-1)!) === basename(to)) {
    emptied.push(dirname(emptied.at(-1)!));
    to = dirname(to);
  }
  const clear =
    path === member ? `rm ${shellQuote(`${member}/owner`)} && rmdir ${emptied.map(shellQuote).join(" ")} && ` : "";
  return `${moved}: ${clear}mv ${shellQuote(to)} ${shellQuote(emptied.at(-1)!)}`;
}

/** Returns the path at which a held directory can be reached now, or null if there is none or it is unknown. */
function placeOf(directory: HeldFile): string | null {
  try {
    const path = readlinkSync(`/proc/self/fd/${directory.descriptor}`);
    return existsSync(path) && isInPlace(path, directory) ? path : null;
  } catch {
    return null;
  }
}

function leaveOwnerFile(member: string, memberId: bigint, platform: Platform): void {
  try {
    makeDurably(member, platform);
    new MemberIdFile({ ...platform, directory: member }).write(memberId);
  } catch (error) {
    // A start cannot create the directory either.
    throwIfBroken(error);
  }
}
