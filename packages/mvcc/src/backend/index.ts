/** The write-behind backend for records and metadata tables. Start with backend.ts. */
export { Backend } from "./backend.ts";
export { BboltStorage } from "./bbolt-storage.ts";
export { rowKeyOfName } from "./long-auth-name-key.ts";
export { RevisionMetadataTable } from "./revision-metadata.ts";
export { REVISION_REQUEST_KINDS, type RevisionMetadata, type RevisionRequestKind } from "./revision-metadata-row.ts";
export { readDatabase, writeDatabase } from "./snapshot-file.ts";
export { type SnapshotStatus, statusOfSnapshot } from "./snapshot-status.ts";
export {
  encodeMetadataRows,
  metadataLookup,
  readTrailerSection,
  visitMetadataRows,
  writeTrailerSection,
} from "./snapshot-trailer.ts";
export {
  RECORD_OVERHEAD_BYTES,
  RecordSpan,
  type RecordVisitor,
  revisionsOf,
  type SnapshotForm,
  type SnapshotInfo,
  type SnapshotRow,
  type SnapshotTask,
  type Storage,
  StorageCorruptError,
  StorageFailedError,
  StorageFullError,
  StorageVersionError,
  TABLES,
  type Table,
  type TableChange,
} from "./storage.ts";
