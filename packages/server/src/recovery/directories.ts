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
 * successors.ts has the steps. This file takes them on the machine's disk, under the member's lock.
 */
import { closeSync, copyFileSync, fsyncSync, openSync, rmSync } from "node:fs";
import { createLog, type LogIdentity, type World } from "@quorate/member";
import { type Log, silentLog } from "@quorate/world";
import { makeDurably } from "../opening/data-directory.ts";
import { DirectoryLock, isLockName } from "../world/directory-lock.ts";
import { NodeDisk } from "../world/disk.ts";
import { writePrivateFile } from "../world/private-file.ts";
import type { Place, SuccessorKind } from "./successors.ts";
import * as successors from "./successors.ts";

type FileWorld = Pick<World, "clock" | "disk" | "log">;

const UNFINISHED = "member.unfinished";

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
  return successors.successorIn(dataDirectory, new NodeDisk());
}

/** Takes a successor back, in one step. False if it is not there, perhaps because it is the member by now. */
export function withdraw(dataDirectory: string, kind: SuccessorKind): boolean {
  return successors.withdraw(dataDirectory, kind, { disk: new NodeDisk(), removeAll });
}

/** Makes `directory`, which has to be durable and on the same file system, the one successor. Throws the system's error. */
export function offer(directory: string, dataDirectory: string, kind: SuccessorKind, world: FileWorld): void {
  successors.offer(directory, dataDirectory, kind, filesOf(world));
}

/** Makes the directory of a member that will get its data from the leader, and returns its path, for {@link offer}. */
export function buildFollower(dataDirectory: string, ids: Omit<LogIdentity, "kind">, world: World): string {
  const directory = `${dataDirectory}/${UNFINISHED}`;
  discardFollower(dataDirectory);
  makeDurably(`${directory}/wal`, world);
  createLog({ kind: "join", ...ids, members: [], token: "" }, `${directory}/wal`, { ...world, log: silentLog });
  return directory;
}

/** Removes what {@link buildFollower} has made, unless it was offered. */
export function discardFollower(dataDirectory: string): void {
  removeAll(`${dataDirectory}/${UNFINISHED}`);
}

/** Puts the successor in the member's place, if there is one. Rejects with DirectoryLockError or the system's error. */
export async function takeOver(place: Place, world: FileWorld): Promise<void> {
  const kind = successorIn(place.dataDirectory);
  if (kind !== null) await whileLocked(place, world, () => successors.putInPlace(place, kind, filesOf(world)));
}

/** Leaves the directory without a member. `why`: for the name of its files' new place. Rejects as {@link takeOver} does. */
export function setAside(place: Place, why: string, world: FileWorld): Promise<void> {
  return whileLocked(place, world, () => successors.moveAside(place, why, filesOf(world)));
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

function filesOf(world: FileWorld): successors.Files {
  const { clock, disk, log } = world;
  return {
    clock,
    disk,
    log,
    isLockName,
    removeAll,
    copyFile,
    makeDurably: (directory) => makeDurably(directory, world),
  };
}

function removeAll(path: string): void {
  rmSync(path, { recursive: true, force: true });
}

function copyFile(from: string, to: string): void {
  copyFileSync(from, to);
  const file = openSync(to, "r+");
  try {
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}
