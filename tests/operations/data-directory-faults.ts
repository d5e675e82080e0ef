/** Clones, moves, reverts and corrupts the data directory of a member. */
import { closeSync, cpSync, openSync, readdirSync, renameSync, rmSync, writeSync } from "node:fs";
import { basename, join } from "node:path";
import type { Machine } from "./simulated-machines.ts";

/** Copies the data directory of a stopped member. Returns a function that restores the copy. */
export function snapshotOf(machine: Machine, name = "snapshot"): () => void {
  const [directory, copy] = [machine.dataDirectory, join(machine.directory, name)];
  cpSync(directory, copy, { recursive: true, filter: (path) => !/\/lock[^/]*$/.test(path) });
  return () => {
    rmSync(directory, { recursive: true });
    renameSync(copy, directory);
  };
}

/** Copies the disk of a running machine at one moment, as a hypervisor does. */
export function clone(original: Machine, copy: Machine): void {
  process.kill(original.member.pid!, "SIGSTOP");
  try {
    cpSync(original.directory, copy.directory, { recursive: true });
  } finally {
    process.kill(original.member.pid!, "SIGCONT");
  }
}

/** Moves the data directory of a stopped member to another machine. */
export function move(from: Machine, to: Machine): void {
  renameSync(from.dataDirectory, join(to.directory, basename(from.dataDirectory)));
}

export function corruptWal({ dataDirectory }: Machine): void {
  const wal = join(dataDirectory, "member/wal");
  const segment = openSync(join(wal, readdirSync(wal).find((name) => name.endsWith(".wal"))!), "r+");
  writeSync(segment, "corrupt", 10);
  closeSync(segment);
}
