/**
 * One member's files take the place of another's in a data directory. Nothing is deleted for that:
 *
 *   <data-dir>/member/                    the member that starts
 *                    superseded           another cluster has taken the place of its own; says so, and keeps it from starting
 *                    removed              it has heard that it was removed
 *                    forgetful            it has been shown to lack entries that it had confirmed, and counts as damaged
 *                    damaged              its database is, and says where; it goes on until another member gives one (mending.ts)
 *              member.rescued/            a successor, whole and durable, which the next start puts in its place,
 *              member.restored/             and for which a running member starts again
 *              member.following/
 *              aside/<time>-<why>/member/ one that was there before, with its log; a data directory that `cluster restore` takes
 *
 * A crash between any two steps is harmless: the next start takes the rest of them.
 */
import { closeSync, copyFileSync, existsSync, fsyncSync, openSync, readdirSync, renameSync, rmSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { createLog, ForcedMark, type LogIdentity, type World } from "@quorate/member";
import { type Log, silentLog } from "@quorate/world";
import { makeDurably } from "../opening/data-directory.ts";
import { DirectoryLock, isLockName } from "../world/directory-lock.ts";
import { writePrivateFile } from "../world/private-file.ts";

export interface Place {
  readonly dataDirectory: string;
  readonly walDirectory: string;
}

type FileWorld = Pick<World, "clock" | "disk" | "log">;

/** "following": an empty log with the identity by which a member is expected in a new cluster. */
export type SuccessorKind = "rescued" | "restored" | "following";
export const SUCCESSOR_KINDS: readonly SuccessorKind[] = ["rescued", "restored", "following"];

export function successorPath(dataDirectory: string, kind: SuccessorKind): string {
  return `${dataDirectory}/member.${kind}`;
}

type Mark = "superseded" | "removed" | "forgetful" | "damaged";

/** Durably. A failure is a warning, because the member is about to end anyway, or finds it out again. */
export function writeMark(dataDirectory: string, mark: Mark, text: string, log: Log): void {
  try {
    writePrivateFile(markPath(dataDirectory, mark), text);
  } catch (error) {
    log.warn(`cannot write down that this member is ${mark}`, { error });
  }
}

/** A failure is a warning: the next start believes the mark. */
export function removeMark(dataDirectory: string, mark: Mark, log: Log): void {
  try {
    rmSync(markPath(dataDirectory, mark), { force: true });
  } catch (error) {
    log.warn(`cannot remove the note that this member is ${mark}`, { error });
  }
}

export function markPath(dataDirectory: string, mark: Mark): string {
  return `${dataDirectory}/member/${mark}`;
}

/** The successor that waits in the directory; null if none does. */
export function successorIn(dataDirectory: string): SuccessorKind | null {
  return SUCCESSOR_KINDS.find((kind) => existsSync(successorPath(dataDirectory, kind))) ?? null;
}

/** Takes a successor back, in one step. False if it is not there, perhaps because it is the member by now. */
export function withdraw(dataDirectory: string, kind: SuccessorKind): boolean {
  const withdrawn = `${dataDirectory}/member.withdrawn`;
  rmSync(withdrawn, { recursive: true, force: true });
  try {
    renameSync(successorPath(dataDirectory, kind), withdrawn);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return false;
    throw error;
  }
  rmSync(withdrawn, { recursive: true });
  return true;
}

/** Makes `directory`, which has to be durable and on the same file system, the one successor. Throws the system's error. */
export function offer(directory: string, dataDirectory: string, kind: SuccessorKind, { disk }: FileWorld): void {
  for (const each of SUCCESSOR_KINDS) withdraw(dataDirectory, each);
  renameSync(directory, successorPath(dataDirectory, kind));
  disk.syncDirectory(dataDirectory);
}

/** Makes the directory of a member that will get its data from the leader, and returns its path, for {@link offer}. */
export function buildFollower(dataDirectory: string, ids: Omit<LogIdentity, "kind">, world: World): string {
  const directory = `${dataDirectory}/member.unfinished`;
  rmSync(directory, { recursive: true, force: true });
  makeDurably(`${directory}/wal`, world);
  createLog({ kind: "join", ...ids, members: [], token: "" }, `${directory}/wal`, { ...world, log: silentLog });
  return directory;
}

/** Puts the successor in the member's place, if there is one. Rejects with DirectoryLockError or the system's error. */
export async function takeOver(place: Place, world: FileWorld): Promise<void> {
  const { dataDirectory, walDirectory } = place;
  const kind = successorIn(dataDirectory);
  if (kind === null) return;
  const successor = successorPath(dataDirectory, kind);
  // The successor is claimed first, so that it is not withdrawn when the member is gone already.
  const claimed = successorPath(dataDirectory, "following");
  await whileLocked(place, world, () => {
    if (!existsSync(successor)) return;
    if (successor !== claimed) renameSync(successor, claimed);
    // A --force-new-cluster that was forgotten in a unit file stays disarmed.
    if (new ForcedMark(`${dataDirectory}/member`, world).exists()) new ForcedMark(claimed, world).write();
    moveAside(
      place,
      kind === "rescued" ? "before-rescue" : kind === "restored" ? "before-restore" : "superseded",
      world,
    );
    if (hasLogElsewhere(place) && existsSync(`${claimed}/wal`)) {
      makeDurably(walDirectory, world);
      copyLog(`${claimed}/wal`, walDirectory, world);
      renameSync(`${claimed}/wal`, `${claimed}/wal.copied`);
      rmSync(`${claimed}/wal.copied`, { recursive: true });
    }
    renameSync(claimed, `${dataDirectory}/member`);
    world.disk.syncDirectory(dataDirectory);
  });
}

/** Leaves the directory without a member. `why`: for the name of its files' new place. Rejects as {@link takeOver} does. */
export function setAside(place: Place, why: string, world: FileWorld): Promise<void> {
  return whileLocked(place, world, () => moveAside(place, why, world));
}

async function whileLocked({ dataDirectory }: Place, world: FileWorld, work: () => void): Promise<void> {
  makeDurably(`${dataDirectory}/member`, world);
  const lock = await DirectoryLock.acquire(`${dataDirectory}/member`);
  try {
    work();
  } finally {
    lock.release();
  }
}

function moveAside(place: Place, why: string, world: FileWorld): void {
  const { dataDirectory, walDirectory } = place;
  const member = `${dataDirectory}/member`;
  if (readdirSync(member).every(isLockName)) return rmSync(member, { recursive: true });
  if (hasLogElsewhere(place) && existsSync(walDirectory)) {
    makeDurably(`${member}/wal`, world);
    // The oldest first: what a crash leaves of the log still has its end.
    for (const name of copyLog(walDirectory, `${member}/wal`, world)) rmSync(join(walDirectory, name));
    world.disk.syncDirectory(walDirectory);
  }
  const time = new Date(world.clock.wallMs()).toISOString().replaceAll(/[:-]/g, "");
  const aside = `${dataDirectory}/aside/${time}-${why}`;
  makeDurably(aside, world);
  renameSync(member, `${aside}/member`);
  for (const directory of [aside, dirname(member)]) world.disk.syncDirectory(directory);
  world.log.warn("the files of the member that was here are kept aside; delete them when they are not needed", {
    directory: aside,
  });
}

function hasLogElsewhere({ dataDirectory, walDirectory }: Place): boolean {
  return resolve(walDirectory) !== resolve(dataDirectory, "member/wal");
}

/** Copies durably, since the two may be different disks, and returns the files' names in order. */
function copyLog(from: string, to: string, { disk }: FileWorld): string[] {
  const names = readdirSync(from)
    .filter((name) => name.endsWith(".wal"))
    .sort();
  for (const name of names) {
    copyFileSync(join(from, name), join(to, name));
    const file = openSync(join(to, name), "r+");
    try {
      fsyncSync(file);
    } finally {
      closeSync(file);
    }
  }
  disk.syncDirectory(to);
  return names;
}
