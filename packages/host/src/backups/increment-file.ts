/**
 * Wraps the body of an increment (backups/src/format/increment-body.ts) in a file. With --backup-encrypt-to, the whole file is
 * encrypted with age afterwards.
 *
 *     "quorate increment 1\n" │ the file's name │ "\n" │ the body, compressed with Brotli │ SHA-256 of all that (32)
 *
 * Brotli runs at a low level, for speed. 1.3.0 shares the backups, and reads no other compression.
 */
import { createHash } from "node:crypto";
import { pipeline } from "node:stream";
import { brotliDecompressSync, constants, createBrotliCompress } from "node:zlib";

/** The bytes are not those that were written under this name. The message is a clause for the user. */
export class CorruptIncrementError extends Error {}

const MAGIC = "quorate increment 1\n";
const DIGEST_BYTES = 32;
const BROTLI = { params: { [constants.BROTLI_PARAM_QUALITY]: 0 }, chunkSize: 1024 * 1024 };

/** Yields the contents of the file `name`, and holds only a few chunks of `body` at a time. Rejects like `body`. */
export async function* packIncrement(
  name: string,
  body: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
): AsyncGenerator<Buffer> {
  const head = Buffer.from(`${MAGIC}${name}\n`);
  const digest = createHash("sha256").update(head);
  yield head;

  // The loop rejects with any error of the pipeline.
  const compressed = pipeline(body, createBrotliCompress(BROTLI), () => {});
  for await (const chunk of compressed) {
    digest.update(chunk);
    yield chunk;
  }
  yield digest.digest();
}

/** Verifies the contents of the file `name`, and returns its compressed body. Throws an Error with a clause for the user. */
export function verifiedBody(name: string, file: Buffer): Buffer {
  const contents = file.subarray(0, Math.max(0, file.length - DIGEST_BYTES));
  if (!createHash("sha256").update(contents).digest().equals(file.subarray(contents.length))) {
    throw new CorruptIncrementError("it is truncated or corrupt");
  }
  if (contents.toString("latin1", 0, MAGIC.length) !== MAGIC) throw new Error("a later release has written it");
  const nameEnd = contents.indexOf("\n", MAGIC.length);
  const written = contents.toString("latin1", MAGIC.length, nameEnd);
  // An increment that was decrypted by hand has lost the end of its name.
  if (written !== name && written !== `${name}.age`)
    throw new CorruptIncrementError(`it is foreign: it was written as ${JSON.stringify(written)}`);
  return contents.subarray(nameEnd + 1);
}

export function decompress(compressed: Uint8Array): Buffer {
  // Each call allocates a whole chunk, which the result keeps alive, and most increments are small.
  const chunkSize = Math.min(constants.Z_DEFAULT_CHUNK + 4 * compressed.length, BROTLI.chunkSize);
  return brotliDecompressSync(compressed, { chunkSize });
}
