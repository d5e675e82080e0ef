/**
 * The fault injector. In each run a few fault types are frequent, a few are rare, and the rest are disabled. Faults
 * last for a while, so several overlap.
 *
 * Some faults are injected immediately. Others wait for a trigger, such as an election or the arrival of a snapshot,
 * and hit the member at which the trigger fires: random timing would seldom hit those few milliseconds. A triggered
 * fault may repeat at the same trigger several times, so that, for example, successive leaders fail before they have
 * replicated anything.
 */
import type { Actor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { RunConfig } from "../engine/run-config.ts";
import { CORRUPTION_DURING_APPLY } from "./disk-corruption.ts";
import { DISK_FAULTS, FAILED_READ } from "./disk-faults.ts";
import type { Fault } from "./fault.ts";
import { GRAY_FAULTS } from "./gray-faults.ts";
import { LEADER_FAULTS } from "./leader-faults.ts";
import { LEADER_ISOLATION } from "./leader-isolation.ts";
import { MAJORITY_LIVENESS } from "./majority-liveness.ts";
import { CHANGE_FAULTS } from "./membership-change-faults.ts";
import { initialScenarioOf } from "./membership-scenarios.ts";
import { NETWORK_FAULTS } from "./network-faults.ts";
import { OBSERVER_FAULTS } from "./observer-faults.ts";
import { OBSERVER_LIVENESS } from "./observer-liveness.ts";
import { PROCESS_FAULTS } from "./process-faults.ts";
import { FAILOVER_CHECK } from "./witness-failover.ts";
import { WITNESS_FAULTS } from "./witness-faults.ts";
import { WRITE_BURST_FAULTS } from "./write-burst-faults.ts";
import { WRONG_DATA_FAULTS } from "./wrong-data-faults.ts";

export const FAULTS: readonly Fault[] = [
  ...PROCESS_FAULTS,
  ...NETWORK_FAULTS,
  ...LEADER_FAULTS,
  ...DISK_FAULTS,
  ...WRONG_DATA_FAULTS,
  ...CHANGE_FAULTS,
  LEADER_ISOLATION,
  MAJORITY_LIVENESS,
];

/** The faults of runs with a witness. None destroys data, because repair and rescue do not know of witnesses. */
const WITNESS_RUN_FAULTS: readonly Fault[] = [
  ...PROCESS_FAULTS,
  ...NETWORK_FAULTS,
  ...LEADER_FAULTS,
  ...FAULTS.filter(({ name }) => ["cutShort", "slowDisk", "hungDisk", "changeInDoubt", "moveInDoubt"].includes(name)),
  ...WITNESS_FAULTS,
  FAILOVER_CHECK,
];

/** Returns the faults that apply to the run's features. */
function faultsOf({ profile, hasServers, features }: RunConfig): readonly Fault[] {
  if (!hasServers) return profile === "witness" ? WITNESS_RUN_FAULTS : FAULTS;
  // A server answers a wrong disk or corruption by rejoining under a new ID, which the incidents cover.
  const keepingIds = FAULTS.filter((each) => !WRONG_DATA_FAULTS.includes(each) && !/Log$/.test(each.name));
  if (!features.has("witness")) return keepingIds;
  return [...keepingIds.filter((each) => each !== MAJORITY_LIVENESS && each !== LEADER_ISOLATION), ...WITNESS_FAULTS];
}

/** A fault that waits to be injected until a trigger fires (a notable event, such as an election). */
interface TriggeredFault {
  readonly rng: Prng;
  untilMs: number;
  /** How many more times this fault will be injected. */
  left: number;
  /**
   * The trigger (a notable event, such as an election) at which this fault was first injected, and the earliest time at
   * which the fault may be injected again. Null before the first injection.
   */
  repeatsAt: { readonly name: string; readonly fromMs: number } | null;
}

/** A fault that waits for a trigger is discarded if it has not been injected for this many election timeouts. */
const TRIGGER_TIMEOUTS = 6;

export class Nemesis implements Actor {
  readonly #cluster: Cluster;
  readonly #weights: ReadonlyMap<Fault, number>;
  readonly #undos = new Set<() => void>();
  #triggeredFaults: TriggeredFault[] = [];
  /**
   * True if random message loss, message delay and disk stalls also occur between faults. All of this background noise
   * counts as one numbered action, so a replay of the simulation can omit it as a whole.
   */
  readonly #isNoisy: boolean;
  #areFaultsSuspended = false;
  #blockedUntilMs = 0;
  /** The number of times that all faults were undone. */
  #healings = 0;
  /** The time at which each trigger last fired. */
  readonly #triggersMs = new Map<string, number>();

  constructor(cluster: Cluster) {
    const { sim } = cluster;
    const { prngs, config } = sim;
    this.#cluster = cluster;
    const weightOf = ({ name, profiles, isAlwaysEnabled }: Fault): number => {
      if (isAlwaysEnabled && profiles.includes(config.profile))
        return prngs.parameter(`fault ${name}`, [4, 16, 16, 64]);
      if (
        config.profile === "everything" ||
        config.hasServers ||
        (config.profile === "witness" && !profiles.includes("witness"))
      )
        return prngs.parameter(`fault ${name}`, [0, 1, 1, 4]);
      return prngs.parameter(`fault ${name}`, profiles.includes(config.profile) ? [0, 4, 4, 16] : [0, 0, 0, 1]);
    };
    this.#weights = new Map(faultsOf(config).map((fault) => [fault, weightOf(fault)]));
    this.#isNoisy = sim.step("noise") !== null;
    if (!this.#isNoisy) this.heal();
    if (config.profile === "gray") return;

    cluster.listen(this);
    const everyMs =
      config.electionMs * prngs.parameter("faults every", config.profile === "storage" ? [1, 4, 8] : [0.5, 1, 2, 4]);
    // Inject random faults less often in simulation runs with extreme storage settings. Those runs have their own
    // faults (write-burst-faults.ts), which need a working cluster.
    sim.every("faults", config.isExtreme ? 8 * config.electionMs : everyMs, (rng) => this.#step(rng));
    if (config.profile === "witness") {
      // These faults also hit an idle cluster, which costs little to simulate.
      const injectLater = (): void =>
        void sim.time.after(prngs.get("timing of witness faults").between(0, 4 * config.electionMs), () => {
          if (sim.phase !== "faults") return;
          const rng = sim.isHighLoad ? null : sim.step("idleFaults");
          if (rng !== null) this.#step(rng);
          injectLater();
        });
      injectLater();
    }
    if (sim.hasObservers) {
      const timeouts = prngs.parameter("observers fail every", [0.5, 1, 2, 4]);
      sim.every("observerFaults", timeouts * config.electionMs, (rng) =>
        this.#injectRandom(rng.pickIfAny(cluster.observers.filter(isRunning)), rng, "any time"),
      );
      const livenessTimeouts = prngs.parameter("blockades every", [0, 3, 10]);
      if (livenessTimeouts > 0) {
        sim.every("blockades", livenessTimeouts * config.electionMs, (rng) =>
          this.#inject(OBSERVER_LIVENESS, rng.pickIfAny(cluster.observers.filter(isRunning)), rng, "any time"),
        );
      }
    }
    if (FAILED_READ.profiles.includes(config.profile) && prngs.parameter("unreadable files", [true, false, false])) {
      sim.every("failedReads", 2 * config.electionMs, (rng) =>
        this.#inject(FAILED_READ, rng.pickIfAny(cluster.machines.filter(isRunning)), rng, "any time"),
      );
      // A start that follows another fault reads what no other start does, such as a half-installed database.
      cluster.listen({
        opening: (node) => {
          const rng = sim.phase === "faults" ? sim.step("failedStarts") : null;
          if (rng?.oneIn(3)) this.#inject(FAILED_READ, node, rng, "opening");
        },
      });
    }
    if (prngs.parameter("gray failures", [true, false, false, false])) {
      // Members take several election timeouts to react to these faults, which is longer than most other faults last.
      sim.every("grayFailures", 3 * config.electionMs, (rng) =>
        this.injectFor(rng.pick(GRAY_FAULTS), this.#anyVictim(rng), rng, config.electionMs * rng.between(2, 20)),
      );
    }
    const opening = initialScenarioOf(sim);
    const rng = opening && sim.step("opening");
    if (opening && rng) sim.time.after(0, () => this.#inject(opening, cluster.nodes[0]!, rng, "the start"));
    if (!config.isExtreme) return;
    sim.every("extremes", config.electionMs, (rng) => {
      this.injectNow(rng.pick(WRITE_BURST_FAULTS), rng);
    });
    sim.every("rot", 3 * config.electionMs, (rng) => this.injectNow(CORRUPTION_DURING_APPLY, rng));
  }

  delaysHealing(): boolean {
    return this.#areFaultsSuspended;
  }

  heal(): void {
    this.#triggeredFaults = [];
    this.#healings++;
    for (const undo of this.#undos) undo();
    this.#cluster.network.heal();
    for (const node of this.#cluster.machines) node.timing.stallOneIn = 0;
  }

  /**
   * Injects a fault on behalf of another part of the simulation. Does nothing if faults are suspended or blocked, or if
   * no member is running.
   */
  injectNow(fault: Fault, rng: Prng): void {
    this.#inject(fault, this.#anyVictim(rng), rng, "any time");
  }

  /** Like {@link injectNow}, with this victim and duration. */
  injectFor(fault: Fault, victim: SimNode | null, rng: Prng, lastsMs: number): void {
    this.#inject(fault, victim, rng, "any time", lastsMs);
  }

  /** Injects no new fault for this long. Replaces an earlier block. */
  blockNewFaults(forMs: number): void {
    this.#blockedUntilMs = this.#cluster.sim.time.nowMs + forMs;
  }

  trigger(node: SimNode, name: string): void {
    const { time, config } = this.#cluster.sim;
    const sinceMs = time.nowMs - (this.#triggersMs.get(name) ?? Number.NEGATIVE_INFINITY);
    this.#triggersMs.set(name, time.nowMs);
    if (this.#triggeredFaults.length === 0) return;
    const { electionMs, heartbeatMs, network, machine } = config;
    this.#triggeredFaults = this.#triggeredFaults.filter(({ untilMs, left }) => left > 0 && untilMs > time.nowMs);
    const triggered = this.#triggeredFaults.find(({ rng, repeatsAt }) => {
      if (repeatsAt !== null) return repeatsAt.name === name && repeatsAt.fromMs < time.nowMs;
      // Favor triggers (notable events, such as an election) that have not fired recently. Otherwise the frequent
      // triggers would use up all the faults that are waiting for one.
      return rng.between(0, 12 * electionMs) < Math.min(sinceMs, 8 * electionMs);
    });
    if (triggered === undefined) return;
    triggered.left--;
    triggered.untilMs = time.nowMs + TRIGGER_TIMEOUTS * electionMs;
    triggered.repeatsAt = { name, fromMs: time.nowMs + heartbeatMs };
    const { rng } = triggered;
    const delayMs = rng.pick([0, 0, rng.between(0, 3 * (network.delayMs + machine.diskMs))]);
    time.after(delayMs, () => this.#injectRandom(rng.oneIn(5) ? this.#anyVictim(rng) : node, rng, name));
  }

  #step(rng: Prng): void {
    const { time, config, phase } = this.#cluster.sim;
    if (phase !== "faults") return;
    const left = rng.pick([0, 0, 0, 0, 1, 1, 1, 4]);
    if (left === 0) {
      // Inject fewer faults while there is no leader, because further faults would only keep the cluster unavailable.
      if (this.#cluster.leader() !== null || rng.oneIn(4)) this.#injectRandom(this.#anyVictim(rng), rng, "any time");
    } else {
      this.#triggeredFaults.push({
        rng,
        left,
        repeatsAt: null,
        untilMs: time.nowMs + TRIGGER_TIMEOUTS * config.electionMs,
      });
    }
  }

  /**
   * Injects one random fault, and sometimes a second, because combinations (such as a leader that is both partitioned
   * and paused) reach code paths that single faults do not.
   */
  #injectRandom(victim: SimNode | null, rng: Prng, triggerName: string): void {
    for (let left = rng.oneIn(3) ? 2 : 1; left > 0; left--) {
      const fault = victim?.isObserver
        ? rng.weighted(OBSERVER_FAULTS, ({ name }) =>
            this.#cluster.sim.prngs.parameter(`observers' ${name}`, [0, 1, 1, 4]),
          )
        : rng.weighted([...this.#weights.keys()], (each) => this.#weights.get(each)!);
      if (fault !== null) this.#inject(fault, victim, rng, triggerName);
    }
  }

  #anyVictim(rng: Prng): SimNode | null {
    const any = rng.pickIfAny(this.#cluster.nodes.filter(isRunning));
    return rng.oneIn(3) ? (this.#cluster.leader() ?? any) : any;
  }

  #inject(fault: Fault, victim: SimNode | null, rng: Prng, triggerName: string, forMs?: number): void {
    const cluster = this.#cluster;
    const { sim } = cluster;
    if (victim === null || !isRunning(victim) || sim.phase !== "faults" || this.#areFaultsSuspended) return;
    if (sim.time.nowMs < this.#blockedUntilMs) return;
    const lastsMs = forMs ?? sim.config.electionMs * rng.between(0, rng.pick([0.3, 0.3, 2, 2, 3, 3, 3, 5, 5, 20]));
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
    const underWay = cluster.calls.methodsAt(victim);
    if (
      fault.inject({
        cluster,
        victim,
        rng,
        lastsMs,
        undoLater,
        later,
        blockNewFaults: (forMs) => this.blockNewFaults(forMs),
        suspendFaults: () => this.#suspendFaults(),
      }) === false
    )
      return;
    const name = victim.isObserver ? `${fault.name} of an observer` : fault.name;
    sim.count(name);
    sim.coverage.reach(`${name} at ${triggerName}`);
    for (const method of underWay) sim.coverage.reach(`${name} during ${method}`);
  }

  #suspendFaults(): () => void {
    const { network, sim } = this.#cluster;
    this.#areFaultsSuspended = true;
    this.heal();
    return () => {
      this.#areFaultsSuspended = false;
      if (sim.phase !== "faults" || !this.#isNoisy) return;
      Object.assign(network.conditions, sim.config.network);
      for (const node of this.#cluster.machines) node.timing.stallOneIn = sim.config.machine.stallOneIn;
    };
  }
}

function isRunning(node: SimNode): boolean {
  return node.state === "up" || node.state === "opening";
}
