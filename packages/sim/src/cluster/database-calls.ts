/**
 * Stands between a machine and its disk. It lets a fault answer the calls, and counts by them what the storage does, so that a
 * test can tell that its worlds get as far as rewritten files and torn manifests.
 */
import { MEMBER_DIRECTORY, type SimulatedMachine } from "@quorate/member/testing";
import type { SimDisk, SimDiskCall } from "@quorate/wal/testing";
import type { World } from "../world/world.ts";

/** Whether the call changes a database, or makes a change durable. */
export function changesDatabase(call: SimDiskCall, path: string): boolean {
  return call !== "open" && call !== "read" && call !== "readDirectory" && path.startsWith(`${MEMBER_DIRECTORY}/db`);
}

export class DatabaseCalls {
  /** Sees each call before it happens, and may return an error for it to fail with. */
  fault: SimDisk["onCall"] = null;
  readonly #world: World;
  readonly #machine: SimulatedMachine;
  /** The size of the manifest that a start has just cut at its last whole edit; 0 if there is none. */
  #uncutBytes = 0;

  constructor(machine: SimulatedMachine, world: World) {
    this.#world = world;
    this.#machine = machine;
    machine.disk.onCall = (call, path) => {
      const error = this.fault?.(call, path) ?? null;
      if (error === null) this.#count(call, path);
      else this.#uncutBytes = 0;
      return error;
    };
  }

  #count(call: SimDiskCall, path: string): void {
    const { disk, databases } = this.#machine;
    if (call === "open" && path.endsWith(".rev") && !disk.exists(path)) {
      this.#world.count(databases.isTidying(path) ? "rewrites" : "revisionFiles");
    } else if (call === "rename" && path.endsWith("/manifest.new")) {
      if (databases.isTidying(path)) this.#world.count("manifestsReplaced");
    } else if (call === "truncate" && path.endsWith("/manifest")) {
      this.#uncutBytes = disk.contents(path).length;
    } else if (call === "sync" && this.#uncutBytes > 0) {
      if (disk.contents(path).length < this.#uncutBytes) this.#world.count("manifestsTorn");
      this.#uncutBytes = 0;
    }
  }
}
