/** The data of a cluster in a backup run: a sequence of tagged writes, and its encoding as real backups and increments. */
import { KeyValue } from "@quorate/api/messages";
import { writeRecord, writeRevision } from "@quorate/backups/format/increment-body";
import { type ChainLink, linkText } from "@quorate/backups/format/increment-names";
import {
  compactionRows,
  encodeMetadataRows,
  RevisionMetadataTable,
  writeDatabase,
  writeTrailerSection,
} from "@quorate/mvcc";
import { Writer } from "@quorate/protobuf";
import { bytesOf } from "../recovery/continuous-backups.ts";

/** Two histories that share a write have the same object, and share all writes before it. */
export interface Write {
  readonly revision: number;
  /** The Unix time on the clock of the member that has proposed it. */
  readonly timeMs: number;
  readonly key: string;
  /** No other write has this value. It is empty for a deletion. */
  readonly value: string;
}

export function revisionOf(writes: readonly Write[]): number {
  return writes.at(-1)?.revision ?? 1;
}

/** Returns the last write of each key that exists at `revision`. */
export function liveAt(writes: readonly Write[], revision: number): Write[] {
  const byKey = new Map(writes.filter((write) => write.revision <= revision).map((write) => [write.key, write]));
  return [...byKey.values()].filter(({ value }) => value !== "");
}

export function encodeBackup(writes: readonly Write[], compactRevision: number, link: ChainLink | undefined): Buffer {
  const live = liveAt(writes, compactRevision);
  const kept = writes.filter((write) => write.revision >= compactRevision || live.includes(write));

  const table = new RevisionMetadataTable({ scan: () => {} });
  for (const { revision, timeMs } of kept) table.add(revision, timeMs, "", "", "put");
  const rows = new Map<Buffer, Uint8Array>();
  table.takeChanges((key, value) => rows.set(Buffer.from(key), value!));
  const stamps = encodeMetadataRows((visit) => {
    for (const [key, value] of rows) visit(key, value);
  });

  const contents: Parameters<typeof writeDatabase>[0] = {
    scan(name, visit) {
      if (name !== "meta") return;
      for (const { key, value } of compactionRows(compactRevision)) visit(key, value!);
    },
    scanRecords(_main, _sub, visitor) {
      for (const write of kept) {
        const record = recordOf(write);
        visitor.visit(write.revision, 0, write.value === "", record, 0, record.length);
      }
    },
  };
  return bytesOf((sink) => {
    const { sizeBytes } = writeDatabase(contents, sink, () => {});
    const end = writeTrailerSection(sink, sizeBytes, "stamps", stamps);
    return link === undefined ? end : writeTrailerSection(sink, end, "chain", Buffer.from(linkText(link)));
  });
}

export function encodeIncrement(writes: readonly Write[], cutMs: number): Buffer {
  const out = new Writer();
  out.varint(cutMs);
  for (const write of writes) {
    const { revision, timeMs } = write;
    writeRevision(out, revision, { revision, timeMs, user: "", address: "", request: "put" });
    writeRecord(out, 0, write.value === "", recordOf(write));
  }
  return Buffer.from(out.bytes());
}

function recordOf(write: Write): Uint8Array {
  const key = Buffer.from(write.key);
  if (write.value === "") return KeyValue.encode({ key });

  const value = Buffer.from(write.value);
  return KeyValue.encode({ key, value, createRevision: write.revision, modRevision: write.revision, version: 1 });
}
