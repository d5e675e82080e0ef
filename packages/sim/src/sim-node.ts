/**
 * One member and its machine, which lasts over all the times that the member's process ends and starts again.
 *
 *   down ──start──▶ opening ──opened──▶ up ──stop──▶ stopping ──▶ down        any ──crash, kill, failure──▶ down
 *                                                                             any ──retire──▶ retired, for good
 */

import {
  type Bootstrap,
  type LeaderLink,
  type MachineSettings,
  MEMBER_DIRECTORY,
  type Member,
  type MemberParts,
  type PeerNetwork,
  type PeerNetworkOwner,
  type PeerRequests,
  peerRequestsOf,
  SimulatedMachine,
} from "@quorate/member/testing";
import type { NodeId } from "@quorate/raft";
import type { Random } from "@quorate/world";
import { SeededRandom } from "@quorate/world/simulated";
import type { Served } from "./clients.ts";
import { DatabaseCalls } from "./database-calls.ts";
import type { Host } from "./sim-network.ts";
import { type MachinePace, SimProcess } from "./sim-process.ts";
import type { SimTime } from "./sim-time.ts";

export interface SimNodeOptions {
  readonly name: string;
  readonly settings: Partial<MachineSettings>;
  readonly segmentBytes: number;
  readonly fileBytes: number;
  /** How much the member applies in one turn, in entries and keys. */
  readonly applyPace: number;
  /** For a member that joins a running cluster. */
  readonly identity: Bootstrap;
  readonly pace: MachinePace;
  /** How fast this machine's clock runs; 1 is right. */
  readonly rate: number;
}

export interface SimNodeOwner {
  /** The parts are open and nothing has been done with them. */
  opened(node: SimNode, parts: MemberParts): void;
  /** The member is built and about to start. */
  starting(node: SimNode, member: Member, parts: MemberParts): void;
  /** The member could not be opened. */
  openFailed(node: SimNode, error: unknown): void;
  network(id: NodeId, host: Host, owner: PeerNetworkOwner): PeerNetwork;
  /** Asks members for their versions. Never calls `done` synchronously. */
  askVersions(node: SimNode, ids: readonly NodeId[], done: (versions: readonly (string | null)[]) => void): void;
  leaderLink(node: SimNode, process: SimProcess): LeaderLink;
  ended(node: SimNode, process: SimProcess): void;
}

export class SimNode implements Host, Served {
  readonly name: string;
  readonly id: NodeId;
  readonly machine: SimulatedMachine;
  readonly calls: DatabaseCalls;
  readonly pace: MachinePace;
  readonly snapshotDirectory: string = `${MEMBER_DIRECTORY}/snap`;
  state: "down" | "opening" | "up" | "stopping" | "retired" = "down";
  /** Answers what other members ask the running member; null until it is up for the first time. */
  requests: PeerRequests | null = null;
  process: SimProcess;
  readonly #time: SimTime;
  readonly #random: Random;
  readonly #rate: number;
  readonly #identity: Bootstrap;
  readonly #owner: SimNodeOwner;
  readonly #applyPace: number;

  constructor(options: SimNodeOptions, time: SimTime, random: Random, owner: SimNodeOwner) {
    this.name = options.name;
    this.id = options.identity.memberId;
    this.pace = options.pace;
    this.#rate = options.rate;
    this.#identity = options.identity;
    this.#applyPace = options.applyPace;
    this.#time = time;
    this.#random = random;
    this.#owner = owner;
    this.process = this.#newProcess();
    this.process.end();
    this.machine = new SimulatedMachine({
      random: new SeededRandom(random.below(2 ** 32)),
      settings: options.settings,
      segmentBytes: options.segmentBytes,
      fileBytes: options.fileBytes,
      defer: (run) => this.process.diskDone(run),
    });
    this.calls = new DatabaseCalls(this.machine);
  }

  get disk(): SimulatedMachine["disk"] {
    return this.machine.disk;
  }

  start(): void {
    this.state = "opening";
    const process = this.#newProcess();
    this.process = process;
    // A crash may have lost the directory if it was not synced yet, so every start makes it if it is missing.
    if (!this.disk.exists(this.snapshotDirectory)) {
      this.disk.makeDirectory(this.snapshotDirectory);
      this.disk.syncDirectory(MEMBER_DIRECTORY);
    }
    const host: Host = { name: this.name, process, disk: this.disk, snapshotDirectory: this.snapshotDirectory };
    let parts: MemberParts | null = null;
    this.machine
      .openOver({
        clock: process,
        timers: process,
        schedule: (complete) => process.storageDone(complete),
        leaderLink: this.#owner.leaderLink(this, process),
        identity: this.#identity,
        memberOptions: {
          applyPace: this.#applyPace,
        },
        outward: {
          network: (owner) => this.#owner.network(this.id, host, owner),
          askVersions: (members, done) =>
            this.#owner.askVersions(
              this,
              members.map(({ id }) => id),
              done,
            ),
        },
        opened: (opened) => {
          parts = opened;
          this.#owner.opened(this, opened);
        },
      })
      .then((member) => {
        if (member === null || process.isEnded) return;
        this.state = "up";
        this.requests = peerRequestsOf(member);
        this.#owner.starting(this, member, parts!);
        process.deliver(() => member.start());
      })
      .catch((error: unknown) => {
        if (!process.isEnded) this.#owner.openFailed(this, error);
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

  get isServing(): boolean {
    return this.state === "up";
  }

  /**
   * Stops the member cleanly. `done` is called when the process has ended by that, and never if something else ends it
   * first.
   */
  stop(done: (error: Error | null) => void): void {
    const { process } = this;
    this.state = "stopping";
    process.deliver(() => {
      this.machine.member.stop((error) => {
        process.deliver(() => {
          this.kill();
          done(error);
        });
      });
    });
  }

  /** Ends the member for good; its machine is scrapped. */
  retire(): void {
    if (this.process.isEnded) this.#owner.ended(this, this.process);
    else this.kill();
    this.state = "retired";
  }

  #end(): void {
    this.process.end();
    this.state = "down";
    this.#owner.ended(this, this.process);
  }

  #newProcess(): SimProcess {
    return new SimProcess(this.#time, this.#random, { pace: this.pace, rate: this.#rate });
  }
}

export function peerUrlOf(name: string): string {
  return `http://${name}:2380`;
}
