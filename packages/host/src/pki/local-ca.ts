/**
 * CLI access to the built-in CA in a local data directory: creates join tokens and client certificates, even while the
 * member is not running.
 */

import { X509Certificate } from "node:crypto";
import { accessSync, constants, existsSync, readdirSync, readFileSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { markerPath } from "@quorate/lifecycle/directory/markers";
import { issuedTokenOf } from "@quorate/lifecycle/pki/issuance-records";
import { latestCaOf } from "@quorate/lifecycle/pki/rotation";
import { nullOnError } from "@quorate/platform";
import { INSTALLED } from "../config/installed-service.ts";
import { hasObserverState } from "../data-directory/observer-state-file.ts";
import { MachineClock } from "../system/clock.ts";
import { lockPathsIn } from "../system/directory-lock.ts";
import { exists, existsForThisUser, isDenial } from "../system/file-lookup.ts";
import { lockedFiles } from "../system/proc-locks.ts";
import { BuiltInCa, isBuiltInCa, isIssuedByBuiltInCa } from "./built-in-ca.ts";
import { spoolIssued } from "./certificate-facts.ts";

export { isOfEarlierRelease } from "@quorate/lifecycle/pki/renewal";
export { fromMsOf, isSignedBy, issuingCasOf, untilMsOf } from "../tls/certificate-expiry.ts";
export { issuedAtMsOf } from "../tls/certificate-issuer.ts";
export { isBuiltInCa, isIssuedByBuiltInCa };

/**
 * Finds the data directory of a local member that uses the built-in CA, or returns null. If `given` is set, only that
 * directory is considered. Otherwise the order of preference is:
 * 1. a directory in `workingDirectory` whose member has an address of this machine;
 * 2. the directory of the installed service;
 * 3. the only directory in `workingDirectory` whose member is running.
 */
export function directoryWithCa(given: string | undefined, workingDirectory: string): string | null {
  if (given !== undefined) return hasCa(given) ? given : null;
  const here = namesIn(workingDirectory)
    .map((name) => join(workingDirectory, name))
    .filter(hasCa);
  const found = here.filter(isOfThisMachine);
  if (hasCa(INSTALLED)) found.push(INSTALLED);
  // Behind NAT, a member's certificate lists none of this machine's addresses. So look for the directory that a running
  // member has locked. A mere copy of another member's directory is never locked.
  const running = found.length > 0 ? [] : here.filter(hasRunningMember);
  if (running.length === 1) return running[0]!;
  // Prefer a member's directory to that of an observer, because only a member can sign certificates.
  const isKnownMember = (directory: string): boolean => nullOnError(() => hasObserverState(directory)) === false;
  return found.find(isKnownMember) ?? found[0] ?? null;
}

/**
 * Finds the data directory of the local member, with or without the built-in CA, or returns undefined. Throws a
 * user-facing Error if there are several candidates, or one cannot be examined.
 */
export function directoryWithData(workingDirectory: string, allowsObserver = false): string | undefined {
  // This comes first, because it throws if a failing disk hides a candidate.
  const closed = unreadableDirectory(undefined, workingDirectory);
  const own = directoryWithCa(undefined, workingDirectory);
  if (own !== null) return own;
  const all = namesIn(workingDirectory)
    .filter((name) => name.endsWith(".etcd"))
    .map((name) => join(workingDirectory, name))
    .filter((directory) => existsForThisUser(`${directory}/member`));
  const here = allowsObserver && all.length === 1 ? all : all.filter((directory) => !hasObserverState(directory));
  if (here.length > 1)
    throw new Error(`there are several data directories, of which --data-dir has to name one: ${here.join(", ")}`);
  if (here.length === 0 && closed !== null)
    throw new Error(`only the member's own user can do that, and you have no permission to read its data: ${closed}`);
  return here[0] ?? (exists(`${INSTALLED}/member`) ? INSTALLED : undefined);
}

/**
 * Returns the data directory if its member has diverged, that is, holds committed entries that its cluster has lost;
 * otherwise null. The directory is `given`, or found as by {@link directoryWithData}. Does not throw.
 */
export function divergedDirectory(given: string | undefined, workingDirectory: string): string | null {
  const directory = given ?? nullOnError(() => directoryWithData(workingDirectory)) ?? null;
  // A marker that cannot be seen releases no member, and the command asks the default endpoint.
  return directory !== null && existsSync(markerPath(directory, "diverged")) ? directory : null;
}

/**
 * True if the file holds the certificate of a built-in CA, which means that new members join with a join token.
 * `caFile` is a path or the PEM text itself.
 */
export function isBuiltInCaFile(caFile: string): boolean {
  const read = (): string => (caFile.includes("-----BEGIN") ? caFile : readFileSync(caFile, "latin1"));
  return nullOnError(() => isBuiltInCa(new X509Certificate(read()))) ?? false;
}

/**
 * Returns a data directory that {@link directoryWithCa} may have missed because the current user cannot read it, or
 * null. Throws the system's error if one cannot be read for another reason.
 */
export function unreadableDirectory(given: string | undefined, workingDirectory: string): string | null {
  const here = namesIn(workingDirectory).filter((name) => name.endsWith(".etcd"));
  const isUnreadable = (directory: string): boolean => {
    try {
      exists(`${directory}/authority/authority.pem`);
      return false;
    } catch (error) {
      if (isDenial(error)) return true;
      throw error;
    }
  };
  const possible = given === undefined ? [...here.map((name) => join(workingDirectory, name)), INSTALLED] : [given];
  return possible.find(isUnreadable) ?? null;
}

/**
 * Lists the directory, or returns an empty list if permission is denied. That happens under `sudo -u quorate`, which
 * keeps the invoking user's working directory.
 */
function namesIn(workingDirectory: string): string[] {
  try {
    return readdirSync(workingDirectory);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EACCES") return [];
    throw error;
  }
}

function isOfThisMachine(directory: string): boolean {
  // The certificate is unreadable if the directory belongs to another user, who can name the directory explicitly.
  const certificate = nullOnError(() => caIn(directory).ownCertificate);
  if (certificate === null) return false;
  // A member with a DNS name listens on all addresses, so it is assumed to be local.
  if (/^DNS:(?!localhost,)/.test(certificate.subjectAltName ?? "")) return true;
  const addresses = Object.values(nullOnError(networkInterfaces) ?? {}).flatMap((each) => each ?? []);
  return addresses.some(({ internal, address }) => !internal && certificate.checkIP(address) !== undefined);
}

/** True if a member or observer has run on this directory. */
export function hasMember(directory: string): boolean {
  return exists(`${directory}/member`);
}

/** True if a member of Quorate or etcd is seen to hold its lock on this directory. False also if that cannot be seen. */
export function hasRunningMember(directory: string): boolean {
  const paths = [...lockPathsIn(`${directory}/member`), `${directory}/member/snap/db`];
  const locked = nullOnError(() => lockedFiles(paths)) ?? [];
  return locked.length > 0;
}

/** True if the member in this directory has deleted its keys on its removal. False if the files cannot be read. */
export function hasDeletedKeys(dataDirectory: string): boolean {
  return nullOnError(() => caIn(dataDirectory).hasDeletedKeys) ?? false;
}

function caIn(dataDirectory: string): BuiltInCa {
  return new BuiltInCa(`${dataDirectory}/authority`);
}

/**
 * False also if the directory cannot be read. Every entry of the working directory is tried, and commands must reach a
 * cluster from a machine whose disk has failed. Ask {@link unreadableDirectory} before saying that there is no member.
 */
function hasCa(directory: string): boolean {
  return nullOnError(() => caIn(directory).exists) ?? false;
}

/**
 * Returns the paths of the local member's certificate files, for authenticating to the other members. Returns null if
 * the current user cannot read the key, or the member has deleted it on its removal.
 */
export function ownCertificates(dataDirectory: string): { caFile: string; certFile: string; keyFile: string } | null {
  const path = (name: string): string => `${dataDirectory}/authority/${name}`;
  if (!isReadable(path("member.key")) || hasDeletedKeys(dataDirectory)) return null;
  return { caFile: path("authority.pem"), certFile: path("member.pem"), keyFile: path("member.key") };
}

function isReadable(path: string): boolean {
  return nullOnError(() => accessSync(path, constants.R_OK)) !== null;
}

/**
 * Returns the certificates of the local member's CA, and of the other CAs that it knows from rotations. The first one
 * issues. Returns none if the files are corrupt, or the current user cannot read the member's key.
 */
export function caCertificates(dataDirectory: string): X509Certificate[] {
  return (ownCertificates(dataDirectory) && nullOnError(() => caIn(dataDirectory).certificates)) ?? [];
}

/**
 * Opens the CA for signing. Throws a user-facing Error if this machine lacks the CA key or the current user cannot read
 * it.
 */
function signingCa(dataDirectory: string): BuiltInCa {
  const ca = caIn(dataDirectory);
  if (hasObserverState(dataDirectory))
    throw new Error("this is an observer, and only voters can do that: run it on the machine of one");
  if (!ca.hasKey) {
    throw new Error(
      "this member has no vote yet or has not fetched the CA key: try again soon, or see `quorate cluster status`",
    );
  }
  if (isReadable(`${ca.directory}/authority.key`)) return ca;
  throw new Error("only the member's own user can do that, because only that user may read the CA key");
}

/** Returns the CA certificate. Throws a user-facing Error if this machine or user cannot sign certificates. */
export function signingCertificate(dataDirectory: string): X509Certificate {
  return new X509Certificate(signingCa(dataDirectory).certificatePem);
}

/**
 * Creates a join token for `quorate serve --join`; see `BuiltInCa.invite`. Throws a user-facing Error if this machine
 * or user cannot sign certificates.
 */
export function invite(dataDirectory: string, peerUrls: readonly string[], untilMs: number, replaces = 0n): string {
  return recordedToken(dataDirectory, (ca) => ca.invite(peerUrls, untilMs, replaces));
}

/** Like {@link invite}, for `quorate serve --join TOKEN --observer` on any number of machines. */
export function inviteObservers(dataDirectory: string, peerUrls: readonly string[], untilMs: number): string {
  return recordedToken(dataDirectory, (ca) => ca.inviteObservers(peerUrls, untilMs));
}

/**
 * Creates a join token, and records it in the certificate registry. Throws a user-facing Error if that is full, or while
 * a rotation has revoked the old CA's join tokens and the new CA issues none.
 */
function recordedToken(dataDirectory: string, create: (ca: BuiltInCa) => string): string {
  const ca = signingCa(dataDirectory);
  const { registry } = ca.lineage();
  if (latestCaOf(registry.rotation, ca.issuer()) !== ca.issuer())
    throw new Error('the CA is being rotated: try again when "quorate cluster certificates --rotate-ca" has completed');
  const token = create(ca);
  spoolIssued(ca, registry, issuedTokenOf(token, Date.now()));
  return token;
}

/**
 * Issues credentials for the client `name`, as PEM: `own` is its key and chain, and `authority` is the CA certificate.
 * Throws a user-facing Error if this machine or user cannot sign certificates.
 */
export function issueClientCertificate(
  dataDirectory: string,
  name: string,
  validMs: number,
): { own: string; authority: string } {
  const own = signingCa(dataDirectory).identify(name, validMs, new MachineClock());
  return { own, authority: own.slice(own.lastIndexOf("-----BEGIN CERTIFICATE-----")) };
}
