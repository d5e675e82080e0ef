/**
 * The configuration that a seed determines before its simulation run starts: a fault profile (the mix of faults), the
 * cluster size, member settings, and the speed of machines and links. Size limits are deliberately tiny. As a result,
 * logs are truncated, database files fill up and flow control windows are exhausted all the time.
 *
 * Clients and faults choose their own parameters, depending on the fault profile. A cluster in which everything fails
 * at once makes no progress, so each run has some faults often and others not at all.
 */
import type { MachineSettings, RaftLimits, ReplicationStreamLimits, WatchLimits } from "@quorate/member/testing";
import { drawFeatures, type Feature, PKI_FEATURES } from "./features.ts";
import type { PrngRegistry } from "./prng.ts";

/** The fault profiles (mixes of faults) from which a simulation's seed chooses one. */
const SEED_PROFILES = ["elections", "reads", "members", "storage", "leases", "recovery", "everything"] as const;
/**
 * The fault profiles that a seed never chooses. Instead, every seed has an additional run for each: "lifecycle" tests
 * member identity and data directories, "pki" is a life-cycle run with the features that test revocation and CA
 * rotation, "witness" tests clusters with a witness, "backups" tests which backups the commands choose, and "gray"
 * tests how well clients are served during one gray failure.
 */
export const EXTRA_PROFILES = ["lifecycle", "pki", "witness", "backups", "gray"] as const;
export type ExtraProfile = (typeof EXTRA_PROFILES)[number];
/** All fault profiles (the mixes of faults that a simulation can focus on). */
export const FAULT_PROFILES: readonly FaultProfile[] = [...SEED_PROFILES, ...EXTRA_PROFILES];
/** Gray runs must be asked for: their oracles judge shares and deadlines, which an unlucky seed may miss without a bug. */
export const DEFAULT_PROFILES: readonly FaultProfile[] = FAULT_PROFILES.filter((profile) => profile !== "gray");
export type FaultProfile = (typeof SEED_PROFILES)[number] | ExtraProfile;

/** The behavior of the network links. A "one in" value of 0 means never. */
export interface NetworkConditions {
  /** The mean message latency. */
  delayMs: number;
  /** The relative variation of the latency: 0.5 means from half to one and a half times `delayMs`. */
  jitter: number;
  lostOneIn: number;
  duplicatedOneIn: number;
  /** One in this many messages may overtake earlier messages on the same link. */
  reorderedOneIn: number;
  /** One in this many messages is delayed by up to an additional `lateMs`. */
  lateOneIn: number;
  lateMs: number;
  snapshotBrokenOneIn: number;
}

/** The latencies of a machine's event loop, disk and storage engine. Faults change them while the machine runs. */
export interface MachineTiming {
  /** The maximum delay until the next event-loop turn. On a busy machine, many inputs accumulate in that time. */
  turnMs: number;
  /**
   * The typical latency of a durable write. Each write takes between a third of this value and three times this value.
   */
  diskMs: number;
  /**
   * The typical duration of one step of the storage engine. A database commit takes two steps: the work, and the report
   * of its completion.
   */
  storageMs: number;
  /** One in this many disk or storage operations takes a hundred times as long. 0 means never. */
  stallOneIn: number;
  /** A fixed time that is added to each disk or storage operation. Default 0. */
  syncDelayMs?: number;
}

export interface RunConfig {
  readonly profile: FaultProfile;
  /**
   * True if the simulation run uses extreme storage settings, with dedicated faults and an additional client. This is
   * the case in a third of the runs that focus on storage faults.
   */
  readonly isExtreme: boolean;
  readonly memberCount: number;
  readonly features: ReadonlySet<Feature>;
  /** True if each member runs inside the server's identity checks and joins with a token (lifecycle/machine.ts). */
  readonly hasServers: boolean;
  readonly heartbeatMs: number;
  readonly electionMs: number;
  readonly settings: Partial<MachineSettings>;
  readonly raftLimits: Partial<RaftLimits>;
  readonly segmentBytes: number;
  /**
   * The size at which the storage engine stops appending to a database file and starts the next one. A record takes 30
   * to 100 bytes.
   */
  readonly fileBytes: number;
  /** The work budget for applying Raft entries: how many entries and keys a member applies in one event-loop turn. */
  readonly applyBudget: number;
  /**
   * How long a leader keeps the log entries that follow a snapshot it has sent. With the production value, a follower
   * would need at most one snapshot per simulation run.
   */
  readonly snapshotHoldMs: number;
  readonly watchLimits: WatchLimits;
  /**
   * The flow control limits of the replication streams from members to observers. Undefined selects the production
   * limits.
   */
  readonly streamLimits: ReplicationStreamLimits | undefined;
  readonly network: Readonly<NetworkConditions>;
  readonly machine: Readonly<MachineTiming>;
  /** The maximum drift of a machine's clock: 0.02 means up to 2 % fast or slow. */
  readonly clockDrift: number;
}

/**
 * Tiny flow control limits for the replication streams to observers. The flow control window holds only eight frames.
 */
const TINY_STREAMS: ReplicationStreamLimits = { windowBytes: 2048, confirmedBytes: 256, frameBytes: 300 };

const RELIABLE = { lostOneIn: 0, duplicatedOneIn: 0, reorderedOneIn: 0, lateOneIn: 0, snapshotBrokenOneIn: 0 };

export function runConfigOf(prngs: PrngRegistry, given: ExtraProfile | null = null): RunConfig {
  const parameter = prngs.parameter.bind(prngs);
  const profile = given ?? parameter("theme", SEED_PROFILES);
  const isAboutRaft = profile === "elections" || profile === "reads" || profile === "members";
  const heartbeatMs = parameter("heartbeat", [50, 100, 100, 100, 100, 100]);
  const electionTicks = parameter("election ticks", isAboutRaft ? [5, 5, 5, 10] : [5, 10]);
  const electionMs = heartbeatMs * electionTicks;
  // Bursts of hundreds of leases need members that replicate and apply many entries at a time.
  const hasLargeBatches = profile === "leases" && parameter("roomy", [true, false, false]);
  // In a lockstep run all members have identical clocks, disks and links, so they act simultaneously, for example when
  // they campaign.
  const isLockstep = isAboutRaft && parameter("lockstep", [true, false, false, false, false, false]);
  const isUnreliable = !isLockstep && parameter("unreliable", [true, true, false]);
  const oneIn = (name: string, choices: readonly number[]): number => (isUnreliable ? parameter(name, choices) : 0);
  const lateTimeouts = parameter("late by", [0.5, 2, 6]);
  const config: RunConfig = {
    profile,
    isExtreme: false,
    features: new Set(),
    hasServers: false,
    memberCount: parameter("members", isAboutRaft ? [3, 3, 3, 3, 4, 5] : [1, 2, 3, 3, 3, 3, 3, 5]),
    heartbeatMs,
    electionMs,
    settings: {
      heartbeatMs,
      electionTicks,
      preVote: parameter("pre-vote", [true, true, true, false]),
      strictReconfigCheck: parameter("strict", [true, false, false]),
      snapshotCount: parameter("snapshot count", [5, 20, 100, 1000]),
      snapshotCatchupEntries: parameter("catch-up entries", profile === "storage" ? [1, 1, 1, 10] : [1, 1, 10, 100]),
      progressNotifyMs: 2 * electionMs,
      flushIntervalMs: parameter("flush interval", profile === "storage" ? [50, 100, 100, 1000] : [100, 1000]),
      leaseCheckpointMs: parameter("lease checkpoints", [null, 1000, 1000]),
      fastLeaseKeepAlive: parameter("fast keep-alive", [true, true, false]),
      compactionBatchLimit: parameter("compaction batch", [3, 3, 1000]),
      compactionSleepMs: parameter("compaction sleep", [10, 50, 50]),
    },
    raftLimits: hasLargeBatches
      ? {}
      : parameter<Partial<RaftLimits>>("raft limits", [
          {},
          { maxSizePerMessageBytes: 1 },
          { maxSizePerMessageBytes: 1, maxInflightMessages: 1 },
          { maxSizePerMessageBytes: 100, maxInflightMessages: 4, maxInflightBytes: 100, maxUncommittedSizeBytes: 500 },
        ]),
    segmentBytes: parameter("segment", [16, 16, 64, 256]) * 1024,
    fileBytes: parameter("file", [512, 2048, 16_384]),
    snapshotHoldMs: profile === "storage" ? electionMs : 30_000,
    applyBudget: hasLargeBatches ? 4096 : parameter("apply pace", [1, 1, 2, 5, 4096]),
    watchLimits: parameter<WatchLimits>("watch limits", [
      {},
      { backlogBytes: 2048, fragmentBytes: 150 },
      { backlogBytes: 2048, fragmentBytes: 150, turnWork: 20, replayRevisionCount: 5 },
    ]),
    streamLimits: parameter<ReplicationStreamLimits | undefined>("line limits", [
      undefined,
      { windowBytes: 16_384, confirmedBytes: 512, frameBytes: 4096 },
      ...(hasLargeBatches ? [] : [TINY_STREAMS, { ...TINY_STREAMS, frameBytes: 1 }]),
    ]),
    network: {
      delayMs: isLockstep ? heartbeatMs / 4 : parameter("delay", [0.5, 5, heartbeatMs / 4]),
      jitter: isLockstep ? 0 : 0.5,
      lostOneIn: oneIn("lost", [0, 20, 100]),
      duplicatedOneIn: oneIn("doubled", [0, 20, 100]),
      reorderedOneIn: oneIn("overtaken", [0, 3, 20]),
      // A late message delays all later messages on its link, so long delays are made rare.
      lateOneIn: oneIn("late", [0, 40 * lateTimeouts, 200 * lateTimeouts]),
      lateMs: electionMs * lateTimeouts,
      snapshotBrokenOneIn: parameter("broken snapshots", [0, 2, 5]),
    },
    machine: {
      turnMs: parameter("turn", [0.05, 0.05, 1, heartbeatMs / 10]),
      diskMs: isLockstep ? 0.5 : parameter("disk", [0.5, 3, 15]),
      storageMs: parameter("storage", [1, 10, 40]),
      stallOneIn: parameter("disk stalls", [0, 0, 50, 500]),
    },
    clockDrift: isLockstep ? 0 : parameter("drift", [0, 0.02, 0.1]),
  };
  if (given === "gray") return grayOf(config, prngs);
  if (given === "witness") return witnessOf(config, prngs);
  if (given !== null) return lifecycleOf(config, prngs);
  return profile === "storage" && parameter("extreme", [true, false, false]) ? extremeOf(config) : config;
}

/**
 * Returns a variant of the configuration with extreme storage settings. Entries arrive in small batches. Each database
 * commit adds a snapshot marker to the WAL (a record of the index that the database has persisted). The database
 * commits faster than the WAL can write these markers. Markers therefore queue up between WAL writes, and the log is
 * truncated in the middle of a batch.
 */
function extremeOf(usual: RunConfig): RunConfig {
  return {
    ...usual,
    isExtreme: true,
    memberCount: 3,
    settings: { ...usual.settings, snapshotCount: 1, snapshotCatchupEntries: 1, flushIntervalMs: 1 },
    raftLimits: { maxSizePerMessageBytes: 400, maxInflightMessages: 1 },
    applyBudget: 1,
    network: { ...usual.network, delayMs: 5 },
    machine: { ...usual.machine, turnMs: 4, diskMs: 20, storageMs: 0.5 },
  };
}

/**
 * Returns the variant of the configuration for life-cycle runs (simulations of restores, cloned VMs and similar
 * incidents). A third of those without the built-in CA have slow links, with round trips of 0.5 or 1.2 s and matching
 * timeouts. As with TCP, a link loses nothing unless it is cut. The checkers rely on that to know when two machines
 * can communicate.
 */
function lifecycleOf(usual: RunConfig, prngs: PrngRegistry): RunConfig {
  const features = usual.profile === "pki" ? PKI_FEATURES : drawFeatures(prngs);
  // A revocation takes several round trips, so its 2 s cannot hold on slow links. Nor can the workloads' timeouts.
  const isNear = features.has("ca") || features.has("workloads");
  const delayMs = prngs.parameter("distance", isNear ? [0.5, 5, 25] : [0.5, 5, 25, 25, 250, 600]);
  const heartbeatMs = Math.max(100, delayMs);
  const electionTicks = 10;
  return {
    ...usual,
    features,
    hasServers: true,
    memberCount: prngs.parameter("machines", [3, 3, 3, 3, 5]) - Number(features.has("witness")),
    heartbeatMs,
    electionMs: heartbeatMs * electionTicks,
    settings: { ...usual.settings, heartbeatMs, electionTicks, preVote: true, strictReconfigCheck: true },
    raftLimits: {},
    segmentBytes: 16 * 1024,
    fileBytes: 16_384,
    applyBudget: 4096,
    network: { ...usual.network, ...RELIABLE, delayMs, jitter: 0.2 },
    machine: { ...usual.machine, stallOneIn: 0 },
  };
}

/** Returns the variant of the configuration for runs with a witness, which spend little work on the storage engine. */
function witnessOf(usual: RunConfig, prngs: PrngRegistry): RunConfig {
  return {
    ...usual,
    memberCount: prngs.parameter("voters beside the witness", [2, 2, 2, 2, 4]),
    features: new Set(prngs.parameter<Feature[]>("leader priorities", [["priorities"], []])),
    settings: { ...usual.settings, flushIntervalMs: prngs.parameter("flush interval", [100, 1000, 1000, 1000]) },
    // Each reordered message makes the leader resend its whole window. With one entry per message, a member that is far
    // behind would get tens of thousands of messages.
    raftLimits: {
      ...(usual.raftLimits.maxSizePerMessageBytes === 1 && { maxInflightMessages: 16 }),
      ...usual.raftLimits,
    },
    segmentBytes: 16 * 1024,
    fileBytes: 16_384,
  };
}

/** Returns the configuration of a gray run: the default settings, on sound machines in one data center. */
function grayOf(usual: RunConfig, prngs: PrngRegistry): RunConfig {
  const memberCount = prngs.parameter("voters", [2, 3, 3, 3, 3, 5]);
  const features = new Set<Feature>();
  if (memberCount === 2) features.add("witness");
  if (prngs.parameter("has a learner", [true, false, false, false])) features.add("learner");
  if (prngs.parameter("has priorities", [true, false, false, false])) features.add("priorities");

  return {
    ...usual,
    memberCount,
    features,
    heartbeatMs: 100,
    electionMs: 1000,
    settings: { heartbeatMs: 100, electionTicks: 10, flushIntervalMs: 1000 },
    raftLimits: {},
    segmentBytes: 1024 * 1024,
    fileBytes: 256 * 1024,
    applyBudget: 4096,
    watchLimits: {},
    network: { ...usual.network, ...RELIABLE, delayMs: 0.5 },
    machine: { turnMs: 0.05, diskMs: 3, storageMs: 10, stallOneIn: 0 },
    clockDrift: 0,
  };
}

/**
 * Returns how long each of several clients should wait between writes, so that the cluster keeps up without a growing
 * backlog.
 */
export function writeIntervalMsOf({ heartbeatMs, raftLimits, network, machine }: RunConfig): number {
  const roundTripMs = 2 * network.delayMs + machine.diskMs;
  return Math.max(heartbeatMs, raftLimits.maxInflightMessages === 1 ? 10 * roundTripMs : 0);
}

/** Formats the run's configuration as a few lines of text. */
export function describeRunConfig(config: RunConfig): string {
  const { profile, memberCount, settings, raftLimits, applyBudget, network, machine, clockDrift, fileBytes } = config;
  const list = (values: object): string => JSON.stringify(values).replace(/["{}]/g, "").replace(/[:,]/g, "$& ");
  return [
    `fault profile ${profile}, ${memberCount} members, features [${[...config.features]}], clocks ±${clockDrift * 100} %`,
    `members   ${list({ ...settings, ...raftLimits, applyBudget, fileBytes })}`,
    `network   ${list(network)}`,
    `machines  ${list(machine)}`,
  ].join("\n");
}
