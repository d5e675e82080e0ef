/**
 * The callbacks through which the simulated clients, fault injectors, checkers and other components receive a cluster's
 * events.
 */
import type { MemberResources } from "@quorate/member/testing";
import type { Entry, Message, NodeId, WitnessRecord } from "@quorate/raft";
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
  /** Called when the member's WAL, database and Raft node are open, before any of them is used. */
  opened?(node: SimNode, parts: MemberResources): void;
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

type Listeners = { readonly [Name in keyof ClusterHooks]-?: NonNullable<ClusterHooks[Name]>[] };

/** The machines of a run, as the network, the clients and the service manager see them. */
export abstract class ClusterView {
  readonly sim: SimRun;
  /** All member machines, including retired ones, in creation order. */
  readonly nodes: SimNode[] = [];
  /** The machines of all observers, including retired ones. */
  readonly observers: SimNode[] = [];
  readonly on: Listeners = {
    opening: [],
    opened: [],
    started: [],
    afterEvent: [],
    sent: [],
    applying: [],
    trigger: [],
    ended: [],
  };
  readonly #removers = new Map<ClusterHooks, () => void>();
  /** False once the oracles' assumptions no longer hold, for the checks that they have attached to running members. */
  isChecked = true;
  abstract readonly witnesses: { get(id: NodeId): { readonly record: WitnessRecord } | undefined };
  abstract readonly ledger: { readonly inheritedIndex: number };

  constructor(sim: SimRun) {
    this.sim = sim;
  }

  abstract nameOf(id: NodeId): string;

  get machines(): readonly SimNode[] {
    return this.observers.length === 0 ? this.nodes : [...this.nodes, ...this.observers];
  }

  /** Registers the hooks, and returns a function that removes them. */
  listen(hooks: ClusterHooks): () => void {
    const ends = (Object.keys(this.on) as (keyof ClusterHooks)[]).map((name) => {
      const listeners: unknown[] = this.on[name];
      const listener = hooks[name]?.bind(hooks);
      if (listener === undefined) return null;
      listeners.push(listener);
      return () => listeners.splice(listeners.indexOf(listener), 1);
    });
    const remove = (): void => {
      this.#removers.delete(hooks);
      for (const end of ends.splice(0)) end?.();
    };
    this.#removers.set(hooks, remove);
    return remove;
  }

  /** Removes all hooks but these. */
  keepOnly(...kept: readonly ClusterHooks[]): void {
    for (const [hooks, remove] of this.#removers) if (!kept.includes(hooks)) remove();
  }

  /**
   * Reports that something has just happened at this member, under a constant name such as "elected". Faults can wait
   * for these triggers.
   */
  trigger(node: SimNode, name: string): void {
    for (const listener of this.on.trigger) listener(node, name);
  }
}
