/**
 * In some simulation runs, one machine has an unreliable disk and power supply. It gets one disk fault after another
 * and usually restarts quickly, while the other members keep serving. This tests far more failure points than the
 * cluster-wide fault injector (nemesis.ts) can, because that injector must leave the cluster able to make progress.
 */
import { type Actor, ClusterActor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { DISK_FAULTS } from "./disk-faults.ts";
import type { FaultContext } from "./fault.ts";

/**
 * The relative frequency of each fault on the flaky machine. Faults that block the WAL of a running member are left
 * out, because majority-liveness.ts would report a blocked WAL as a failure of the majority.
 */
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

/** The machine is flaky only for this long, because each restart reads the whole database, which keeps growing. */
const FLAKY_FOR_MS = 20_000;

export class FlakyMachine extends ClusterActor<Cluster> implements Actor {
  readonly #undos = new Set<() => void>();

  constructor(cluster: Cluster) {
    super(cluster);
    const { sim } = cluster;
    const { profile } = sim.config;
    const choices = profile === "storage" ? [100, 200, 400] : profile === "everything" ? [0, 400] : [0];
    const everyMs = sim.config.isExtreme ? 0 : sim.prngs.parameter("bad machine fails every", choices);
    if (everyMs > 0) sim.every("machine", everyMs, (rng) => sim.time.nowMs < FLAKY_FOR_MS && this.#inject(rng));
  }

  heal(): void {
    for (const undo of this.#undos) undo();
  }

  #inject(rng: Prng): void {
    const cluster = this.cluster;
    const { sim } = cluster;
    const fault = rng.weighted(DISK_FAULTS, ({ name }) => WEIGHTS[name] ?? 0)!;
    const victim = cluster.live()[0];
    if (sim.phase !== "faults" || victim?.state !== "up") return;
    if (fault.inject(this.#contextFor(victim, rng)) !== false) sim.count(fault.name);
  }

  #contextFor(victim: SimNode, rng: Prng): FaultContext {
    const cluster = this.cluster;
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
