/**
 * Acts as the service manager (like systemd) of all machines: it restarts a member some time after its process exits.
 * It also checks that a member exits on its own only if it was removed, or if an injected fault explains the failure.
 */
import type { Exit } from "@quorate/lifecycle";
import type { Actor } from "../actor.ts";
import type { ClusterView } from "./hooks.ts";
import type { SimNode } from "./node.ts";
import type { SimProcess } from "./process.ts";

export class ServiceManager implements Actor {
  readonly #cluster: ClusterView;
  readonly #allowedFailures = new WeakMap<SimProcess, (error: unknown) => boolean>();
  /**
   * The errors that an injected fault was already found to explain. They are remembered because the process may first
   * try to recover from an error, and later exit with that same error.
   */
  readonly #accepted = new Set<unknown>();

  constructor(cluster: ClusterView) {
    this.#cluster = cluster;
    cluster.listen(this);
  }

  /** Terminates the member by a power failure or kill -9, and restarts it after `downMs`. */
  end(node: SimNode, how: "crash" | "kill", downMs: number): void {
    if (node.process.isEnded) return;
    this.#cluster.sim.trace.line(node.name, () => (how === "crash" ? "POWER FAILS" : "IS KILLED"));
    if (how === "crash") node.crash();
    else node.kill();
    this.startLater(node, downMs);
  }

  /**
   * Stops the member gracefully, and restarts it `downMs` after it exits. `stopped` is called if the shutdown
   * succeeded.
   */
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

  /** Starts a stopped member after `downMs`, or almost immediately if the fault phase is over. */
  startLater(node: SimNode, downMs: number): void {
    const { time, phase } = this.#cluster.sim;
    const { process } = node;
    time.after(phase === "faults" ? downMs : 10, () => {
      if (node.process === process) this.#start(node);
    });
  }

  /** Allows the node's current process to fail, during startup or later, with an error that `isExpected` accepts. */
  allowFailure(node: SimNode, isExpected: (error: unknown) => boolean): void {
    const before = this.#allowedFailures.get(node.process);
    this.#allowedFailures.set(node.process, (error) => isExpected(error) || before?.(error) === true);
  }

  heal(): void {
    // Restart the stopped members in the next simulated event, because other actors are still undoing their machine
    // faults in the current event.
    this.#cluster.sim.time.after(0, () => {
      for (const node of this.#cluster.machines) this.#start(node);
    });
  }

  afterEvent(node: SimNode): void {
    node.host.poll();
  }

  /** Handles a supervisor's exit. Throws a Violation if it exits with an error that no fault allows. */
  exited(node: SimNode, exit: Exit): void {
    if ("error" in exit) return this.#failed(node, "members restart from their stored data", exit.error);
    const { isRemoved } = node.machine;
    this.#cluster.sim.trace.line(node.name, () => `EXITS, having been ${isRemoved ? "removed" : exit.kind}`);
    node.kill();
    if (!isRemoved) this.startLater(node, 0);
  }

  /**
   * Handles a process that has failed or could not open its member. Throws a Violation unless a fault allows the error.
   */
  #failed(node: SimNode, rule: string, error: unknown): void {
    const { trace, prngs, config } = this.#cluster.sim;
    this.checkFailure(node, rule, error);
    trace.line(node.name, () => `EXITS: ${error}`);
    node.kill();
    this.startLater(node, prngs.get("supervisor").between(0.1, 3) * config.electionMs);
  }

  /**
   * Handles an exception that a simulated event has thrown. If an injected fault allows the error, terminates the
   * process that ran the event. Otherwise rethrows the error.
   */
  uncaught(error: unknown): void {
    const node = this.#cluster.machines.find(({ process }) => process === this.#cluster.sim.time.process);
    if (node === undefined || this.#allowedFailures.get(node.process)?.(error) !== true) throw error;
    this.#failed(node, "nothing is thrown", error);
  }

  /** Throws a Violation unless the error was allowed with {@link allowFailure}. */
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
