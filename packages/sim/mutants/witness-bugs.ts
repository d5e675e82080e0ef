/** Mutants that each remove one rule of the witness protocol (decision 0017), or of its administration. */
import type { Edit, KnownBug, Mutant } from "./mutant.ts";

function mutant(id: string, fault: string, ...edits: Edit[]): Mutant {
  return { id, fault, losesData: true, needsWitness: true, edits };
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
  {
    ...mutant(
      "witness-engaged-leader-removed",
      "A leader commits its own removal with the other members while it has the witness engaged, which then elects nobody.",
      edit("proxy.ts", 'blockOwnRemoval(this.#engagement.state !== "released"', "blockOwnRemoval(false"),
    ),
    losesData: false,
  },
  {
    ...mutant("witness-deleted-early", "A witness's record is deleted before its removal is durable on the voters.", {
      file: "lifecycle/src/witness/witness-admin.ts",
      find: "if (removed.length > 0) await this.#awaitDurableRemoval();",
      put: "",
    }),
    losesData: false,
  },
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
    edit("proxy.ts", "this.#deferral.isActive && fields.reject !== true", "false"),
  ),
  mutant(
    "witness-old-copy-term-ignored",
    "Only its stored term exposes a copy of a disk from before an election, so the copy passes at its second start.",
    edit("old-copy-check.ts", "lastEntry.term < leaderTerm", "false"),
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
    "A member gives and gets votes before it has tried to read the record.",
    edit("old-copy-check.ts", "if (!isUnchecked) return false;", "return false;"),
  ),
  mutant(
    "witness-never-refreshed",
    "The leader does not rewrite an idle record, so a member never notices that it uses a copy.",
    edit("proxy.ts", "!isRefreshDue", "true"),
  ),
  {
    ...mutant(
      "witness-kept-after-leadership",
      "A former leader leaves the witness engaged, which then rejects a follower with a longer log.",
      edit("proxy.ts", "record !== null && this.#releaseAfterLeadership(record)", "false"),
    ),
    losesData: false,
  },
  {
    ...mutant(
      "dropped-change-pending",
      "A configuration change that Raft has dropped counts as pending, so an idle cluster never retires its witness.",
      { file: "raft/src/raft.ts", find: "this.#pendingConfIndex = pendingConfIndex;", put: "" },
    ),
    losesData: false,
  },
];
