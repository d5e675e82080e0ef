/**
 * Replaces a member's files, or only moves them to aside/ (quarantines them), when member/ or member/wal is a mount
 * point or a symbolic link. Normally staging.ts renames member/ as a whole. Here that would fail for a mount point, or
 * would move the data or the WAL off its disk. So this file leaves both directories in place, and swaps their contents.
 *
 * To survive a crash, a swap keeps its pending work in a directory, member/swap/, called the journal. It contains:
 * - new/: the new files; empty if the old files are only quarantined;
 * - old/<time>-<why>/member/: collects the old files, with a copy of the WAL if the WAL has a separate directory.
 *
 * Steps:
 * 1. Prepare the journal under the name member/swap.unfinished/. The member's files are still untouched.
 * 2. Rename it to member/swap/. If the process crashes after this, the next start performs the remaining steps.
 * 3. Move the old files into the journal, and from there to aside/.
 * 4. Move the new files into place.
 * 5. Remove the journal.
 *
 * A swap happens during an incident, perhaps on a full volume, so the old files stay on the volume of member/.
 *
 * etcd-conversion.ts also replaces a member's files, and shares file-operations.ts with this file, but has a separate
 * journal. Only Quorate reads the swap journal. So, unlike a conversion, a swap need not keep etcd from starting, and
 * moves whole directories.
 *
 * Invariants:
 * - all copying to the member's volume happens in step 1, so a full volume leaves the member unchanged;
 * - while member/swap/ exists, `inspect` reports a pending replacement ("staged"), so a half-swapped member is never
 *   opened;
 * - no new file is moved in before all old files are durably in aside/.
 *
 * Assertions check the order of the steps. They cannot check durability, so in-place-swap.test.ts injects a crash at
 * every step.
 */
import { assert, type Disk } from "@quorate/platform";
import {
  copyWal,
  type Files,
  holdsWal,
  logQuarantined,
  type MountFiles,
  movableNames,
  namesIn,
  unusedName,
  walFilesIn,
} from "./file-operations.ts";
import { hasWalElsewhere, type MemberPaths } from "./layout.ts";

const JOURNAL = "swap";
const UNFINISHED = "swap.unfinished";
/**
 * The entries of member/ that stay in place when the rest of its contents are replaced. snap/ holds only temporary
 * files.
 */
const STAYING: readonly string[] = [JOURNAL, UNFINISHED, "aside", "lost+found", "snap"];

/** Returns true if member/ cannot be renamed, because it or member/wal is a mount point or a symbolic link. */
export function needsSwap({ dataDirectory }: MemberPaths, { mounts }: Pick<Files, "mounts">): boolean {
  return ["member", "member/wal"].some((name) => (mounts?.kindOf(`${dataDirectory}/${name}`) ?? null) !== null);
}

export function isSwapUnfinished(dataDirectory: string, disk: Disk): boolean {
  return disk.exists(`${dataDirectory}/member/${JOURNAL}`);
}

/**
 * Returns the directory in which a member's old files are kept (quarantined) after they are replaced. It is on the same
 * volume as member/.
 */
export function quarantineDirectoryOf(dataDirectory: string, { mounts }: Pick<Files, "mounts">): string {
  const member = `${dataDirectory}/member`;
  return `${(mounts?.kindOf(member) ?? null) === null ? dataDirectory : member}/aside`;
}

/** Why the member's files cannot be replaced, as a sentence for the operator; null if they can. */
export function layoutProblem(paths: MemberPaths, files: Files): string | null {
  const { disk, mounts } = files;
  const member = `${paths.dataDirectory}/member`;
  const broken = [member, `${member}/wal`].find((path) => mounts?.kindOf(path) === "link" && !mounts.isDirectory(path));
  if (broken !== undefined) return `${broken} is a link that leads to no directory: mount its disk, or remove the link`;
  const moved = needsSwap(paths, files) ? outgoing(paths, files).map((name) => `${member}/${name}`) : [];
  const aside = quarantineDirectoryOf(paths.dataDirectory, files);
  const mounted = [aside, ...moved].find((path) => disk.exists(path) && mounts?.kindOf(path) === "mount");
  if (mounted === undefined) return null;
  return `${mounted} is a mount point, so the member's files cannot be moved to ${aside}: mount volumes only at the data directory, member or member/wal`;
}

/**
 * Prepares a crash-safe replacement of the contents of member/. Writes the pending work to the directory member/swap/
 * (the journal), which {@link finishSwap} then carries out. The caller holds the member's lock. If this throws, the
 * member is unchanged.
 *
 * `staged` is the directory with the new files, which are copied; null to move the current files out without replacing
 * them. `asideName` names the subdirectory of aside/ that will keep the current files.
 */
export function beginSwap(paths: MemberPaths, staged: string | null, asideName: string, files: Files): void {
  const { disk, mounts } = files;
  assert(mounts !== undefined, "only a disk with mounts or links needs a swap");
  assert(!isSwapUnfinished(paths.dataDirectory, disk), "one swap is finished before the next begins");
  const problem = layoutProblem(paths, files);
  if (problem !== null) throw new Error(problem);
  const member = `${paths.dataDirectory}/member`;
  const journal = `${member}/${UNFINISHED}`;
  files.removeAll(journal);
  try {
    files.makeDurably(`${journal}/new`);
    if (staged !== null) copyTree(staged, `${journal}/new`, files, mounts);
    const hasWalToCopy = doesWalStay(paths, files) && walFilesIn(paths.walDirectory, disk).length > 0;
    const old = `${journal}/old/${asideName}/member`;
    if (hasWalToCopy || outgoing(paths, files).length > 0) files.makeDurably(old);
    if (hasWalToCopy) {
      // Fsync the WAL directory before copying it. Otherwise a power failure could bring back a WAL segment that the
      // member has deleted, and that the copy therefore lacks.
      disk.syncDirectory(paths.walDirectory);
      files.makeDurably(`${old}/wal`);
      copyWal(paths.walDirectory, `${old}/wal`, files);
    }
  } catch (error) {
    files.removeAll(journal);
    throw error;
  }
  const isCopied = (name: string): boolean => files.isLockName(name) || disk.exists(`${journal}/new/${name}`);
  assert(
    staged === null || namesIn(disk, staged).every(isCopied),
    "the new files are copied before the journal counts",
  );
  disk.rename(journal, `${member}/${JOURNAL}`);
  disk.syncDirectory(member);
}

/**
 * Finishes replacing the contents of member/: moves the old files to aside/, and moves the new files in.
 * {@link beginSwap} has recorded this work in member/swap/, so it can resume after a crash. The caller holds the
 * member's lock.
 */
export function finishSwap(paths: MemberPaths, files: Files): void {
  const { disk } = files;
  const member = `${paths.dataDirectory}/member`;
  const journal = `${member}/${JOURNAL}`;
  assert(isSwapUnfinished(paths.dataDirectory, disk), "files are swapped only while the journal exists");
  // Fsync member/ first, because a killed process may have left a rename there that is not durable yet.
  disk.syncDirectory(member);
  const [asideName] = namesIn(disk, `${journal}/old`);
  if (asideName !== undefined) moveOut(paths, asideName, files);
  for (const directory of [quarantineDirectoryOf(paths.dataDirectory, files), `${journal}/old`]) {
    if (disk.exists(directory)) disk.syncDirectory(directory);
  }
  assert(
    asideName === undefined || !disk.exists(`${journal}/old/${asideName}`),
    "the old files are in aside/ before new ones move in",
  );
  const incoming = `${journal}/new`;
  if (doesWalStay(paths, files) && disk.exists(`${incoming}/wal`)) {
    files.makeDurably(paths.walDirectory);
    copyWal(`${incoming}/wal`, paths.walDirectory, files);
    disk.rename(`${incoming}/wal`, `${journal}/wal.copied`);
  }
  for (const name of namesIn(disk, incoming)) {
    if (!STAYING.includes(name)) disk.rename(`${incoming}/${name}`, `${member}/${name}`);
  }
  for (const directory of [member, incoming]) disk.syncDirectory(directory);
  disk.rename(journal, `${member}/${UNFINISHED}`);
  disk.syncDirectory(member);
  files.removeAll(`${member}/${UNFINISHED}`);
}

function moveOut(paths: MemberPaths, asideName: string, files: Files): void {
  const { dataDirectory, walDirectory } = paths;
  const { disk } = files;
  const member = `${dataDirectory}/member`;
  const old = `${member}/${JOURNAL}/old/${asideName}`;
  for (const name of outgoing(paths, files)) disk.rename(`${member}/${name}`, `${old}/member/${name}`);
  for (const directory of [`${old}/member`, member]) disk.syncDirectory(directory);
  if (doesWalStay(paths, files) && disk.exists(walDirectory)) {
    for (const name of walFilesIn(walDirectory, disk)) {
      assert(disk.exists(`${old}/member/wal/${name}`), "a WAL segment is deleted only after it has been copied");
      disk.remove(`${walDirectory}/${name}`);
    }
    disk.syncDirectory(walDirectory);
  }
  const aside = quarantineDirectoryOf(dataDirectory, files);
  files.makeDurably(aside);
  const kept = `${aside}/${unusedName(disk, aside, asideName)}`;
  disk.rename(old, kept);
  logQuarantined(kept, files.log);
}

/** Returns the entries of member/ that belong to the member being replaced. */
function outgoing(paths: MemberPaths, files: Files): string[] {
  const stays = (name: string): boolean =>
    STAYING.includes(name) || (holdsWal(paths, name) && doesWalStay(paths, files));
  return movableNames(paths, files).filter((name) => !stays(name));
}

/**
 * Returns true if the WAL directory must stay in place when the member's files are replaced. Such a separate directory
 * is emptied and refilled instead of moved.
 */
function doesWalStay(paths: MemberPaths, { mounts }: Files): boolean {
  return hasWalElsewhere(paths) || (mounts?.kindOf(`${paths.dataDirectory}/member/wal`) ?? null) !== null;
}

/** Durably copies a directory tree, except lock files, into an existing directory. */
function copyTree(from: string, to: string, files: Files, mounts: MountFiles): void {
  for (const name of files.disk.readDirectory(from).filter((each) => !files.isLockName(each))) {
    if (mounts.isDirectory(`${from}/${name}`)) {
      files.makeDurably(`${to}/${name}`);
      copyTree(`${from}/${name}`, `${to}/${name}`, files, mounts);
    } else files.copyFile(`${from}/${name}`, `${to}/${name}`);
  }
  files.disk.syncDirectory(to);
}
