/**
 * In some worlds one machine has a bad disk and a loose plug. It meets one fault of its disk after the other and is mostly soon back,
 * while the others go on serving. That tries far more points of failure than the nemesis could, which has to leave a cluster alive.
 */
import type { Actor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { DISK_FAULTS } from "./disk-faults.ts";
import type { FaultContext } from "./fault.ts";

/** No fault here holds up the log of a running member, which a siege would take for a failure of the majority. */
const WEIGHTS: Readonly<Record<string, number>> = {
  cutShort: 6,
  killThenCrash: 3,
  failedSync: 5,
  misreadLog: 2,
  rottenDatabase: 4,
  hungDatabase: 2,
  noRoomForCopy: 1,
  rottenCheckpoint: 1,
  newerFormat: 0.3,
  foreignFile: 0.3,
};

/** Each start reads the whole database, which grows, so a long world has a bad machine only at first. */
const FLAKY_FOR_MS = 20_000;

export class FlakyMachine implements Actor {
  readonly #cluster: Cluster;
  readonly #undos = new Set<() => void>();

  constructor(cluster: Cluster) {
    const { sim } = cluster;
    const { profile } = sim.config;
    this.#cluster = cluster;
    const choices = profile === "storage" ? [100, 200, 400] : profile === "everything" ? [0, 400] : [0];
    const everyMs = sim.config.isExtreme ? 0 : sim.prngs.parameter("bad machine fails every", choices);
    if (everyMs > 0) sim.every("machine", everyMs, (rng) => sim.time.nowMs < FLAKY_FOR_MS && this.#inject(rng));
  }

  heal(): void {
    for (const undo of this.#undos) undo();
  }

  #inject(rng: Prng): void {
    const cluster = this.#cluster;
    const { sim } = cluster;
    const fault = rng.weighted(DISK_FAULTS, ({ name }) => WEIGHTS[name] ?? 0)!;
    const victim = cluster.live()[0];
    if (sim.phase !== "faults" || victim?.state !== "up") return;
    if (fault.inject(this.#contextFor(victim, rng)) !== false) sim.count(fault.name);
  }

  #contextFor(victim: SimNode, rng: Prng): FaultContext {
    const cluster = this.#cluster;
    const { time } = cluster.sim;
    const lastsMs = rng.between(0, rng.pick([20, 20, 20, 300, 4 * cluster.sim.config.electionMs]));
    const undoLater = (undo: () => void, afterMs: number = lastsMs): void => {
      const once = (): void => {
        if (this.#undos.delete(once)) undo();
      };
      this.#undos.add(once);
      time.after(afterMs, once);
    };
    const later = (afterMs: number, run: () => void): void => {
      time.after(afterMs, () => cluster.sim.phase === "faults" && run());
    };
    return { cluster, victim, rng, lastsMs, undoLater, later, blockNewFaults: () => {}, suspendFaults: () => () => {} };
  }
}
