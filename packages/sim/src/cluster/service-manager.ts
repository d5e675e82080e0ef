/**
 * Does for all machines what a service manager does: it starts a member again some time after its process has ended. It is also the
 * oracle that a member ends by itself only if it was removed, or if a fault has given it a reason.
 */
import type { Exit } from "@quorate/lifecycle";
import type { Actor } from "../actor.ts";
import type { ClusterView } from "./hooks.ts";
import type { SimNode } from "./node.ts";
import type { SimProcess } from "./process.ts";

export class ServiceManager implements Actor {
  readonly #cluster: ClusterView;
  readonly #allowedFailures = new WeakMap<SimProcess, (error: unknown) => boolean>();
  /** Errors that have been excused. A supervisor may exit with one after it has tried a remedy. */
  readonly #accepted = new Set<unknown>();

  constructor(cluster: ClusterView) {
    this.#cluster = cluster;
    cluster.listen(this);
  }

  /** Ends the member by a power failure or by kill -9, and starts it again after `downMs`. */
  end(node: SimNode, how: "crash" | "kill", downMs: number): void {
    if (node.process.isEnded) return;
    this.#cluster.sim.trace.line(node.name, () => (how === "crash" ? "POWER FAILS" : "IS KILLED"));
    if (how === "crash") node.crash();
    else node.kill();
    this.startLater(node, downMs);
  }

  /** Stops the member cleanly, and starts it again `downMs` after it has ended. `stopped` is called if all went well. */
  stop(node: SimNode, downMs: number, stopped?: () => void): void {
    if (node.state !== "up") return;
    this.#cluster.sim.trace.line(node.name, () => "IS STOPPED");
    const { process } = node;
    node.stop((error) => {
      if (error !== null) this.checkFailure(node, "members stop cleanly", error, process);
      else stopped?.();
      this.startLater(node, downMs);
    });
  }

  /** Starts a member that is down after this time, or at once when the faults are over. */
  startLater(node: SimNode, downMs: number): void {
    const { time, phase } = this.#cluster.sim;
    const { process } = node;
    time.after(phase === "faults" ? downMs : 10, () => {
      if (node.process === process) this.#start(node);
    });
  }

  /** Allows the node's present process to fail, or to refuse its start, with an error that `isExpected` accepts. */
  allowFailure(node: SimNode, isExpected: (error: unknown) => boolean): void {
    const before = this.#allowedFailures.get(node.process);
    this.#allowedFailures.set(node.process, (error) => isExpected(error) || before?.(error) === true);
  }

  heal(): void {
    // Other actors mend the machines in this same event.
    this.#cluster.sim.time.after(0, () => {
      for (const node of this.#cluster.machines) this.#start(node);
    });
  }

  afterEvent(node: SimNode): void {
    node.host.poll();
  }

  /** Throws a Violation if the supervisor exits with an error that is not excused. */
  exited(node: SimNode, exit: Exit): void {
    if ("error" in exit) return this.#failed(node, "members start over what they stored", exit.error);
    const { isRemoved } = node.machine;
    this.#cluster.sim.trace.line(node.name, () => `ENDS, having been ${isRemoved ? "removed" : exit.kind}`);
    node.kill();
    if (!isRemoved) this.startLater(node, 0);
  }

  /** The node's process has failed, or could not open its member. Throws a Violation unless that is excused. */
  #failed(node: SimNode, rule: string, error: unknown): void {
    const { trace, prngs, config } = this.#cluster.sim;
    this.checkFailure(node, rule, error);
    trace.line(node.name, () => `ENDS: ${error}`);
    node.kill();
    this.startLater(node, prngs.get("supervisor").between(0.1, 3) * config.electionMs);
  }

  /** An event has thrown, which ends the process that it belongs to. Throws the error on unless that is excused. */
  uncaught(error: unknown): void {
    const node = this.#cluster.machines.find(({ process }) => process === this.#cluster.sim.time.process);
    if (node === undefined || this.#allowedFailures.get(node.process)?.(error) !== true) throw error;
    this.#failed(node, "nothing is thrown", error);
  }

  /** Throws a Violation unless the error is excused. */
  checkFailure(node: SimNode, rule: string, error: unknown, process: SimProcess = node.process): void {
    if (this.#accepted.has(error) || this.#allowedFailures.get(process)?.(error) === true)
      return void this.#accepted.add(error);
    throw this.#cluster.sim.verdict.violate("no-failure", rule, `${node.name}: ${error}`, { cause: error });
  }

  #start(node: SimNode): void {
    if (node.state !== "down") return;
    this.#cluster.sim.trace.line(node.name, () => "STARTS");
    node.start();
  }
}
