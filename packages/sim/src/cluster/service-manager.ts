/**
 * Does for all machines what a service manager does: it starts a member again some time after its process has ended. It is also the
 * oracle that a member ends by itself only if it was removed, or if a fault has given it a reason.
 */
import type { Actor } from "../actor.ts";
import type { ClusterView } from "./hooks.ts";
import type { SimNode } from "./node.ts";
import type { SimProcess } from "./process.ts";

export class ServiceManager implements Actor {
  readonly #cluster: ClusterView;
  readonly #excused = new WeakMap<SimProcess, (error: unknown) => boolean>();

  constructor(cluster: ClusterView) {
    this.#cluster = cluster;
    cluster.listen(this);
  }

  /** Ends the member by a power failure or by kill -9, and starts it again after `downMs`. */
  end(node: SimNode, how: "crash" | "kill", downMs: number): void {
    if (node.process.isEnded) return;
    this.#cluster.world.trace.line(node.name, () => (how === "crash" ? "POWER FAILS" : "IS KILLED"));
    if (how === "crash") node.crash();
    else node.kill();
    this.startLater(node, downMs);
  }

  /** Stops the member cleanly, and starts it again `downMs` after it has ended. `stopped` is called if all went well. */
  stop(node: SimNode, downMs: number, stopped?: () => void): void {
    if (node.state !== "up") return;
    this.#cluster.world.trace.line(node.name, () => "IS STOPPED");
    const { process } = node;
    node.stop((error) => {
      if (error !== null) this.#judge(node, process, "members stop cleanly", error);
      else stopped?.();
      this.startLater(node, downMs);
    });
  }

  /** Starts a member that is down after this time, or at once when the faults are over. */
  startLater(node: SimNode, downMs: number): void {
    const { time, phase } = this.#cluster.world;
    const { process } = node;
    time.after(phase === "faults" ? downMs : 10, () => {
      if (node.process === process) this.#start(node);
    });
  }

  /** Allows the node's present process to fail, or to refuse its start, with an error that `isExpected` accepts. */
  excuse(node: SimNode, isExpected: (error: unknown) => boolean): void {
    const before = this.#excused.get(node.process);
    this.#excused.set(node.process, (error) => isExpected(error) || before?.(error) === true);
  }

  heal(): void {
    // Other actors mend the machines in this same event.
    this.#cluster.world.time.after(0, () => {
      for (const node of this.#cluster.machines) this.#start(node);
    });
  }

  ran(node: SimNode): void {
    const { isRemoved, failure } = node.machine;
    if (isRemoved) {
      this.#cluster.world.trace.line(node.name, () => "ENDS, having been removed");
      node.kill();
    } else if (failure !== null) {
      this.failed(node, "members do not fail by themselves", failure);
    }
  }

  /** The node's process has failed, or could not open its member. Throws a Violation unless that is excused. */
  failed(node: SimNode, rule: string, error: unknown): void {
    const { trace, chance, scenario } = this.#cluster.world;
    this.#judge(node, node.process, rule, error);
    trace.line(node.name, () => `ENDS: ${error}`);
    node.kill();
    this.startLater(node, chance.dice("supervisor").between(0.1, 3) * scenario.electionMs);
  }

  /** An event has thrown, which ends the process that it belongs to. Throws the error on unless that is excused. */
  uncaught(error: unknown): void {
    const node = this.#cluster.machines.find(({ process }) => process === this.#cluster.world.time.process);
    if (node === undefined || this.#excused.get(node.process)?.(error) !== true) throw error;
    this.failed(node, "nothing is thrown", error);
  }

  #judge(node: SimNode, process: SimProcess, rule: string, error: unknown): void {
    if (this.#excused.get(process)?.(error) === true) return;
    throw this.#cluster.world.verdict.broken("no-failure", rule, `${node.name}: ${error}`, { cause: error });
  }

  #start(node: SimNode): void {
    if (node.state !== "down") return;
    this.#cluster.world.trace.line(node.name, () => "STARTS");
    node.start();
  }
}
