/** What a storage's threads run. They import this instead of the whole package, which would take them longer to start. */
export type { StorageDisk, Task, TaskOutcome, WriterAnswer, WriterRequest, WriterSetup } from "./machine.ts";
export { StorageWriter } from "./storage-writer.ts";
export { runTask } from "./tasks.ts";
