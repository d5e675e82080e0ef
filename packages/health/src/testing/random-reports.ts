/** Generates reports of clusters with random problems, for claims about all findings. */
import type { FuzzRandom } from "@quorate/platform/testing";
import type { BackupsReport } from "../backup-reports.ts";
import type { FitnessReport } from "../fitness-report.ts";
import type { SeenObserver } from "../observer-reports.ts";
import type { ClusterReport, ReportedMember, SelfReport, WriteTimes } from "../report.ts";
import type { WitnessReport } from "../witness-report.ts";
import { cluster, DAY_MS, holding, member, NOW_MS, silent } from "./reports.ts";

const CLIENT = { user: "ads", address: "10.0.0.7", program: "load", method: "Put", prefix: "ads/*" };

export { FINDINGS } from "../finding-table.ts";
export { NOW_MS };

/** The errors with which a member or an endpoint fails to answer. */
export const PROBLEMS: readonly string[] = [
  "connection refused",
  "connection refused",
  "no answer within 2 s",
  "no answer within 2 s",
  "connection closed",
  "x509: certificate has expired",
  "x509: certificate signed by unknown authority",
  "user name is empty",
  "it is running, but the login did not complete",
  "it is running, but the login did not complete: it has no leader",
  "this member's files were deleted, moved or replaced",
];

export function randomReport(random: FuzzRandom): ClusterReport {
  const numbers = random.list(1 + random.below(5), (i) => i + 1);
  const problems = random.list(2, () => random.pick(REPORTED_PROBLEMS));
  const leader = random.pick(["a1", "a1", "a2", null]);
  const members = numbers.map((n): ReportedMember => {
    const isLearner = random.oneIn(12);
    if (random.oneIn(25)) return silent(n, { isLearner, name: "", clientUrls: [] });
    if (random.oneIn(4))
      return silent(n, { isLearner, kind: random.oneIn(6) ? "refusing" : "silent", problem: random.pick(PROBLEMS) });
    const fields = problems.map((problem) => (random.oneIn(4) ? {} : problem(random)));
    return member(n, Object.assign({ leader }, ...fields), { isLearner, roundTripMs: random.oneIn(20) ? 900 : 1 });
  });
  const alarm = {
    memberId: random.pick(["a1", "a2", "0", "f"]),
    type: random.pick(["NOSPACE", "NOSPACE", "CORRUPT", "X"]),
  };
  return cluster(members, {
    alarms: random.oneIn(4) ? [alarm] : [],
    revision: random.oneIn(50) ? 1e15 : 42,
    isSeenByObserver: random.oneIn(20),
  });
}

/** Returns each of these fields with a probability of one half. */
function some<Fields extends object>(random: FuzzRandom, fields: Fields): Partial<Fields> {
  return Object.fromEntries(Object.entries(fields).filter(() => random.oneIn(2))) as Partial<Fields>;
}

const FULL = { used: 9e8, limit: 1e9 };

/** Each returns the fields of a member's report on one topic. */
const REPORTED_PROBLEMS: readonly ((random: FuzzRandom) => Partial<SelfReport>)[] = [
  (random) => some(random, { leader: random.pick([null, "a3", "ff"]), term: 3, revision: random.below(2) }),
  (random) => some(random, { committedIndex: 9000, damage: "at revision 7", divergedPeers: ["a2"] }),
  (random) => some(random, { version: "1.0.0", isUnsynced: true, peerUrls: ["http://new:2380"], zone: "east" }),
  (random) => ({
    electionTimeoutMs: random.pick([1000, 2000]),
    ...some(random, { settings: { forRoot: { a: random.pick(["1", "2"]) } } }),
  }),
  (random) => ({ configuration: { voters: [random.pick(["a1", "a2"])], learners: [], fromIndex: 1, toIndex: 100 } }),
  (random) => ({
    electionTimeoutMs: 1000,
    links: ["a1", "a2", "a3"].map((id) => ({
      id,
      isCut: random.oneIn(2),
      ...some(random, {
        isConnected: true as const,
        roundTripMs: random.pick([150, 900]),
        clockAheadMs: random.pick([0, 5000]),
      }),
    })),
  }),
  (random) => ({ fitness: fitness(random), ...some(random, { timeouts: { count: 9, requestCount: 20 } }) }),
  (random) => ({ fitness: { ...fitness(random), verdict: "fit", isRedirecting: false }, uptimeMs: DAY_MS }),
  (random) => ({ writes: { log: writeTimes(random), database: writeTimes(random) } }),
  (random) =>
    some(random, {
      descriptors: FULL,
      connections: FULL,
      memory: { ...FULL, limitedBy: "container" as const },
      leakedCertificateBytes: 6e7,
    }),
  (random) => ({
    greedyClients: [
      {
        excess: random.pick(["reads", "writes", "scans", "calls", "queue"] as const),
        perSecond: 5e7,
        ...some(random, { forRoot: CLIENT }),
      },
    ],
  }),
  (random) => ({
    limits: {
      areSet: true,
      suspended: { forRoot: ["ads"] },
      isAuthEnabled: !random.oneIn(4),
      forRoot: [holding("leases", "ads", random.pick([5000, 9000]), 10_000, { refusedAgoMs: random.pick([-1, 0]) })],
    },
    ...some(random, {
      space: {
        liveBytes: 95,
        quotaBytes: 100,
        historyBytes: 0,
        historyLimitBytes: 100,
        compactsForSpace: true,
        leases: { count: 9000, bytes: 90 },
        ...some(random, { memoryShare: 0.95 }),
      },
    }),
  }),
  (random) => ({ databaseBytes: 95, databaseBytesInUse: random.pick([10, 90]), quotaBytes: random.pick([0, 100]) }),
  (random) => ({
    quotaBytes: random.pick([0, 100, 100]),
    space: {
      liveBytes: random.pick([10, 95]),
      quotaBytes: random.pick([100, 100, 200]),
      historyBytes: random.pick([10, 95]),
      historyLimitBytes: 100,
      compactsForSpace: false,
      ...some(random, {
        memoryShare: 0.95,
        forRoot: { live: { prefix: "/registry/events/", isKey: false, bytes: 80 } },
      }),
    },
  }),
  (random) => ({
    volumes: [
      {
        holds: random.pick(["data", "wal"] as const),
        totalBytes: 1e10,
        freeBytes: 1e8,
        databaseBytes: random.pick([1e6, 9e9]),
        roomBytes: random.pick([-1e6, 1e6]),
        missingBytes: random.pick([0, 1e8]),
        ...some(random, { compactionMissingBytes: 1e8, limitedBy: random.pick(["inodes", "quota"] as const) }),
      },
    ],
    ...some(random, {
      space: { liveBytes: 1, quotaBytes: 100, historyBytes: 9, historyLimitBytes: 100, compactsForSpace: false },
    }),
  }),
  (random) => ({
    certificates: random.list(1 + random.below(2), () => ({
      shownTo: random.pick(["clients", "members"] as const),
      untilMs: NOW_MS + random.pick([-1, 5, 99]) * DAY_MS,
      fromMs: NOW_MS + random.pick([-9, -9, 1]) * DAY_MS,
      renewer: random.pick(["member", "auto-tls", "operator", "authority"] as const),
    })),
  }),
  (random) => {
    const holds = random.pick(["ca-key", "unmerged-writes", "dismissed-writes", "backup-timelines"] as const);
    return { unreadableFiles: [{ holds, path: "/var/lib/quorate/file", problem: "EIO: i/o error, read" }] };
  },
  (random) => ({
    registryProblem: random.pick([
      { state: "lost", path: "/var/lib/quorate/authority/registry" },
      { state: "unsynced" },
    ] as const),
  }),
  (random) => ({
    ca: {
      rotationCount: 1,
      phase: random.pick(["none", "trust", "reissue", "retired"] as const),
      waitingMembers: random.pick([[], ["m2"]]),
      removedKeyHolders: random.pick([[], ["m9"]]),
      ...some(random, { missesRotation: true as const, heldKeys: { a: false } }),
    },
  }),
  (random) => ({
    audit: {
      isRefusing: random.oneIn(2),
      droppedLines: random.below(3),
      hasRecentLoss: true,
      ...some(random, { problem: "ENOSPC" }),
    },
  }),
  (random) => (random.oneIn(5) ? { predecessorBackups: { to: "/backups" } } : { backups: backups(random) }),
  (random) => ({
    observers: { connectedCount: 0, listed: random.list(random.pick([1, 12]), (i) => observer(random, i)) },
  }),
  (random) => ({ witness: witness(random) }),
  (random) => ({ witness: { ...witness(random), problem: null } }),
  (random) => ({
    foreignClusters: [
      {
        clusterId: random.pick(["", "c2"]),
        claimedUrl: "http://m2:2380",
        peerUrl: "http://other:2380",
        isCaller: random.oneIn(2),
        ...some(random, {
          memberCount: random.pick([1, 3]),
          hasWrites: true,
          lineage: random.pick(["predecessor", "successor"] as const),
        }),
        ...random.pick([{}, {}, { isFormer: true }, { isUnknownMember: true }] as const),
      },
    ],
  }),
  (random) => ({
    unmerged: [
      {
        clusterId: "c2",
        peerUrl: "http://other:2380",
        upTo: { term: 1, index: 1 },
        lastEntry: { term: 1, index: random.below(3) },
        rescue: { shared: 5, rescued: 5, first: 9, sharedAuthVersion: 0 },
        revision: random.pick([5, 7]),
        ...some(random, {
          cause: random.pick(["force", "secondRecovery", "split"] as const),
          isUnverified: true as const,
          hasAuthChanges: true as const,
        }),
      },
    ],
  }),
];

function fitness(random: FuzzRandom): FitnessReport {
  const verdict = random.pick(["fit", "impaired", "unfit"] as const);
  const fault = random.pick(["no-connection", "large-packets", "loss", "slow"] as const);
  return {
    verdict,
    isRedirecting: verdict === "unfit",
    delayMs: random.pick([0, 3000]),
    lagMs: random.pick([0, 3000]),
    faultyLinks: ["a1", "a2", "a3"].filter(() => random.oneIn(2)).map((id) => ({ id, fault })),
    suspectsLeader: random.oneIn(4),
    ...some(random, {
      cause: random.pick(["disk", "cpu", "no-leader", "replication"] as const),
      deposed: { id: "a2", agoMs: 9000 },
    }),
  };
}

function writeTimes(random: FuzzRandom): WriteTimes {
  const ms = random.pick([1, 1, 200, 900, 20_000]);
  const [idleMs, pendingMs] = [random.pick([0, 1e7]), random.pick([0, 0, 40_000])];
  return { lastMs: random.list(5, () => ms), idleMs, pendingMs, stallsMs: random.pick([[], [2000, 2000, 2000]]) };
}

function backups(random: FuzzRandom): BackupsReport {
  const place = "s3://backups/quorate";
  return {
    place,
    everyMs: 3_600_000,
    watchedMs: random.pick([1000, DAY_MS]),
    isReady: true,
    settings: { to: place, ...some(random, { encryptTo: random.pick(["age1a", "age1b"]) }) },
    ...some(random, {
      obstacle: "it knows no leader",
      workingMs: 60_000,
      last: { name: "last.db", timeMs: 0, revision: 1, ageMs: random.pick([1000, DAY_MS]) },
      failure: { cause: random.pick(["access denied", "not enough memory"]), ageMs: 5000 },
      isOnOwnDisk: true,
      abandoned: { name: "earlier.db", revision: 22, hasSameId: random.oneIn(2), isOnly: random.oneIn(2) },
      sharesWithOriginal: true as const,
      removalProblem: "access denied",
      withoutCa: { name: "last.db", cause: "ENOENT" },
      kept: { count: 2, sizeBytes: 1e7, isShared: random.oneIn(2), ageMs: 1 },
      continuous: { everyMs: 1000, isWriting: true, lagMs: 1e6, ...some(random, { problem: "access denied" }) },
    }),
  };
}

function observer(random: FuzzRandom, i: number): SeenObserver {
  return {
    id: `b${i}`,
    name: `o${i}`,
    clientUrls: [],
    version: "1.2.0",
    line: random.pick(["open", "open", "broken"] as const),
    silentMs: random.pick([0, 0, 9000, 1e6]),
    appliedIndex: 90,
    source: random.pick(["a1", "a1", null]),
    entriesBehind: 10,
    behindMs: random.pick([0, 9000]),
    isFetching: random.oneIn(4),
    unreached: random.pick([[], ["a1"]]),
  };
}

function witness(random: FuzzRandom): WitnessReport {
  return {
    id: "ee",
    location: random.pick(["/mnt/witness", "s3://bucket/witness"]),
    problem: random.pick([
      null,
      "unchecked",
      "unreachable",
      "missing",
      "foreign",
      "corrupt",
      "rolled back",
      "old data",
    ] as const),
    isEngaged: random.oneIn(4),
    ...some(random, { isSlow: true as const, lacksWritesOf: "a2", error: "EIO" }),
  };
}
