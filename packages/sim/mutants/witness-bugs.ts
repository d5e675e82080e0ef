/** Mutants that each remove one rule of the witness protocol (decision 0017), or of its administration. */
import { type Edit, HARD_SECONDS, type KnownBug, type Mutant } from "./mutant.ts";

function mutant(id: string, fault: string, ...edits: Edit[]): Mutant {
  return { id, fault, losesData: true, needsWitness: true, edits };
}

function livenessMutant(id: string, fault: string, ...edits: Edit[]): Mutant {
  return { ...mutant(id, fault, ...edits), losesData: false };
}

/** Allows a longer search, for a bug that shows only in one scenario and with uncommon settings. */
function hard(bug: Mutant): Mutant {
  return { ...bug, allowedSeconds: HARD_SECONDS };
}

function edit(file: string, find: string, put: string): Edit {
  return { file: `raft/src/witness/${file}`, find, put };
}

export const WITNESS_BUGS: readonly KnownBug[] = [
  mutant(
    "witness-votes-twice",
    "The witness votes for a second candidate in the same term.",
    edit("record.ts", "candidate.term === record.term && record.vote !== candidate.id", "false"),
  ),
  mutant(
    "witness-votes-in-old-term",
    "The witness votes in a term before the one in its record.",
    edit("record.ts", "if (candidate.term < record.term) return null;", ""),
  ),
  mutant(
    "witness-vote-unconfirmed",
    "The witness's vote counts before the storage has confirmed it.",
    edit(
      "proxy.ts",
      "this.#client.write(voted, () => respond({ term }));",
      "{ this.#client.write(voted, () => {}); respond({ term }); }",
    ),
  ),
  mutant(
    "witness-votes-while-engaged",
    "An engaged witness votes for any candidate that has an entry of the leader's term.",
    edit("record.ts", "record.lastIndex !== null && lastEntry.index", "record.lastIndex === null || lastEntry.index"),
  ),
  mutant(
    "witness-index-ignored",
    "A released witness votes for a candidate that lacks the recorded index.",
    edit("record.ts", " && lastEntry.index >= record.lastIndex", ""),
  ),
  mutant(
    "witness-later-term-ignored",
    "A leader that finds a later term in the record keeps leading, and engages the witness.",
    edit("proxy.ts", "record !== null && record.term > raft.term", "false"),
    edit("record.ts", "assert(term >= record.term,", "assert(true,"),
  ),
  mutant(
    "witness-engaged-unconfirmed",
    "The witness acknowledges entries before the storage has confirmed the engagement.",
    edit(
      "proxy.ts",
      '\n    engagement.state = "unknown";',
      '\n    engagement.state = lastIndex === null ? "engaged" : "unknown";',
    ),
  ),
  mutant(
    "witness-engaged-across-terms",
    "A leader that is elected again relies on the engagement of its earlier term.",
    edit("proxy.ts", '{ term: raft.term, state: "released" }', "{ term: raft.term, state: this.#engagement.state }"),
  ),
  mutant(
    "witness-acks-during-release",
    "The witness acknowledges entries until the storage has confirmed the release.",
    edit(
      "proxy.ts",
      '\n    engagement.state = "unknown";',
      '\n    if (lastIndex === null) engagement.state = "unknown";',
    ),
  ),
  mutant(
    "witness-engaged-by-reading",
    "A leader that reads its own engagement does not write another, although its release may still be in flight.",
    edit(
      "proxy.ts",
      "  #engage(record: WitnessRecord): void {",
      `  #engage(record: WitnessRecord): void {
    if (record.lastIndex === null && record.leaderTerm === this.#raft.term) {
      this.#engagement.state = "engaged";
      return;
    }`,
    ),
  ),
  mutant(
    "witness-acks-before-disk",
    "The witness acknowledges entries that are not durable on the leader.",
    edit("proxy.ts", "const index = raft.matchOf(raft.id);", "const index = raft.lastIndex;"),
  ),
  mutant(
    "witness-commits-own-removal",
    "A leader commits its own removal with the witness's acknowledgement.",
    edit("proxy.ts", "!raft.hasOwnRemovalPending", "true"),
  ),
  livenessMutant(
    "witness-engaged-leader-removed",
    "A leader commits its own removal with the other members while it has the witness engaged, which then elects nobody.",
    edit("proxy.ts", 'blockOwnRemoval(this.#engagement.state !== "released"', "blockOwnRemoval(false"),
  ),
  livenessMutant(
    "witness-deleted-early",
    "A witness's record is deleted before its removal is durable on the voters.",
    {
      file: "lifecycle/src/witness/witness-admin.ts",
      find: "if (removed.length > 0) await this.#awaitDurableRemoval();",
      put: "",
    },
  ),
  mutant(
    "witness-missing-ignored",
    "A leader keeps committing alone after it has found the record missing.",
    edit("proxy.ts", 'isLost && this.#engagement.state === "engaged"', "false"),
  ),
  mutant(
    "witness-other-cluster-used",
    "A member uses the record of another cluster.",
    edit("record.ts", "record.clusterId !== clusterId", "false"),
  ),
  mutant(
    "witness-other-id-used",
    "A member uses the record of another witness of its cluster.",
    edit("record.ts", "record.witnessId !== witnessId", "false"),
  ),
  mutant(
    "witness-seen-sequence-ignored",
    "A member uses a record that is older than one that it has read or written.",
    edit("storage-client.ts", "Math.max(this.highestSequence, ", "Math.max(0, "),
  ),
  mutant(
    "witness-log-sequence-ignored",
    "A member uses a record that is older than the sequence number in the Raft log.",
    { file: "member/src/witness-manager.ts", find: "state.membership.witness?.sequence ?? 0", put: "0" },
  ),
  mutant(
    "witness-sequence-unreplicated",
    "The leader does not replicate the record's sequence number, so a restart hides a rollback.",
    { file: "member/src/witness-manager.ts", find: "sequence > witness.sequence", put: "false" },
  ),
  mutant(
    "witness-empty-disk-votes",
    "A member that has lost its disk votes for the member that the witness rejects.",
    edit("lost-disk-guard.ts", "lastTerm < request.rejectHint", "false"),
  ),
  mutant(
    "witness-vote-not-deferred",
    "A member on an old copy of its disk takes the witness's vote, although the other member has rejected it.",
    edit("lost-disk-guard.ts", "return this.#wasRejected", "return false"),
  ),
  hard(
    livenessMutant(
      "witness-deferred-vote-stored",
      "The witness records the vote that it withholds from an old copy, so the member's real disk looks like an old copy.",
      edit("proxy.ts", "else if (this.#deferral.isActive)", "else if (false)"),
    ),
  ),
  hard(
    mutant(
      "witness-old-copy-term-ignored",
      "Only its stored term exposes a copy of a disk from before an election, so the copy passes at its second start.",
      edit("old-copy-check.ts", "lastEntry.term < leaderTerm", "false"),
    ),
  ),
  mutant(
    "witness-old-copy-index-ignored",
    "A copy of a disk from before the member's last release is not detected.",
    edit("old-copy-check.ts", "lastEntry.index < (lastIndex ?? 0)", "false"),
  ),
  mutant(
    "witness-old-copy-elected",
    "A member uses the witness after the record has exposed its disk as an old copy.",
    edit("proxy.ts", "if (this.#copyCheck.isOldCopy) return;", ""),
  ),
  mutant(
    "witness-old-copy-votes",
    "A member gives and gets votes after the record has exposed its disk as an old copy.",
    edit("old-copy-check.ts", "isResponse || isVoteRequest(message) || ", ""),
  ),
  mutant(
    "witness-votes-before-reading",
    "A member gives its vote before it has tried to read the record.",
    edit("old-copy-check.ts", "(message.logTerm - term || message.index - index) >= 0", "false"),
  ),
  mutant(
    "witness-never-refreshed",
    "The leader does not rewrite an idle record, so a member never notices that it uses a copy.",
    edit("proxy.ts", "!isRefreshDue", "true"),
  ),
  livenessMutant(
    "witness-kept-after-leadership",
    "A former leader leaves the witness engaged, which then rejects a follower with a longer log.",
    edit("proxy.ts", "record !== null && this.#releaseAfterLeadership(record)", "false"),
  ),
  livenessMutant(
    "dropped-change-pending",
    "A configuration change that Raft has dropped counts as pending, so an idle cluster never retires its witness.",
    { file: "raft/src/raft.ts", find: "this.#pendingConfIndex = pendingConfIndex;", put: "" },
  ),
  mutant(
    "witness-earlier-log-elected",
    "The witness votes for a candidate whose log ends before the recorded leader's term.",
    edit("record.ts", "return lastEntry.term > record.leaderTerm;", "return true;"),
  ),
  mutant(
    "witness-conflict-ignored",
    "A compare-and-swap that found another record counts as a write.",
    edit("storage-client.ts", "if (!isSwapped) {", "if (false) {"),
  ),
  mutant(
    "witness-late-response-used",
    "A member acts on a response of the storage after its timeout.",
    edit("storage-client.ts", "if (this.#operation !== operation) return;", ""),
  ),
  mutant(
    "witness-released-too-low",
    "A former leader releases the witness with an index before the end of its log.",
    edit("record.ts", "lastIndex: lastEntry.index }", "lastIndex: 0 }"),
  ),
  mutant(
    "witness-released-by-other",
    "A member releases another member's engagement, with the end of its own log.",
    edit("record.ts", "record.leader !== id || ", ""),
  ),
  mutant(
    "witness-corrupt-used",
    "A member uses a record that no sequence of writes produces.",
    edit("record.ts", "!isWellFormed(record)", "false"),
  ),
  mutant(
    "witness-rollback-forgotten",
    "A member uses a rolled-back record once its sequence number has risen again.",
    edit("storage-client.ts", 'if (problem === "rolled back") this.stop();', ""),
  ),
  mutant(
    "witness-outdated-cache-swapped",
    "A member replaces the record that it has cached, although the Raft log shows a newer one.",
    edit("storage-client.ts", "expected.sequence < this.#options.replicatedSequence()", "false"),
  ),
  mutant(
    "witness-old-copy-vote-ignored",
    "A copy of a disk from before the member got the witness's vote is not detected.",
    edit("old-copy-check.ts", "ownTerm > start.term", "false"),
  ),
  mutant(
    "witness-old-copy-follows-deposed",
    "An old copy of a disk follows a leader that the member has deposed.",
    edit("old-copy-check.ts", "message.term < this.#lostTerm", "false"),
  ),
  mutant(
    "witness-follows-before-reading",
    "A member follows a leader before it has tried to read the record.",
    edit("old-copy-check.ts", "return this.isTermSuspect(isUnchecked);", "return false;"),
  ),
  mutant(
    "witness-old-copy-confirms-leader",
    "An old copy of a disk confirms a deposed leader to an observer.",
    edit("proxy.ts", 'return this.#copyCheck.isTermSuspect(this.#client.problem === "unchecked");', "return false;"),
  ),
  mutant(
    "witness-old-copy-cleared-early",
    "An old copy counts as caught up when it knows a leader, before it has that leader's entries.",
    edit("old-copy-check.ts", " && lastEntryId.term === term", ""),
  ),
  livenessMutant(
    "witness-never-engaged",
    "A leader without a quorum of members does not engage the witness.",
    edit("quorum-monitor.ts", "this.needsWitness = true;", "this.needsWitness = false;"),
  ),
  livenessMutant(
    "witness-never-released",
    "A leader keeps the witness engaged after the members have caught up.",
    edit("quorum-monitor.ts", "!this.#hasQuorumAt(this.#targetIndex)", "true"),
  ),
  livenessMutant(
    "witness-silence-ignored",
    "A member that sends nothing counts as responsive until it lacks entries.",
    edit("quorum-monitor.ts", "silentTicks <= this.#electionTicks / 2 && ", ""),
  ),
  livenessMutant(
    "witness-stall-ignored",
    "A member that responds but stores nothing blocks all writes.",
    edit("quorum-monitor.ts", " && stalledTicks <= this.#electionTicks", ""),
  ),
  livenessMutant(
    "witness-lag-ignored",
    "A leader releases the witness while the other member is far behind, so writes wait until that member has caught up.",
    edit("quorum-monitor.ts", " && match >= index", ""),
  ),
  livenessMutant(
    "witness-campaigns-count",
    "A member that receives nothing counts as responsive because it campaigns, so the leader steps down.",
    edit("quorum-monitor.ts", " && SIGNS_OF_LIFE.includes(type)", ""),
  ),
  livenessMutant(
    "witness-own-leader-rejected",
    "An engaged witness rejects the leader that engaged it.",
    edit("record.ts", "if (id === record.leader) return true;", ""),
  ),
  livenessMutant(
    "witness-removed-leader-awaited",
    "The engagement of a leader that was removed still rejects the remaining member.",
    edit("record.ts", "if (hasRemoved(record.leader)) return true;", ""),
  ),
  livenessMutant(
    "witness-later-log-rejected",
    "The witness rejects a candidate whose log ends after the recorded leader's term.",
    edit("record.ts", "return lastEntry.term > record.leaderTerm;", "return false;"),
  ),
  livenessMutant(
    "witness-no-timeout",
    "A member waits forever for a response of the storage.",
    edit("storage-client.ts", "const TIMEOUT_ELECTIONS = 2;", "const TIMEOUT_ELECTIONS = Infinity;"),
  ),
  livenessMutant(
    "witness-outage-ends-engagement",
    "A leader stops committing alone when the storage is unreachable.",
    edit("proxy.ts", ' && problem !== "unreachable"', ""),
  ),
  livenessMutant(
    "witness-rejects-from-cache",
    "The witness rejects a candidate because of a cached record.",
    edit("proxy.ts", "if (message.type === MessageType.PreVote || !isGranted) this.#client.record = null;", ""),
  ),
  livenessMutant(
    "witness-last-removal-blocks",
    "A request to remove the only member stops that member from using the witness.",
    edit("proxy.ts", "raft.voters.length === 2 || ", ""),
  ),
  livenessMutant(
    "witness-vote-deferred-forever",
    "A member that was rejected after its start never takes the witness's vote.",
    edit("lost-disk-guard.ts", " && this.#remainingTicks > 0", ""),
  ),
  livenessMutant(
    "witness-new-member-needs-log",
    "A voter that has never started may not vote.",
    edit("proxy.ts", " && this.#options.hasStarted(message.to)", ""),
  ),
  livenessMutant(
    "witness-released-before-disk",
    "A former leader releases the witness with an index that a crash removes from its log.",
    edit("proxy.ts", "if (raft.hasUnstableEntries) return false;", ""),
  ),
  livenessMutant(
    "witness-engaged-before-disk",
    "A leader engages the witness without a durable entry of its term, and looks like an old copy after a crash.",
    edit("proxy.ts", "if (raft.hasDurableEntryOfTerm) ", ""),
  ),
  livenessMutant(
    "witness-vote-not-active",
    "With a slow disk, the first quorum check deposes every leader that the witness has elected.",
    edit("proxy.ts", "this.#raft.reportActive(this.id);", ""),
  ),
  livenessMutant(
    "witness-old-copy-forever",
    "A member stays an old copy after it has caught up.",
    edit("old-copy-check.ts", "this.#lostTerm > this.#caughtUpTerm", "this.#lostTerm > 0"),
  ),
  livenessMutant(
    "witness-own-writes-suspected",
    "A member takes the records that it has written since its start for proof of an old copy.",
    edit("old-copy-check.ts", "this.#start = null;", ""),
  ),
  mutant(
    "witness-release-without-index",
    "A leader releases the witness without the index that it has acknowledged.",
    edit("proxy.ts", "(record, this.#raft.matchOf(this.id),", "(record, 0,"),
  ),
  mutant(
    "witness-confirms-unengaged",
    "The witness confirms a leader's reads without an engagement.",
    edit("proxy.ts", "MessageType.Heartbeat && this.#isEngaged", "MessageType.Heartbeat"),
  ),
  mutant(
    "witness-released-while-leading",
    "A leader of four voters ends its engagement as a former leader would, and keeps using it.",
    edit("proxy.ts", "raft.role === Role.Leader || raft.voters.length <= 3", "raft.voters.length <= 3"),
  ),
  mutant(
    "witness-never-checked",
    "A member reads the record again only when it needs the witness.",
    edit("storage-client.ts", "const CHECK_ELECTIONS = 5;", "const CHECK_ELECTIONS = Infinity;"),
  ),
  mutant(
    "witness-elected-before-reading",
    "A member counts another member's vote before it has tried to read the record.",
    edit("old-copy-check.ts", "if (isResponse) return true;", "if (isResponse) return false;"),
  ),
  livenessMutant(
    "witness-replaced-entry-suspected",
    "One of four voters counts as an old copy because a later leader has replaced its entries.",
    edit("old-copy-check.ts", "voters.length <= 3", "true"),
  ),
  livenessMutant(
    "witness-slow-read-suspected",
    "A read that a later write has overtaken counts as a rollback.",
    edit(
      "storage-client.ts",
      "this.#options, sequenceMin)",
      "this.#options, Math.max(sequenceMin, this.#options.replicatedSequence()))",
    ),
  ),
  livenessMutant(
    "witness-unreadable-blocks-votes",
    "A member that cannot read the record at its start ignores its peers.",
    edit("proxy.ts", 'message, this.#client.problem === "unchecked"', "message, this.#client.newestRecord === null"),
  ),
  livenessMutant(
    "witness-used-after-removal",
    "A leader uses the witness after it has applied its own removal.",
    edit("proxy.ts", " || !raft.voters.includes(raft.id)", ""),
    // Raft tracks no progress for a removed leader, so this condition would prevent its engagement too.
    edit("proxy.ts", "(raft.hasDurableEntryOfTerm)", "(raft.hasDurableEntryOfTerm || !raft.voters.includes(raft.id))"),
  ),
];
