/**
 * A simulated machine with a disk and databases that survive its process. `openOver` starts a complete member on them,
 * with the real code from the services down to the WAL and the store. The caller drives time, disk and storage:
 * manually (simulated-member.ts), or for a whole cluster from one seed (packages/sim).
 *
 *   send() ──▶ services ──▶ Member ──┬─▶ Wal ──▶ SimDisk ──▶ defer
 *                                    └─▶ Backend ──▶ RevisionStorage ──▶ schedule ──▶ the same SimDisk
 */
import { Buffer } from "node:buffer";
import type { Init, MessageType } from "@quorate/api/messages";
import { SimpleTokens } from "@quorate/auth";
import { clusterIdOf, memberIdOf } from "@quorate/membership";
import type { Storage } from "@quorate/mvcc";
import { assert, type Clock, type Log, type Random, silentLog, type Timers } from "@quorate/platform";
import type { Method, StreamHandler } from "@quorate/rpc";
import { Wal } from "@quorate/wal";
import { SimDisk } from "@quorate/wal/testing";
import { VERSIONS } from "../../../membership/src/versions.ts";
import type { PeerNetwork } from "../consensus/peer-network.ts";
import type { CorruptionMonitorOptions } from "../corruption/corruption-monitor.ts";
import { Counter } from "../counters/instruments.ts";
import { Member } from "../member.ts";
import type { MemberCallbacks, PeerDeps } from "../member-host.ts";
import type { MemberOptions, MemberSettings, RecordMemory } from "../member-options.ts";
import type { LeaderLink } from "../peers/peer-requests.ts";
import type { PasswordHasher } from "../services/auth/passwords.ts";
import { allMethods } from "../services/methods.ts";
import type { Bootstrap, WalIdentity } from "../startup/bootstrap.ts";
import type { ForceNewClusterPlan, Survivor } from "../startup/force-new-cluster.ts";
import {
  createWal,
  type MemberResources,
  openMember,
  type Platform,
  type RaftLimits,
  type StartupSettings,
} from "../startup/open-member.ts";
import { freeSpaceForStart } from "../volumes/reserve-file.ts";
import { FakeCall } from "./fake-call.ts";
import { SimulatedDatabases } from "./simulated-databases.ts";

export const MEMBER_DIRECTORY = "/data/member";

/** etcd's default for --initial-cluster-token. */
const TOKEN = "etcd-cluster";
const TOKEN_TTL_MS = 300_000;
/** A real member's cache in small chunks, because every start allocates and zeroes 16 chunks. */
const RECORD_MEMORY: RecordMemory = { chunkBytes: 64 * 1024, cacheBytes: 64 * 1024 * 1024 };

export interface SimulatedMachineOptions {
  readonly random: Random;
  /** Overrides {@link DEFAULT_SETTINGS}. */
  readonly settings?: Partial<MachineSettings>;
  /** The peer URLs of a new cluster's members, by name. Default: only this machine's member. */
  readonly cluster?: Readonly<Record<string, string>>;
  /** The WAL segment size. Default 2 MiB; an entry may take up half a segment. */
  readonly segmentBytes?: number;
  /** Default: the limits of a real member. */
  readonly raftLimits?: Partial<RaftLimits>;
  /**
   * The size at which storage closes a database file and starts the next. Default 64 KiB, so that tests cover many
   * files.
   */
  readonly fileBytes?: number;
  /** The size of the memory that holds recent records. Default: {@link RECORD_MEMORY}. */
  readonly recordMemory?: RecordMemory;
  /** When the key index is saved to its checkpoint file. Default: the same as for a real member. */
  readonly checkpointSchedule?: Platform["checkpointSchedule"];
  /** Called with the function that completes each durable write. By default, `disk.runPending` completes them. */
  readonly defer?: (run: () => void) => void;
}

export type MachineSizes = Pick<SimulatedMachineOptions, "fileBytes" | "recordMemory" | "segmentBytes">;

/** The dependencies of the simulated process, from one start until it exits. */
export interface ProcessPlatform {
  readonly clock: Clock;
  readonly timers: Timers;
  /** The member's logger. By default nothing is logged. */
  readonly log?: Log;
  /**
   * Schedules each piece of background storage work. By default the work is queued until `databases.step` is called.
   */
  readonly schedule?: (complete: () => void) => void;
  /** Called with the opened resources, before the member is constructed from them. */
  readonly opened?: (resources: MemberResources) => void;
  /** Notified when corruption is found in the database, and when it is cleared. */
  readonly callbacks?: Pick<MemberCallbacks, "corruptionFound" | "corruptionCleared">;
  /** The identity of a member without a WAL. Default: a member of the new cluster that the settings describe. */
  readonly identity?: Bootstrap;
  /**
   * Discovers the member's identity, instead of using `identity`. `stored` is the identity in a WAL without entries, or
   * null if there is no WAL.
   */
  readonly discover?: (stored: WalIdentity | null) => Promise<Bootstrap>;
  /** How services reach the leader. By default, every request fails. */
  readonly leaderLink?: LeaderLink;
  /** Overrides the options derived from the settings. */
  readonly memberOptions?: Partial<MemberOptions>;
  /** The members that --force-new-cluster finds running. Default: none. */
  readonly survivors?: readonly Survivor[];
  /** Called before --force-new-cluster changes the WAL. */
  readonly onForcing?: (forcing: ForceNewClusterPlan) => void;
  /** How the member reaches its peers. By default it has none. */
  readonly peerDeps?: Partial<PeerDeps>;
}

export class SimulatedMachine {
  readonly disk: SimDisk;
  readonly databases: SimulatedDatabases;
  settings: MachineSettings;
  /** The default identity, as a member of a new cluster. */
  readonly identity: Bootstrap;
  readonly #random: Random;
  readonly #segmentBytes: number;
  readonly #raftLimits: Partial<RaftLimits>;
  readonly #sizes: Pick<Platform, "checkpointSchedule" | "recordMemory">;
  /** The member and resources that were opened when the simulated process last started; null before the first start. */
  #opened: { readonly member: Member; readonly resources: MemberResources } | null = null;
  /** The fatal error that the member has reported, if any. */
  failure: Error | null = null;
  isReady = false;
  /** True once the member has learned that it was removed from the cluster. */
  isRemoved = false;
  /** Counts the starts of the simulated process, so that late callbacks from before a restart can be ignored. */
  #run = 0;
  /** The member's RPC methods by path. */
  methods: ReadonlyMap<string, Method> = new Map();

  constructor(options: SimulatedMachineOptions) {
    this.#random = options.random;
    this.#segmentBytes = options.segmentBytes ?? 2 * 1024 * 1024;
    this.#raftLimits = options.raftLimits ?? {};
    this.#sizes = {
      checkpointSchedule: options.checkpointSchedule,
      recordMemory: options.recordMemory ?? RECORD_MEMORY,
    };
    this.disk = new SimDisk({
      random: options.random,
      ...(options.defer === undefined ? {} : { defer: options.defer }),
    });
    this.disk.makeDirectory("/data");
    this.disk.makeDirectory(MEMBER_DIRECTORY);
    this.databases = new SimulatedDatabases(this.disk, MEMBER_DIRECTORY, options.fileBytes ?? 64 * 1024);
    this.disk.syncDirectory("/");
    this.disk.syncDirectory("/data");
    this.settings = { ...DEFAULT_SETTINGS, ...options.settings };
    const { name } = this.settings;
    this.identity = identityOf(name, options.cluster ?? { [name]: "http://localhost:2380" });
  }

  /** The member of the latest run of the process. */
  get member(): Member {
    assert(this.#opened !== null, "the machine's member has been opened");
    return this.#opened.member;
  }

  /** The resources from which {@link member} was constructed. */
  get resources(): MemberResources {
    assert(this.#opened !== null, "the machine's member has been opened");
    return this.#opened.resources;
  }

  /** The database in use. */
  get storage(): Storage {
    return this.member.state.backend.storage;
  }

  platformOf(process: ProcessPlatform): Platform {
    const log = process.log ?? silentLog;
    return {
      disk: this.disk,
      clock: process.clock,
      timers: process.timers,
      random: this.#random,
      log,
      raftLog: log,
      segmentBytes: this.#segmentBytes,
      raftLimits: this.#raftLimits,
      ...this.#sizes,
    };
  }

  /**
   * Opens a member on the machine's disk and databases, first creating its WAL if there is none. Resolves with null if
   * the simulated process exited meanwhile. Never resolves if that exit interrupted a write that startup was waiting
   * for.
   */
  async openOver(process: ProcessPlatform): Promise<Member | null> {
    const run = ++this.#run;
    const platform = this.platformOf(process);
    const identify = (stored: WalIdentity | null): Promise<Bootstrap> =>
      process.discover?.(stored) ?? Promise.resolve(process.identity ?? this.identity);
    const directory = this.settings.walDirectory;
    const created = Wal.exists({ disk: this.disk, directory }) ? null : await identify(null);
    if (created !== null) createWal(created, directory, platform);
    this.failure = null;
    this.isReady = false;
    freeSpaceForStart(this.disk, MEMBER_DIRECTORY, platform.log);
    const resources = await openMember({
      settings: this.settings,
      storages: this.databases.open(process.schedule),
      databases: this.databases,
      memberDirectory: MEMBER_DIRECTORY,
      platform,
      created,
      serverVersion: process.memberOptions?.serverVersion,
      identify,
      findSurvivors: () => Promise.resolve(process.survivors ?? []),
      onForcing: process.onForcing,
    });
    if (run !== this.#run) return null;
    process.opened?.(resources);
    const tokens = new SimpleTokens({ clock: platform.clock, random: this.#random, ttlMs: TOKEN_TTL_MS });
    const options: MemberOptions = {
      ...this.settings,
      serverVersion: VERSIONS.etcd,
      tokens,
      tokenIssueError: "AuthFailed",
      passwords: plainPasswords,
      trustsCertificateNames: false,
      ...platform,
      ...process.memberOptions,
    };
    const member = new Member(
      resources,
      options,
      { ...NO_PEERS, ...process.peerDeps },
      {
        ...process.callbacks,
        flush: () => {},
        failed: (error) => {
          if (run === this.#run) this.failure ??= error;
        },
        ready: () => {
          this.isReady = true;
        },
        removed: () => {
          if (run === this.#run) this.isRemoved = true;
        },
        idle: () => {},
      },
    );
    this.#opened = { member, resources };
    this.methods = new Map(
      allMethods(member, {
        leaderLink: process.leaderLink ?? NO_LEADER_LINK,
        clientRequests: () => new Counter(),
      }),
    );
    return member;
  }

  /** Simulates a power failure: the disk loses everything that was not fsynced. */
  crash(): void {
    this.#run++;
    this.disk.crash();
    this.databases.crash();
  }

  /** Simulates kill -9: the disk keeps everything that was written. */
  kill(): void {
    this.#run++;
    this.disk.kill();
    this.databases.crash();
  }

  /** Calls a method of the member. The call may still be pending when this returns. */
  send<Request extends object>(
    path: string,
    type: MessageType<Request>,
    request: Init<Request>,
    call: FakeCall = new FakeCall(path),
  ): FakeCall {
    return this.sendBytes(path, type.encode(request), call);
  }

  sendBytes(path: string, bytes: Uint8Array, call: FakeCall = new FakeCall(path)): FakeCall {
    const method = this.methods.get(path)!;
    assert(method !== undefined && method.kind !== "stream", "the method takes one message");
    // Services may use the request buffer only until they return. Pass a copy and overwrite it afterwards, as a real
    // connection does.
    const borrowed = Buffer.from(bytes);
    method.handle(call, borrowed, 0, borrowed.length);
    borrowed.fill(0xee);
    return call;
  }

  openStream(path: string, call: FakeCall = new FakeCall(path)): FakeStream {
    const method = this.methods.get(path)!;
    assert(method !== undefined && method.kind === "stream", "the method is a stream");
    call.inbox.open(method);
    return new FakeStream(call, call.inbox);
  }
}

/** The client's side of a bidirectional call. */
export class FakeStream {
  readonly call: FakeCall;
  readonly #handler: StreamHandler;
  #taken = 0;

  constructor(call: FakeCall, handler: StreamHandler) {
    this.call = call;
    this.#handler = handler;
  }

  send<Request extends object>(type: MessageType<Request>, request: Init<Request>): void {
    this.sendBytes(type.encode(request));
  }

  sendBytes(bytes: Uint8Array): void {
    if (!this.call.isOpen) return;
    const borrowed = Buffer.from(bytes);
    this.#handler.message(this.call, borrowed, 0, borrowed.length);
    borrowed.fill(0xee);
  }

  halfClose(): void {
    this.#handler.halfClosed(this.call);
  }

  /** Returns the messages received since the last call of this method. */
  received<Response extends object>(type: MessageType<Response>): Response[] {
    const messages = this.call.messages.slice(this.#taken);
    this.#taken = this.call.messages.length;
    return messages.map((each) => type.decode(each, 0, each.length));
  }
}

/** Returns the identity of a member of a new cluster. `cluster` maps member names to peer URLs. */
export function identityOf(name: string, cluster: Readonly<Record<string, string>>, token: string = TOKEN): Bootstrap {
  const members = Object.entries(cluster).map(([each, url]) => {
    return { id: memberIdOf([url], token), peerUrls: [url], isLearner: false, name: each, clientUrls: [] };
  });
  const own = members.find((each) => each.name === name);
  assert(own !== undefined, "the cluster has the member itself");
  const clusterId = clusterIdOf(members.map(({ id }) => id));
  return { kind: "new", memberId: own.id, clusterId, members, token };
}

/** The dependencies of a member without peers. */
const NO_PEERS: PeerDeps = {
  network: (): PeerNetwork => ({
    send: () => {},
    flush: () => {},
    addPeer: () => {},
    addRemote: () => {},
    removePeer: () => {},
    activeSinceMs: () => null,
    probe: () => {},
    stop: () => {},
  }),
  fetchVersions: () => {},
};

/**
 * The settings of simulated members. The defaults are etcd's, like those of the server's flags
 * (host/src/config/config.test.ts compares them).
 */
export type MachineSettings = MemberSettings &
  StartupSettings &
  Pick<CorruptionMonitorOptions, "corruptCheckMs" | "compactHashCheckMs">;

export const DEFAULT_SETTINGS: MachineSettings = {
  name: "m",
  walDirectory: "/data/member/wal",
  forceNewCluster: false,
  bootstrapDefragBytes: 0,
  advertiseClientUrls: ["http://localhost:2379"],
  heartbeatMs: 100,
  electionTicks: 10,
  advanceFirstElection: true,
  preVote: true,
  observes: false,
  maxLearners: 1,
  leaseCheckpointMs: null,
  fastLeaseKeepAlive: true,
  strictReconfigCheck: true,
  stopsServingOnDefrag: false,
  quotaBytes: 2 * 1024 ** 3,
  historyLimitBytes: 0,
  autoDisarmNoSpace: true,
  maxTxnOps: 128,
  maxRequestBytes: 1.5 * 1024 * 1024,
  grayFailover: true,
  prioritisesRevocations: false,
  // Shorter than the default, so that a short run covers many database commits.
  flushIntervalMs: 100,
  flushOperations: 10_000,
  snapshotCount: 10_000,
  snapshotCatchupEntries: 5_000,
  compactionBatchLimit: 1000,
  compactionSleepMs: 10,
  slowApplyMs: 100,
  progressNotifyMs: 600_000,
  reviewsWatches: true,
  downgradeCheckMs: 5_000,
  autoCompaction: null,
  corruptCheckMs: 0,
  compactHashCheckMs: 0,
};

const PREFIX = "plain:";

/** Passwords without bcrypt, for tests and the simulator: a "hash" is the password with a prefix. */
export const plainPasswords: PasswordHasher = {
  hash: (password, _call, done) => done(Buffer.from(`${PREFIX}${password}`)),
  verify: ({ hash, password }, done) => {
    done(Buffer.from(hash).toString() === `${PREFIX}${password}` ? "right" : "wrong");
  },
  dropUser: () => {},
};

/** A LeaderLink for a member that has no network. Every request to the leader fails immediately. */
const NO_LEADER_LINK: LeaderLink = {
  leaseKeepAlive: (_urls, _ids, done) => done(UNREACHABLE),
  leaseTimeToLive: (_urls, _id, _withKeys, done) => done(UNREACHABLE),
  promote: (_urls, _id, _token, done) => done(UNREACHABLE),
};

const UNREACHABLE = { kind: "failed", message: "this member has no network connection to other members" } as const;
