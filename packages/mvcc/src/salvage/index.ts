/** Reads what remains of a corrupt database and merges it with other copies. Start with database-files.ts. */
export { Tables } from "../storage/metadata-tables.ts";
export { DatabaseFiles, type DatabaseState, type Hole } from "./database-files.ts";
export type { Commit } from "./manifest-reader.ts";
export { type KeyLoss, type MergedKeys, mergeKeys, readIndexCheckpoint, type UnnamedLoss } from "./merged-keys.ts";
export { copySnapshot, differ, joined, overlap, type StoredRecord, writeRecords } from "./record-streams.ts";
