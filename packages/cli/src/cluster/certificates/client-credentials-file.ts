/** Makes client files on the machine of a voter: new ones for `quorate cluster client`, and the successors of those that end. */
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

/** The text of a client file with a new key. Throws an Error for people if this machine, or this user, cannot sign. */
export function newClientFile(dataDirectory: string, { name, days, endpoints }: ClientFileRequest): string {
  const { own, authority: ca } = issueClientCertificate(dataDirectory, name, days * DAY_MS);
  const [key, certificate] = [createPrivateKey(own), new X509Certificate(own)];
  return encodeClientFile({ endpoints, key, certificate, authorities: [new X509Certificate(ca)] });
}

/** The name and the days with which a file was made. Earlier releases let a certificate begin a day before they issued it. */
export function clientFileRequestOf({ certificate }: ClientFile): Pick<ClientFileRequest, "name" | "days"> {
  const issuedAtMs = issuedAtMsOf(certificate) ?? Date.parse(certificate.validFrom) + DAY_MS;
  const days = Math.round((Date.parse(certificate.validTo) - issuedAtMs) / DAY_MS);
  return { name: /^CN=(.*)$/m.exec(certificate.subject)?.[1] ?? "", days: Math.max(1, days) };
}

/** A program that reads the file meanwhile sees the old one or the new. Owner, mode and links to it stay. Throws the system's error. */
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
