/**
 * Reads and writes bbolt files. etcd keeps its database in one, and snapshots travel as one. The reader is for files
 * that nobody changes meanwhile; the writer writes a file from beginning to end. docs/internals/bbolt-format.md describes the
 * format, and what etcd's buckets hold, of which this package knows nothing.
 */
export { BboltDamagedError, KEY_BYTES_MAX } from "./page.ts";
export type { BboltSource } from "./page-source.ts";
export { BboltReader, type BboltVisitor } from "./reader.ts";
export type { BboltSink } from "./tree-writer.ts";
export { BboltWriter, type BboltWriterOptions } from "./writer.ts";
