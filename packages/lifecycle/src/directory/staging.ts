/**
 * Prepares a member's new files as a "staged directory": a complete new member/, next to the current one. layout.ts
 * describes the data directory.
 *
 * 1. {@link stage} gives the prepared directory the name that the next start looks for. Until the next step,
 *    {@link withdraw} cancels that.
 * 2. {@link adopt} claims the staged directory by renaming it, and swaps it in (swap.ts).
 *
 * A crash at any point is harmless: the next start performs the remaining steps.
 */
import { createWal, hasForcedMarker, type Platform, type WalIdentity, writeForcedMarker } from "@quorate/member";
import { assert, type Disk, silentLog } from "@quorate/platform";
import { asideName, type Files, succeeds } from "./file-operations.ts";
import type { MemberPaths } from "./layout.ts";
import { beginSwap, finishSwap, isSwapUnfinished } from "./swap.ts";

/**
 * Where a staged directory (a prepared directory that replaces member/ at the next start) comes from.
 * - "rescued": `cluster rescue` (recovery from quorum loss) built it.
 * - "restored": `cluster restore` built it.
 * - "following": disaster recovery on another machine has created a new cluster, which expects this member to join. The
 *   directory has an empty WAL, with the cluster ID and member ID to join with. On disk, every claimed directory
 *   has this name, whatever its origin.
 */
export type StagedKind = "rescued" | "restored" | "following";
const STAGED_KINDS: readonly StagedKind[] = ["rescued", "restored", "following"];
const REPLACED_AS: Readonly<Record<StagedKind, string>> = {
  rescued: "before-rescue",
  restored: "before-restore",
  following: "superseded",
};
const UNFINISHED = "member.unfinished";

function stagedPath(dataDirectory: string, kind: StagedKind): string {
  return `${dataDirectory}/member.${kind}`;
}

/**
 * Returns the kind of the staged directory (a prepared replacement for member/) that is waiting in the data directory;
 * null if there is none.
 */
export function stagedIn(dataDirectory: string, disk: Disk): StagedKind | null {
  const found = STAGED_KINDS.find((kind) => disk.exists(stagedPath(dataDirectory, kind))) ?? null;
  // The order of the two checks matters, because another process may be replacing member/ right now (swap.ts).
  // That process first creates member/swap/, and then removes the staged directory. So look for the staged directory
  // first and for member/swap/ second. In the opposite order, both checks could miss.
  return isSwapUnfinished(dataDirectory, disk) ? "following" : found;
}

/**
 * Cancels a pending replacement of member/, by atomically removing the prepared (staged) directory. Returns false if
 * that directory does not exist, perhaps because it has already replaced member/.
 */
export function withdraw(dataDirectory: string, kind: StagedKind, files: Pick<Files, "disk" | "removeAll">): boolean {
  const withdrawn = `${dataDirectory}/member.withdrawn`;
  const discard = (): void => {
    if (!files.disk.exists(withdrawn)) return;
    // Fsync the rename, which may be that of a killed process, before deleting the files. Otherwise a power failure could
    // bring the directory back with files missing, and the next start would replace member/ with it.
    files.disk.syncDirectory(dataDirectory);
    files.removeAll(withdrawn);
  };
  discard();
  if (!succeeds(() => files.disk.rename(stagedPath(dataDirectory, kind), withdrawn), "ENOENT")) return false;
  discard();
  return true;
}

/**
 * Creates the directory of a member that will receive its data from the leader, and returns its path for {@link stage}.
 */
export function buildFollower(
  dataDirectory: string,
  { clusterId, memberId }: Omit<WalIdentity, "kind">,
  files: Files,
  platform: Platform,
): string {
  const directory = `${dataDirectory}/${UNFINISHED}`;
  discardFollower(dataDirectory, files);
  files.makeDurably(`${directory}/wal`);
  const identity = { kind: "join", clusterId, memberId, members: [], token: "" } as const;
  createWal(identity, `${directory}/wal`, { ...platform, log: silentLog });
  return directory;
}

/**
 * Removes the directory that {@link buildFollower} created, unless {@link stage} has since scheduled it to replace
 * member/.
 */
export function discardFollower(dataDirectory: string, files: Pick<Files, "removeAll">): void {
  files.removeAll(`${dataDirectory}/${UNFINISHED}`);
}

/**
 * Schedules (stages) `directory` to replace member/ at the next start, and discards any directory that was scheduled
 * earlier. `directory` must be durable, and on the same file system as the data directory.
 */
export function stage(directory: string, dataDirectory: string, kind: StagedKind, files: Files): void {
  for (const each of STAGED_KINDS) withdraw(dataDirectory, each, files);
  files.disk.rename(directory, stagedPath(dataDirectory, kind));
  files.disk.syncDirectory(dataDirectory);
}

/**
 * Finishes an interrupted swap, and then replaces the member's files with the staged directory, unless that has been
 * removed. The caller has created member/ if it was missing, and holds the member's lock.
 */
export function adopt(paths: MemberPaths, kind: StagedKind, files: Files): void {
  const { dataDirectory } = paths;
  const { disk } = files;
  const staged = stagedPath(dataDirectory, kind);
  if (isSwapUnfinished(dataDirectory, disk)) finishSwap(paths, files);
  if (!disk.exists(staged)) return;
  // Rename the replacement directory first, so that no other process can cancel the replacement after the member's
  // current files have been moved away.
  const claimed = stagedPath(dataDirectory, "following");
  if (staged !== claimed) disk.rename(staged, claimed);
  disk.syncDirectory(dataDirectory);
  // A file in member/ records that --force-new-cluster has already been applied. Carry that record over to the new
  // files. Otherwise the flag, if left in a systemd unit file, would take effect a second time.
  if (hasForcedMarker(`${dataDirectory}/member`, disk)) writeForcedMarker(claimed, files);
  disk.syncDirectory(claimed);
  beginSwap(paths, claimed, asideName(REPLACED_AS[kind], files), files);
  withdraw(dataDirectory, "following", files);
  const isPending = stagedIn(dataDirectory, disk) !== null;
  assert(isPending || !isSwapUnfinished(dataDirectory, disk), "an unfinished swap counts as a staged directory");
  finishSwap(paths, files);
}

/**
 * Moves the member's files to aside/, leaving the data directory without a member. The caller holds the lock, as for
 * {@link adopt}.
 */
export function quarantine(paths: MemberPaths, why: string, files: Files): void {
  beginSwap(paths, null, asideName(why, files), files);
  finishSwap(paths, files);
}
