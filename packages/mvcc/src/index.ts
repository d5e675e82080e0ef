/**
 * The multi-version key-value store of one member. The server, the lessor and the tools import it from here.
 *
 *     store/      revisions, transactions, ranges, compaction, hashes
 *     watch/      watchers, and delivery of new and historical events
 *     space/      space usage by key prefix and by revision
 *     key-index/  the in-memory index of keys and their revisions
 *     backend/    the write-behind buffer for records and metadata tables
 *     storage/    the on-disk engine: files of consecutive revisions, in compressed, checksummed blocks
 *     salvage/    recovers the readable parts of corrupt files; imported as @quorate/mvcc/salvage
 *
 * This package does not handle lease expiry, authorization or networking.
 */
export * from "./backend/index.ts";
export * from "./space/index.ts";
export * from "./storage/index.ts";
export { compactionRows, storedCompactions } from "./store/compactor.ts";
export * from "./store/index.ts";
export { scannedHashes } from "./store/scanned-hash.ts";
export * from "./watch/index.ts";
