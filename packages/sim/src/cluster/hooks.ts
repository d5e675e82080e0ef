/**
 * The callbacks through which the simulated clients, fault injectors, checkers and other components receive a cluster's
 * events.
 */
import type { Entry, Message, NodeId } from "@quorate/raft";
import type { SimRun } from "../engine/simulation-run.ts";
import type { SimNode } from "./node.ts";
import type { SimProcess } from "./process.ts";

/**
 * Callbacks for the events of members and observers. `afterEvent`, `sent` and `applying` are called very often. A hook
 * must not terminate a process, because the process may be in the middle of an operation.
 */
export interface ClusterHooks {
  /** Called before the member is opened. */
  opening?(node: SimNode): void;
  /** Called when the member is constructed and about to start. */
  started?(node: SimNode): void;
  /** Called after each simulated event of a started member. */
  afterEvent?(node: SimNode): void;
  /** Called when a member sends a Raft message. The message is valid only during this call. */
  sent?(node: SimNode, message: Message): void;
  /**
   * Called when the member receives a committed entry to apply in this or a later event-loop turn. `isFirst` is true if
   * no other member has received the entry yet.
   */
  applying?(node: SimNode, entry: Entry, isFirst: boolean): void;
  /**
   * Called at a moment when injecting a fault is likely to expose a bug, such as just after an election; see
   * {@link ClusterView.trigger}.
   */
  trigger?(node: SimNode, name: string): void;
  ended?(node: SimNode, process: SimProcess): void;
}

export type Listeners = { readonly [Name in keyof ClusterHooks]-?: NonNullable<ClusterHooks[Name]>[] };

export function noListeners(): Listeners {
  return { opening: [], started: [], afterEvent: [], sent: [], applying: [], trigger: [], ended: [] };
}

/** Registers the hooks, and returns a function that removes them. */
export function addListeners(on: Listeners, hooks: ClusterHooks): () => void {
  const ends = (Object.keys(on) as (keyof ClusterHooks)[]).map((name) => {
    const listeners: unknown[] = on[name];
    const listener = hooks[name]?.bind(hooks);
    if (listener === undefined) return null;
    listeners.push(listener);
    return () => listeners.splice(listeners.indexOf(listener), 1);
  });
  return () => {
    for (const end of ends.splice(0)) end?.();
  };
}

/** The part of a simulated cluster's interface that the cluster's own components depend on. */
export interface ClusterView {
  readonly sim: SimRun;
  /** All member machines, including retired ones, in creation order. */
  readonly nodes: readonly SimNode[];
  /** The machines of all members, followed by the machines of all observers (read replicas). */
  readonly machines: readonly SimNode[];
  readonly on: Listeners;
  readonly ledger: { readonly inheritedIndex: number };
  /** Registers the hooks, and returns a function that removes them. */
  listen(hooks: ClusterHooks): () => void;
  /**
   * Reports that something has just happened at this member, under a constant name such as "elected". Faults can wait
   * for these triggers.
   */
  trigger(node: SimNode, name: string): void;
  nameOf(id: NodeId): string;
}
