/**
 * Reads the readable commits of a possibly corrupt manifest (the database's journal, storage/manifest.ts) without
 * modifying it. A commit's checksum includes its offset, so commits after an unreadable one can still be found.
 *
 * Those later commits are only partly usable. Their changes to the list of files and blocks are unusable, because each
 * such change builds on the previous one. Their metadata table rows and their checksums of compression dictionaries are
 * usable.
 */

import { type Corruption, type Disk, flippedBitText, readOrZeroes, withFile } from "@quorate/platform";
import { Reader } from "@quorate/protobuf";
import { CHECKSUM_BYTES, correctFlippedBit, isIntact } from "../storage/block.ts";
import { END_BYTES, HEAD_BYTES, LENGTH_BYTES, MANIFEST, NEW_MANIFEST } from "../storage/manifest.ts";

export interface Commit {
  /** The commit's byte offset in the manifest (the database's journal file). */
  readonly offset: number;
  readonly edit: Uint8Array;
  /** True if an earlier commit is unreadable. */
  readonly isAfterGap: boolean;
  readonly removedFileIds: readonly number[];
  /** The files that the commit adds or changes, in their state after the commit. */
  readonly files: readonly CommittedFile[];
  /** The encoded table rows that the commit changes (storage/metadata-tables.ts). */
  readonly section: Uint8Array;
}

export interface CommittedFile {
  readonly id: number;
  readonly dictionaryBytes: number;
  readonly dictionaryChecksum: number;
  readonly lastMain: number;
  readonly newBlockCount: number;
}

export interface ManifestReadResult {
  readonly commits: readonly Commit[];
  /** True if no commit is lost. */
  readonly isComplete: boolean;
  readonly corruptions: readonly Corruption[];
}

/** Reads the manifest's commits and reports its corruption. Rethrows disk errors that do not indicate data loss. */
export function readManifestCommits(disk: Disk, directory: string): ManifestReadResult {
  const paths = [MANIFEST, NEW_MANIFEST].map((name) => `${directory}/${name}`);
  const path = paths.find((each) => disk.exists(each)) ?? paths[0]!;
  const corruptions: Corruption[] = [];
  const report = (offset: number, detail: string, severity: Corruption["severity"]): void => {
    corruptions.push({ path, offset, detail, severity });
  };
  if (!disk.exists(path)) {
    report(0, "the file is missing", "unreadable");
    return { commits: [], isComplete: false, corruptions };
  }
  const bytes = withFile(disk.open(path, "read"), (file) => readOrZeroes(file, 0, file.sizeBytes()));
  const hasEnd = bytes.length >= END_BYTES && isIntact(bytes.subarray(0, END_BYTES), 0, 0);
  const confirmedEnd = hasEnd ? bytes.readDoubleLE(0) : bytes.length;
  if (!hasEnd) report(0, "the header with the end offset of the commits is corrupt", "harmless");
  const commits: Commit[] = [];
  let isComplete = true;
  let at = HEAD_BYTES;
  while (at < bytes.length) {
    let end = intactEnd(bytes, at);
    // Stop at a bad commit that lies after the confirmed end (the offset up to which the file is known to have been
    // fsynced). Such a commit may be a torn write from a crash, and was never acknowledged.
    if (end < 0 && at >= confirmedEnd) break;
    if (end < 0) {
      end = correctedEnd(bytes, at);
      if (end >= 0) report(at, flippedBitText("a commit", end - at - CHECKSUM_BYTES), "recoverable");
    }
    if (end >= 0) {
      commits.push(commitOf(bytes.subarray(at + LENGTH_BYTES, end - CHECKSUM_BYTES), at, !isComplete));
      at = end;
      continue;
    }
    isComplete = false;
    if (bytes.length >= confirmedEnd) report(at, "a commit fails its checksum", "unreadable");
    do at++;
    while (at < bytes.length && intactEnd(bytes, at) < 0);
  }
  if (bytes.length < confirmedEnd || (commits.length === 0 && isComplete)) {
    isComplete = false;
    report(bytes.length, "the file is truncated", "unreadable");
  }
  return { commits, isComplete, corruptions };
}

/** Returns the end offset of the commit at `at`, or -1 if no commit there passes its checksum. */
function intactEnd(bytes: Buffer, at: number): number {
  const end = statedEnd(bytes, at);
  return end >= 0 && isIntact(bytes.subarray(at, end), 0, at) ? end : -1;
}

function statedEnd(bytes: Buffer, at: number): number {
  const length = at + LENGTH_BYTES <= bytes.length ? bytes.readUInt32LE(at) : 0;
  const end = at + LENGTH_BYTES + length + CHECKSUM_BYTES;
  return length > 0 && end <= bytes.length ? end : -1;
}

/** Like {@link intactEnd}, but first tries to correct a single flipped bit in `bytes`, in place. */
function correctedEnd(bytes: Buffer, at: number): number {
  if (at + LENGTH_BYTES > bytes.length) return -1;
  const length = bytes.readUInt32LE(at);
  for (let bit = 0; bit < 32; bit++) {
    bytes.writeUInt32LE((length ^ (1 << bit)) >>> 0, at);
    if (intactEnd(bytes, at) >= 0) return statedEnd(bytes, at);
  }
  bytes.writeUInt32LE(length, at);
  const end = statedEnd(bytes, at);
  return end >= 0 && correctFlippedBit(bytes.subarray(at, end), 0, at) ? end : -1;
}

/**
 * Parses one commit of the manifest (the database's journal). storage/file-catalog.ts and storage/revision-file.ts
 * define the format.
 */
function commitOf(edit: Uint8Array, offset: number, isAfterGap: boolean): Commit {
  const reader = new Reader();
  reader.reset(edit, 0, edit.length);
  const skip = (count: number): void => {
    for (let left = count; left > 0; left--) reader.uint64();
  };
  skip(1);
  const removedFileIds: number[] = [];
  for (let left = reader.uint64(); left > 0; left--) removedFileIds.push(reader.uint64());
  const files: CommittedFile[] = [];
  for (let left = reader.uint64(); left > 0; left--) {
    const [id, dictionaryBytes, dictionaryChecksum] = [reader.uint64(), reader.uint64(), reader.uint64()];
    const lastMain = reader.uint64();
    skip(3);
    const newBlockCount = reader.uint64();
    skip(4 * newBlockCount + 1);
    reader.bytes();
    files.push({ id, dictionaryBytes, dictionaryChecksum, lastMain, newBlockCount });
  }
  return { offset, edit, isAfterGap, removedFileIds, files, section: reader.bytes() };
}
