/** Mutants that inject known bugs into restores, rescues after quorum loss, and joining a cluster. */
import type { Edit, KnownBug } from "./mutant.ts";

const RESTORED = "lifecycle/src/disaster-recovery/restored-member.ts";
const FORCED = "member/src/startup/force-new-cluster.ts";
const LINEAGE = "lifecycle/src/disaster-recovery/lineage.ts";
const WAL_REPLAY = "lifecycle/src/disaster-recovery/wal-replay.ts";
const JOIN_SERVICE = "lifecycle/src/join/join-service.ts";
const CLIENT_SNAPSHOTS = "member/src/snapshots/client-snapshots.ts";

const FORCES_AGAIN: Edit = { file: FORCED, find: "if (hasForcedMarker(memberDirectory, disk)) {", put: "if (false) {" };

const RESTORES: readonly KnownBug[] = [
  {
    id: "stale-backup",
    fault: "A client's snapshot omits the writes that are not flushed yet.",
    losesData: true,
    edits: [
      {
        file: CLIENT_SNAPSHOTS,
        find: "state.whenFlushed(write);",
        put: "this.#options.timers.nextTurn(write);",
      },
    ],
  },
  {
    id: "SN-10",
    fault: "A restore leaves the members of the old cluster in the database.",
    losesData: false,
    edits: [
      { file: RESTORED, find: 'of ["members", "members_removed"] as const', put: 'of ["members_removed"] as const' },
    ],
  },
  {
    id: "SN-11",
    fault: "A restore continues at the backup's revision, although a revision bump was requested.",
    losesData: false,
    edits: [{ file: RESTORED, find: "if (bumpRevision > 0) await", put: "if (false) await" }],
  },
  {
    id: "SN-11b",
    fault: "A restore bumps the revision without compacting, so clients read old revisions with different contents.",
    losesData: false,
    edits: [{ file: RESTORED, find: 'backend.put("meta", Buffer.from("scheduledCompactRev"), revision);', put: "" }],
  },
  {
    id: "SN-12",
    fault: "A restored database keeps the applied index of the old Raft log, which does not match the new log.",
    losesData: true,
    edits: [{ file: RESTORED, find: '[Buffer.from("consistent_index"), bigEndian64(start.index)],', put: "" }],
  },
  {
    id: "SN-12b",
    outside:
      "The check that rejects a restore into a directory with an old WAL uses the real file system (offline-tools/staging-directory.ts). " +
      "packages/host/src/offline-tools/restore-snapshot.test.ts covers it.",
  },
];

const FORCED_STARTS: readonly KnownBug[] = [
  {
    id: "MB-11",
    fault: "--force-new-cluster leaves learners in the cluster.",
    losesData: false,
    edits: [
      {
        file: FORCED,
        find: "members.filter(({ id }) => id !== self)",
        put: "members.filter(({ id, isLearner }) => id !== self && !isLearner)",
      },
    ],
  },
  {
    id: "MB-19",
    fault: "--force-new-cluster removes the other members at every start, whether or not they are running.",
    losesData: true,
    edits: [FORCES_AGAIN, { file: FORCED, find: "if (survivors.length === 0) return;", put: "return;" }],
  },
  {
    id: "MB-19b",
    fault: "--force-new-cluster, left in a unit file, takes effect again at a later start.",
    losesData: true,
    edits: [FORCES_AGAIN],
  },
];

const RESCUES: readonly KnownBug[] = [
  {
    id: "MB-20",
    fault: "A rescued cluster does not fence the old cluster's members, which elect a leader among themselves.",
    needsLifecycle: true,
    losesData: true,
    edits: [
      {
        file: LINEAGE,
        find: "if (lineage === null || !lineage.replaces.includes(clusterId))",
        put: 'if (lineage?.by !== "rescue" || lineage.successors[memberId] === undefined)',
      },
    ],
  },
  {
    id: "rescue-drops-tail",
    fault: "A rescue drops the entries that its survivor did not know to be committed.",
    needsLifecycle: true,
    losesData: true,
    edits: [
      {
        file: WAL_REPLAY,
        find: "const last = raft.lastEntryId;",
        put: "const last = { ...raft.lastEntryId, index: raft.committed };",
      },
    ],
  },
];

const JOIN_TOKENS: readonly KnownBug[] = [
  {
    id: "invitation-twice",
    fault: "Two machines that present the same join token concurrently are both given its member slot.",
    losesData: true,
    edits: [{ file: JOIN_SERVICE, find: "if (!added.peerUrls.includes(peerUrl)) return usedBy(added);", put: "" }],
  },
  {
    id: "invitation-for-ever",
    fault: "A join token is still accepted after it has expired.",
    losesData: false,
    edits: [{ file: JOIN_SERVICE, find: "known === undefined && clock.wallMs() > untilMs", put: "false" }],
  },
];

export const RECOVERY: readonly KnownBug[] = [...RESTORES, ...FORCED_STARTS, ...RESCUES, ...JOIN_TOKENS];
