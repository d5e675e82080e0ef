/** The write-behind backend for records and metadata tables. Start with backend.ts. */
export { Backend } from "./backend.ts";
export { BboltStorage } from "./bbolt-storage.ts";
export { rowKeyOfName } from "./long-auth-name-key.ts";
export { MemoryImage, MemoryStorage } from "./memory-storage.ts";
export { type Revision, readRevisionKey } from "./revision-key.ts";
export type { RevisionMetadataTable } from "./revision-metadata.ts";
export type { RevisionMetadata, RevisionRequestKind } from "./revision-metadata-row.ts";
export { readDatabase, type SnapshotTarget } from "./snapshot-file.ts";
export { type SnapshotStatus, statusOfSnapshot } from "./snapshot-status.ts";
export { metadataLookup, readTrailerSection, writeTrailerSection } from "./snapshot-trailer.ts";
export {
  DefragmentError,
  RECORD_OVERHEAD_BYTES,
  type RecordRange,
  RecordSpan,
  type RecordVisitor,
  type RevisionRange,
  revisionsOf,
  SnapshotCorruptError,
  SnapshotError,
  type SnapshotForm,
  type SnapshotInfo,
  type SnapshotLifetime,
  type SnapshotOptions,
  type SnapshotRow,
  type SnapshotTask,
  type Storage,
  type StorageBatch,
  StorageCorruptError,
  StorageFailedError,
  StorageFullError,
  StorageVersionError,
  TABLES,
  type Table,
  type TableChange,
} from "./storage.ts";
