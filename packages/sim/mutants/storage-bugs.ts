/** Mutants that inject known bugs into the store, its index and backend, compaction and hashing. */
import type { KnownBug } from "./mutant.ts";

const BACKEND = "mvcc/src/backend/backend.ts";
const COMPACTOR = "mvcc/src/store/compactor.ts";
const RECORD_SWEEP = "mvcc/src/store/record-sweep.ts";
const HASH = "mvcc/src/store/hash.ts";
const HASHES = "member/src/corruption/hashes.ts";
const KEY_INDEX = "mvcc/src/key-index/key-index.ts";

export const STORAGE: readonly KnownBug[] = [
  {
    id: "ST-01",
    fault: "The compacted revision is stored only when compaction finishes, so a crash during compaction lowers it.",
    losesData: false,
    edits: [
      { file: COMPACTOR, find: 'state.backend.put("meta", SCHEDULED, encodeRevision(revision));', put: "" },
      {
        file: COMPACTOR,
        find: 'backend.put("meta", FINISHED,',
        put: 'backend.put("meta", SCHEDULED, encodeRevision(job.revision));\n    backend.put("meta", FINISHED,',
      },
    ],
  },
  {
    id: "ST-02",
    fault: "A compaction at the revision of a delete removes the tombstone.",
    losesData: false,
    edits: [
      {
        file: "mvcc/src/key-index/old-revision-cache.ts",
        find: "if (main < this.#revision) return",
        put: "if (main <= this.#revision) return",
      },
      { file: KEY_INDEX, find: "nodes.main(keep) < revision", put: "nodes.main(keep) <= revision" },
    ],
  },
  {
    id: "ST-03",
    fault:
      "A tombstone that is its key's only record is omitted from a rebuilt index, and a resumed compaction removes it.",
    losesData: false,
    edits: [
      {
        file: KEY_INDEX,
        find: "return this.#add(buffer, start, end, main, sub, 0, 0, position, sizeBytes, TOMBSTONE);",
        put: "return NONE;",
      },
      {
        file: RECORD_SWEEP,
        find: "isKeptByIndex || slot === NONE;",
        put: "isKeptByIndex || (start === end && !isTombstone);",
      },
    ],
  },
  {
    id: "ST-04",
    fault: "A compaction that resumes after a restart stores a hash that covers too few records.",
    losesData: false,
    edits: [
      { file: COMPACTOR, find: "new Job(this.#scheduled, null)", put: "new Job(this.#scheduled, this.#finished)" },
    ],
  },
  {
    id: "ST-05",
    fault: "Hashes are compared although the members have different compacted revisions.",
    losesData: false,
    edits: [
      {
        file: HASHES,
        find: " || answer.hashed.compactRevision !== leader.compactRevision) continue;",
        put: ") continue;",
      },
    ],
  },
  {
    id: "ST-06",
    fault: "The compaction hash check passes although a member has not responded.",
    losesData: false,
    edits: [{ file: HASHES, find: '? "same" : "unknown"', put: '? "same" : "same"' }],
  },
  {
    id: "ST-07",
    fault:
      "Any member that differs from the leader is reported as corrupt, even if the leader differs from all members.",
    losesData: false,
    edits: [{ file: HASHES, find: "all.find((each) => each.length >= quorum)", put: "all[0]" }],
  },
  {
    id: "ST-08",
    outside:
      "The cluster ID is sent and checked by the peer port's HTTP code, which simulated members do not run. server/src/peers/peer-handler.test.ts and member/src/corruption/hashes.test.ts cover it.",
  },
  {
    id: "ST-09",
    fault: "Between two commits, a scan returns the last commit's records twice: from storage and from memory.",
    losesData: false,
    edits: [
      {
        file: "mvcc/src/backend/merging-visitor.ts",
        find: "if (!recordBuffer.firstUnflushed(this.#limit)) this.startMemoryPhase();",
        put: "this.startMemoryPhase();",
      },
      { file: BACKEND, find: "this.#recordBuffer.flushedTo(position, liveBytes);", put: "this.stored = position;" },
      {
        file: BACKEND,
        find: "this.#isFlushing = true;",
        put: "this.#isFlushing = true;\n    this.#recordBuffer.flushedTo(this.stored ?? 0);",
      },
    ],
  },
  {
    id: "ST-10",
    fault: "The backend retains the buffer of a lease's key, which the lessor reuses for the next key.",
    losesData: true,
    edits: [
      {
        file: "mvcc/src/backend/table-changes.ts",
        find: "this.#set(table, latin1Text(key), value",
        put: "(TableChanges.keys ??= new Map()).set(latin1Text(key), key);\n    this.#set(table, latin1Text(key), value",
      },
      {
        file: "mvcc/src/backend/table-changes.ts",
        find: "key: bytesOf(key),",
        put: 'key: table === "lease" ? TableChanges.keys.get(key) : bytesOf(key),',
      },
      {
        file: "lease/src/lease-record.ts",
        find: "const key = Buffer.allocUnsafe(KEY_SIZE_BYTES);",
        put: "const key = (encodeLeaseKey.buffer ??= Buffer.alloc(KEY_SIZE_BYTES));",
      },
    ],
  },
  {
    id: "ST-13",
    fault: "Each batch of an index rebuild drops the key history that earlier batches restored.",
    losesData: true,
    edits: [
      {
        file: "mvcc/src/store/index-restore.ts",
        find: "source.scanRecords(this.lastMain, this.lastSub + 1, this);",
        put: "this.index.portionAfter = this.lastMain;\n    source.scanRecords(this.lastMain, this.lastSub + 1, this);",
      },
      {
        file: KEY_INDEX,
        find: "    this.#push(slot, main, sub, createRevision, version, position, sizeBytes, flags);",
        put: "    const older = this.newest(slot);\n    this.#push(slot, main, sub, createRevision, version, position, sizeBytes, flags);\n    if (this.main(older) <= this.portionAfter) this.#nodes.setOlder(this.newest(slot), NONE);",
      },
    ],
  },
  {
    id: "ST-14",
    fault: "A rotation in the interval tree of watched ranges does not update the maximum end of the new subtree root.",
    losesData: false,
    edits: [
      {
        file: "mvcc/src/watch/interval-tree.ts",
        find: "  top.left = node;\n  refresh(node);\n  refresh(top);",
        put: "  top.left = node;\n  refresh(node);\n  top.height = 1 + Math.max(node.height, heightOf(top.right));",
      },
      {
        file: "mvcc/src/watch/interval-tree.ts",
        find: "  top.right = node;\n  refresh(node);\n  refresh(top);",
        put: "  top.right = node;\n  refresh(node);\n  top.height = 1 + Math.max(node.height, heightOf(top.left));",
      },
    ],
  },
  {
    id: "ST-14b",
    fault: "A split leaf of the key tree is not linked to its new sibling.",
    losesData: true,
    edits: [{ file: "mvcc/src/key-index/key-tree.ts", find: "this.#write(page, NEXT, right);", put: "" }],
  },
  {
    id: "ST-16",
    fault: "A watcher that starts at revision -1 receives the entire history.",
    losesData: false,
    edits: [
      { file: "member/src/services/watch/watch.ts", find: "if (request.startRevision < 0) {", put: "if (false) {" },
      {
        file: "mvcc/src/watch/watch-hub.ts",
        find: 'assert(startRevision >= 0, "a start revision is not negative");',
        put: "",
      },
    ],
  },
  {
    id: "hash-of-emptied-store",
    fault: "A compaction that leaves only its tombstone stores a hash that differs from HashKV just before it.",
    losesData: false,
    found: "384:20s",
    edits: [
      { file: COMPACTOR, find: "hashing?.isComparable === true", put: "hashing !== null" },
      { file: COMPACTOR, find: "compactRevision: previous }", put: "compactRevision: previous, isCompaction: true }" },
      {
        file: HASH,
        find: "range.compactRevision >= 0 ? new KeptSearch(state.index, range.revision) : null;",
        put: "range.compactRevision >= 0 && !range.isCompaction ? new KeptSearch(state.index, range.revision) : null;\n    this.#isFiltering = range.isCompaction === true;",
      },
    ],
  },
  {
    id: "hash-during-removal",
    fault: "The hash of a store without keys covers records that a compaction has not removed yet.",
    losesData: false,
    edits: [
      {
        file: HASH,
        find: "    if (isTombstone) return false;",
        put: "    if (!this.#isFiltering) return !isTombstone || main < this.compactRevision;\n    if (isTombstone) return false;",
      },
    ],
  },
  {
    id: "stamp-goes-early",
    fault: "Compaction removes the metadata of all older revisions, even for keys that have not changed since.",
    losesData: false,
    edits: [
      {
        file: RECORD_SWEEP,
        find: "this.#metadataSweep.visit(main, isKept);",
        put: "this.#metadataSweep.visit(main, false);",
      },
    ],
  },
  {
    id: "stamp-not-flushed",
    fault: "Revision metadata is flushed only when its row is full, so a crash loses the newest.",
    losesData: false,
    edits: [
      { file: "mvcc/src/backend/revision-metadata.ts", find: "if (this.#hasOpenChanged) {", put: "if (false) {" },
    ],
  },
  {
    id: "uninstalled-database-used",
    fault: "A member whose database has lost commits starts from a received snapshot that the WAL never recorded.",
    losesData: false,
    found: "816",
    edits: [
      { file: "member/src/startup/open-member.ts", find: "if (used !== least && termAt(", put: "if (false && termAt(" },
    ],
  },
];
