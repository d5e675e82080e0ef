/** Measures a member's disk usage: the blocks allocated to its whole data directory, including the WAL. */

import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { sleep } from "./closed-loop.ts";
import type { MeasuredServer } from "./servers.ts";
import { scaled } from "./settings.ts";

/** The wait for an idle member, which releases its write-only resources after ten seconds without writes. */
const IDLE_MS = 12_000;
/** The interval at which etcd purges old WAL files, counted from its start. */
const ETCD_PURGE_MS = 30_000;
/** etcd's purge timer starts slightly after its process. */
const ETCD_PURGE_DELAY_MS = 1500;
const STEADY_MS = 2000;
const STEADY_LIMIT_MS = 60_000;

/** Returns the disk usage in bytes, after waiting for the cleanup that the server does once writes have stopped. */
export async function idleDiskBytes(server: MeasuredServer): Promise<number> {
  const untilPurgeMs = ETCD_PURGE_MS - (server.uptimeMs % ETCD_PURGE_MS) + ETCD_PURGE_DELAY_MS;
  await sleep(scaled(server.kind === "etcd" ? untilPurgeMs : IDLE_MS - STEADY_MS));
  return steadyDiskBytes(server);
}

/** Returns the disk usage in bytes, once it has been unchanged for two seconds, or after a minute. */
export async function steadyDiskBytes({ place }: MeasuredServer): Promise<number> {
  const endMs = performance.now() + STEADY_LIMIT_MS;
  let bytes = allocatedBytes(place.dataDirectory);
  for (;;) {
    const before = bytes;
    await sleep(scaled(STEADY_MS));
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
