/**
 * Turns a member's snapshot into an encrypted backup, in the worker process.
 *
 *   unlinked snapshot ─▶ append the encrypted CA and the digest ─▶ verify ─▶ encrypt into a named file
 *
 * A member has no private key, so the snapshot is verified before it is encrypted. A test restore would leave a
 * plaintext directory if the process were killed. The snapshot is therefore read in place, with the reader and the
 * checks that a restore uses.
 */
import { dirname } from "node:path";
import type { ChainLink } from "@quorate/backups/format/increment-names";
import { checkFreeSpace } from "@quorate/host/backups/destinations/directory/directory-destination";
import { type ExportedCa, encryptCa, encryptFile } from "@quorate/host/offline-tools/encrypted-snapshot";
import type { KeysHash } from "@quorate/host/offline-tools/snapshot-file";
import { NodeDisk } from "@quorate/host/system/disk";
import { writeTrailerSection } from "@quorate/mvcc";
import { appendDigest, type Verdict, verifyInPlace } from "./restore-verification.ts";

export interface EncryptionRequest {
  /** The path of the encrypted file to create. */
  readonly to: string;
  readonly recipients: readonly string[];
  /** The built-in CA for the backup to carry, or null for none. */
  readonly ca: ExportedCa | null;
  readonly expected: KeysHash;
  /** The increments that continue the backup. Default: none. */
  readonly link?: ChainLink | undefined;
}

/**
 * Completes, verifies and encrypts the database at `path`. The encrypted file is created only if the verdict is "same".
 * Rejects if the snapshot is corrupt, its hash differs from the member's, or the disk lacks space.
 */
export async function verifyAndEncrypt(
  path: string,
  { to, recipients, ca, expected, link }: EncryptionRequest,
): Promise<Verdict> {
  const file = new NodeDisk().open(path, "write");
  try {
    checkFreeSpace(dirname(to), "encrypting the backup", file.sizeBytes());
    if (ca !== null) writeTrailerSection(file, file.sizeBytes(), "ca", await encryptCa(ca, recipients));
    await appendDigest(path, link);
    if (verifyInPlace(file, expected) === "overtaken") return "overtaken";
  } finally {
    file.close();
  }
  await encryptFile(path, to, recipients);
  return "same";
}
