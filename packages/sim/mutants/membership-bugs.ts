/** Mutants that inject known bugs into membership changes. */
import type { KnownBug } from "./mutant.ts";

const CORE = "raft/src/raft.ts";
const PEER_MANAGER = "member/src/peer-manager.ts";
const CHANGE = "membership/src/change.ts";
const MEMBERSHIP = "membership/src/membership.ts";
const SERVICE = "member/src/services/cluster/cluster.ts";

export const MEMBERS: readonly KnownBug[] = [
  {
    id: "X-04",
    fault:
      "A partitioned leader applies a member removal without a quorum, and continues with the members that it can reach.",
    losesData: true,
    edits: [
      {
        file: CORE,
        find: "    this.#pendingConfIndex = index;\n",
        put: `    this.#pendingConfIndex = index;
    const [{ type, nodeId }] = change.changes;
    if (type === 1 && nodeId !== this.id) this.applyConfChange(change);
`,
      },
    ],
  },
  // Membership changes one member at a time, without joint configurations, so only the observable half of the bug is
  // injected.
  {
    id: "MB-03",
    fault: "A membership change that validation rejected is still applied to Raft.",
    losesData: true,
    edits: [
      {
        file: "member/src/state-machine/applier.ts",
        find: "rejection === null ? wire : { ...wire, nodeId: NO_NODE }",
        put: "wire",
      },
    ],
  },
  {
    id: "MB-04",
    outside:
      "Members never enter a joint configuration. raft/src/conf-changer.test.ts and random-schedules.test.ts restart in one.",
  },
  {
    id: "MB-04b",
    fault: "A restart loses the learners from the configuration.",
    losesData: false,
    edits: [
      { file: "member/src/state-machine/applied-state.ts", find: 'learners: ids("learners"),', put: "learners: []," },
    ],
  },
  {
    id: "MB-05",
    fault: "The removed one of two voters exits after a second, although the remaining voter may still need its vote.",
    losesData: false,
    edits: [{ file: PEER_MANAGER, find: "last === undefined || more.length > 0", put: "true" }],
  },
  {
    id: "removed-refuses-vote",
    fault:
      "The removed one of two voters has the longer log and denies its vote to the remaining voter, which cannot learn of the commit.",
    losesData: false,
    edits: [{ file: PEER_MANAGER, find: "consensus.trustLogOf(last.id);", put: "" }],
  },
  {
    id: "removal-told-early",
    fault:
      "The remaining voter notifies the removed voter before the removal is durable, and needs its vote after a crash.",
    losesData: false,
    edits: [{ file: PEER_MANAGER, find: "state.membership.voters().length > 1", put: "true" }],
  },
  {
    id: "MB-06",
    fault: "Messages from a removed member are accepted, and the member is never notified of its removal.",
    losesData: false,
    edits: [{ file: MEMBERSHIP, find: "return this.#removed.has(id);", put: "return false;" }],
  },
  {
    id: "MB-07",
    fault: "A member that has lost its disk restarts with its old ID.",
    losesData: true,
    edits: [
      {
        file: "lifecycle/src/bootstrap/configured-cluster.ts",
        find: "if (!members.some((each) => each.id === memberId && each.clientUrls.length > 0)) return;",
        put: "return;",
      },
    ],
  },
  {
    id: "join-stops-at-newcomer",
    found: "221:40s",
    fault:
      "A new voter aborts its join when another joining member responds first, although no leader can be elected without the new voter.",
    losesData: false,
    edits: [
      {
        file: "lifecycle/src/bootstrap/join-existing-cluster.ts",
        find: 'problem = "failed to get raft cluster member(s) from the given URLs";',
        put: "break;",
      },
    ],
  },
  {
    id: "join-stops-at-old-list",
    found: "1309",
    fault:
      "A new voter aborts its join when a lagging member responds first, although no leader can be elected without the new voter.",
    losesData: false,
    edits: [{ file: "lifecycle/src/bootstrap/join-existing-cluster.ts", find: "mismatch ??= new", put: "throw new" }],
  },
  {
    id: "MB-08",
    fault: "A member accepts messages from the members of another cluster.",
    losesData: true,
    edits: [
      { file: "lifecycle/src/identity/compatibility.ts", find: "clusterId !== idText(local.clusterId)", put: "false" },
    ],
  },
  {
    id: "MB-09",
    fault:
      "The strict reconfiguration check counts a new voter that has not started, and allows adding it while another voter is down.",
    losesData: false,
    edits: [{ file: CHANGE, find: "isLearner ? voters.length : voters.length + 1", put: "voters.length" }],
  },
  {
    id: "MB-09b",
    fault:
      "The strict reconfiguration check counts a learner as a voter, and rejects the replacement for a member that is down.",
    losesData: false,
    edits: [{ file: CHANGE, find: "isLearner ? voters.length : voters.length + 1", put: "voters.length + 1" }],
  },
  {
    id: "MB-10",
    fault: "A learner is promoted in memory but not in the database, and is a learner again after a restart.",
    losesData: false,
    edits: [
      {
        file: MEMBERSHIP,
        find: "this.#store({ ...member, isLearner: false });",
        put: "this.#members.set(id, { ...member, isLearner: false });",
      },
    ],
  },
  {
    id: "MB-12",
    fault: "A learner is promoted although it has never started.",
    losesData: false,
    edits: [
      { file: CHANGE, find: "match / leaderMatch < READY_RATIO", put: "false" },
      { file: CHANGE, find: "isLearner && !isConnected", put: "false" },
    ],
  },
  {
    id: "MB-13",
    fault: "Updating a learner's URLs turns it into a voter.",
    losesData: false,
    edits: [{ file: MEMBERSHIP, find: "{ ...member, peerUrls }", put: "{ ...member, peerUrls, isLearner: false }" }],
  },
  {
    id: "MB-14",
    fault:
      "A follower forwards a promotion without the caller's identity, and the leader rejects it when authentication is enabled.",
    losesData: false,
    edits: [{ file: SERVICE, find: "presentedToken(call), done)", put: "null, done)" }],
  },
  {
    id: "MB-15",
    fault: "A learner that has not learned of its promotion does not vote.",
    losesData: false,
    edits: [
      {
        file: CORE,
        find: "  #handleVoteRequest(m: Message): void {",
        put: "  #handleVoteRequest(m: Message): void {\n    if (this.tracker.progress(this.id)?.isLearner) return;",
      },
    ],
  },
  {
    id: "MB-16",
    fault: "A member that is not a learner yet rejects the snapshot that adds it as a learner.",
    losesData: false,
    edits: [
      {
        file: CORE,
        find: "confState.learners.includes(this.id) ||",
        put: "(confState.learners.includes(this.id) && this.tracker.progress(this.id)?.isLearner) ||",
      },
    ],
  },
  {
    id: "MB-17",
    fault: "The promotion of an unknown member is proposed and applied, and crashes the members.",
    losesData: false,
    edits: [
      { file: CHANGE, find: 'if (match === null) return "MemberNotFound";', put: "if (match === null) return null;" },
      {
        file: MEMBERSHIP,
        find: 'if (present === undefined) return "MemberNotFound";\n        return present.isLearner',
        put: "if (present === undefined) return null;\n        return present.isLearner",
      },
    ],
  },
  {
    id: "MB-17b",
    fault: "A member URL with an invalid scheme is accepted.",
    losesData: false,
    edits: [{ file: SERVICE, find: "if (peerUrlsOf(peerURLs) === null) return", put: "if (false) return" }],
  },
  {
    id: "MB-21",
    outside:
      "No simulated forced start has a database that is ahead of its WAL. member/src/startup/force-new-cluster.test.ts covers it.",
  },
  {
    id: "MB-18",
    outside: "HTTP redirects exist only on real sockets. server/src/peers/peer-handler.test.ts covers them.",
  },
  {
    id: "X-06",
    fault:
      "The strict reconfiguration check rejects the removal of a member that is down, so a member that lost its disk cannot be replaced.",
    losesData: false,
    edits: [{ file: CHANGE, find: " || (!target.isSelf && target.activeMs === null)", put: "" }],
  },
  {
    id: "pki-removal-forgotten",
    fault: "A member that crashes after applying a removal restarts with the old configuration.",
    losesData: false,
    needsPki: true,
    found: "p30:7.5s@faults.4.6.8-9,clients.4.6,revocations.3-4,members.2-3.6,thieves.7-8",
    edits: [{ file: "member/src/consensus/consensus.ts", find: "this.#appends.saveCommitIndex();", put: "" }],
  },
  {
    id: "LI-06",
    fault: "The leader raises the cluster version as soon as one member is new enough.",
    losesData: false,
    edits: [
      {
        file: "membership/src/cluster-version.ts",
        find: "compareVersions(version, lowest) < 0",
        put: "compareVersions(version, lowest) > 0",
      },
    ],
  },
];
