/** Mutants that inject known bugs into restores, rescues after quorum loss, and joining a cluster. */
import type { Edit, KnownBug } from "./mutant.ts";

const RESTORED = "lifecycle/src/disaster-recovery/restored-member.ts";
const FORCED = "member/src/startup/force-new-cluster.ts";
const LINEAGE = "lifecycle/src/disaster-recovery/lineage.ts";
const WAL_REPLAY = "lifecycle/src/disaster-recovery/wal-replay.ts";
const JOIN_SERVICE = "lifecycle/src/join/join-service.ts";
const CLIENT_SNAPSHOTS = "member/src/snapshots/client-snapshots.ts";

const FORCES_AGAIN: Edit = { file: FORCED, find: "if (marker.exists()) {", put: "if (false) {" };

const RESTORES: readonly KnownBug[] = [
  {
    id: "stale-backup",
    fault: "A client's snapshot is made of the database as it is, without the writes that are not flushed yet.",
    losesData: true,
    edits: [
      {
        file: CLIENT_SNAPSHOTS,
        find: "this.#callbacks.whenFlushed(() => {",
        put: "this.#options.timers.nextTurn(() => {",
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
    fault: "A restore goes on at the backup's revision, although it was told to raise it.",
    losesData: false,
    edits: [{ file: RESTORED, find: "if (bumpRevision > 0) await", put: "if (false) await" }],
  },
  {
    id: "SN-11b",
    fault: "A restore raises the revision and compacts nothing, so clients read old revisions with other contents.",
    losesData: false,
    edits: [{ file: RESTORED, find: 'backend.put("meta", Buffer.from("scheduledCompactRev"), revision);', put: "" }],
  },
  {
    id: "SN-12",
    fault: "A restored database keeps the applied index of the old log, which does not fit the new one.",
    losesData: true,
    edits: [{ file: RESTORED, find: '[Buffer.from("consistent_index"), bigEndian64(entries.length)],', put: "" }],
  },
  {
    id: "SN-12b",
    outside:
      "That a restore refuses a directory with an old log is decided on the machine's own files (offline-tools/staging-directory.ts). " +
      "packages/server/src/offline-tools/restore-snapshot.test.ts covers it.",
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
    fault: "--force-new-cluster throws the others out at every start, whether or not they run.",
    losesData: true,
    edits: [FORCES_AGAIN, { file: FORCED, find: "if (survivors.length === 0) return;", put: "return;" }],
  },
  {
    id: "MB-19b",
    fault: "--force-new-cluster, forgotten in a unit file, acts again at a later start.",
    losesData: true,
    edits: [FORCES_AGAIN],
  },
];

const RESCUES: readonly KnownBug[] = [
  {
    id: "MB-20",
    fault: "A rescued cluster does not tell the members of the old one, which elect a leader among themselves.",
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
    fault: "Two machines that ask with one invitation at the same time are both given its place.",
    losesData: true,
    edits: [{ file: JOIN_SERVICE, find: "if (!added.peerUrls.includes(peerUrl)) return usedBy(added);", put: "" }],
  },
  {
    id: "invitation-for-ever",
    fault: "An invitation is still good after its end.",
    losesData: false,
    edits: [{ file: JOIN_SERVICE, find: "known === undefined && clock.wallMs() > untilMs", put: "false" }],
  },
];

export const RECOVERY: readonly KnownBug[] = [...RESTORES, ...FORCED_STARTS, ...RESCUES, ...JOIN_TOKENS];
