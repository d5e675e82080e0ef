/** Mutants that inject bugs into fencing, the reporting and merging of unmerged writes, and the replacement of a member's files. */
import { HARD_SECONDS, type KnownBug, type Mutant } from "./mutant.ts";

const MONITOR = "lifecycle/src/identity/identity-monitor.ts";
const UNMERGED = "lifecycle/src/disaster-recovery/unmerged-writes.ts";
const MERGE = "lifecycle/src/disaster-recovery/merge-plan.ts";
/** Without this edit, an assertion of the plan would fail before any write is lost. */
const UNASSERTED = { file: MERGE, find: "found !== null || isLeftAlone", put: "true" };

const MUTANTS: readonly Mutant[] = [
  {
    id: "fencing-with-fixed-timeout",
    fault:
      "An old member ignores the rejection of its connection and sends a query instead, with a fixed timeout that a slow link exceeds.",
    losesData: true,
    edits: [
      { file: MONITOR, find: "else this.#superseded(url, news);", put: "else void this.#compareSoon(url);" },
      {
        file: MONITOR,
        find: "Math.max(TIMEOUT_MS_MIN, heartbeatMs * electionTicks)",
        put: "200",
      },
    ],
  },
  {
    id: "rivals-ignored",
    fault: "Two clusters restored from the same cluster treat each other as unrelated, and both keep running.",
    losesData: true,
    edits: [
      {
        file: "lifecycle/src/identity/history.ts",
        find: "a.replaces.some((id) => b.replaces.includes(id))",
        put: "false",
      },
    ],
  },
  {
    id: "bootstrap-without-nonce",
    fault:
      "A bootstrap is identified by its cluster ID alone, so a first member that has lost its disk passes for its former self.",
    losesData: true,
    edits: [
      { file: "lifecycle/src/identity/nonce-agreement.ts", find: "randomId(member.options)", put: "1n" },
      { file: "member/src/peer-manager.ts", find: "this.#unknownLeaderIn(message) ?? ", put: "" },
    ],
  },
  {
    id: "clone-admitted",
    fault: "A clone at another address starts as the member, and its peers admit any process that has the member's ID.",
    losesData: true,
    edits: [
      {
        file: "lifecycle/src/address/address-change.ts",
        find: "if (oldUrls.length === 0) return null;",
        put: "return null;",
      },
      {
        file: "lifecycle/src/identity/peer-gate.ts",
        find: "known.process === claim.process || known.dialedCount === 0",
        put: "true",
      },
    ],
  },
  {
    id: "move-unfenced-at-witness",
    fault:
      "One of two members moves without leaving its original behind in the witness's record, and both get its vote.",
    losesData: true,
    edits: [{ file: "lifecycle/src/address/address-fence.ts", find: "!request.isConfirmed", put: "false" }],
  },
  {
    id: "moved-original-elected",
    allowedSeconds: HARD_SECONDS,
    fault:
      "The running original of a member that has moved gets the witness's vote, as the leader that the record names.",
    losesData: true,
    edits: [{ file: "raft/src/witness/old-copy-check.ts", find: "record?.leader === id &&", put: "false &&" }],
  },
  {
    id: "forced-removal-believed",
    fault: "One of two members with a witness exits as removed by a forced start that yields to it.",
    losesData: false,
    edits: [
      { file: "member/src/peer-manager.ts", find: "mayBeForced && state.membership.witness !== null", put: "false" },
    ],
  },
  {
    id: "clone-keeps-key",
    fault: "A clone joins as a new member with its original's key, so the disk of either yields the key of a new CA.",
    losesData: false,
    edits: [{ file: "lifecycle/src/repair/readmission.ts", find: 'cause === "cloned"', put: "false" }],
  },
  {
    id: "unmerged-unrecorded",
    fault: "A rescued cluster fences the old members, and does not record that they hold later writes.",
    losesData: true,
    edits: [{ file: UNMERGED, find: "compareLogEnds(lastEntry, point.upTo) <= 0", put: "true" }],
  },
  {
    id: "merge-omits-deletions",
    fault: "A merge neither applies nor lists the keys that the old cluster has deleted.",
    losesData: true,
    edits: [{ file: MERGE, find: 'if (found === "unchanged")', put: 'if (found === "unchanged" || !wanted)' }],
  },
  {
    id: "merge-omits-leased-keys",
    fault: "A merge does not list the keys that it leaves to the holder of their lease.",
    losesData: true,
    edits: [{ file: MERGE, find: 'return { change, obstacle: "lease" };', put: "return null;" }],
  },
  {
    id: "merge-overwrites-conflict",
    fault: "A merge puts the old cluster's value over one that the running cluster has acknowledged since.",
    losesData: true,
    edits: [
      {
        file: MERGE,
        find: "if (wanted !== undefined) return current.modRevision > rescued",
        put: "if (wanted) return false",
      },
      UNASSERTED,
    ],
  },
  {
    id: "merge-undoes-deletion",
    fault: "A merge puts a key again that the running cluster has deleted since.",
    losesData: true,
    edits: [{ file: MERGE, find: "cluster.deletedRevision > first;", put: "false;" }, UNASSERTED],
  },
  {
    id: "recovery-drops-leases",
    fault: "A rescue or restore deletes the leases, so that their keys never expire.",
    losesData: true,
    edits: [
      {
        file: "lifecycle/src/disaster-recovery/restored-member.ts",
        find: '["members", "members_removed"] as const',
        put: '["members", "members_removed", "lease"] as const',
      },
    ],
  },
  {
    id: "diverged-rejoins",
    fault:
      "A member that holds writes which its cluster has lost treats that as a log rollback, and rejoins without them.",
    losesData: true,
    edits: [
      {
        file: "lifecycle/src/supervisor/member-failure.ts",
        find: '{ kind: "diverged", text: error.message }',
        put: '{ kind: "rolledBack" }',
      },
    ],
  },
  {
    id: "fencing-needs-valid-certificate",
    fault: "After a CA rotation, a recovered cluster does not tell the old members that it has replaced theirs.",
    losesData: true,
    edits: [
      {
        file: MONITOR,
        find: "const news = supersessionFor(",
        put: "const news = !isTrusted ? null : supersessionFor(",
      },
      { file: MONITOR, find: "this.#meetCaller(own, from, false).isRelated", put: "false" },
    ],
  },
  {
    id: "rescue-forgets-observers",
    fault:
      "A rescue does not take a running observer's data, and the new cluster does not report the writes that only it holds.",
    losesData: true,
    allowedSeconds: HARD_SECONDS,
    edits: [
      {
        file: "lifecycle/src/disaster-recovery/recovery-plan.ts",
        find: "const { backup, copies, own,",
        put: "gathered = { ...gathered, copies: gathered.copies.filter((each) => !each.isObservers) }; const { backup, copies, own,",
      },
      {
        file: MONITOR,
        find: 'if (position === null || sender.peerUrl === "")',
        put: 'if (position === null || !this.#member.state.membership.isRemoved(BigInt("0x" + sender.memberId)))',
      },
    ],
  },
  {
    id: "force-forgets-observers",
    fault: "After --force-new-cluster, nobody reports the writes that only an observer holds.",
    losesData: true,
    allowedSeconds: HARD_SECONDS,
    edits: [{ file: MONITOR, find: "history?.fork === undefined || history.id ===", put: "true || history.id ===" }],
  },
  {
    id: "rivals-observers-stranded",
    fault: "The observers of a restored cluster that has yielded to a second restore wait for it forever.",
    losesData: false,
    edits: [{ file: "lifecycle/src/observer/resync.ts", find: "lineage?.replaces[0]", put: "undefined" }],
  },
  {
    id: "rescue-never-advised",
    fault: "Status does not advise a rescue although most voters are known to be down.",
    losesData: false,
    edits: [
      { file: "health/src/findings/quorum.ts", find: "isLost ? { clusterCommand", put: "false ? { clusterCommand" },
    ],
  },
  {
    id: "recovery-lock-open",
    fault: "Two concurrent restores both acquire the recovery locks.",
    losesData: false,
    edits: [
      {
        file: "lifecycle/src/disaster-recovery/recovery-lock.ts",
        find: "holder !== this.#holder && nowMs < this.#expiresMs",
        put: "false",
      },
    ],
  },
  {
    id: "rejoin-without-waiting",
    fault: "A member with a corrupt WAL exits if the other members have no leader yet.",
    losesData: false,
    edits: [{ file: "lifecycle/src/supervisor/rejoin.ts", find: '? "now" : "later"', put: '? "now" : "never"' }],
  },
  {
    id: "swap-ignores-wal-mount",
    fault: "A restore renames member/wal although it is a mount point or a symbolic link.",
    losesData: false,
    edits: [
      {
        file: "lifecycle/src/directory/swap.ts",
        find: "hasWalElsewhere(paths) || isAnchored(",
        put: "hasWalElsewhere(paths) && isAnchored(",
      },
    ],
  },
  {
    id: "conversion-not-resumed",
    fault: "Startup does not detect that the conversion of an etcd data directory was interrupted.",
    losesData: true,
    edits: [
      {
        file: "lifecycle/src/directory/inspect.ts",
        find: "if (isConversionUnfinished(disk, dataDirectory))",
        put: "if (false)",
      },
    ],
  },
  {
    id: "refusal-forgotten",
    fault: "A machine that has lost its disk bootstraps a second cluster once its former peers stop dialing it.",
    losesData: true,
    edits: [{ file: "lifecycle/src/bootstrap/former-member.ts", find: "readSmallFile(disk, path, 256)", put: "null" }],
  },
  {
    id: "bootstrap-despite-doubts",
    fault: "Machines with a shared secret bootstrap a cluster although other machines do not respond.",
    losesData: true,
    edits: [
      { file: "lifecycle/src/bootstrap/election.ts", find: "if (doubts.length > 0) return", put: "if (false) return" },
    ],
  },
];

export const LIFECYCLE: readonly KnownBug[] = MUTANTS.map((mutant) => ({ ...mutant, needsLifecycle: true }));
