/** What a kind of fault is, and what it is given when it strikes. nemesis.ts chooses when, where and which. */
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { FaultProfile } from "../engine/run-config.ts";

export interface Fault {
  /** One word, under which it is counted. */
  readonly name: string;
  /** The worlds of these themes have it often. Others have it seldom or never. */
  readonly profiles: readonly FaultProfile[];
  /** Every world of those themes has it. */
  readonly isAlwaysEnabled?: true;
  /** Returns false if it could not strike here and now. */
  inject(inject: FaultContext): unknown;
}

export interface FaultContext {
  readonly cluster: Cluster;
  /**
   * A member that is up or opening: the leader, the one at which something has just happened, or any. For the faults of
   * observer-faults.ts, an observer.
   */
  readonly victim: SimNode;
  readonly rng: Prng;
  /** How long the fault should last. */
  readonly lastsMs: number;
  /** Calls `undo` once: after `afterMs`, by default `lastsMs`, or when everything heals if that is earlier. */
  undoLater(undo: () => void, afterMs?: number): void;
  /** Calls `run` after this time, unless everything has healed or a truce has begun by then. */
  later(afterMs: number, run: () => void): void;
  /** Keeps the nemesis from striking for so long. */
  blockNewFaults(forMs: number): void;
  /** Undoes all faults and calms network and disks. Nothing strikes, and nothing heals, until the returned function is called. */
  suspendFaults(): () => void;
}
