/** Interprets the argument of `quorate cluster revoke`, which is a name, a join token, or a file that holds a credential. */
import { readFileSync, statSync } from "node:fs";
import { homedir } from "node:os";
import { basename } from "node:path";
import type { CertificateRevokeRequest } from "@quorate/api/messages";
import { certificatesInFile, pemText } from "@quorate/host/pki/certificate-inspection";
import { isIssuedByBuiltInCa } from "@quorate/host/pki/local-ca";
import { isJoinTokenText, joinTokenIn } from "@quorate/lifecycle/join/join-token";
import { nullOnError, quoted } from "@quorate/platform";
import { CommandError, UsageError } from "../command/errors.ts";

export type Subject = Omit<CertificateRevokeRequest, "dryRun">;

const FILE_BYTES_MAX = 1024 * 1024;

/**
 * Returns what to ask the cluster to revoke. The argument is a file if it is "-" for standard input, looks like a path,
 * or names a regular file that holds a credential. With a `kind`, it is never a file. A file's private key stays here.
 * Throws {@link UsageError} or {@link CommandError}.
 */
export function subjectOf(argument: string, kind: string): Subject {
  const name = argument.trim().replace(/^(["'])(.*)\1$/s, "$2");
  if (name === "") throw new UsageError("the name is empty");
  const byName = { name, kind, certificate: "" };
  if (isJoinTokenText(name)) return { ...byName, name: joinTokenIn(name) };
  const isPath = !/^https?:\/\//i.test(name) && (name === "-" || /\/|\.(pem|crt)$/.test(name));
  if (isPath) {
    if (kind !== "") throw new UsageError("--kind goes with a name or an address, not with a file");
    return subjectIn(name);
  }
  if (kind !== "") return byName;
  // An unrelated file, such as a program, may have the same name as a client.
  // It need not be readable. The plan shows what the name selects before anything is revoked.
  return nullOnError(() => (statSync(name).isFile() ? subjectIn(name) : null)) ?? byName;
}

function subjectIn(path: string): Subject {
  const shown = path === "-" ? "standard input" : quoted(path);
  const text = pemText(read(path, shown));
  if (!text.includes("-----BEGIN")) {
    if (!isJoinTokenText(text)) throw new UsageError(`${shown} holds neither a certificate nor a join token`);
    return { name: joinTokenIn(text), kind: "", certificate: "" };
  }
  let certificates: ReturnType<typeof certificatesInFile>;
  try {
    certificates = certificatesInFile(text);
  } catch (cause) {
    throw new UsageError(`${shown} cannot be used: ${(cause as Error).message}`, { cause });
  }
  const leaf = certificates.find(({ ca }) => !ca) ?? certificates[0]!;
  if (!isIssuedByBuiltInCa(leaf)) {
    throw new CommandError(
      `${shown} was not issued by a built-in CA: list it in the CRL that the members' --client-crl-file or --peer-crl-file names`,
    );
  }
  if (leaf.ca)
    throw new CommandError(`${shown} is the CA's certificate: "quorate cluster certificates --rotate-ca" replaces it`);
  return { name: "", kind: "", certificate: leaf.toString() };
}

function read(path: string, shown: string): Buffer {
  const file = path === "-" ? 0 : path.replace(/^~(?=\/)/, homedir());
  try {
    const stats = file === 0 ? null : statSync(file);
    if (stats?.isCharacterDevice() || (stats?.size ?? 0) > FILE_BYTES_MAX)
      throw new Error("it is neither a certificate nor a join token");
    return readFileSync(file);
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const byName = `to revoke all certificates of a client, give its name, such as ${quoted(basename(path).replace(/\.\w+$/, ""))}`;
    const problems: Readonly<Record<string, string>> = {
      ENOENT: `does not exist; ${byName}`,
      EISDIR: "is a directory; the certificate in a data directory is authority/member.pem",
    };
    throw new UsageError(`${shown} ${problems[code ?? ""] ?? `cannot be used: ${message}`}`, { cause });
  }
}
