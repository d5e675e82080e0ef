/** The storage on disk: files of consecutive revisions, in compressed and checked blocks. Begin with revision-storage.ts. */
export { fillFrom } from "./database-builder.ts";
export { ANY_FORMAT, FORMAT, fillDirectory, formatOf, removeDirectory, writeFormat } from "./database-directory.ts";
export { RevisionStorage, type RevisionStorageOptions } from "./revision-storage.ts";
export { inOneThread } from "./single-thread-platform.ts";
export type {
  Problem,
  StorageDisk,
  StorageMachine,
  Task,
  TaskOutcome,
  WriterAnswer,
  WriterRequest,
  WriterSetup,
  WriterThread,
} from "./thread-protocol.ts";
