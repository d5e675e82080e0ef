/**
 * Encrypts and decrypts snapshots in the age format, in constant memory. A decrypted snapshot exists only as an
 * unlinked file (system/unlinked-file.ts).
 *
 * The built-in CA travels in a section of the snapshot's trailer (mvcc/src/backend/snapshot-trailer.ts), as JSON that
 * is encrypted a second time to the same recipients. So the output of `age -d`, and the database that etcdutl makes of
 * it, do not reveal the CA key.
 */
import { closeSync, writeFileSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { openUnlinked } from "../system/unlinked-file.ts";
import type { Decrypter, Encrypter } from "./age-library.ts";
import { CorruptFileError, withFile, withSystemErrors } from "./errors.ts";
import { headOf } from "./file-type-detection.ts";
import { availableBytesIn } from "./gzipped-snapshot.ts";

/** The result of `BuiltInCa.exportState`: the CA's files and the certificate registry, as text by file name. */
export type ExportedCa = Readonly<Record<string, string>>;

/** How to restore a backup whose CA cannot be used. */
export const WITHOUT_CA_ADVICE =
  'to restore only the data, decrypt the backup with "umask 077; age -d" if it is encrypted, and leave out --identity';

const READ_BYTES = 256 * 1024;
/** The limit on a file's header, which the library reads into memory. Sixteen post-quantum recipients need 25 KiB. */
const HEADER_BYTES_MAX = 1024 * 1024;

/**
 * Encrypts the file `from` into the new file `to`, with mode 0600. The caller must remove that file, even after a
 * failure. Rejects with file system errors.
 */
export async function encryptFile(from: string, to: string, recipients: readonly string[]): Promise<void> {
  const encrypter = await encrypterFor(recipients);
  await using source = await open(from);
  await using target = await open(to, "wx", 0o600);
  for await (const chunk of await encrypter.encrypt(streamOf(source))) writeFileSync(target.fd, chunk);
}

/**
 * Decrypts `path` into an unlinked file on the volume of `directory`, and resolves with that file's descriptor, which
 * the caller must close. Rejects with RefusedError if no identity fits, the file is truncated or corrupt, or the volume
 * would fill up, and with FileError if no file can be created in `directory`.
 */
export async function decryptToUnlinked(
  path: string,
  identities: readonly string[],
  directory: string,
): Promise<number> {
  if (identities.length === 0) {
    throw new RefusedError(`${path} is encrypted with age: name the file with its private key in --identity`);
  }
  const head = headOf(path, HEADER_BYTES_MAX).toString("latin1");
  if (!head.startsWith("age-encryption.org/") || /^-> scrypt /m.test(head.slice(0, 100))) {
    throw new RefusedError(
      `${path} is encrypted with age's --armor or --passphrase: decrypt it with "umask 077; age -d", and name the result`,
    );
  }
  if (!head.includes("\n--- ")) throw damaged(path);
  const decrypter = await decrypterFor(identities);
  const descriptor = withFile("create a file in", directory, () => openUnlinked(directory));
  const decrypt = async (): Promise<void> => {
    await using source = await open(path);
    if ((await source.stat()).size > availableBytesIn(directory)) {
      throw new RefusedError(`no space left in ${directory} to decrypt ${path}`);
    }
    for await (const chunk of await decrypter.decrypt(streamOf(source))) writeFileSync(descriptor, chunk);
  };
  try {
    await withSystemErrors(decrypt);
    return descriptor;
  } catch (error) {
    closeSync(descriptor);
    if (error instanceof RefusedError) throw error;
    if (!(error instanceof NoIdentityError)) throw damaged(path, error as Error);
    throw new RefusedError(`${path} is not encrypted to any key in --identity`, { cause: error });
  }
}

export async function encryptBytes(plaintext: Uint8Array | string, recipients: readonly string[]): Promise<Uint8Array> {
  return (await encrypterFor(recipients)).encrypt(plaintext);
}

/** Like {@link encryptBytes}, a chunk at a time. */
export async function encryptChunks(
  plaintext: AsyncIterable<Uint8Array>,
  recipients: readonly string[],
): Promise<AsyncIterable<Uint8Array>> {
  // The playground checks this file against a browser's types, whose global ReadableStream has no `from`.
  const stream = process.getBuiltinModule("node:stream/web").ReadableStream.from(plaintext);
  return (await encrypterFor(recipients)).encrypt(stream as ReadableStream<Uint8Array>);
}

/** Decrypts a small file's contents. Rejects with RefusedError, whose message calls the file "it". */
export type BytesDecrypter = (encrypted: Uint8Array) => Promise<Buffer>;

/** Prepares the keys once for any number of files, because that costs about as much as decrypting a small one. */
export async function bytesDecrypterFor(identities: readonly string[]): Promise<BytesDecrypter> {
  const decrypter = await decrypterFor(identities);
  return async (encrypted) => {
    try {
      const decrypted = await decrypter.decrypt(encrypted);
      return Buffer.from(decrypted.buffer, decrypted.byteOffset, decrypted.length);
    } catch (cause) {
      if (cause instanceof NoIdentityError)
        throw new RefusedError("it is not encrypted to any key in --identity", { cause });
      throw new CorruptFileError("it is truncated or corrupt", { cause });
    }
  };
}

/** Returns the payload of the trailer section "ca". */
export function encryptCa(state: ExportedCa, recipients: readonly string[]): Promise<Uint8Array> {
  return encryptBytes(JSON.stringify(state), recipients);
}

/** Decodes the trailer section "ca" of the snapshot `path`. Rejects with RefusedError. */
export async function decryptCa(path: string, payload: Uint8Array, identities: readonly string[]): Promise<ExportedCa> {
  const decrypter = await decrypterFor(identities);
  try {
    const state: ExportedCa = JSON.parse(await decrypter.decrypt(payload, "text"));
    if (Object.values(state).every((text) => typeof text === "string")) return state;
  } catch (cause) {
    if (cause instanceof NoIdentityError) {
      throw new RefusedError(
        `the CA in ${path} is encrypted to the backup's original recipients, for which --identity has no key: ${WITHOUT_CA_ADVICE}`,
        { cause },
      );
    }
  }
  throw new RefusedError(`the CA in ${path} is corrupt: ${WITHOUT_CA_ADVICE}`);
}

/** No identity fits any recipient of the file. */
class NoIdentityError extends Error {}

/** Authenticated encryption cannot tell a truncated file from a modified one. */
function damaged(subject: string, cause?: Error): CorruptFileError {
  return new CorruptFileError(`${subject} is truncated or corrupt: copy it again, or use another backup`, { cause });
}

async function encrypterFor(recipients: readonly string[]): Promise<Encrypter> {
  const encrypter = new (await import("./age-library.ts")).Encrypter();
  for (const recipient of recipients) encrypter.addRecipient(recipient);
  return encrypter;
}

async function decrypterFor(identities: readonly string[]): Promise<Decrypter> {
  const decrypter = new (await import("./age-library.ts")).Decrypter();
  for (const identity of identities) decrypter.addIdentity(identity);

  // The library's own errors differ only in their messages. It asks this last identity only if no other one fits.
  decrypter.addIdentity({ unwrapFileKey: () => Promise.reject(new NoIdentityError("no identity fits")) });
  return decrypter;
}

/** Streams a file from its start. The stream reads only as fast as it is consumed. */
function streamOf(file: FileHandle): ReadableStream<Uint8Array> {
  let position = 0;
  return new ReadableStream({
    async pull(controller) {
      const { buffer, bytesRead } = await file.read(Buffer.allocUnsafeSlow(READ_BYTES), 0, READ_BYTES, position);
      position += bytesRead;
      if (bytesRead === 0) controller.close();
      else controller.enqueue(buffer.subarray(0, bytesRead));
    },
  });
}
