/**
 * The interface of a fault type, and the context in which a fault is injected. nemesis.ts chooses the time, the victim
 * and the fault.
 */
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { FaultProfile } from "../engine/run-config.ts";

export interface Fault {
  /**
   * The fault's name, a single word, which is also the name of its counter. The name seeds the fault's random weight,
   * so renaming a fault changes the run that each seed produces.
   */
  readonly name: string;
  /**
   * The fault profiles (the mixes of faults that a simulation can focus on) in which this fault is frequent. In other
   * profiles it is rare or absent.
   */
  readonly profiles: readonly FaultProfile[];
  /**
   * If set, the fault is enabled in every simulation run whose mix of faults is one of `profiles`. Otherwise it is
   * enabled only in some of those runs.
   */
  readonly isAlwaysEnabled?: true;
  /** Injects the fault. Returns false if the fault is not applicable in the current state. */
  inject(inject: FaultContext): unknown;
}

export interface FaultContext {
  readonly cluster: Cluster;
  /**
   * The node that the fault hits. It is running or starting up. It is the leader, a random member, or the member at
   * which an awaited event (such as an election) happened. For the faults of observer-faults.ts it is an observer.
   */
  readonly victim: SimNode;
  readonly rng: Prng;
  /** How long the fault should last. */
  readonly lastsMs: number;
  /** Calls `undo` once: after `afterMs` (default `lastsMs`), or when all faults heal if that is earlier. */
  undoLater(undo: () => void, afterMs?: number): void;
  /** Calls `run` after `afterMs`, unless all faults have been healed or suspended by then. */
  later(afterMs: number, run: () => void): void;
  /** Keeps the random fault injector from injecting new faults for this long. */
  blockNewFaults(forMs: number): void;
  /**
   * Undoes all faults, and stops random message loss and disk stalls. Until the returned function is called, no fault
   * is injected and the fault phase does not end.
   */
  suspendFaults(): () => void;
}
