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
    fault: "A database commit records the index of the entry being applied, without that entry's effects.",
    losesData: true,
    edits: [{ file: BACKEND, find: "bigEndian64(index));", put: "bigEndian64(this.isTxnOpen ? index + 1 : index));" }],
  },
  {
    id: "AP-02",
    fault: "After a snapshot is installed, the old applied index overwrites the new one.",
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
    fault: "Defragmentation commits applied changes without the applied index.",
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
    fault: "A rejected entry does not advance the applied index.",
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
    fault: "A compaction step resets the applied index to the flushed index.",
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
    fault: "A single-member cluster commits a write before the WAL is fsynced.",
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
    fault: "Members with no waiting client skip a transaction's ranges, and so do not notice that it must be rejected.",
    losesData: true,
    edits: [
      {
        file: APPLIER,
        find: "        if (!isShortTxn(txn)) return",
        put: '        if (!this.#callbacks.isOwn(this.#request.idHigh)) txn.success = txn.success.filter(({ kind }) => kind !== "range");\n        if (!isShortTxn(txn)) return',
      },
    ],
  },
  {
    id: "AP-08",
    fault: "A range that fails in the middle of a transaction leaves the earlier writes applied.",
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
    fault: "An entry whose request has passed its deadline crashes the member that applies it.",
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
    fault: "When committed entries are applied in batches, the commit index drops to the end of the batch.",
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
    fault: "A leader counts its own copy of an entry before it is durable, so clients read writes that a crash undoes.",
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
    fault: "A member treats any error while applying an entry as a rejected request, and continues.",
    losesData: true,
    edits: [
      { file: APPLIER, find: "return error.kind;\n  throw error;", put: 'return error.kind;\n  return "Corrupt";' },
    ],
  },
  {
    id: "applied-again-after-start",
    fault: "On startup, a member reapplies the last entry that its database contains.",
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
