/** Injects the simulator's faults at the visitor's request, and remembers how to undo them. */
import type { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import type { SimNode } from "../../../packages/sim/src/cluster/node.ts";
import type { SimEvent } from "../../../packages/sim/src/engine/simulated-time.ts";
import { PAUSE_MS_MAX } from "../limits.ts";
import { type Ends, type MachineAction, type MachineView, type Topology, WITNESS } from "../protocol.ts";

export class Faults {
  /** The names of the members and of the witness. */
  readonly names: readonly string[];
  readonly links: readonly Ends[];
  readonly #cluster: Cluster;
  readonly #unpowered = new Set<string>();
  readonly #resumptions = new Map<string, SimEvent>();
  /** The functions that reconnect each cut link. */
  readonly #cuts = new Map<string, (() => void)[]>();

  constructor(cluster: Cluster, topology: Topology) {
    this.#cluster = cluster;
    this.names = [...cluster.nodes.map(({ name }) => name), ...(topology === "witness" ? [WITNESS] : [])];
    this.links = this.names.flatMap((a, at) => this.names.slice(at + 1).map((b): Ends => [a, b]));
    cluster.witnesses.intercept(({ node, fail }) => {
      const isUnreachable = this.#unpowered.has(WITNESS) || this.isCut([node.name, WITNESS]);
      if (isUnreachable) fail();
      return isUnreachable;
    });
  }

  stateOf(name: string): MachineView["state"] {
    const node = this.#nodeOf(name);
    if (this.#unpowered.has(name)) return "no power";
    if (node === undefined) return "running";
    if (node.process.isEnded) return "killed";
    if (node.process.isSuspended) return "paused";
    return node.state === "up" ? "running" : "starting";
  }

  pauseLeftMs(name: string): number {
    return this.#resumptions.get(name)!.atMs - this.#cluster.sim.time.nowMs;
  }

  apply(name: string, action: MachineAction): void {
    const node = this.#nodeOf(name);
    if (action === "cut power") this.#unpowered.add(name);
    if (action === "restore") this.#unpowered.delete(name);
    if (node === undefined) return;
    const resumption = this.#resumptions.get(name);
    if (resumption !== undefined) resumption.isCancelled = true;
    if (action === "cut power") node.crash();
    else if (node.process.isEnded) {
      if (action === "restore") node.start();
    } else if (action === "kill") node.kill();
    else if (action === "pause") this.#pause(node);
    else node.process.resume();
  }

  isCut(ends: Ends): boolean {
    return this.#cuts.has(keyOf(ends));
  }

  toggleLink(ends: Ends): void {
    const key = keyOf(ends);
    for (const reconnect of this.#cuts.get(key) ?? []) reconnect();
    if (this.#cuts.delete(key)) return;
    const { network } = this.#cluster;
    const [a, b] = ends.map((name) => this.#nodeOf(name));
    this.#cuts.set(key, a && b ? [network.cut(a.id, b.id), network.cut(b.id, a.id)] : []);
  }

  restoreAll(): void {
    for (const ends of this.links) if (this.isCut(ends)) this.toggleLink(ends);
    for (const name of this.names) this.apply(name, "restore");
  }

  #pause({ name, process }: SimNode): void {
    process.suspend(false);
    const resumption = this.#cluster.sim.time.after(PAUSE_MS_MAX, () => process.resume());
    this.#resumptions.set(name, resumption);
  }

  #nodeOf(name: string): SimNode | undefined {
    return this.#cluster.nodes.find((node) => node.name === name);
  }
}

function keyOf(ends: Ends): string {
  return ends.toSorted().join();
}
