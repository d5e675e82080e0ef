/**
 * Injects faults into machines and network at times that the seed decides. Each lasts for a while, so several may overlap.
 * `stop` ends them all and starts the members that are down.
 */
import type { NodeId } from "@quorate/raft";
import { systemError } from "@quorate/wal/testing";
import { BrokenInvariant, type Random } from "@quorate/world";
import { changesDatabase } from "./database-calls.ts";
import { FAULT_KINDS, type FaultKind, type Scenario } from "./scenario.ts";
import type { SimNetwork } from "./sim-network.ts";
import type { SimNode } from "./sim-node.ts";
import type { SimProcess } from "./sim-process.ts";
import type { SimTime } from "./sim-time.ts";
import type { Trace } from "./trace.ts";

export interface FaultsWorld {
  readonly time: SimTime;
  readonly random: Random;
  readonly network: SimNetwork;
  readonly trace: Trace;
  /** All nodes whose machines are not scrapped, in a fixed order. */
  nodes(): readonly SimNode[];
  leader(): SimNode | null;
}

/** Unwinds the code of a process that has ended between two calls of its disk. Members catch no broken invariant. */
export class ProcessEnded extends BrokenInvariant {
  constructor() {
    super("a process that has ended does nothing");
  }
}

export class Faults {
  readonly #world: FaultsWorld;
  readonly #scenario: Scenario;
  readonly #totalWeight: number;
  #isStopped = false;
  /** Processes whose disk was made to fail, and which are therefore allowed to fail. */
  readonly #failing: Set<SimProcess> = new Set();
  readonly counts: Record<FaultKind, number> = Object.fromEntries(FAULT_KINDS.map((kind) => [kind, 0])) as Record<
    FaultKind,
    number
  >;
  /** Where processes were when they ended between two calls of the disk. */
  readonly cutCounts = { cutsInStarting: 0, cutsInTidying: 0, cutsInWriting: 0 };

  constructor(world: FaultsWorld, scenario: Scenario) {
    this.#world = world;
    this.#scenario = scenario;
    this.#totalWeight = FAULT_KINDS.reduce((sum, kind) => sum + scenario.faults[kind], 0);
    if (this.#totalWeight > 0) this.#later();
  }

  stop(): void {
    this.#isStopped = true;
    const { network, nodes } = this.#world;
    network.healAll();
    Object.assign(network.pace, { ...this.#scenario.network, lostOneIn: 0, lateOneIn: 0, snapshotBrokenOneIn: 0 });
    for (const node of nodes()) {
      this.#mend(node);
      if (node.state === "down") node.start();
    }
  }

  /** Called when a member reports a failure. If its disk was made to fail, ends it, starts it later and returns true. */
  memberFailed(node: SimNode): boolean {
    if (!this.#failing.has(node.process)) return false;
    this.#mend(node);
    node.kill();
    this.#startLater(node);
    return true;
  }

  /** Called when a member has stopped cleanly; starts it later. */
  memberStopped(node: SimNode): void {
    this.#mend(node);
    this.#startLater(node);
  }

  #later(): void {
    const { time, random } = this.#world;
    time.after((this.#scenario.faultEveryMs * random.below(2000)) / 1000, () => {
      if (this.#isStopped) return;
      this.#happen(this.#choose());
      this.#later();
    });
  }

  #choose(): FaultKind {
    let dice = this.#world.random.below(this.#totalWeight);
    for (const kind of FAULT_KINDS) {
      if (dice < this.#scenario.faults[kind]) return kind;
      dice -= this.#scenario.faults[kind];
    }
    throw new Error("the weights add up");
  }

  #happen(kind: FaultKind): void {
    const { random, nodes, leader } = this.#world;
    this.counts[kind]++;
    const up = nodes().filter((node) => node.state === "up" || node.state === "opening");
    const victim = up.length === 0 ? null : up[random.below(up.length)]!;
    switch (kind) {
      case "crash":
        if (victim !== null) this.#down(victim, kind);
        return;
      case "kill":
        if (victim !== null) this.#down(victim, kind);
        return;
      case "cutShort":
        for (const node of up) if (node === victim || random.below(2) === 0) this.#cutShort(node, 20);
        return;
      case "blackout":
        for (const node of up) this.#down(node, "crash");
        return;
      case "stop":
        if (victim?.state === "up") this.#stopCleanly(victim);
        return;
      case "pause":
        if (victim !== null) this.#pause(random.below(2) === 0 ? (leader() ?? victim) : victim);
        return;
      case "slowDisk":
        if (victim !== null) this.#slowDisk(victim);
        return;
      case "badDisk":
        if (victim?.state === "up") this.#badDisk(victim);
        return;
      case "split":
        this.#split();
        return;
      case "isolateLeader":
        this.#isolateLeader();
        return;
      case "oneWay":
        this.#oneWay();
        return;
      case "stall":
        this.#stall();
        return;
      case "storm":
        this.#storm();
        return;
      default:
        kind satisfies never;
    }
  }

  #down(node: SimNode, how: "crash" | "kill"): void {
    this.#world.trace.line(node.name, () => (how === "crash" ? "POWER FAILS" : "IS KILLED"));
    this.#mend(node);
    if (how === "crash") node.crash();
    else node.kill();
    this.#startLater(node);
  }

  /** Ends the process in the midst of its storage's work, within so many calls that change a database. */
  #cutShort(node: SimNode, callsMax: number): void {
    const { random, trace } = this.#world;
    let left = random.below(callsMax);
    // Most can be lost just before a sync, and a commit is decided by that of the manifest.
    const awaited = [/./, /^sync /, /^sync .*manifest$/][random.below(3)]!;
    node.calls.fault = (call, path) => {
      if (!changesDatabase(call, path) || left-- > 0 || !awaited.test(`${call} ${path}`)) return null;
      trace.line(node.name, () => `does not get to ${call} ${path}`);
      if (node.state === "opening") this.cutCounts.cutsInStarting++;
      else this.cutCounts[node.machine.databases.isTidying(path) ? "cutsInTidying" : "cutsInWriting"]++;
      this.#down(node, random.below(3) === 0 ? "kill" : "crash");
      node.calls.fault = () => new ProcessEnded();
      return new ProcessEnded();
    };
  }

  #startLater(node: SimNode): void {
    const { time, random } = this.#world;
    time.after(10 + this.#lasts(), () => {
      if (node.state !== "down") return;
      this.#world.trace.line(node.name, () => "STARTS");
      this.#mend(node);
      // What a start has mended, or has taken over unsynced from a killed process, must survive the next end.
      const isCut = !this.#isStopped && this.#scenario.faults.cutShort > 0 && random.below(2) === 0;
      if (isCut) this.#cutShort(node, 12);
      node.start();
    });
  }

  #stopCleanly(node: SimNode): void {
    this.#world.trace.line(node.name, () => "IS STOPPED");
    node.stop((error) => {
      if (error === null) this.memberStopped(node);
      else if (!this.memberFailed(node)) throw new Error(`${node.name} failed to stop`, { cause: error });
    });
  }

  #pause(node: SimNode): void {
    const forMs = this.#lasts();
    this.#world.trace.line(node.name, () => `PAUSES for ${forMs.toFixed(1)} ms`);
    node.process.suspend(forMs);
  }

  #slowDisk(node: SimNode): void {
    const { machine } = this.#scenario;
    const factor = 10 + this.#world.random.below(190);
    this.#world.trace.line(node.name, () => `DISK ${factor} TIMES SLOWER`);
    node.pace.diskMs = machine.diskMs * factor;
    node.pace.storageMs = machine.storageMs * factor;
    this.#world.time.after(this.#lasts(), () => this.#pace(node));
  }

  /** Makes durable writes and syncs fail, from the next one on or from one of the database's, upon which the member has to end its process. */
  #badDisk(node: SimNode): void {
    this.#world.trace.line(node.name, () => "DISK FAILS");
    this.#failing.add(node.process);
    const { random } = this.#world;
    // The log is written far more often, and would nearly always be first.
    let databaseSyncsLeft = random.below(2) === 0 ? 0 : 1 + random.below(4);
    node.calls.fault = (call, path) => {
      if (call === "sync" && changesDatabase(call, path)) databaseSyncsLeft--;
      const fails = databaseSyncsLeft <= 0 && (call === "writeDurably" || call === "sync");
      return fails ? systemError("EIO", call, path) : null;
    };
  }

  #mend(node: SimNode): void {
    node.calls.fault = null;
    if (this.#isStopped) this.#pace(node);
  }

  #pace(node: SimNode): void {
    node.pace.diskMs = this.#scenario.machine.diskMs;
    node.pace.storageMs = this.#scenario.machine.storageMs;
  }

  #split(): void {
    const { random, nodes } = this.#world;
    const far = new Set(nodes().filter(() => random.below(2) === 0));
    this.#cut(
      nodes().filter((node) => far.has(node)),
      nodes().filter((node) => !far.has(node)),
      true,
    );
  }

  #isolateLeader(): void {
    const { leader, nodes, random } = this.#world;
    const alone = leader();
    if (alone === null) return;
    // Cut both ways, or only what the leader sends, or only what it receives.
    const others = nodes().filter((node) => node !== alone);
    const how = random.below(3);
    // A leader that is paused while another is elected might answer reads from its old state.
    if (random.below(3) === 0) this.#pause(alone);
    if (how === 2) this.#cut(others, [alone], false);
    else this.#cut([alone], others, how === 0);
  }

  /**
   * Delays what the others send to the leader, and after a while cuts off what it sends to them. So late answers may
   * tell it that it leads when another has been elected, and must not confirm its reads.
   */
  #stall(): void {
    const { leader, nodes, random, network, trace, time } = this.#world;
    const node = leader();
    if (node === null) return;
    const forMs = (this.#scenario.electionMs * (500 + random.below(2500))) / 1000;
    const others = nodes().filter((other) => other !== node);
    trace.line(node.name, () => `HEARS NOTHING for ${forMs.toFixed(1)} ms`);
    for (const other of others) network.stall(other.id, node.id, (forMs * (700 + random.below(600))) / 1000);
    const isCut = random.below(4) > 0;
    const cutAfterMs = (this.#scenario.heartbeatMs * random.below(3000)) / 1000;
    if (isCut) time.after(cutAfterMs, () => this.#cut([node], others, false));
    if (random.below(3) === 0) {
      trace.line(node.name, () => "PAUSES meanwhile");
      node.process.suspend((forMs * random.below(1000)) / 1000);
    }
  }

  #oneWay(): void {
    const { random, nodes } = this.#world;
    const all = nodes();
    const from = all[random.below(all.length)]!;
    const to = all[random.below(all.length)]!;
    if (from !== to) this.#cut([from], [to], false);
  }

  /** Cuts links for a while. Cuts add up, and the first one to end heals all of them. */
  #cut(from: readonly SimNode[], to: readonly SimNode[], isBothWays: boolean): void {
    const { network, trace, time } = this.#world;
    const ids = (list: readonly SimNode[]): readonly NodeId[] => list.map((node) => node.id);
    const names = (list: readonly SimNode[]): string => list.map((node) => node.name).join(" ");
    trace.line("", () => `CUT: ${names(from)} ${isBothWays ? "from" : "can not reach"} ${names(to)}`);
    for (const a of ids(from)) {
      for (const b of ids(to)) {
        network.cut(a, b);
        if (isBothWays) network.cut(b, a);
      }
    }
    time.after(this.#lasts(), () => {
      trace.line("", () => "HEALED");
      network.healAll();
    });
  }

  #storm(): void {
    const { network, trace, time, random } = this.#world;
    trace.line("", () => "STORM");
    network.pace.lostOneIn = 2 + random.below(5);
    network.pace.lateOneIn = 2 + random.below(5);
    time.after(this.#lasts(), () => {
      if (this.#isStopped) return;
      trace.line("", () => "STORM IS OVER");
      network.pace.lostOneIn = this.#scenario.network.lostOneIn;
      network.pace.lateOneIn = this.#scenario.network.lateOneIn;
    });
  }

  #lasts(): number {
    return (this.#scenario.faultLastsMs * this.#world.random.below(2000)) / 1000;
  }
}
