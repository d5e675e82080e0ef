/**
 * Reads and writes etcd's snapshot files. Each holds a raftpb.Snapshot and its checksum. The snapshot's data is only
 * the membership, in the form of etcd's old v2 store, which packages/membership writes. The key-value data is in the
 * database instead. etcd 3.7 starts without these files, but older versions need one.
 *
 *   file  {1 crc, CRC-32C of data; 2 data}      data  {1 v2 store, JSON; 2 metadata {1 conf state, 2 index, 3 term}}
 */

import { crc32c } from "@quorate/crc32c";
import { type Disk, NO_BYTES, withFile } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";
import { decodeSnapshot, encodeSnapshot, type Snapshot } from "@quorate/raft";
import { EtcdLogDamagedError, join, readFile, snapFileName } from "./format.ts";
import { isMalformed } from "./records.ts";

/**
 * The size limit for reading a snapshot file. Member names and addresses need far less, but a corrupt file may be
 * larger.
 */
const SNAP_FILE_BYTES_MAX = 64 * 1024 * 1024;

/** Creates the file and syncs it, but not its directory. There must be no such file yet. */
export function writeSnapFile(disk: Disk, directory: string, snapshot: Snapshot): void {
  const data = encodeSnapshot(snapshot);
  const writer = new Writer(data.length + 32);
  writer.byte(0x08);
  writer.varint(crc32c(data));
  writer.bytesField(0x12, data, 0, data.length);
  withFile(disk.open(join(directory, snapFileName(snapshot.metadata)), "create"), (file) => {
    const bytes = writer.bytes();
    file.write(bytes, 0, bytes.length, 0);
    file.sync();
  });
}

/**
 * Reads an etcd snapshot file (`.snap`).
 * @throws EtcdLogDamagedError, or any disk error (ENOENT if the file does not exist).
 */
export function readSnapFile(disk: Disk, path: string): Snapshot {
  const bytes = readFile(disk, path, "snapshot file", SNAP_FILE_BYTES_MAX);
  let crc = 0;
  let data: Uint8Array = NO_BYTES;
  try {
    const reader = new Reader();
    reader.reset(bytes, 0, bytes.length);
    while (reader.position < reader.end) {
      const tag = reader.tag();
      if (tag === 0x08) crc = reader.uint64();
      else if (tag === 0x12) data = reader.bytes();
      else throw new EtcdLogDamagedError(path, 0, `a snapshot file with a field ${tag >>> 3}`);
    }
    if (data.length === 0) throw new EtcdLogDamagedError(path, 0, "the snapshot is empty");
    const actual = crc32c(data);
    if (actual !== crc) throw new EtcdLogDamagedError(path, 0, `checksum ${actual} instead of ${crc}`);
    return decodeSnapshot(data);
  } catch (error) {
    if (!isMalformed(error)) throw error;
    throw new EtcdLogDamagedError(path, 0, `no snapshot: ${error.message}`);
  }
}
