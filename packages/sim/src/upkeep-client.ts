/** A client that compacts the history that all watchers have seen, and sometimes defragments a member. */
import { CompactionRequest, DefragmentRequest } from "@quorate/api/messages";
import type { CallResult, Calls, ClientWorld } from "./clients.ts";

export interface UpkeepClientOptions {
  /** The mean time between two calls. */
  readonly everyMs: number;
  /** The highest revision that exists and before which no watcher needs any. */
  compactable(): number;
}

const PATIENCE_MS = 2000;

export class UpkeepClient {
  readonly counts = { compactions: 0, defragmentations: 0 };
  readonly #world: ClientWorld;
  readonly #calls: Calls;
  readonly #options: UpkeepClientOptions;
  #compacted = 1;
  #isStopped = false;

  constructor(world: ClientWorld, calls: Calls, options: UpkeepClientOptions) {
    this.#world = world;
    this.#calls = calls;
    this.#options = options;
    this.#later();
  }

  stop(): void {
    this.#isStopped = true;
  }

  #later(): void {
    const { time, random } = this.#world;
    time.after((this.#options.everyMs * random.below(2000)) / 1000, () => {
      if (this.#isStopped) return;
      this.#call();
      this.#later();
    });
  }

  #call(): void {
    const { random, trace } = this.#world;
    const served = this.#world.served();
    if (served.length === 0) return;
    const at = served[random.below(served.length)]!;
    const count = (name: keyof UpkeepClient["counts"]) => (result: CallResult) => {
      if (result.bytes !== null) this.counts[name]++;
    };
    const revision = this.#options.compactable() - random.below(3);
    if (random.below(8) === 0) {
      trace.line("upkeep", () => `defragments ${at.name}`);
      const path = "/etcdserverpb.Maintenance/Defragment";
      this.#calls.call(at, path, DefragmentRequest, {}, PATIENCE_MS, count("defragmentations"));
    } else if (revision > this.#compacted) {
      this.#compacted = revision;
      trace.line("upkeep", () => `compacts revision ${revision} through ${at.name}`);
      const path = "/etcdserverpb.KV/Compact";
      this.#calls.call(at, path, CompactionRequest, { revision }, PATIENCE_MS, count("compactions"));
    }
  }
}
