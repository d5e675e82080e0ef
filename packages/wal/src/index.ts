/**
 * The log on disk: it makes entries, hard state and snapshot marks durable and gives them back after a restart. Of raft it
 * knows the shape of these and a few rules, such as that committed entries are never overwritten. Start at `wal.ts`; the
 * format is drawn in `format.ts`.
 */
export {
  WalCorruptError,
  WalExistsError,
  WalIoError,
  WalMissingError,
  WalNoSpaceError,
  WalSnapshotMissingError,
  WalTooLargeError,
  WalVersionError,
} from "./errors.ts";
export { ENTRY_BYTES_MAX } from "./format.ts";
export type { SnapshotMark } from "./records.ts";
export type { Replay } from "./replay.ts";
export { type CreateOptions, type OpenOptions, type SaveDone, Wal } from "./wal.ts";
