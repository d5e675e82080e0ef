/**
 * The interface between the simulation loop and its actors: clients, the operator, fault injectors and oracles. Each
 * actor is constructed with a cluster.
 */
import type { ClusterHooks } from "./cluster/hooks.ts";
import type { SimRun } from "./engine/simulation-run.ts";
import type { Oracle } from "./oracles/verdict.ts";

/** A liveness condition that must become true after all faults have healed, and is still false. */
export interface PendingCondition {
  readonly oracle: Oracle;
  /** A constant sentence that states the condition, such as "watchers catch up after the faults heal". */
  readonly rule: string;
  readonly detail: string;
}

/** A participant in a run. To receive cluster events, an actor passes itself to `cluster.listen`. */
export interface Actor extends ClusterHooks {
  /** True if this actor has unfinished work that must extend the fault phase beyond its planned duration. */
  delaysHealing?(): boolean;
  /** Called when the fault phase ends. The actor undoes all faults that it has injected. */
  heal?(): void;
  /** Polled during the healing phase. The clients stop once every actor returns null. */
  pendingForService?(): PendingCondition | null;
  /** Polled after the clients have stopped. The cluster is quiescent once every actor returns null. */
  pendingForQuiescence?(): PendingCondition | null;
  /** Runs the final checks on the quiescent cluster. Throws a Violation if one fails. */
  verify?(): void;
}

/**
 * The run state and the actors that the simulation loop drives. A disaster recovery replaces both with the new
 * cluster's run state and actors (recovery/disaster.ts).
 */
export interface ActiveCluster {
  sim: SimRun;
  actors: readonly Actor[];
  /** Handles any exception that a simulated event throws. */
  serviceManager: { uncaught(error: unknown): void };
}
