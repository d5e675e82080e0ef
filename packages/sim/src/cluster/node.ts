/**
 * One member and its machine, which lasts over all the times that the member's process ends and starts again.
 *
 *   down ──start──▶ opening ──opened──▶ up ──stop──▶ stopping ──▶ down        any ──crash, kill, failure──▶ down
 *                      ▲                                 │                    any ──retire──▶ retired, for good
 *                      └──── closed by its supervisor ───┘
 *
 * The product's supervisor decides what happens between a start and the exit (supervisor-host.ts).
 */
import type { Exit, Interruption } from "@quorate/lifecycle";
import type { DatabaseOffer } from "@quorate/member";
import {
  type Bootstrap,
  MEMBER_DIRECTORY,
  type Member,
  type MemberResources,
  type PeerRequests,
  type ProcessPlatform,
  peerRequestsOf,
  SimulatedMachine,
} from "@quorate/member/testing";
import { VERSIONS } from "@quorate/membership";
import type { NodeId, RawNode } from "@quorate/raft";
import type { MachineTiming } from "../engine/run-config.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { makeDurably } from "../recovery/file-operations.ts";
import { DiskInterceptor } from "./disk-interceptor.ts";
import { type MachineClock, SimProcess } from "./process.ts";

export const SNAPSHOT_DIRECTORY: string = `${MEMBER_DIRECTORY}/snap`;
export const CHECKPOINT_PATH: string = `${MEMBER_DIRECTORY}/index`;

/** The time that the server gives a leader to hand over before it stops. */
const HAND_OVER_MS = 1000;

/** What carries out the actions of one process's supervisor (supervisor-host.ts). */
export interface NodeHost {
  /** The supervisor has been told of an interruption, and has not acted on it yet. */
  readonly isInterrupted: boolean;
  run(): void;
  /** As Supervisor.stop. */
  stop(): void;
  /** Call after each event of the member. Tells the supervisor if the member has failed or was removed. */
  poll(): void;
  /** False if the member is not serving, so that nothing follows. */
  interrupt(interruption: Interruption): boolean;
}

/** How a node gets the database of another member. */
export interface Repairs {
  offer(node: SimNode, from: bigint, leastIndex: number): Promise<DatabaseOffer>;
  /** Resolves with whether the database was replaced. With `fetch` null it only takes the steps that a crash has left. */
  repair(node: SimNode, fetch: { readonly canRun: boolean } | null): Promise<boolean>;
}

export interface SimNodeListener {
  readonly sim: SimRun;
  /** The owner starts each member after {@link started}, when it sees fit. Default: the node does, in the next event. */
  readonly startsMembers?: true;
  hostOf(node: SimNode): NodeHost;
  /** How the node's present process reaches the other members. */
  linksOf(node: SimNode): Pick<ProcessPlatform, "leaderLink" | "onForcing" | "peerDeps" | "survivors">;
  opening(node: SimNode): void;
  /** The parts are open and nothing has been done with them. */
  opened(node: SimNode, parts: MemberResources): void;
  /** The member, or an action of its supervisor, has failed. Throws if that breaks the `rule`; otherwise the supervisor goes on. */
  failed(node: SimNode, rule: string, error: unknown): void;
  /** The supervisor wants the process to exit. */
  exited(node: SimNode, exit: Exit): void;
  started(node: SimNode): void;
  afterEvent(node: SimNode): void;
  ended(node: SimNode): void;
}

export class SimNode {
  readonly name: string;
  readonly id: NodeId;
  readonly isObserver: boolean;
  readonly machine: SimulatedMachine;
  readonly diskCalls: DiskInterceptor;
  readonly timing: MachineTiming;
  readonly clock: MachineClock;
  state: "down" | "opening" | "up" | "stopping" | "retired" = "down";
  /** Answers what other members ask the running member; null until it is up for the first time. */
  requests: PeerRequests | null = null;
  process: SimProcess;
  /** The version of the server that the next start runs. */
  serverVersion: string = VERSIONS.etcd;
  /** Finds out who the member is while its log has no entries; null: the machine knows that by itself. */
  discover: NonNullable<ProcessPlatform["discover"]> | null = null;
  /** Called when the supervisor has staged this member of a new cluster; null: the node goes on as that member itself. */
  follow: ((memberId: bigint) => void) | null = null;
  /** The history that its data belongs to; null until it is opened. */
  historyId: bigint | null = null;
  /** Of the latest start. */
  host: NodeHost;
  readonly #listener: SimNodeListener;
  readonly #identity: Bootstrap;

  constructor(listener: SimNodeListener, name: string, identity: Bootstrap) {
    const { config, prngs } = listener.sim;
    const { settings, raftLimits, segmentBytes, fileBytes, clockDrift } = config;
    this.#listener = listener;
    this.name = name;
    this.id = identity.memberId;
    this.isObserver = identity.kind === "observer";
    this.#identity = identity;
    this.timing = { ...config.machine };
    this.clock = { rate: 1 + clockDrift * prngs.get(`clock of ${name}`).between(-1, 1), wallAheadMs: 0 };
    this.process = this.#newProcess();
    this.process.end();
    this.machine = new SimulatedMachine({
      random: prngs.get(`machine of ${name}`),
      settings: { ...settings, name },
      raftLimits,
      segmentBytes,
      fileBytes,
      checkpointSchedule: { dueRevisions: prngs.parameter("checkpoint every", [20, 200]), slice: 10 },
      recordMemory: { chunkBytes: fileBytes / 4, cacheBytes: fileBytes },
      defer: (run) => this.process.diskDone(run),
    });
    this.diskCalls = new DiskInterceptor(this.machine, listener.sim);
    this.host = listener.hostOf(this);
  }

  get disk(): SimulatedMachine["disk"] {
    return this.machine.disk;
  }

  /** The member of the latest process that got as far as having one. */
  get member(): Member {
    return this.machine.member;
  }

  get raft(): RawNode {
    return this.machine.resources.raft;
  }

  start(): void {
    this.host = this.#listener.hostOf(this);
    this.#begin();
    this.host.run();
  }

  /** Drops the member's timers, connections and open files, as closing it does. The supervisor goes on, with another SimProcess. */
  release(): void {
    this.kill();
    this.#begin();
  }

  #begin(): void {
    const listener = this.#listener;
    const process = this.#newProcess();
    this.state = "opening";
    this.process = process;
    this.#makeSnapshotDirectory();
    listener.opening(this);
    listener.sim.time.wantMicrotasks();
  }

  /** A crash may have lost the directory if it was not synced yet, and a quarantine takes it along. */
  #makeSnapshotDirectory(): void {
    if (this.disk.exists(SNAPSHOT_DIRECTORY) || !this.disk.exists(MEMBER_DIRECTORY)) return;
    this.disk.makeDirectory(SNAPSHOT_DIRECTORY);
    this.disk.syncDirectory(MEMBER_DIRECTORY);
  }

  /** Power fails. */
  crash(): void {
    this.machine.crash();
    this.#end();
  }

  /** kill -9. */
  kill(): void {
    this.machine.kill();
    this.#end();
  }

  /** Stops the member cleanly. `done` is called when the process has ended by that, and never if something else ends it first. */
  stop(done: (error: Error | null) => void): void {
    this.host.stop();
    this.close((error) => {
      this.kill();
      done(error);
    });
  }

  /** Has the member hand over and put its files in order. `done` is called in an event of the process. */
  close(done: (error: Error | null) => void): void {
    const { process } = this;
    const stopped = (error: Error | null): void => process.deliver(() => done(error));
    this.state = "stopping";
    process.deliver(() => {
      this.member.prepareStop(HAND_OVER_MS, () => process.deliver(() => this.member.stop(stopped)));
    });
  }

  /** Ends the member for good; its machine is scrapped. */
  retire(): void {
    if (!this.process.isEnded) this.kill();
    this.state = "retired";
  }

  /** Opens the member, and starts it in the next event. `memberOwner` hears of corruption. Rejects if the start is refused. */
  async open(memberOwner: NonNullable<ProcessPlatform["callbacks"]>): Promise<void> {
    const listener = this.#listener;
    const { process } = this;
    if (!this.disk.exists(MEMBER_DIRECTORY)) makeDurably(this.disk, MEMBER_DIRECTORY);
    this.#makeSnapshotDirectory();
    this.historyId ??= listener.sim.historyId;
    const member = await this.machine.openOver({
      clock: process,
      timers: process,
      schedule: (complete) => process.storageDone(complete),
      ...listener.linksOf(this),
      callbacks: memberOwner,
      identity: this.#identity,
      ...(this.discover === null ? {} : { discover: this.discover }),
      memberOptions: {
        serverVersion: this.serverVersion,
        identity: { historyId: this.historyId, process: 0n },
        applyBudget: listener.sim.config.applyBudget,
        snapshotHoldMs: listener.sim.config.snapshotHoldMs,
        watchLimits: listener.sim.config.watchLimits,
        streamLimits: listener.sim.config.streamLimits,
      },
      opened: (parts) => listener.opened(this, parts),
    });
    if (member === null || process.isEnded) return;
    this.state = "up";
    this.requests = peerRequestsOf(member);
    listener.started(this);
    if (listener.startsMembers !== true) process.deliver(() => member.start());
  }

  #end(): void {
    this.process.end();
    this.state = "down";
    this.diskCalls.ended();
    this.#listener.ended(this);
  }

  #newProcess(): SimProcess {
    const { sim } = this.#listener;
    const afterEvent = (): void => {
      if (this.state === "opening") sim.time.wantMicrotasks();
      else if (!process.isEnded) this.#listener.afterEvent(this);
    };
    const process = new SimProcess(sim.time, sim.prngs.get(`process of ${this.name}`), this, afterEvent);
    return process;
  }
}

export function peerUrlOf(name: string): string {
  return `http://${name}:2380`;
}

/** Whether rot has touched a file that one of the node's databases still has. */
export function hasCorruptDatabase(node: SimNode): boolean {
  return node.disk.paths("damaged").some((path) => path.startsWith(`${MEMBER_DIRECTORY}/db`));
}
