/**
 * The multi-version key-value state of one member. The server, the lessor and the tools import it from here.
 *
 *     store/      revisions, transactions, ranges, compaction, hashes
 *     watch/      watchers of commits and of history
 *     space/      which keys and revisions take the space
 *     key-index/  which keys there are and at which revisions, in packed memory
 *     backend/    records and small tables: readable at once, durable a little later
 *     storage/    the same on a disk: files of consecutive revisions, in compressed and checked blocks
 *     salvage/    what can still be read of those files when they are corrupt; imported as @quorate/mvcc/salvage
 *
 * It knows nothing of lease expiry, of authorisation, or of sockets.
 */
export * from "./backend/index.ts";
export * from "./space/index.ts";
export * from "./storage/index.ts";
export { storedCompactions } from "./store/compactor.ts";
export * from "./store/index.ts";
export * from "./watch/index.ts";
