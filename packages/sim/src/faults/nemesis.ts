/**
 * The source of faults. Each world has a few kinds often, a few seldom, and the rest not at all. Faults last for a while, so several
 * overlap. Some strike at once. Others lie in wait for a moment, such as an election or the arrival of a snapshot, and strike the
 * member at which it happens: blind chance would seldom hit those few milliseconds. A pursuit strikes at the same kind of moment
 * several times in a row, so that, say, one leader after the other falls before it has replicated anything.
 */
import type { Actor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { ROT_UNDER_ENTRY } from "./disk-corruption.ts";
import { DISK_FAULTS } from "./disk-faults.ts";
import type { Fault } from "./fault.ts";
import { LEADER_FAULTS } from "./leader-faults.ts";
import { COUP } from "./leader-isolation.ts";
import { SIEGE } from "./majority-liveness.ts";
import { CHANGE_FAULTS } from "./membership-change-faults.ts";
import { openingOf } from "./membership-scenarios.ts";
import { NETWORK_FAULTS } from "./network-faults.ts";
import { OBSERVER_FAULTS } from "./observer-faults.ts";
import { BLOCKADE } from "./observer-liveness.ts";
import { PROCESS_FAULTS } from "./process-faults.ts";
import { EXTREME_FAULTS } from "./write-burst-faults.ts";
import { WRONG_DISK_FAULTS } from "./wrong-data-faults.ts";

export const FAULTS: readonly Fault[] = [
  ...PROCESS_FAULTS,
  ...NETWORK_FAULTS,
  ...LEADER_FAULTS,
  ...DISK_FAULTS,
  ...WRONG_DISK_FAULTS,
  ...CHANGE_FAULTS,
  COUP,
  SIEGE,
];

/** Faults that wait for a moment. */
interface Ambush {
  readonly rng: Prng;
  untilMs: number;
  /** How many times it still strikes. */
  left: number;
  /** The kind of moment at which it has struck, and when it may again (ms); null before the first time. */
  pursued: { readonly name: string; readonly fromMs: number } | null;
}

/** An ambush is given up after so many election timeouts without a strike. */
const AMBUSH_TIMEOUTS = 6;

export class Nemesis implements Actor {
  readonly #cluster: Cluster;
  readonly #weights: ReadonlyMap<Fault, number>;
  readonly #undos = new Set<() => void>();
  #ambushes: Ambush[] = [];
  /** Whether messages get lost and late, and disks stall, between the faults too. That is one step, which a recipe may leave out. */
  readonly #isNoisy: boolean;
  #isInTruce = false;
  #holdsFireUntilMs = 0;
  /** Counts the times that all faults were undone. */
  #healings = 0;
  /** When each kind of moment last came (ms). */
  readonly #momentsMs = new Map<string, number>();

  constructor(cluster: Cluster) {
    const { sim } = cluster;
    const { prngs, config } = sim;
    this.#cluster = cluster;
    const weightOf = ({ name, profiles, isStaple }: Fault): number => {
      if (isStaple && profiles.includes(config.profile)) return prngs.parameter(`fault ${name}`, [4, 16, 16, 64]);
      if (config.profile === "everything") return prngs.parameter(`fault ${name}`, [0, 1, 1, 4]);
      return prngs.parameter(`fault ${name}`, profiles.includes(config.profile) ? [0, 4, 4, 16] : [0, 0, 0, 1]);
    };
    this.#weights = new Map(FAULTS.map((fault) => [fault, weightOf(fault)]));
    this.#isNoisy = sim.step("noise") !== null;
    if (!this.#isNoisy) this.heal();
    cluster.listen(this);
    const everyMs =
      config.electionMs * prngs.parameter("faults every", config.profile === "storage" ? [1, 4, 8] : [0.5, 1, 2, 4]);
    // The faults of write-burst-faults.ts need a cluster that works, so the others come seldom beside them.
    sim.every("faults", config.isExtreme ? 8 * config.electionMs : everyMs, (rng) => this.#step(rng));
    if (sim.hasObservers) {
      const timeouts = prngs.parameter("observers fail every", [0.5, 1, 2, 4]);
      sim.every("observerFaults", timeouts * config.electionMs, (rng) =>
        this.#attack(rng.pickIfAny(cluster.observers.filter(isRunning)), rng, "any time"),
      );
      const blockadeTimeouts = prngs.parameter("blockades every", [0, 3, 10]);
      if (blockadeTimeouts > 0) {
        sim.every("blockades", blockadeTimeouts * config.electionMs, (rng) =>
          this.#strike(BLOCKADE, rng.pickIfAny(cluster.observers.filter(isRunning)), rng, "any time"),
        );
      }
    }
    const opening = openingOf(sim);
    const rng = opening && sim.step("opening");
    if (opening && rng) sim.time.after(0, () => this.#strike(opening, cluster.nodes[0]!, rng, "the start"));
    if (!config.isExtreme) return;
    sim.every("extremes", config.electionMs, (rng) => {
      this.strikeNow(rng.pick(EXTREME_FAULTS), rng);
    });
    sim.every("rot", 3 * config.electionMs, (rng) => this.strikeNow(ROT_UNDER_ENTRY, rng));
  }

  delaysHealing(): boolean {
    return this.#isInTruce;
  }

  heal(): void {
    this.#ambushes = [];
    this.#healings++;
    for (const undo of this.#undos) undo();
    this.#cluster.network.heal();
    for (const node of this.#cluster.machines) node.pace.stallOneIn = 0;
  }

  /** Strikes with another actor's fault, unless there is a truce, fire is held or no member runs. */
  strikeNow(fault: Fault, rng: Prng): void {
    this.#strike(fault, this.#anyVictim(rng), rng, "any time");
  }

  moment(node: SimNode, name: string): void {
    const { time, config } = this.#cluster.sim;
    const sinceMs = time.nowMs - (this.#momentsMs.get(name) ?? Number.NEGATIVE_INFINITY);
    this.#momentsMs.set(name, time.nowMs);
    if (this.#ambushes.length === 0) return;
    const { electionMs, heartbeatMs, network, machine } = config;
    this.#ambushes = this.#ambushes.filter(({ untilMs, left }) => left > 0 && untilMs > time.nowMs);
    const ambush = this.#ambushes.find(({ rng, pursued }) => {
      if (pursued !== null) return pursued.name === name && pursued.fromMs < time.nowMs;
      // Frequent moments would take all ambushes from the rare ones.
      return rng.between(0, 12 * electionMs) < Math.min(sinceMs, 8 * electionMs);
    });
    if (ambush === undefined) return;
    ambush.left--;
    ambush.untilMs = time.nowMs + AMBUSH_TIMEOUTS * electionMs;
    ambush.pursued = { name, fromMs: time.nowMs + heartbeatMs };
    const { rng } = ambush;
    const delayMs = rng.pick([0, 0, rng.between(0, 3 * (network.delayMs + machine.diskMs))]);
    time.after(delayMs, () => this.#attack(rng.oneIn(5) ? this.#anyVictim(rng) : node, rng, name));
  }

  #step(rng: Prng): void {
    const { time, config, phase } = this.#cluster.sim;
    if (phase !== "faults") return;
    const left = rng.pick([0, 0, 0, 0, 1, 1, 1, 4]);
    if (left === 0) {
      // Striking a cluster that is down already only keeps it down.
      if (this.#cluster.leader() !== null || rng.oneIn(4)) this.#attack(this.#anyVictim(rng), rng, "any time");
    } else {
      this.#ambushes.push({ rng, left, pursued: null, untilMs: time.nowMs + AMBUSH_TIMEOUTS * config.electionMs });
    }
  }

  /** Strikes the victim with one fault, and sometimes with a second: a leader that is cut off and paused meets cases of its own. */
  #attack(victim: SimNode | null, rng: Prng, moment: string): void {
    for (let left = rng.oneIn(3) ? 2 : 1; left > 0; left--) {
      const fault = victim?.isObserver
        ? rng.weighted(OBSERVER_FAULTS, ({ name }) =>
            this.#cluster.sim.prngs.parameter(`observers' ${name}`, [0, 1, 1, 4]),
          )
        : rng.weighted(FAULTS, (each) => this.#weights.get(each)!);
      if (fault !== null) this.#strike(fault, victim, rng, moment);
    }
  }

  #anyVictim(rng: Prng): SimNode | null {
    const any = rng.pickIfAny(this.#cluster.nodes.filter(isRunning));
    return rng.oneIn(3) ? (this.#cluster.leader() ?? any) : any;
  }

  #strike(fault: Fault, victim: SimNode | null, rng: Prng, moment: string): void {
    const cluster = this.#cluster;
    const { sim } = cluster;
    if (victim === null || !isRunning(victim) || sim.phase !== "faults" || this.#isInTruce) return;
    if (sim.time.nowMs < this.#holdsFireUntilMs) return;
    const lastsMs = sim.config.electionMs * rng.between(0, rng.pick([0.3, 0.3, 2, 2, 3, 3, 3, 5, 5, 20]));
    const undoLater = (undo: () => void, afterMs: number = lastsMs): void => {
      const once = (): void => {
        if (this.#undos.delete(once)) undo();
      };
      this.#undos.add(once);
      sim.time.after(afterMs, once);
    };
    const later = (afterMs: number, run: () => void): void => {
      const healings = this.#healings;
      sim.time.after(afterMs, () => {
        if (sim.phase === "faults" && healings === this.#healings) run();
      });
    };
    const holdFire = (forMs: number): void => {
      this.#holdsFireUntilMs = sim.time.nowMs + forMs;
    };
    const underWay = cluster.calls.methodsAt(victim);
    if (
      fault.inject({ cluster, victim, rng, lastsMs, undoLater, later, holdFire, truce: () => this.#truce() }) === false
    )
      return;
    const name = victim.isObserver ? `${fault.name} of an observer` : fault.name;
    sim.count(name);
    sim.coverage.reach(`${name} at ${moment}`);
    for (const method of underWay) sim.coverage.reach(`${name} during ${method}`);
  }

  #truce(): () => void {
    const { network, sim } = this.#cluster;
    this.#isInTruce = true;
    this.heal();
    return () => {
      this.#isInTruce = false;
      if (sim.phase !== "faults" || !this.#isNoisy) return;
      Object.assign(network.pace, sim.config.network);
      for (const node of this.#cluster.machines) node.pace.stallOneIn = sim.config.machine.stallOneIn;
    };
  }
}

function isRunning(node: SimNode): boolean {
  return node.state === "up" || node.state === "opening";
}
