/** Drives one simulated cluster: it runs the events, applies the visitor's actions, and describes the result. */
import type { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import { runMicrotasks } from "../../../packages/sim/src/engine/simulated-time.ts";
import { WitnessCommands } from "../../../packages/sim/src/operator/witness-commands.ts";
import { HISTORY_MAX } from "../limits.ts";
import type { Action, Frame, Topology } from "../protocol.ts";
import { ClientPorts } from "./client-ports.ts";
import { createCluster, LINK_MS } from "./cluster-setup.ts";
import { CommandProcess } from "./command-process.ts";
import { Faults } from "./faults.ts";
import { Guide, isSettled } from "./guide.ts";
import { machineViewsOf } from "./machine-views.ts";
import { Shell } from "./shell.ts";
import { exitedNodes, statusOf, statusTextOf } from "./status.ts";
import { Traffic } from "./traffic.ts";
import { WriteCounter } from "./write-counter.ts";

/** The time for the first election, and again for adding the witness. It passes before the first frame. */
const SETUP_MS = 6000;
const STEP_MS_MAX = 2000;
const RECOUNT_MS_MAX = 30_000;

export class Playground {
  readonly #cluster: Cluster;
  readonly #faults: Faults;
  readonly #traffic: Traffic;
  readonly #counter: WriteCounter;
  readonly #shell: Shell;
  readonly #guide: Guide;
  #startMs = 0;
  #actionCount = 0;
  /** The width of the prompt, in characters. */
  #columns: number | undefined;
  #haltReason: string | null = null;

  private constructor(topology: Topology) {
    const cluster = createCluster(topology);
    this.#cluster = cluster;
    this.#faults = new Faults(cluster, topology);
    this.#traffic = new Traffic(cluster);
    this.#counter = new WriteCounter(cluster);
    this.#shell = new Shell(cluster, new ClientPorts(cluster, this.#counter), {
      statusText: () => statusTextOf(cluster, this.#faults, this.#columns),
      start: () => this.#startMembers(),
    });
    this.#guide = new Guide(cluster, this.#faults, this.#shell);
  }

  /** Resolves with a cluster that has a leader. */
  static async start(topology: Topology): Promise<Playground> {
    const playground = new Playground(topology);
    const cluster = playground.#cluster;
    await playground.act({ kind: "restore all" });
    await playground.advance(SETUP_MS);
    if (!isSettled(cluster))
      throw new Error(playground.#haltReason ?? `the cluster did not start: ${cluster.describe()}`);
    if (topology === "witness") {
      new WitnessCommands(cluster).run(cluster.leader()!, "/mnt/witness");
      await playground.advance(SETUP_MS);
    }
    playground.#startMs = cluster.sim.time.nowMs;
    return playground;
  }

  /** Lets `byMs` of simulated time pass, or less if `isDone` returns true. */
  async advance(byMs: number, isDone: () => boolean = () => false): Promise<void> {
    if (this.#haltReason !== null) return;
    const { verdict, counts } = this.#cluster.sim;
    await this.#run(byMs, () => verdict.violation !== null || isDone());
    if (verdict.violation !== null) {
      this.#halt(`An oracle has found a bug. ${verdict.violation.message}.`);
      await this.#recount();
    } else if (Math.max(this.#actionCount, counts.applied ?? 0) >= HISTORY_MAX) {
      this.#halt(`This cluster has reached the playground's limit of ${HISTORY_MAX} log entries or actions.`);
    }
  }

  /** Runs until the next message is halfway across its link. */
  async step(): Promise<void> {
    const { sentCount } = this.#traffic;
    await this.advance(STEP_MS_MAX, () => this.#traffic.sentCount > sentCount);
    await this.advance(LINK_MS / 2);
  }

  async act(action: Action): Promise<void> {
    if (this.#haltReason !== null) return;
    this.#actionCount++;
    this.#cluster.sim.time.after(0, () => this.#apply(action));
    // A millisecond lets a command start and read its input, even while the page is paused.
    await this.advance(1);
    this.#cluster.sim.time.dropDeadEvents();
  }

  takeFrame(): Frame {
    const cluster = this.#cluster;
    const faults = this.#faults;
    return {
      nowMs: cluster.sim.time.nowMs - this.#startMs,
      machines: machineViewsOf(cluster, faults),
      links: faults.links.map((ends) => ({ ends, isCut: faults.isCut(ends) })),
      messages: this.#traffic.views(),
      status: statusOf(cluster, faults),
      acknowledgedCount: this.#counter.acknowledged.length,
      lostCount: this.#counter.lostCount,
      haltReason: this.#haltReason,
      output: this.#shell.takeOutput(),
      commands: this.#shell.views(),
      guide: this.#guide.view,
    };
  }

  #apply(action: Action): void {
    if (action.kind === "line") {
      this.#columns = action.columns;
      return this.#shell.enter(action.text);
    }
    if (action.kind === "end input") return this.#shell.endInput();
    if (action.kind === "interrupt") return this.#shell.interrupt(action.commandId);
    if (action.kind === "guide") return this.#guide.begin(action.step);
    // A guided step might wait forever once the visitor has changed its faults.
    this.#guide.interrupt();
    if (action.kind === "machine") this.#faults.apply(action.name, action.action);
    else if (action.kind === "toggle link") this.#faults.toggleLink(action.ends);
    else this.#faults.restoreAll();
  }

  #startMembers(): string[] {
    const names = exitedNodes(this.#cluster, this.#faults).map(({ name }) => name);
    for (const name of names)
      this.#cluster.sim.time.after(0, () => this.#apply({ kind: "machine", name, action: "restore" }));
    return names;
  }

  async #run(forMs: number, isDone: () => boolean): Promise<void> {
    const { time, verdict } = this.#cluster.sim;
    let isOver = false;
    time.after(forMs, () => {
      isOver = true;
    });
    while (!isOver && !isDone()) {
      try {
        time.step();
        this.#guide.poll();
      } catch (error) {
        if (time.process instanceof CommandProcess) time.process.fail(error);
        else verdict.violate("no-failure", "nothing is thrown", `${error}`, { cause: error });
      }
      while (time.takeMicrotasks()) await runMicrotasks();
    }
  }

  #halt(reason: string): void {
    this.#haltReason = reason;
    this.#guide.interrupt();
    this.#shell.killAll();
  }

  /**
   * An oracle stops a member at the first sign of a bug, before it is known which writes that costs. So the members
   * restart without the oracles, until the counter has read a leader's database.
   */
  async #recount(): Promise<void> {
    const cluster = this.#cluster;
    for (const { name } of cluster.nodes) this.#faults.apply(name, "kill");
    cluster.isChecked = false;
    cluster.keepOnly(cluster.network, cluster.serviceManager, this.#counter);
    this.#counter.lostCount = null;
    this.#faults.restoreAll();
    await this.#run(RECOUNT_MS_MAX, () => this.#counter.lostCount !== null);
    if (this.#counter.lostCount === null) this.#haltReason += " The cluster does not recover, so no write can be read.";
  }
}
