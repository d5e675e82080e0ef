/**
 * One member and its machine, which lasts over all the times that the member's process ends and starts again.
 *
 *   down ──start──▶ opening ──opened──▶ up ──stop──▶ stopping ──▶ down        any ──crash, kill, failure──▶ down
 *                                                                             any ──retire──▶ retired, for good
 */
import {
  type Bootstrap,
  MEMBER_DIRECTORY,
  type Member,
  type MemberParts,
  type PeerRequests,
  type ProcessWorld,
  peerRequestsOf,
  SimulatedMachine,
} from "@quorate/member/testing";
import { VERSIONS } from "@quorate/membership";
import type { NodeId, RawNode } from "@quorate/raft";
import type { MachinePace } from "../world/scenario.ts";
import type { World } from "../world/world.ts";
import { DiskCalls } from "./disk-calls.ts";
import { type MachineClock, SimProcess } from "./process.ts";

export const SNAPSHOT_DIRECTORY: string = `${MEMBER_DIRECTORY}/snap`;
export const CHECKPOINT_PATH: string = `${MEMBER_DIRECTORY}/index`;

/** The time that the server gives a leader to hand over before it stops. */
const HAND_OVER_MS = 1000;

export interface SimNodeOwner {
  readonly world: World;
  /** How the node's present process reaches the other members. */
  linksOf(node: SimNode): Pick<ProcessWorld, "leaderLink" | "outward" | "survivors">;
  opening(node: SimNode): void;
  /** The parts are open and nothing has been done with them. */
  opened(node: SimNode, parts: MemberParts): void;
  openFailed(node: SimNode, error: unknown): void;
  started(node: SimNode): void;
  ran(node: SimNode): void;
  ended(node: SimNode): void;
}

export class SimNode {
  readonly name: string;
  readonly id: NodeId;
  readonly isObserver: boolean;
  readonly machine: SimulatedMachine;
  readonly calls: DiskCalls;
  readonly pace: MachinePace;
  readonly clock: MachineClock;
  state: "down" | "opening" | "up" | "stopping" | "retired" = "down";
  /** Answers what other members ask the running member; null until it is up for the first time. */
  requests: PeerRequests | null = null;
  process: SimProcess;
  /** The version of the server that the next start runs. */
  serverVersion: string = VERSIONS.etcd;
  /** Finds out who the member is while its log has no entries; null: the machine knows that by itself. */
  discover: NonNullable<ProcessWorld["discover"]> | null = null;
  /** A hook for `opening` sets this to have the process do something before it opens the member. */
  prepare: (() => Promise<void>) | null = null;
  readonly #owner: SimNodeOwner;
  readonly #identity: Bootstrap;

  constructor(owner: SimNodeOwner, name: string, identity: Bootstrap) {
    const { scenario, chance } = owner.world;
    const { settings, raftLimits, segmentBytes, fileBytes, clockDrift } = scenario;
    this.#owner = owner;
    this.name = name;
    this.id = identity.memberId;
    this.isObserver = identity.kind === "observer";
    this.#identity = identity;
    this.pace = { ...scenario.machine };
    this.clock = { rate: 1 + clockDrift * chance.dice(`clock of ${name}`).between(-1, 1), wallAheadMs: 0 };
    this.process = this.#newProcess();
    this.process.end();
    this.machine = new SimulatedMachine({
      random: chance.dice(`machine of ${name}`),
      settings: { ...settings, name },
      raftLimits,
      segmentBytes,
      fileBytes,
      checkpointPace: { dueRevisions: chance.trait("checkpoint every", [20, 200]), slice: 10 },
      recordMemory: { chunkBytes: fileBytes / 4, cacheBytes: fileBytes },
      defer: (run) => this.process.diskDone(run),
    });
    this.calls = new DiskCalls(this.machine, owner.world);
  }

  get disk(): SimulatedMachine["disk"] {
    return this.machine.disk;
  }

  /** The member of the latest process that got as far as having one. */
  get member(): Member {
    return this.machine.member;
  }

  get raft(): RawNode {
    return this.machine.parts.raft;
  }

  start(): void {
    const owner = this.#owner;
    const process = this.#newProcess();
    this.state = "opening";
    this.process = process;
    // A crash may have lost the directory if it was not synced yet, so every start makes it if it is missing.
    if (!this.disk.exists(SNAPSHOT_DIRECTORY)) {
      this.disk.makeDirectory(SNAPSHOT_DIRECTORY);
      this.disk.syncDirectory(MEMBER_DIRECTORY);
    }
    owner.opening(this);
    owner.world.time.wantMicrotasks();
    this.#open(process).catch((error: unknown) => {
      if (process.isEnded || owner.world.verdict.violation !== null) return;
      process.deliver(() => owner.openFailed(this, error));
    });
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
    const { process } = this;
    const stopped = (error: Error | null): void =>
      process.deliver(() => {
        this.kill();
        done(error);
      });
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

  async #open(process: SimProcess): Promise<void> {
    const owner = this.#owner;
    const { prepare } = this;
    this.prepare = null;
    if (prepare !== null) await prepare();
    if (process.isEnded) return;
    const member = await this.machine.openOver({
      clock: process,
      timers: process,
      schedule: (complete) => process.storageDone(complete),
      ...owner.linksOf(this),
      identity: this.#identity,
      ...(this.discover === null ? {} : { discover: this.discover }),
      memberOptions: {
        serverVersion: this.serverVersion,
        applyPace: owner.world.scenario.applyPace,
        snapshotHoldMs: owner.world.scenario.snapshotHoldMs,
        watchLimits: owner.world.scenario.watchLimits,
        lineLimits: owner.world.scenario.lineLimits,
      },
      opened: (parts) => owner.opened(this, parts),
    });
    if (member === null || process.isEnded) return;
    this.state = "up";
    this.requests = peerRequestsOf(member);
    owner.started(this);
    process.deliver(() => member.start());
  }

  #end(): void {
    this.process.end();
    this.state = "down";
    this.calls.ended();
    this.#owner.ended(this);
  }

  #newProcess(): SimProcess {
    const { world } = this.#owner;
    const ran = (): void => {
      if (this.state === "opening") world.time.wantMicrotasks();
      else if (!process.isEnded) this.#owner.ran(this);
    };
    const process = new SimProcess(world.time, world.chance.dice(`process of ${this.name}`), this, ran);
    return process;
  }
}

export function peerUrlOf(name: string): string {
  return `http://${name}:2380`;
}

/** Whether rot has touched a file that one of the node's databases still has. */
export function hasRottenDatabase(node: SimNode): boolean {
  return node.disk.paths("damaged").some((path) => path.startsWith(`${MEMBER_DIRECTORY}/db`));
}
