/**
 * Issues client files (credential bundles) on a voter's machine: new ones for `quorate cluster client`, and renewals of
 * expiring ones.
 */
import { createPrivateKey, X509Certificate } from "node:crypto";
import {
  closeSync,
  fchmodSync,
  fchownSync,
  fsyncSync,
  openSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname } from "node:path";
import { type ClientFile, encodeClientFile } from "@quorate/client/client-file";
import { issueClientCertificate, issuedAtMsOf } from "@quorate/host/pki/local-ca";
import { syncDirectory } from "@quorate/host/system/directory-sync";

export const DAY_MS: number = 24 * 60 * 60 * 1000;
export const DAYS_MAX = 36_500;

export interface ClientFileRequest {
  readonly name: string;
  readonly days: number;
  readonly endpoints: readonly string[];
}

/**
 * Returns the text of a client file (a kubeconfig-like credentials file) with a new key. Throws a user-facing Error if
 * this machine or this user has no access to the CA key.
 */
export function newClientFile(dataDirectory: string, { name, days, endpoints }: ClientFileRequest): string {
  const { own, authority: ca } = issueClientCertificate(dataDirectory, name, days * DAY_MS);
  const [key, certificate] = [createPrivateKey(own), new X509Certificate(own)];
  return encodeClientFile({ endpoints, key, certificate, authorities: [new X509Certificate(ca)] });
}

/**
 * Returns the user name and validity period with which the certificate in a credentials file was issued. Earlier
 * releases backdated the start of the validity by one day, and this function corrects for that.
 */
export function clientFileRequestOf({ certificate }: ClientFile): Pick<ClientFileRequest, "name" | "days"> {
  const issuedAtMs = issuedAtMsOf(certificate) ?? Date.parse(certificate.validFrom) + DAY_MS;
  const days = Math.round((Date.parse(certificate.validTo) - issuedAtMs) / DAY_MS);
  return { name: /^CN=(.*)$/m.exec(certificate.subject)?.[1] ?? "", days: Math.max(1, days) };
}

/**
 * Durably fills the file that the caller has just created at `path`, and closes it. Rejects like `textOf` or with a file
 * system error, and removes the file then.
 */
export async function fillNewFile(file: number, path: string, textOf: () => string): Promise<void> {
  try {
    writeFileSync(file, textOf());
    fsyncSync(file);
    await syncNameOf(path);
  } catch (error) {
    rmSync(path);
    throw error;
  } finally {
    closeSync(file);
  }
}

/**
 * Replaces a file atomically and durably: a concurrent reader sees the old or the new contents. Owner, mode and symbolic
 * links are preserved. Rejects with file system errors.
 */
export async function replaceFile(path: string, text: string): Promise<void> {
  const real = realpathSync(path);
  const { mode, uid, gid } = statSync(real);
  const temporary = `${real}.${process.pid}.new`;
  const file = openSync(temporary, "wx", 0o600);
  try {
    writeFileSync(file, text);
    fchownSync(file, uid, gid);
    fchmodSync(file, mode & 0o777);
    fsyncSync(file);
    renameSync(temporary, real);
  } finally {
    closeSync(file);
    rmSync(temporary, { force: true });
  }
  await syncNameOf(real);
}

async function syncNameOf(path: string): Promise<void> {
  await syncDirectory(dirname(path)).catch((error: NodeJS.ErrnoException) => {
    // A user may be allowed to write to a directory but not to read it, and then cannot fsync it.
    if (error.code !== "EACCES") throw error;
  });
}
