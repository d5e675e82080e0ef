/**
 * A cluster whose machines run servers. A machine only has an address and a disk, and the production code on it decides
 * which member it runs. Several clusters may therefore run on a fleet at the same time.
 */
import type { NodeId } from "@quorate/raft";
import { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { ProcessEnded, SimProcess } from "../cluster/process.ts";
import type { Prng } from "../engine/prng.ts";
import type { SimRun } from "../engine/simulation-run.ts";

/** The sender of a request: a machine's ID, and the process that waits for the response. */
export interface Caller {
  readonly id: NodeId;
  readonly process: SimProcess;
}

/** The properties of a machine that the network uses. */
export interface Addressed {
  readonly name: string;
  readonly url: string;
  readonly node: SimNode;
  describe(): string;
}

export class Fleet<Machine extends Addressed> extends Cluster {
  /** The members' machines that have not been decommissioned. */
  readonly all: Machine[] = [];
  readonly #observerMachines: Machine[] = [];
  /** With "secret", machines discover each other. With "token", they start as one cluster and rejoin with join tokens. */
  readonly admission: "token" | "secret";
  /** The process that provides the clock and timers for operators and clients. It never exits. */
  readonly outside: SimProcess;
  /** The time at which a partition or a suspension last ended. */
  healedMs = 0;
  /**
   * One list for each start with --force-new-cluster: the IDs of the members that the start removed. Such a start
   * splits off a one-member cluster with the same cluster ID, so the checkers use these lists to tell the two clusters
   * apart. A list is deleted if its one-member cluster gives up and the removed members continue.
   */
  forcedOut: readonly (readonly NodeId[])[] = [];
  /** Ends the random faults, and injects none until the returned function is called. */
  pauseFaults: () => () => void = () => () => {};
  onAdded: () => void = () => {};
  onScrapped: (machine: Addressed) => void = () => {};
  /** False if the member on `at` rejects the other machine's certificate. */
  admits: (at: Addressed, other: Addressed) => boolean = () => true;
  /** Has the voter `at` issue the certificate of a machine that joins. Returns false if it cannot do that yet. */
  certify: (machine: Addressed, at: Addressed, needsNewKey: boolean) => boolean = () => true;
  /** For each partition, the machines that it separates from the witness's storage. */
  readonly #withoutWitness = new Set<readonly Machine[]>();

  constructor(sim: SimRun) {
    super(sim, new Map());
    const { time, prngs, config } = sim;
    this.admission = config.features.has("secret") ? "secret" : "token";
    this.witnesses.intercept(({ node, fail }) => !this.reachesWitness(node) && (fail() ?? true));
    const machine = { timing: config.machine, clock: { rate: 1, wallAheadMs: 0 } };
    this.outside = new SimProcess(time, prngs.get("outside"), machine, () => time.wantMicrotasks());
  }

  /** The observers' machines that have not been decommissioned. */
  get observerMachines(): Machine[] {
    return this.#observerMachines.filter(({ node }) => node.state !== "retired");
  }

  add(machine: Machine): void {
    const { node } = machine;
    (node.isObserver ? this.#observerMachines : this.all).push(machine);
    (node.isObserver ? this.observers : this.nodes).push(node);
    if (!node.isObserver) this.onAdded();
  }

  override memberUrls(): string[] {
    return this.all.map(({ url }) => url);
  }

  /** Powers the machine off permanently. */
  scrap(machine: Machine): void {
    this.sim.trace.line(machine.name, () => "IS DECOMMISSIONED");
    machine.node.retire();
    this.all.splice(this.all.indexOf(machine), 1);
    this.onScrapped(machine);
  }

  machineAt(urls: readonly string[]): Machine | undefined {
    return [...this.all, ...this.observerMachines].find(({ url }) => urls.includes(url));
  }

  /** Returns a one-line summary of the state of every machine. */
  override describe(): string {
    return [...this.all, ...this.observerMachines].map((machine) => machine.describe()).join("; ");
  }

  reachesWitness(node: SimNode): boolean {
    return ![...this.#withoutWitness].flat().some((each) => each.node === node);
  }

  /**
   * Partitions these machines from the others and from the witness, until the returned function is called. Each observer
   * is on either side, or reaches both.
   */
  partition(side: readonly Machine[]): () => void {
    const { network, sim } = this;
    sim.trace.line("", () => `${side.map(({ name }) => name).join(" ")} PARTITIONED`);
    const others = this.all.filter((each) => !side.includes(each));
    const [near, far] = [[...side], others];
    for (const each of this.observerMachines) sim.prngs.get("sides of observers").pick([near, far, [], []]).push(each);
    const cuts = near.flatMap(({ node: a }) =>
      far.flatMap(({ node: b }) => [network.cut(a.id, b.id), network.cut(b.id, a.id)]),
    );
    this.#withoutWitness.add(side);
    return () => {
      sim.trace.line("", () => "THE PARTITION HEALS");
      this.#withoutWitness.delete(side);
      this.healedMs = sim.time.nowMs;
      for (const undo of cuts) undo();
    };
  }

  /**
   * Sends a request to a peer port. `handle` runs in the target process, and returns null if nothing there handles the
   * request. Resolves with null if no response arrives within `limitMs`. Never settles if the caller's process exits.
   */
  request<Response>(
    from: Caller,
    urls: readonly string[],
    limitMs: number,
    handle: (machine: Machine) => Response | null | Promise<Response | null>,
  ): Promise<Response | null> {
    const { network, sim } = this;
    const { id, process } = from;
    const to = this.machineAt(urls);
    return new Promise((resolve) => {
      const settle = (answer: Response | null): void => {
        limit.cancel();
        sim.time.wantMicrotasks();
        resolve(answer);
      };
      const limit = process.after(limitMs, () => settle(null));
      if (to === undefined) return;
      const broken = (): void => process.deliver(() => settle(null));
      const reply = (answer: Response | null): void =>
        network.carryResponse(to.node.id, id, () => process.deliver(() => settle(answer)), broken);
      const arrive = (): void => {
        if (to.node.process.isEnded) return reply(null);
        to.node.process.deliver(() => this.watch(Promise.resolve(handle(to)).then(reply)));
      };
      network.carryRequest(id, to.node.id, arrive, broken);
    });
  }

  /** Lets the asynchronous `work` continue after the current simulated event, and records a violation if it rejects. */
  watch(work: Promise<unknown>): void {
    const { time, verdict } = this.sim;
    time.wantMicrotasks();
    work.catch((cause: unknown) => {
      if (!(cause instanceof ProcessEnded)) verdict.violate("no-failure", "nothing is thrown", `${cause}`, { cause });
    });
  }

  /** Starts an actor whose steps are, depending on the seed, one of `intervalsMs` apart on average. 0 means never. */
  every(actor: string, intervalsMs: readonly number[], act: (rng: Prng) => unknown): void {
    const { sim } = this;
    const meanMs = sim.prngs.parameter(`${actor} every`, intervalsMs);
    if (meanMs > 0)
      sim.every(actor, meanMs, (rng) => void (sim.phase === "faults" && this.watch(Promise.resolve(act(rng)))));
  }

  sleep(forMs: number): Promise<void> {
    return new Promise((resolve) => this.outside.after(forMs, resolve));
  }

  /**
   * Waits for a condition that faults may delay. If it takes long, the random faults end until it holds. Rejects with a
   * liveness Violation of `rule` if that does not help.
   */
  async until(rule: string, condition: () => boolean, detail = (): string => ""): Promise<void> {
    const { time, config, verdict } = this.sim;
    const patientUntilMs = time.nowMs + PATIENCE_MS;
    while (!condition() && time.nowMs <= patientUntilMs) await this.sleep(config.heartbeatMs);
    if (condition()) return;
    const resume = this.pauseFaults();
    while (!condition()) {
      if (time.nowMs > patientUntilMs + WITHIN_MS + WITHIN_TIMEOUTS * config.electionMs)
        throw verdict.violate("liveness", rule, this.describe() + detail());
      await this.sleep(config.heartbeatMs);
    }
    resume();
  }
}

const PATIENCE_MS = 10_000;
const WITHIN_MS = 30_000;
const WITHIN_TIMEOUTS = 40;

/** Returns a new random ID. */
export function randomId(rng: Prng): bigint {
  return (BigInt(rng.below(2 ** 30)) << 32n) | BigInt(rng.below(2 ** 30)) | 1n;
}
