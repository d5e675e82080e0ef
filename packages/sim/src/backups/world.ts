/** What the clusters of a backup run share: its features, the bucket, the true time, and what has happened so far. */
import type { Policy } from "@quorate/backups/catalog/retention";
import type { SimRun } from "../engine/simulation-run.ts";
import { BUCKET, Destination } from "./destination.ts";

/** A round takes one second of the run, in which a minute passes on the machines' clocks. */
export const ROUND_MS = 1000;
export const MINUTE_MS = 60_000;
const EPOCH_MS = 1_800_000_000_000;

export interface BackupFeatures {
  readonly memberCount: number;
  readonly isContinuous: boolean;
  readonly hasLocalDirectories: boolean;
  /** True if the first files are written by release 1.2.0, which records no timelines. */
  readonly hasOldRelease: boolean;
  readonly hasUnreadableSources: boolean;
  readonly policy: Policy;
}

export class World {
  readonly sim: SimRun;
  readonly features: BackupFeatures;
  readonly bucket: Destination = new Destination(BUCKET);
  #lastMs = 0;

  constructor(sim: SimRun) {
    const { prngs } = sim;
    const everyMs = prngs.parameter("backup interval", [3, 6, 20]) * MINUTE_MS;
    const allMs = prngs.parameter("kept backups", [1, 3, 1000]) * everyMs;
    const thinned = prngs.parameter("thinned backups", [[], [{ periodMs: 4 * everyMs, count: 3 }]]);

    this.sim = sim;
    this.features = {
      memberCount: prngs.parameter("backup members", [1, 3, 3]),
      isContinuous: prngs.parameter("increments", [true, true, true, false]),
      hasLocalDirectories: prngs.parameter("local directories", [true, false, false]),
      hasOldRelease: prngs.parameter("old release", [true, false, false, false]),
      hasUnreadableSources: prngs.parameter("unreadable sources", [true, false]),
      policy: { everyMs, keep: { allMs, thinned } },
    };
  }

  /** Returns the true Unix time. Each call takes a second, so that no two events have the same time. */
  tick(): number {
    const roundMs = EPOCH_MS + Math.floor(this.sim.time.nowMs / ROUND_MS) * MINUTE_MS;
    this.#lastMs = Math.max(this.#lastMs + 1000, roundMs);
    return this.#lastMs;
  }

  /** Returns 8 random hexadecimal digits. */
  newId(): string {
    return (0x10000000 + this.sim.prngs.get("ids").below(2 ** 30)).toString(16);
  }

  /** True if any of the events with these names has been counted. */
  hasSeen(...names: readonly string[]): boolean {
    return names.some((name) => name in this.sim.counts);
  }
}
