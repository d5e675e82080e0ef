/**
 * Replaces a member's files with a staged directory (staging.ts), or with nothing, and keeps (quarantines) the old ones
 * in aside/. member/ and a separate WAL directory stay where they are, because each may be a mount point or a symbolic
 * link: only their contents are swapped.
 *
 * To survive a crash, a swap keeps its pending work in a directory, member/swap/, called the journal. It contains:
 * - new/: the new files; empty if the old files are only quarantined;
 * - old/<time>-<why>/member/: collects the old files, with a copy of the WAL if the WAL has a separate directory.
 *
 * Steps:
 * 1. Prepare the journal under the name member/swap.unfinished/. The member's files are still untouched.
 * 2. Rename it to member/swap/. If the process crashes after this, the next start performs the remaining steps.
 * 3. Rename the staged directory to new/, or remove it if step 1 had to copy it. After a crash before this, the journal
 *    is carried out as it is, and the staged directory gets a swap of its own.
 * 4. Move the old files into the journal, and from there to aside/.
 * 5. Move the new files into place.
 * 6. Remove the journal.
 *
 * A swap happens during an incident, perhaps on a full volume, so the old files stay on the volume of member/.
 *
 * Invariants:
 * - all copying to the member's volume happens in step 1, so a full volume leaves the member unchanged;
 * - while member/swap/ exists, `inspect` reports a pending replacement ("staged"), so a half-swapped member is never
 *   opened. 1.3.0 does the same, and finishes this journal;
 * - no new file is moved in before all old files are durably in aside/.
 *
 * Assertions check the order of the steps. crash-points.test.ts checks their durability.
 */
import { assert, type Disk } from "@quorate/platform";
import {
  type Files,
  isDirectory,
  movableNames,
  move,
  moveContents,
  moveOut,
  namesIn,
  unusedName,
} from "./file-operations.ts";
import { hasWalElsewhere, type MemberPaths } from "./layout.ts";

const JOURNAL = "swap";
const UNFINISHED = "swap.unfinished";
const SEGMENT = /\.wal$/;

type Mounts = Pick<Files, "mountKindOf">;

export function isSwapUnfinished(dataDirectory: string, disk: Disk): boolean {
  return disk.exists(`${dataDirectory}/member/${JOURNAL}`);
}

/** Returns true if member/ may be on another volume than the data directory, so that a swap copies the new files. */
export function isMemberApart(dataDirectory: string, files: Mounts): boolean {
  return isAnchored(`${dataDirectory}/member`, files);
}

/** Returns true if the WAL's directory must stay in place, so that a swap copies the old WAL. */
export function isWalApart(paths: MemberPaths, files: Mounts): boolean {
  return hasWalElsewhere(paths) || isAnchored(`${paths.dataDirectory}/member/wal`, files);
}

/** Returns the directory in which a member's old files are kept (quarantined). It is on the volume of member/. */
export function quarantineDirectoryOf(dataDirectory: string, files: Mounts): string {
  return `${dataDirectory}${isMemberApart(dataDirectory, files) ? "/member" : ""}/aside`;
}

/** Why the member's files cannot be replaced, as a sentence for the operator; null if they can. */
export function layoutProblem(paths: MemberPaths, files: Files): string | null {
  const { disk, mountKindOf } = files;
  const member = `${paths.dataDirectory}/member`;
  const broken = [member, `${member}/wal`].find((path) => mountKindOf?.(path) === "link" && !isDirectory(disk, path));
  if (broken !== undefined) return `${broken} is a link that leads to no directory: mount its disk, or remove the link`;
  const moved = movableNames(member, staying(paths, files), files).map((name) => `${member}/${name}`);
  const aside = quarantineDirectoryOf(paths.dataDirectory, files);
  const mounted = [aside, ...moved].find((path) => mountKindOf?.(path) === "mount");
  if (mounted === undefined) return null;
  return `${mounted} is a mount point, so the member's files cannot be moved to ${aside}: mount volumes only at the data directory, member or member/wal`;
}

/**
 * Writes the journal, which {@link finishSwap} then carries out. The caller holds the member's lock. If this throws
 * before the journal exists, the member is unchanged.
 *
 * `staged` is the directory with the new files, or null. If it had to be copied, it still exists afterward, and the
 * caller removes it. `asideName` names the subdirectory of aside/ that will keep the current files.
 */
export function beginSwap(paths: MemberPaths, staged: string | null, asideName: string, files: Files): void {
  const { dataDirectory, walDirectory } = paths;
  const { disk } = files;
  assert(!isSwapUnfinished(dataDirectory, disk), "one swap is finished before the next begins");
  const problem = layoutProblem(paths, files);
  if (problem !== null) throw new Error(problem);
  const member = `${dataDirectory}/member`;
  const journal = `${member}/${UNFINISHED}`;
  const old = `${journal}/old/${asideName}/member`;
  const isCopied = staged !== null && isMemberApart(dataDirectory, files);
  const hasSegments = (directory: string): boolean => namesIn(disk, directory).some((name) => SEGMENT.test(name));
  // If the staged directory has no WAL, an earlier release has already moved it into the WAL's directory.
  const isWalOld = staged === null || hasSegments(`${staged}/wal`);
  files.removeAll(journal);
  try {
    files.makeDurably(`${journal}/new`);
    if (isCopied) copyTree(staged, `${journal}/new`, files);
    if (movableNames(member, staying(paths, files), files).length > 0) files.makeDurably(old);
    if (isWalOld && separateWals(paths, files).some(hasSegments)) {
      files.makeDurably(`${old}/wal`);
      copyTree(walDirectory, `${old}/wal`, files, SEGMENT);
    }
  } catch (error) {
    files.removeAll(journal);
    throw error;
  }
  const isInJournal = (name: string): boolean => files.isLockName(name) || disk.exists(`${journal}/new/${name}`);
  assert(!isCopied || namesIn(disk, staged).every(isInJournal), "the new files are copied before the journal counts");
  disk.rename(journal, `${member}/${JOURNAL}`);
  disk.syncDirectory(member);
  if (staged !== null && !isCopied) disk.rename(staged, `${member}/${JOURNAL}/new`);
}

/** Carries out the journal, from wherever a crash has interrupted that. The caller holds the member's lock. */
export function finishSwap(paths: MemberPaths, files: Files): void {
  const { dataDirectory, walDirectory } = paths;
  const { disk } = files;
  const member = `${dataDirectory}/member`;
  const journal = `${member}/${JOURNAL}`;
  const aside = quarantineDirectoryOf(dataDirectory, files);
  // This throws if the journal is another user's. The swap would otherwise seem to be done.
  disk.readDirectory(journal);
  assert(isSwapUnfinished(dataDirectory, disk), "files are swapped only while the journal exists");
  // The journal, and that the staged directory is gone, may not be durable yet.
  disk.syncDirectory(member);
  disk.syncDirectory(dataDirectory);
  for (const name of namesIn(disk, `${journal}/old`)) {
    const old = `${journal}/old/${name}`;
    moveOut(member, `${old}/member`, staying(paths, files), files);
    for (const wal of disk.exists(`${old}/member/wal`) ? separateWals(paths, files) : [])
      moveContents(wal, `${old}/member/wal`, "keep", files, SEGMENT);
    files.makeDurably(aside);
    const directory = `${aside}/${unusedName(disk, aside, name)}`;
    disk.rename(old, directory);
    files.log.warn("the files of the previous member are quarantined; delete them when they are not needed", {
      directory,
    });
  }
  if (disk.exists(aside)) disk.syncDirectory(aside);
  assert(namesIn(disk, `${journal}/old`).length === 0, "the old files are in aside/ before new ones move in");
  for (const name of movableNames(`${journal}/new`, [], files)) {
    const from = `${journal}/new/${name}`;
    if (name === "wal" && isWalApart(paths, files)) moveContents(from, walDirectory, "replace", files, SEGMENT);
    else move(from, `${member}/${name}`, "replace", files);
  }
  disk.syncDirectory(member);
  disk.rename(journal, `${member}/${UNFINISHED}`);
  disk.syncDirectory(member);
  files.removeAll(`${member}/${UNFINISHED}`);
}

function isAnchored(path: string, { mountKindOf }: Mounts): boolean {
  return (mountKindOf?.(path) ?? null) !== null;
}

/**
 * Returns the directories that are emptied of segments instead of moved. With --wal-dir, member/wal is the second: an
 * interrupted earlier release may have left the oldest segments only there.
 */
function separateWals(paths: MemberPaths, files: Files): string[] {
  const wals = new Set([paths.walDirectory, `${paths.dataDirectory}/member/wal`]);
  return isWalApart(paths, files) ? [...wals].filter((each) => files.disk.exists(each)) : [];
}

/** Returns the paths that a swap leaves in member/. */
function staying(paths: MemberPaths, files: Files): string[] {
  const names = [JOURNAL, UNFINISHED, ...(isAnchored(`${paths.dataDirectory}/member/snap`, files) ? ["snap"] : [])];
  return [...names.map((name) => `${paths.dataDirectory}/member/${name}`), ...separateWals(paths, files)];
}

/** Durably copies the entries of `from` that match `pattern`, except lock files, into an existing directory. */
export function copyTree(from: string, to: string, files: Files, pattern: RegExp = /./): void {
  for (const name of namesIn(files.disk, from).filter((each) => pattern.test(each) && !files.isLockName(each))) {
    if (isDirectory(files.disk, `${from}/${name}`)) {
      files.makeDurably(`${to}/${name}`);
      copyTree(`${from}/${name}`, `${to}/${name}`, files);
    } else files.copyFile(`${from}/${name}`, `${to}/${name}`);
  }
  files.disk.syncDirectory(to);
}
