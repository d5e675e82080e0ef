/** How the parts of a cluster, its actors and its oracles learn what happens in it. */
import type { Entry, Message, NodeId } from "@quorate/raft";
import type { SimRun } from "../engine/simulation-run.ts";
import type { SimNode } from "./node.ts";
import type { SimProcess } from "./process.ts";

/**
 * Hooks hear of members and of observers. `afterEvent`, `sent` and `applying` are called very often. None of these may end a process: it may
 * be in the midst of its work.
 */
export interface ClusterHooks {
  /** The member is about to be opened. */
  opening?(node: SimNode): void;
  /** The member is built and about to start. */
  started?(node: SimNode): void;
  /** An event of the started member is over. */
  afterEvent?(node: SimNode): void;
  /** The message, which is borrowed, leaves its member. */
  sent?(node: SimNode, message: Message): void;
  /** The member is handed a committed entry, which it applies in this or a later turn. If `isFirst`, no member was before. */
  applying?(node: SimNode, entry: Entry, isFirst: boolean): void;
  /** Something has just happened at which a fault may hurt most; see {@link ClusterView.trigger}. */
  trigger?(node: SimNode, name: string): void;
  ended?(node: SimNode, process: SimProcess): void;
}

export type Listeners = { readonly [Name in keyof ClusterHooks]-?: NonNullable<ClusterHooks[Name]>[] };

export function noListeners(): Listeners {
  return { opening: [], started: [], afterEvent: [], sent: [], applying: [], trigger: [], ended: [] };
}

/** Returns the function that takes the hooks away. */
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

/** What the cluster's own parts know of it. */
export interface ClusterView {
  readonly sim: SimRun;
  /** Every machine of a member there has been, in the order of their making. */
  readonly nodes: readonly SimNode[];
  /** Those, and then the observers'. */
  readonly machines: readonly SimNode[];
  readonly on: Listeners;
  readonly ledger: { readonly inheritedIndex: number };
  /** Returns the function that takes the hooks away. */
  listen(hooks: ClusterHooks): () => void;
  /** Tells that something has just happened at this member, by a constant name such as "elected". Faults lie in wait for these. */
  trigger(node: SimNode, name: string): void;
  nameOf(id: NodeId): string;
}
