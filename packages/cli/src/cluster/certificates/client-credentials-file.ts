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
import { type ClientFile, encodeClientFile } from "@quorate/client/client-file";
import { issueClientCertificate, issuedAtMsOf } from "@quorate/server/local-ca";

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
 * Replaces a file atomically: a concurrent reader sees the old or the new contents. Owner, mode and symbolic links are
 * preserved. Throws file system errors.
 */
export function replaceFile(path: string, text: string): void {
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
}
