/**
 * The interface between the simulation loop and its actors. An actor is a simulated client, the simulated operator, a
 * fault injector, or an oracle (a checker of one guarantee). Each actor's constructor receives the cluster.
 */
import type { ClusterHooks, ClusterView } from "./cluster/hooks.ts";
import type { SimRun } from "./engine/simulation-run.ts";
import type { Oracle } from "./oracles/verdict.ts";

/** A liveness condition that must become true after all faults have healed, and is still false. */
export interface PendingCondition {
  readonly oracle: Oracle;
  /** A constant sentence that states the condition, such as "watchers catch up after the faults heal". */
  readonly rule: string;
  readonly detail: string;
  /** While this condition is pending, the time limit of all conditions is extended, by at most this much. Default 0. */
  readonly extensionMs?: number;
}

/**
 * A participant in a simulation run, such as a client, a fault injector or a checker. To receive cluster events, an
 * actor passes itself to `cluster.listen`.
 */
export interface Actor extends ClusterHooks {
  /**
   * True if this actor (a simulated client, operator or fault injector) has unfinished work. The period in which faults
   * are injected then lasts longer than planned.
   */
  delaysHealing?(): boolean;
  /** Called when the fault phase ends. The actor undoes all faults that it has injected. */
  heal?(): void;
  /**
   * Returns a condition that this actor is still waiting for, or null. Polled after the faults have healed. The
   * simulated clients stop once every actor returns null.
   */
  pendingForService?(): PendingCondition | null;
  /**
   * Returns a condition that this actor is still waiting for, or null. Polled after the simulated clients have stopped.
   * The cluster counts as idle once every actor returns null.
   */
  pendingForQuiescence?(): PendingCondition | null;
  /** Runs the final checks on the quiescent cluster. Throws a Violation if one fails. */
  verify?(): void;
  /** Like `verify`, for checks that call asynchronous code. No event runs meanwhile. */
  verifyLater?(): Promise<void>;
}

/**
 * The cluster that the simulation loop currently drives: its simulation state and its actors (clients, fault injectors
 * and checkers). A disaster recovery replaces both with those of the new cluster (recovery/disaster.ts).
 */
export interface ActiveCluster {
  sim: SimRun;
  actors: readonly Actor[];
  /** Handles any exception that a simulated event throws. */
  serviceManager: { uncaught(error: unknown): void };
}

/** The base of a component of one cluster. It receives the events of every hook that it implements. */
export abstract class ClusterActor<View extends ClusterView> {
  protected readonly cluster: View;
  protected readonly sim: SimRun;

  constructor(cluster: View) {
    this.cluster = cluster;
    this.sim = cluster.sim;
    cluster.listen(this as ClusterHooks);
  }
}

/** The base of a component that checks rules. A rule is a constant sentence, and belongs to `oracle` by default. */
export abstract class Checker<View extends ClusterView> extends ClusterActor<View> {
  protected abstract readonly oracle: Oracle;

  /** Records and throws a Violation. */
  protected fail(rule: string, detail: string, oracle: Oracle = this.oracle): never {
    throw this.sim.verdict.violate(oracle, rule, detail);
  }

  protected pending(rule: string, detail: string, oracle: Oracle = this.oracle): PendingCondition {
    return { oracle, rule, detail };
  }
}

/** Calls `listener` with the arguments of every later call of the target's method, before the method runs. */
export function beforeEachCall<Name extends string, Target extends Record<Name, (...args: never[]) => unknown>>(
  target: Target,
  method: Name,
  listener: (...args: Parameters<Target[Name]>) => void,
): void {
  const original = target[method];
  target[method] = ((...args: Parameters<Target[Name]>) => {
    listener(...args);
    return original.apply(target, args);
  }) as unknown as Target[Name];
}
