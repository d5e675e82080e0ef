/** Mutants that inject bugs into the database's file handling: fsyncs, file deletion and space reclamation. */
import { HARD_SECONDS, type KnownBug } from "./mutant.ts";

const DIRECTORY = "mvcc/src/storage/database-directory.ts";
const FILE_WRITER = "mvcc/src/storage/file-writer.ts";
const STORAGE_WRITER = "mvcc/src/storage/storage-writer.ts";

export const DATABASE_FILES: readonly KnownBug[] = [
  {
    id: "ST-11",
    fault: "A defragmentation that finds no room leaves the database unusable.",
    losesData: false,
    edits: [
      {
        file: STORAGE_WRITER,
        find: " && !RESOURCE_ERROR_CODES.includes(problem.code)) throw error;",
        put: ") throw error;",
      },
    ],
  },
  {
    id: "ST-12",
    fault: "No commit is made until a defragmentation has ended.",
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
    fault: "A database that states a newer format is opened.",
    losesData: false,
    edits: [
      { file: DIRECTORY, find: "format === null ? hasData : format !== FORMAT", put: "format === null && hasData" },
    ],
  },
  {
    id: "records-not-synced",
    fault: "A revision file is not synced before the manifest names its records.",
    losesData: true,
    edits: [{ file: FILE_WRITER, find: "this.#handle.sync();", put: "" }],
  },
  {
    id: "new-name-not-synced",
    fault: "The name of a new revision file is not synced.",
    losesData: true,
    edits: [{ file: FILE_WRITER, find: "if (this.#hasNewName) this.#disk.syncDirectory(this.#directory);", put: "" }],
  },
  {
    id: "deleted-before-edit",
    fault: "A file is deleted before the edit that gives it up is durable.",
    losesData: true,
    edits: [
      {
        file: STORAGE_WRITER,
        find: "const edit = this.#catalog.takeEdit(removed, section);",
        put: "const edit = this.#catalog.takeEdit(removed, section);\n    for (const file of removed) this.#delete(file);",
      },
    ],
  },
  {
    id: "manifest-end-not-rewritten",
    fault: "A start does not write the manifest's unconfirmed end again, whose sync may have failed.",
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
    fault: "The name of a rewritten file is not synced.",
    losesData: true,
    allowedSeconds: HARD_SECONDS,
    edits: [{ file: STORAGE_WRITER, find: "this.#platform.disk.syncDirectory(this.#directory);", put: ";" }],
  },
  {
    id: "renamed-manifest-not-synced",
    fault: "A start does not sync the name of a manifest that a killed process has renamed.",
    losesData: true,
    allowedSeconds: HARD_SECONDS,
    edits: [
      { file: DIRECTORY, find: "disk.syncDirectory(directory);\n  }\n  const contents", put: "}\n  const contents" },
    ],
  },
];
