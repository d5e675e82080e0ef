/** Mutants that inject known bugs into the code that applies committed entries. */
import type { Edit, KnownBug } from "./mutant.ts";

const APPLIER = "member/src/state-machine/applier.ts";
const BACKEND = "mvcc/src/backend/backend.ts";
const CONSENSUS = "member/src/consensus/consensus.ts";
const LOG = "raft/src/log.ts";
const TXN = "mvcc/src/store/txn.ts";

const INDEX_MAY_GO_BACK: Edit = {
  file: BACKEND,
  find: 'assert(index >= this.#appliedIndex, "the applied index never goes back");',
  put: "",
};
const TERM_MAY_GO_BACK: Edit = {
  file: BACKEND,
  find: 'assert(term >= this.#appliedTerm, "the applied term never goes back");',
  put: "",
};
const APPLIES_UNSTABLE: Edit = {
  file: LOG,
  find: "if (allowUnstable || this.#committed < this.#unstable.offset) return",
  put: "if (true) return",
};

export const APPLY: readonly KnownBug[] = [
  {
    id: "AP-01",
    fault: "A commit of the database names the entry that is being applied, whose effects it lacks.",
    losesData: true,
    edits: [{ file: BACKEND, find: "bigEndian64(index));", put: "bigEndian64(this.isTxnOpen ? index + 1 : index));" }],
  },
  {
    id: "AP-02",
    fault: "After a snapshot the old applied index overwrites the new one.",
    losesData: true,
    edits: [
      INDEX_MAY_GO_BACK,
      TERM_MAY_GO_BACK,
      {
        file: "member/src/state-machine/state-machine.ts",
        find: "databases.discard(old.backend.storage);",
        put: "state.backend.applied(old.backend.appliedIndex, old.backend.appliedTerm);\n    databases.discard(old.backend.storage);",
      },
    ],
  },
  {
    id: "AP-03",
    fault: "A defragmentation commits what was applied without the applied index.",
    losesData: true,
    edits: [
      {
        file: "member/src/services/maintenance/maintenance.ts",
        find: "counters.defragmentationCount++;",
        put: "counters.defragmentationCount++;\n  member.state.backend.forgetsIndex = true;\n  member.state.whenFlushed(() => {});",
      },
      {
        file: BACKEND,
        find: 'changes.put("meta", CONSISTENT_INDEX, bigEndian64(index));',
        put: 'if (!this.forgetsIndex) changes.put("meta", CONSISTENT_INDEX, bigEndian64(index));\n      this.forgetsIndex = false;',
      },
    ],
  },
  {
    id: "AP-04",
    fault: "An entry that is refused does not move the applied index.",
    losesData: false,
    edits: [
      {
        file: APPLIER,
        find: "    backend.applied(index, term);",
        put: "    if (error === null) backend.applied(index, term);",
      },
    ],
  },
  {
    id: "AP-05",
    fault: "A step of a compaction takes the applied index back to the one in storage.",
    losesData: true,
    edits: [
      INDEX_MAY_GO_BACK,
      {
        file: "mvcc/src/store/compactor.ts",
        find: "backend.applied(backend.appliedIndex,",
        put: "backend.applied(backend.flushedIndex,",
      },
    ],
  },
  {
    id: "AP-06",
    fault: "A cluster of one commits a write before its log is synced.",
    losesData: true,
    edits: [
      {
        file: CONSENSUS,
        find: "          this.#appends.add(message);",
        put: "          this.#appends.add(message);\n          for (const each of message.responses) if (this.#isSoleVoter && each.type === MessageType.AppResp && each.to === this.#raft.id) this.#stepOwn(each);",
      },
      APPLIES_UNSTABLE,
    ],
  },
  {
    id: "AP-07",
    fault: "Members at which no client waits leave out the ranges of a transaction, and so miss that it is refused.",
    losesData: true,
    edits: [
      {
        file: "member/src/member.ts",
        find: "      entryApplied: (idHigh,",
        put: "      isOwn: (idHigh) => idHigh === this.ids.high,\n      entryApplied: (idHigh,",
      },
      {
        file: APPLIER,
        find: "        if (!isShortTxn(txn)) return",
        put: '        if (!this.#callbacks.isOwn(this.#request.idHigh)) txn.success = txn.success.filter(({ kind }) => kind !== "range");\n        if (!isShortTxn(txn)) return',
      },
    ],
  },
  {
    id: "AP-08",
    fault: "A range that is refused in the middle of a transaction leaves the writes before it applied.",
    losesData: true,
    edits: [
      {
        file: TXN,
        find: "if (step.request.revision !== 0) this.#state.checkReadable(step.request.revision);",
        put: "",
      },
      {
        file: TXN,
        find: "const responses = yield* this.#executeSteps(plan.steps, respond, budget);",
        put: "let responses;\n    try {\n      responses = yield* this.#executeSteps(plan.steps, respond, budget);\n    } catch (error) {\n      this.#write.commit();\n      throw error;\n    }",
      },
    ],
  },
  {
    id: "AP-09",
    fault: "An entry whose call has passed its deadline ends the member that applies it.",
    losesData: false,
    edits: [
      {
        file: "member/src/proposals/proposals.ts",
        find: "    pending.handler.applied(pending, outcome);",
        put: '    if (!pending.isWanted) throw new Error("context deadline exceeded");\n    pending.handler.applied(pending, outcome);',
      },
    ],
  },
  {
    id: "AP-12",
    fault: "When committed entries are applied in portions, the commit index shrinks to the portion.",
    losesData: false,
    edits: [
      {
        file: LOG,
        find: "    this.#applyingBytes += sizeBytes;",
        put: "    if (index < this.#maxAppliable(allowUnstable)) this.#committed = index;\n    this.#applyingBytes += sizeBytes;",
      },
    ],
  },
  {
    id: "AP-13",
    fault: "A leader counts its own copy before it is durable, so that clients read what a crash takes back.",
    losesData: true,
    edits: [
      {
        file: CONSENSUS,
        find: "          this.#appends.add(message);",
        put: "          this.#appends.add(message);\n          for (const each of message.responses) if (!this.#isSoleVoter && each.type === MessageType.AppResp && each.to === this.#raft.id) this.#stepOwn(each);",
      },
      APPLIES_UNSTABLE,
    ],
  },
  {
    id: "AP-14",
    fault: "A member takes any error while it applies an entry for a refusal, and goes on.",
    losesData: true,
    edits: [
      { file: APPLIER, find: "return error.kind;\n  throw error;", put: 'return error.kind;\n  return "Corrupt";' },
    ],
  },
  {
    id: "applied-again-after-start",
    fault: "A member that starts applies the last entry that its database has once more.",
    losesData: true,
    edits: [
      {
        file: "member/src/startup/open-member.ts",
        find: "applied: index(flushedIndex),",
        put: "applied: index(Math.max(logStorage.firstIndex() - 1, flushedIndex - 1)),",
      },
    ],
  },
  {
    id: "campaign-over-cut-batch",
    fault: "A candidate looks for membership changes in entries that it has already applied and compacted.",
    losesData: false,
    found: "22:20s",
    edits: [
      {
        file: "raft/src/raft.ts",
        find: "Math.max(this.raftLog.applied + 1, this.raftLog.firstIndex())",
        put: "(this.raftLog.applied + 1)",
      },
    ],
  },
];
