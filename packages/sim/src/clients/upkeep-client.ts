/** A client that compacts the history that all watchers have seen, and sometimes defragments a member. */
import { CompactionRequest, DefragmentRequest } from "@quorate/api/messages";
import type { Cluster } from "../cluster/cluster.ts";
import type { Dice } from "../world/chance.ts";
import type { CallResult } from "./calls.ts";

export interface UpkeepClientOptions {
  /** The mean time between two calls. */
  readonly everyMs: number;
  /** The highest revision that exists and before which no watcher needs any. */
  compactable(): number;
}

const PATIENCE_MS = 2000;

export class UpkeepClient {
  readonly #cluster: Cluster;
  readonly #options: UpkeepClientOptions;
  #compacted = 1;

  constructor(cluster: Cluster, options: UpkeepClientOptions) {
    this.#cluster = cluster;
    this.#options = options;
    cluster.world.every("upkeep", options.everyMs, (dice) => this.#call(dice));
  }

  #call(random: Dice): void {
    const { trace } = this.#cluster.world;
    const at = random.pickIfAny(this.#cluster.served());
    if (at === null) return;
    const count = (name: string) => (result: CallResult) => {
      if (result.bytes !== null) this.#cluster.world.count(name);
    };
    const revision = this.#options.compactable() - random.below(3);
    if (random.below(8) === 0) {
      trace.line("upkeep", () => `defragments ${at.name}`);
      const path = "/etcdserverpb.Maintenance/Defragment";
      this.#cluster.calls.call(at, path, DefragmentRequest, {}, PATIENCE_MS, count("defragmentations"));
    } else if (revision > this.#compacted) {
      this.#compacted = revision;
      trace.line("upkeep", () => `compacts revision ${revision} through ${at.name}`);
      const path = "/etcdserverpb.KV/Compact";
      this.#cluster.calls.call(at, path, CompactionRequest, { revision }, PATIENCE_MS, count("compactions"));
    }
  }
}
