/** Mutants that inject bugs into the database's file handling: fsyncs, file deletion and space reclamation. */
import { HARD_SECONDS, type KnownBug } from "./mutant.ts";

const DIRECTORY = "mvcc/src/storage/database-directory.ts";
const FILE_WRITER = "mvcc/src/storage/file-writer.ts";
const WRITABLE_DATABASE = "mvcc/src/storage/writable-database.ts";

export const DATABASE_FILES: readonly KnownBug[] = [
  {
    id: "ST-11",
    fault: "A defragmentation that runs out of disk space leaves the database unusable.",
    losesData: false,
    edits: [
      {
        file: WRITABLE_DATABASE,
        find: " && !RESOURCE_ERROR_CODES.includes(problem.code)) throw error;",
        put: ") throw error;",
      },
    ],
  },
  {
    id: "ST-12",
    fault: "Commits are blocked until defragmentation has finished.",
    losesData: false,
    edits: [
      {
        file: "mvcc/src/storage/revision-storage.ts",
        find: "!(wantsReclaim && this.#isReclaimNext)",
        put: "!(wantsReclaim && (this.#isReclaimNext || maintenance !== undefined))",
      },
    ],
  },
  {
    id: "ST-17",
    fault: "A database with a newer format version is opened.",
    losesData: false,
    edits: [
      { file: DIRECTORY, find: "format === null ? hasData : format !== FORMAT", put: "format === null && hasData" },
    ],
  },
  {
    id: "records-not-synced",
    fault: "A revision file is not fsynced before the manifest refers to its records.",
    losesData: true,
    edits: [
      { file: FILE_WRITER, find: "this.#handle.sync();\n    this.#isSynced = true;", put: "this.#isSynced = true;" },
    ],
  },
  {
    id: "new-name-not-synced",
    fault: "The directory entry of a new revision file is not fsynced.",
    losesData: true,
    edits: [{ file: FILE_WRITER, find: "if (this.#hasNewName) this.#disk.syncDirectory(this.#directory);", put: "" }],
  },
  {
    id: "deleted-before-edit",
    fault: "A file is deleted before the manifest edit that removes it is durable.",
    losesData: true,
    edits: [
      {
        file: WRITABLE_DATABASE,
        find: "const edit = this.#catalog.takeEdit(removed, section);",
        put: "const edit = this.#catalog.takeEdit(removed, section);\n    for (const file of removed) this.#delete(file);",
      },
    ],
  },
  {
    id: "manifest-end-not-rewritten",
    fault: "Startup does not rewrite the manifest's unconfirmed tail, whose fsync may have failed.",
    losesData: true,
    edits: [
      {
        file: "mvcc/src/storage/manifest.ts",
        find: "file.write(bytes, confirmedEnd, sizeBytes, confirmedEnd);",
        put: "",
      },
    ],
  },
  {
    id: "rewritten-name-not-synced",
    fault: "The directory entry of a rewritten file is not fsynced.",
    losesData: true,
    allowedSeconds: HARD_SECONDS,
    edits: [{ file: WRITABLE_DATABASE, find: "this.#platform.disk.syncDirectory(this.#directory);", put: ";" }],
  },
  {
    id: "renamed-manifest-not-synced",
    fault: "Startup does not fsync the directory entry of a manifest that a killed process renamed.",
    losesData: true,
    allowedSeconds: HARD_SECONDS,
    edits: [
      { file: DIRECTORY, find: "disk.syncDirectory(directory);\n  }\n  const contents", put: "}\n  const contents" },
    ],
  },
];
