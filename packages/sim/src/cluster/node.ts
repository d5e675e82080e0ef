/**
 * One simulated member and its machine. This object outlives the exits and restarts of the member's process.
 *
 *   down ──start──▶ opening ──opened──▶ up ──stop──▶ stopping ──▶ down        any ──crash, kill, failure──▶ down
 *                      ▲                                 │                    any ──retire──▶ retired (final)
 *                      └──── closed by its supervisor ───┘
 *
 * The supervisor is the production state machine that opens, repairs and closes the member within one process. It
 * decides what happens between a start and the exit (supervisor-host.ts).
 */
import type { Exit, Interruption } from "@quorate/lifecycle";
import type { DatabaseOffer, MemoryLimits, ProcessMemory } from "@quorate/member";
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
import { MEMORY_MARGIN_BYTES } from "@quorate/platform";
import type { NodeId, RawNode } from "@quorate/raft";
import type { Prng } from "../engine/prng.ts";
import type { MachineTiming } from "../engine/run-config.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { makeDurably } from "../recovery/file-operations.ts";
import { DiskInterceptor } from "./disk-interceptor.ts";
import { type MachineClock, SimProcess } from "./process.ts";

export const SNAPSHOT_DIRECTORY: string = `${MEMBER_DIRECTORY}/snap`;
export const CHECKPOINT_PATH: string = `${MEMBER_DIRECTORY}/index`;

/** The time that the server gives a leader to transfer leadership before it stops. */
const HAND_OVER_MS = 1000;

/**
 * Executes, for one simulated process, the actions of the supervisor (the state machine that opens, repairs and closes
 * the member). Implemented in supervisor-host.ts.
 */
export interface NodeHost {
  /**
   * True if the member has to stop serving, for example because it has failed, and the process's supervisor has been
   * told so but has not acted yet.
   */
  readonly isInterrupted: boolean;
  run(): void;
  /** Asks the supervisor to stop; see Supervisor.stop. */
  stop(): void;
  /** Call after each event of the member. Notifies the supervisor if the member has failed or was removed. */
  poll(): void;
  /** Interrupts the serving member. Returns false, and does nothing, if the member is not serving. */
  interrupt(interruption: Interruption): boolean;
}

/** The operations with which a node replaces its corrupt database with a copy of another member's database. */
export interface Repairs {
  offer(node: SimNode, from: bigint, leastIndex: number): Promise<DatabaseOffer>;
  /**
   * Repairs the node's database, and resolves with true if the database was replaced. If `fetch` is null, this method
   * only completes a repair that a crash interrupted.
   */
  repair(node: SimNode, fetch: { readonly canRun: boolean } | null): Promise<boolean>;
}

export interface SimNodeListener {
  readonly sim: SimRun;
  /**
   * If set, the listener is responsible for starting each member, some time after {@link started}. By default the node
   * starts its member in the next simulated event.
   */
  readonly startsMembers?: true;
  /** The member's options about its history. By default it has {@link SimNode.historyId}. */
  readonly historyOptions?: Pick<
    Member["options"],
    "historyNonceCommitted" | "identity" | "observerDiverged" | "termBegan"
  >;
  hostOf(node: SimNode): NodeHost;
  /** Returns the links through which the node's current process reaches the other members. */
  linksOf(node: SimNode): Pick<ProcessPlatform, "leaderLink" | "onForcing" | "peerDeps" | "survivors">;
  opening(node: SimNode): void;
  /** Called when the member's WAL, database and Raft node are open, before any of them is used. */
  opened(node: SimNode, parts: MemberResources): void;
  /**
   * Called when the member or a supervisor action has failed. Throws if the failure violates `rule`; otherwise the
   * supervisor continues.
   */
  failed(node: SimNode, rule: string, error: unknown): void;
  /** Called when the supervisor wants the process to exit. */
  exited(node: SimNode, exit: Exit): void;
  started(node: SimNode): void;
  afterEvent(node: SimNode): void;
  ended(node: SimNode): void;
}

export class SimNode {
  readonly name: string;
  /** The machine's ID on the network, which is also the ID of the first member that it runs. */
  readonly id: NodeId;
  /** The ID of the member that was most recently opened here. */
  memberId: NodeId;
  readonly isObserver: boolean;
  readonly machine: SimulatedMachine;
  readonly diskCalls: DiskInterceptor;
  readonly timing: MachineTiming;
  readonly clock: MachineClock;
  /** "off" is like "down", except that the service manager does not start the member. */
  state: "down" | "off" | "opening" | "up" | "stopping" | "retired" = "down";
  /** Handles other members' requests to the running member. Null until the member is up for the first time. */
  requests: PeerRequests | null = null;
  process: SimProcess;
  /** True if the oracles do not see this node's messages, because it runs under a member's ID without that member's disk. */
  isImpostor = false;
  /** True once a witness scenario has replaced this node's disk with an old copy. */
  wasReverted = false;
  /** The server version that the next start runs. */
  serverVersion: string = VERSIONS.etcd;
  /**
   * Discovers the member's cluster and IDs while the member's WAL is empty. If null, the identity given to the
   * constructor is used.
   */
  discover: NonNullable<ProcessPlatform["discover"]> | null = null;
  /**
   * The ID of the data history that this node holds. A new history begins with each restore, each `cluster rescue`
   * (recovery from quorum loss) and each --force-new-cluster start. Null until the member is first opened.
   */
  historyId: bigint | null = null;
  /**
   * Executes the actions of the supervisor (which opens, repairs and closes the member) for the node's most recent
   * start.
   */
  host: NodeHost;
  /** Runs in a graceful stop, between the leadership transfer and the closing of the member. */
  drainBackups: (done: () => void) => void = (done) => done();
  /** The limits of the account of memory, from the next start on. Default: none. */
  memoryLimits: MemoryLimits | undefined;
  readonly #listener: SimNodeListener;
  readonly #identity: Bootstrap;
  readonly #memory: ProcessMemory;

  constructor(listener: SimNodeListener, name: string, identity: Bootstrap) {
    const { config, prngs } = listener.sim;
    const { settings, raftLimits, segmentBytes, fileBytes, clockDrift } = config;
    const leaderPriority = config.features.has("priorities") ? prngs.parameter(`priority of ${name}`, [0, 1, 2, 3]) : 0;
    // The oracles allow for the configured timeout, so that is the longest.
    const timeout = config.features.has("unequalTimeouts") && {
      electionTicks: prngs.parameter(`timeout of ${name}`, [5, 7, 10]),
    };
    this.#listener = listener;
    this.name = name;
    this.id = this.memberId = identity.memberId;
    this.isObserver = identity.kind === "observer";
    this.#identity = identity;
    this.#memory = sometimesFull(prngs.get(`memory of ${name}`), prngs.parameter("full memory one in", [0, 3, 1]));
    this.timing = { ...config.machine };
    this.clock = { rate: 1 + clockDrift * prngs.get(`clock of ${name}`).between(-1, 1), wallAheadMs: 0 };
    this.process = this.#newProcess();
    this.process.end();
    this.machine = new SimulatedMachine({
      random: prngs.get(`machine of ${name}`),
      settings: { ...settings, ...timeout, name, ...(leaderPriority > 0 && { leaderPriority }) },
      raftLimits,
      segmentBytes,
      fileBytes,
      checkpointSchedule: { dueRevisions: prngs.parameter("checkpoint every", [20, 200]), slice: 10 },
      recordMemory: {
        chunkBytes: fileBytes / 4,
        cacheBytes: fileBytes,
        copiedTombstoneBytes: prngs.parameter("copied tombstone bytes", [0, 32, 1024]),
      },
      defer: (run) => this.process.diskDone(run),
    });
    this.diskCalls = new DiskInterceptor(this.machine, listener.sim);
    this.host = listener.hostOf(this);
  }

  get disk(): SimulatedMachine["disk"] {
    return this.machine.disk;
  }

  /** The Member instance that was most recently opened on this node. */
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

  /**
   * Drops the member's timers, connections and open files, to simulate closing the member. The supervisor continues in
   * a new SimProcess.
   */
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

  /**
   * Recreates the snapshot directory if it is missing. A crash loses the directory if it was not fsynced. The directory
   * also disappears when the member's files are moved aside (quarantined).
   */
  #makeSnapshotDirectory(): void {
    if (this.disk.exists(SNAPSHOT_DIRECTORY) || !this.disk.exists(MEMBER_DIRECTORY)) return;
    this.disk.makeDirectory(SNAPSHOT_DIRECTORY);
    this.disk.syncDirectory(MEMBER_DIRECTORY);
  }

  /** Simulates a power failure. */
  crash(): void {
    this.machine.crash();
    this.#end();
  }

  /** Simulates kill -9. */
  kill(): void {
    this.machine.kill();
    this.#end();
  }

  /**
   * Stops the member gracefully. `done` is called after the process has exited, and never if something else terminates
   * the process first.
   */
  stop(done: (error: Error | null) => void): void {
    this.host.stop();
    this.close((error) => {
      this.kill();
      done(error);
    });
  }

  /**
   * Makes the member transfer leadership and close its files. `done` is called from a simulated event that belongs to
   * the member's process.
   */
  close(done: (error: Error | null) => void): void {
    const { process } = this;
    const stopped = (error: Error | null): void => process.deliver(() => done(error));
    const stopMember = (): void => process.deliver(() => this.member.stop(stopped));
    this.state = "stopping";
    process.deliver(() => {
      this.member.prepareStop(HAND_OVER_MS, () => this.drainBackups(stopMember));
    });
  }

  /** Stops the member permanently and decommissions its machine. */
  retire(): void {
    if (!this.process.isEnded) this.kill();
    this.state = "retired";
  }

  /**
   * Opens the member, and starts it in the next event. `memberOwner` is notified of corruption. Rejects if the member
   * cannot be opened.
   */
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
        identity: { historyId: this.historyId, historyNonce: 0n, process: 0n },
        ...listener.historyOptions,
        applyBudget: listener.sim.config.applyBudget,
        snapshotHoldMs: listener.sim.config.snapshotHoldMs,
        watchLimits: listener.sim.config.watchLimits,
        streamLimits: listener.sim.config.streamLimits,
        memoryLimits: this.memoryLimits,
        processMemory: this.#memory,
      },
      opened: (parts) => {
        this.memberId = parts.id;
        listener.opened(this, parts);
      },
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

const SPARE_BYTES = 100_000;

/** Returns a memory that is full at one in `times` measurements, and otherwise has room for a few more keys. */
function sometimesFull(prng: Prng, times: number): ProcessMemory {
  return {
    freeBytes: () => (prng.oneIn(times) ? 0 : MEMORY_MARGIN_BYTES + SPARE_BYTES),
    collectGarbage: () => {},
  };
}

export function peerUrlOf(name: string): string {
  return `http://${name}:2380`;
}

/** True if corruption was injected into a file that still belongs to one of the node's databases. */
export function hasCorruptDatabase(node: SimNode): boolean {
  return node.disk.paths("damaged").some((path) => path.startsWith(`${MEMBER_DIRECTORY}/db`));
}
