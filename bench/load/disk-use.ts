/** How much of the disk a member takes: the blocks allocated to its whole data directory, log included. */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { sleep } from "./closed-loop.ts";
import type { MeasuredServer } from "./servers.ts";

/** A member that has written nothing for ten seconds gives up what only writing needs. */
const IDLE_MS = 12_000;
/** etcd removes old files of its log so often, counted from its start. */
const ETCD_PURGE_MS = 30_000;
/** etcd begins to count a little after its process has started. */
const ETCD_PURGE_DELAY_MS = 1500;
const STEADY_MS = 2000;
const STEADY_LIMIT_MS = 60_000;

/** Bytes, after the server has had the time to remove what it removes by itself when writes have ended. */
export async function idleDiskBytes(server: MeasuredServer): Promise<number> {
  const untilPurgeMs = ETCD_PURGE_MS - (server.uptimeMs % ETCD_PURGE_MS) + ETCD_PURGE_DELAY_MS;
  await sleep(server.kind === "etcd" ? untilPurgeMs : IDLE_MS - STEADY_MS);
  return steadyDiskBytes(server);
}

/** Bytes, as soon as they are the same after two seconds, or after a minute. */
export async function steadyDiskBytes({ place }: MeasuredServer): Promise<number> {
  const endMs = performance.now() + STEADY_LIMIT_MS;
  let bytes = allocatedBytes(place.dataDirectory);
  for (;;) {
    const before = bytes;
    await sleep(STEADY_MS);
    bytes = allocatedBytes(place.dataDirectory);
    if (bytes === before || performance.now() > endMs) return bytes;
  }
}

/** Bytes of the data directory without the WAL. */
export function databaseBytes({ place }: MeasuredServer): number {
  return allocatedBytes(place.dataDirectory) - allocatedBytes(join(place.dataDirectory, "member/wal"));
}

function allocatedBytes(directory: string): number {
  const blocksOf = (path: string): number => statSync(join(directory, path), { throwIfNoEntry: false })?.blocks ?? 0;
  return (
    512 * readdirSync(directory, { recursive: true, encoding: "utf8" }).reduce((sum, path) => sum + blocksOf(path), 0)
  );
}
