/** Mutants that inject known bugs into the WAL and the handling of disk failures. */
import type { KnownBug } from "./mutant.ts";

const WAL = "wal/src/wal.ts";
const OPEN = "wal/src/open.ts";
const READER = "wal/src/segment-reader.ts";
const MANIFEST = "mvcc/src/storage/manifest.ts";
const CONSENSUS = "member/src/consensus/consensus.ts";

const CHECKSUM_MISMATCH = 'throw this.corrupt(start, "checksum mismatch in a batch that was written completely");';

export const WAL_BUGS: readonly KnownBug[] = [
  {
    id: "WA-01",
    fault: "A final WAL write that was torn by a power failure prevents the member from starting.",
    losesData: false,
    edits: [
      {
        file: OPEN,
        find: "this.#noteTorn(reader, position, tornSectors);",
        put: 'throw reader.corrupt(position, "torn");',
      },
    ],
  },
  {
    id: "WA-02",
    fault: "Corruption in the middle of the last segment is treated as the end of the WAL, and the rest is truncated.",
    losesData: true,
    edits: [
      { file: READER, find: CHECKSUM_MISMATCH, put: "return null;" },
      { file: READER, find: "if (owner !== start)\n", put: "if (false)\n" },
    ],
  },
  {
    id: "WA-03",
    outside:
      "This failure concerns etcd's WAL and bbolt files, which no simulated disk corrupts. etcd-wal/src/read-log.test.ts and bbolt/src/corruption.test.ts cover it.",
  },
  {
    id: "WA-04",
    outside: "Only the import of etcd's data reads etcd's WAL. etcd-wal/src/read-log.test.ts covers it.",
  },
  {
    id: "WA-05",
    fault:
      "The WAL reader rejects batches larger than an eighth of a segment, although one large entry produces such a batch.",
    losesData: false,
    edits: [
      {
        file: READER,
        find: "if (byteLength < BATCH_HEADER_BYTES ||",
        put: "if (byteLength < BATCH_HEADER_BYTES || byteLength > this.#sizeBytes / 8 ||",
      },
    ],
  },
  {
    id: "WA-06",
    fault: "The WAL continues in a segment whose directory entry is not durable.",
    losesData: true,
    edits: [
      {
        file: "wal/src/spare-segments.ts",
        find: "syncDirectoryInBackground(this.#directory,",
        put: 'syncDirectoryInBackground("/",',
      },
    ],
  },
  {
    id: "WA-07",
    fault:
      "The first segment is created under its final name, so a member that crashes during creation never starts again.",
    losesData: false,
    edits: [
      { file: "wal/src/create.ts", find: "const creating = path + CREATING_SUFFIX;", put: "const creating = path;" },
    ],
  },
  {
    id: "WA-08",
    fault: "After a failed write, the WAL retries the fsync and trusts the result.",
    losesData: true,
    edits: [
      {
        file: WAL,
        find: "#batchDone(error: Error | null): void {",
        put: "#batchDone(error: Error | null): void {\n    if (error !== null) try { this.#file.sync(); error = null; } catch {}",
      },
    ],
  },
  {
    id: "WA-08b",
    fault: "After a failed fsync of the manifest, a commit retries the fsync and trusts the result.",
    losesData: true,
    edits: [
      {
        file: MANIFEST,
        find: "  file.sync();\n  confirmUnlessFull(file, newEnd);",
        put: "  try { file.sync(); } catch { file.sync(); }\n  confirmUnlessFull(file, newEnd);",
      },
    ],
  },
  {
    id: "WA-09",
    fault: "Startup does not rewrite the last WAL batch, which after a failed write exists only in the page cache.",
    losesData: true,
    edits: [{ file: OPEN, find: "reader.file.write(bytes, 0, bytes.length, at);", put: "" }],
  },
  {
    id: "WA-10",
    fault:
      "Startup keeps the partial file of a commit that a full disk or a crash interrupted, and the next commit fails on that file.",
    losesData: false,
    edits: [
      {
        file: "mvcc/src/storage/database-directory.ts",
        find: " || (isRevisionFileName(name) && !used.has(name))",
        put: "",
      },
    ],
  },
  {
    id: "WA-11",
    fault: "A leader with a stalled disk keeps ticking and sending heartbeats.",
    losesData: false,
    edits: [
      { file: CONSENSUS, find: "if (!this.#appends.isStalled() && ", put: "if (" },
      { file: CONSENSUS, find: "!resetsElectionTimer(message) || !this.#appends.isStalled()", put: "true" },
    ],
  },
  {
    id: "WA-13",
    fault: "The WAL writes without fsync, so its data survives a killed process but not a power failure.",
    losesData: true,
    edits: [
      {
        file: WAL,
        find: "this.#file.writeDurably(buffer, 0, endByte,",
        put: "this.#file.write(buffer, 0, endByte, sector * SECTOR_BYTES);\n    this.#file.writeDurably(buffer, 0, 0,",
      },
    ],
  },
  {
    id: "WA-14",
    fault: "The WAL reader accepts a batch with a wrong checksum.",
    losesData: true,
    edits: [
      { file: READER, find: CHECKSUM_MISMATCH, put: ";" },
      { file: READER, find: "chain: actual };", put: "chain: checksum };" },
    ],
  },
  {
    id: "WA-14b",
    fault: "The database accepts a block with a wrong checksum, and serves its corrupt records.",
    losesData: true,
    edits: [
      {
        file: "mvcc/src/storage/record-reader.ts",
        find: "if (isIntact(bytes, file.id, file.offsetOf(block))) return bytes;",
        put: "return bytes;",
      },
    ],
  },
  {
    id: "WA-15",
    outside: "The flag affects only the real disk, host/src/system/disk.ts. tests/kill.test.ts covers it.",
  },
  {
    id: "failed-read-ends-log",
    fault: "A failed read of the WAL counts as unwritten space, and so as the end of the log.",
    losesData: true,
    edits: [{ file: "wal/src/segment-reader.ts", find: 'throw diskError("read", this.path, error);', put: "" }],
  },
  {
    id: "WA-17",
    fault: "An unrelated file in the WAL directory prevents the member from starting.",
    losesData: false,
    edits: [
      {
        file: OPEN,
        find: "else if (!isKnown(name)) {",
        put: "else if (!isKnown(name)) {\n        throw new Error(name);",
      },
    ],
  },
  {
    id: "WA-18",
    fault:
      "A snapshot marker releases all full segments, including those with entries that are not in the database yet.",
    losesData: true,
    edits: [{ file: WAL, find: " && this.#closed[0]!.lastIndex < index;", put: ";" }],
  },
  {
    id: "log-never-released",
    fault: "The WAL keeps its segments although their entries are in the database.",
    losesData: false,
    edits: [
      {
        file: "member/src/consensus/wal-writer.ts",
        find: "this.#attempt(() => this.#wal.release(marker.index));",
        put: "",
      },
    ],
  },
  {
    id: "X-01",
    fault: "A member with a corrupt database is wiped, WAL included, and restarts with the same member ID.",
    losesData: true,
    edits: [
      {
        file: "member/src/startup/database-repair.ts",
        find: "const open = new Set(donors);",
        put: "for (const path of [...databasesIn(this.#disk, this.#member), this.#member + '/wal']) removeTree(this.#disk, path);\n    return false;\n    const open = new Set(donors);",
      },
    ],
  },
  {
    id: "X-01b",
    fault: "A member that adopts another member's database drops the later log entries, which it has acknowledged.",
    losesData: true,
    edits: [
      {
        file: "member/src/startup/offline-wal.ts",
        find: "if (termAt(this.#replay, last.index) === last.term) return;",
        put: "if (last.index <= (this.#replay.hardState?.commit ?? 0)) return;",
      },
    ],
  },
  {
    id: "X-08",
    fault: "A new manifest is renamed into place before its contents are fsynced, as if disks never reordered writes.",
    losesData: true,
    edits: [{ file: MANIFEST, find: "confirm(file, end);\n    file.sync();", put: "confirm(file, end);" }],
  },
  {
    id: "X-10",
    fault: "A database commit is not fsynced.",
    losesData: true,
    edits: [
      {
        file: MANIFEST,
        find: "  file.sync();\n  confirmUnlessFull(file, newEnd);",
        put: "  confirmUnlessFull(file, newEnd);",
      },
    ],
  },
];
