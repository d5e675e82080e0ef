/** What the simulation asks of a client, the operator, the source of faults or an oracle. Each is built from a cluster. */
import type { ClusterHooks } from "./cluster/hooks.ts";
import type { SimRun } from "./engine/simulation-run.ts";
import type { Oracle } from "./oracles/verdict.ts";

/** Something that has to happen once all is well, and has not yet. */
export interface PendingCondition {
  readonly oracle: Oracle;
  /** A constant sentence, such as "watchers catch up once all is well". */
  readonly rule: string;
  readonly detail: string;
}

/** An actor that wants to be told what happens passes itself to `cluster.listen`. */
export interface Actor extends ClusterHooks {
  /** The time of the faults is over, but the actor has something to see through first. */
  delaysHealing?(): boolean;
  /** The faults have ended: the actor undoes whatever it has broken. */
  heal?(): void;
  /** Asked while the world heals. When no actor waits for anything, the world stops. */
  pendingForService?(): PendingCondition | null;
  /** Asked after the world has stopped. When no actor waits for anything, the world is at rest. */
  pendingForQuiescence?(): PendingCondition | null;
  /** Judges the whole run, at rest. Throws a Violation. */
  verify?(): void;
}

/** The world whose phase the simulation moves on, and the actors that it asks. A disaster replaces them (recovery/disaster.ts). */
export interface ActiveCluster {
  sim: SimRun;
  actors: readonly Actor[];
  /** It is given what an event throws. */
  serviceManager: { uncaught(error: unknown): void };
}
