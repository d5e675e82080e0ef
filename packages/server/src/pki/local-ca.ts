/**
 * What the command line does on a member's machine with the authority in its data directory: it invites new members and makes
 * certificates for clients, also while the member does not run.
 */
import { X509Certificate } from "node:crypto";
import { accessSync, constants, existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { markerPath } from "@quorate/lifecycle/directory/layout";
import { hasObserverState } from "../data-directory/observer-state-file.ts";
import { MachineClock } from "../system/clock.ts";
import { lockedFiles } from "../system/proc-locks.ts";
import { BuiltInCa, isBuiltInCa, isIssuedByBuiltInCa } from "./built-in-ca.ts";

export { isOfEarlierRelease } from "@quorate/lifecycle/pki/renewal";
export { issuedAtMsOf } from "../tls/certificate-issuer.ts";
export { isBuiltInCa, isIssuedByBuiltInCa };

/** Where packages and containers keep the data. */
const INSTALLED = "/var/lib/quorate/data";

/**
 * The data directory of the member on this machine that has an authority: the one `given`, or one below `workingDirectory` whose member has
 * an address of this machine, or that of an installed service, or else the only one below `workingDirectory` whose member runs.
 * Null if there is none.
 */
export function directoryWithCa(given: string | undefined, workingDirectory: string): string | null {
  if (given !== undefined) return hasCa(given) ? given : null;
  const here = namesIn(workingDirectory)
    .map((name) => join(workingDirectory, name))
    .filter(hasCa);
  const found = here.filter(isOfThisMachine);
  if (hasCa(INSTALLED)) found.push(INSTALLED);
  // Behind NAT a member's certificate names no address of its machine. A copy of another member's directory is not locked.
  const running =
    found.length > 0 ? [] : here.filter((directory) => lockedFiles([`${directory}/member/lock`])?.length === 1);
  if (running.length === 1) return running[0]!;
  // A member can do all that an observer can, and sign besides.
  return found.find((directory) => !hasObserverState(directory)) ?? found[0] ?? null;
}

/**
 * The data directory of the member on this machine, with an authority or without; undefined if there is none. Throws an Error for people
 * if it could be several.
 */
export function directoryWithData(workingDirectory: string): string | undefined {
  const own = directoryWithCa(undefined, workingDirectory);
  if (own !== null) return own;
  const here = namesIn(workingDirectory)
    .filter((name) => name.endsWith(".etcd"))
    .map((name) => join(workingDirectory, name))
    .filter((directory) => existsSync(`${directory}/member`) && !hasObserverState(directory));
  if (here.length > 1)
    throw new Error(`there are several data directories, of which --data-dir has to name one: ${here.join(", ")}`);
  const closed = here.length === 0 ? unreadableDirectory(undefined, workingDirectory) : null;
  if (closed !== null)
    throw new Error(`only the member's own user can do that, and you have no permission to read its data: ${closed}`);
  return here[0] ?? (existsSync(`${INSTALLED}/member`) ? INSTALLED : undefined);
}

/** The data directory, `given` or found as by {@link directoryWithData}, if its member is diverged; otherwise null. Does not throw. */
export function divergedDirectory(given: string | undefined, workingDirectory: string): string | null {
  try {
    const directory = given ?? directoryWithData(workingDirectory);
    return directory !== undefined && existsSync(markerPath(directory, "diverged")) ? directory : null;
  } catch {
    return null;
  }
}

/**
 * Whether the file has the certificate of an authority that a member has made, so that new members come by invitation. `caFile`: its path,
 * or its PEM.
 */
export function isBuiltInCaFile(caFile: string): boolean {
  try {
    return isBuiltInCa(caFile.includes("-----BEGIN") ? caFile : readFileSync(caFile, "latin1"));
  } catch {
    return false;
  }
}

/** Where {@link directoryWithCa} may have overlooked a member, because this user cannot look into its data directory. */
export function unreadableDirectory(given: string | undefined, workingDirectory: string): string | null {
  const here = namesIn(workingDirectory).filter((name) => name.endsWith(".etcd"));
  const isUnreadable = (directory: string): boolean => {
    try {
      statSync(`${directory}/authority`);
      return false;
    } catch (error) {
      return (error as NodeJS.ErrnoException).code === "EACCES";
    }
  };
  const possible = given === undefined ? [...here.map((name) => join(workingDirectory, name)), INSTALLED] : [given];
  return possible.find(isUnreadable) ?? null;
}

/** None if this user may not list the directory: `sudo -u quorate` stays in the home of whoever has typed it. */
function namesIn(workingDirectory: string): string[] {
  try {
    return readdirSync(workingDirectory);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EACCES") return [];
    throw error;
  }
}

function isOfThisMachine(directory: string): boolean {
  try {
    const certificate = new X509Certificate(readFileSync(`${directory}/authority/member.pem`));
    // A member with a name listens on whatever addresses the machine has.
    if (/^DNS:(?!localhost,)/.test(certificate.subjectAltName ?? "")) return true;
    const addresses = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
    return addresses.some(({ internal, address }) => !internal && certificate.checkIP(address) !== undefined);
  } catch {
    // Another user's, who can tell where it is.
    return false;
  }
}

function hasCa(directory: string): boolean {
  return existsSync(`${directory}/authority/authority.pem`);
}

/** The certificates of the member on this machine, if this user may read them: by them it reaches the others. */
export function ownCertificates(dataDirectory: string): { caFile: string; certFile: string; keyFile: string } | null {
  const [caFile, certFile, keyFile] = ["authority.pem", "member.pem", "member.key"].map(
    (name) => `${dataDirectory}/authority/${name}`,
  ) as [string, string, string];
  try {
    accessSync(keyFile, constants.R_OK);
    return { caFile, certFile, keyFile };
  } catch {
    return null;
  }
}

/** Throws an Error for people if this machine, or this user, cannot sign. */
function signingCa(dataDirectory: string): BuiltInCa {
  const ca = new BuiltInCa(`${dataDirectory}/authority`);
  if (hasObserverState(dataDirectory))
    throw new Error("this is an observer, and only voters can do that: run it on the machine of one");
  if (!ca.hasKey) throw new Error("this member has no vote yet, and only voters can do that: try again soon");
  try {
    accessSync(`${ca.directory}/authority.key`, constants.R_OK);
    return ca;
  } catch (error) {
    throw new Error("only the member's own user can do that, because only that user may read the CA key", {
      cause: error,
    });
  }
}

/** The certificate of the authority. Throws an Error for people if this machine, or this user, cannot sign. */
export function signingCertificate(dataDirectory: string): X509Certificate {
  return new X509Certificate(signingCa(dataDirectory).certificatePem);
}

/** The code for `quorate serve --join`, as `BuiltInCa.invite` makes it. Throws an Error for people if this machine, or this user, cannot sign. */
export function invite(dataDirectory: string, peerUrls: readonly string[], untilMs: number, replaces = 0n): string {
  return signingCa(dataDirectory).invite(peerUrls, untilMs, replaces);
}

/** The same for `quorate serve --join CODE --observer` on any number of machines. */
export function inviteObservers(dataDirectory: string, peerUrls: readonly string[], untilMs: number): string {
  return signingCa(dataDirectory).inviteObservers(peerUrls, untilMs);
}

/** What a client called `name` shows, and whom it trusts, as PEM. Throws an Error for people if this machine, or this user, cannot sign. */
export function issueClientCertificate(
  dataDirectory: string,
  name: string,
  validMs: number,
): { own: string; authority: string } {
  const own = signingCa(dataDirectory).identify(name, validMs, new MachineClock());
  return { own, authority: own.slice(own.lastIndexOf("-----BEGIN CERTIFICATE-----")) };
}
