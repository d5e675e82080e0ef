/** The storage on disk: files of consecutive revisions, in compressed and checked blocks. Begin with revision-storage.ts. */
export { fillFrom } from "./database-builder.ts";
export { ANY_FORMAT, FORMAT, fillDirectory, formatOf, removeDirectory, writeFormat } from "./directory.ts";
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
} from "./machine.ts";
export { inOneThread } from "./one-thread.ts";
export { RevisionStorage, type RevisionStorageOptions } from "./revision-storage.ts";
