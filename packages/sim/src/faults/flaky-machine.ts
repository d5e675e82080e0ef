/**
 * In some worlds one machine has a bad disk and a loose plug. It meets one fault of its disk after the other and is mostly soon back,
 * while the others go on serving. That tries far more points of failure than the nemesis could, which has to leave a cluster alive.
 */
import type { Actor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Dice } from "../engine/prng.ts";
import { DISK_FAULTS } from "./disk-faults.ts";
import type { Strike } from "./fault.ts";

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
const BAD_FOR_MS = 20_000;

export class BadMachine implements Actor {
  readonly #cluster: Cluster;
  readonly #undos = new Set<() => void>();

  constructor(cluster: Cluster) {
    const { world } = cluster;
    const { theme } = world.scenario;
    this.#cluster = cluster;
    const choices = theme === "storage" ? [100, 200, 400] : theme === "everything" ? [0, 400] : [0];
    const everyMs = world.scenario.isExtreme ? 0 : world.chance.trait("bad machine fails every", choices);
    if (everyMs > 0) world.every("machine", everyMs, (dice) => world.time.nowMs < BAD_FOR_MS && this.#strike(dice));
  }

  heal(): void {
    for (const undo of this.#undos) undo();
  }

  #strike(dice: Dice): void {
    const cluster = this.#cluster;
    const { world } = cluster;
    const fault = dice.weighted(DISK_FAULTS, ({ name }) => WEIGHTS[name] ?? 0)!;
    const victim = cluster.live()[0];
    if (world.phase !== "faults" || victim?.state !== "up") return;
    if (fault.strike(this.#strikeAt(victim, dice)) !== false) world.count(fault.name);
  }

  #strikeAt(victim: SimNode, dice: Dice): Strike {
    const cluster = this.#cluster;
    const { time } = cluster.world;
    const lastsMs = dice.between(0, dice.pick([20, 20, 20, 300, 4 * cluster.world.scenario.electionMs]));
    const undoLater = (undo: () => void, afterMs: number = lastsMs): void => {
      const once = (): void => {
        if (this.#undos.delete(once)) undo();
      };
      this.#undos.add(once);
      time.after(afterMs, once);
    };
    const later = (afterMs: number, run: () => void): void => {
      time.after(afterMs, () => cluster.world.phase === "faults" && run());
    };
    return { cluster, victim, dice, lastsMs, undoLater, later, holdFire: () => {}, truce: () => () => {} };
  }
}
