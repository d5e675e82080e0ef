/** Decompresses a gzipped snapshot into an unlinked file, because reading a database needs random access. */

import { closeSync, createReadStream, writeFileSync } from "node:fs";
import { pipeline } from "node:stream";
import { createGunzip } from "node:zlib";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { freeBytes } from "../storage/storage-disk.ts";
import { openUnlinked } from "../system/unlinked-file.ts";
import { CorruptFileError, withFile, withSystemErrors } from "./errors.ts";
import { foreignFormatOf, HEAD_BYTES } from "./file-type-detection.ts";

const CHUNK_BYTES = 1024 * 1024;
/**
 * Decompression leaves 10% of the free disk space unused, up to this many bytes, because a member may be running on the
 * same disk.
 */
const RESERVE_BYTES_MAX = 256 * 1024 * 1024;

/** Returns how many bytes an unpacked or decrypted snapshot may take in `directory`. */
export function availableBytesIn(directory: string): number {
  const free = freeBytes(directory);
  return free - Math.min(free / 10, RESERVE_BYTES_MAX);
}

/**
 * Decompresses `path` into an unlinked file on the volume of `directory`, and resolves with that file's descriptor, which
 * the caller must close. Rejects with RefusedError if the gzip stream is corrupt or truncated, contains another format
 * such as tar, or would fill the disk, and with FileError if no file can be created in `directory`.
 */
export async function gunzipToUnlinked(path: string, directory: string): Promise<number> {
  const descriptor = withFile("create a file in", directory, () => openUnlinked(directory));
  const availableBytes = availableBytesIn(directory);
  // The empty callback is safe: the pipeline propagates errors to its last stream, and the loop below receives them.
  const chunks: AsyncIterable<Buffer> = pipeline(
    // The path of an unlinked file may share its offset with the writer.
    createReadStream(path, { start: 0 }),
    createGunzip({ chunkSize: CHUNK_BYTES }),
    () => {},
  );
  let head = Buffer.alloc(0);
  let sizeBytes = 0;
  const write = async (): Promise<void> => {
    for await (const chunk of chunks) {
      if (head.length < HEAD_BYTES) {
        head = Buffer.concat([head, chunk.subarray(0, HEAD_BYTES)]);
        const format = foreignFormatOf(head);
        if (format !== null) throw new RefusedError(`${path} is compressed with gzip, and what it holds ${format}`);
      }
      sizeBytes += chunk.length;
      if (sizeBytes > availableBytes) {
        throw new RefusedError(`no space left in ${directory} to unpack ${path}: unpack it elsewhere with "gunzip"`);
      }
      writeFileSync(descriptor, chunk);
    }
  };
  await withSystemErrors(write).catch((error: NodeJS.ErrnoException) => {
    closeSync(descriptor);
    if (error.code?.startsWith("Z_") !== true) throw error;
    const fault = error.code === "Z_BUF_ERROR" ? "truncated" : "corrupt";
    throw new CorruptFileError(`${path} is a ${fault} gzip file (${error.message}): copy it again`, { cause: error });
  });
  return descriptor;
}
