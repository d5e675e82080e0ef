/**
 * What the command line does on a member's machine with the authority in its data directory: it invites new members and makes
 * certificates for clients, also while the member does not run.
 */
import { randomBytes, X509Certificate } from "node:crypto";
import { accessSync, constants, existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { MachineClock } from "../world/clock.ts";
import { Authority } from "./authority.ts";
import { encodeInvitation } from "./invitation.ts";
import { peerOf } from "./reception.ts";

/** Where packages and containers keep the data. */
const INSTALLED = "/var/lib/quorate/data";

/**
 * The data directory of the member on this machine that has an authority: the one `given`, or one below `workingDirectory` whose member has
 * an address of this machine, or that of an installed service. Null if there is none.
 */
export function directoryWithAuthority(given: string | undefined, workingDirectory: string): string | null {
  if (given !== undefined) return has(given) ? given : null;
  const here = readdirSync(workingDirectory)
    .map((name) => join(workingDirectory, name))
    .find((directory) => has(directory) && isOfThisMachine(directory));
  return here ?? (has(INSTALLED) ? INSTALLED : null);
}

/** Where {@link directoryWithAuthority} may have overlooked a member, because this user cannot look into its data directory. */
export function closedDirectory(given: string | undefined, workingDirectory: string): string | null {
  const here = readdirSync(workingDirectory).filter((name) => name.endsWith(".etcd"));
  const isClosed = (directory: string): boolean => {
    try {
      statSync(`${directory}/authority`);
      return false;
    } catch (error) {
      return (error as NodeJS.ErrnoException).code === "EACCES";
    }
  };
  const possible = given === undefined ? [...here.map((name) => join(workingDirectory, name)), INSTALLED] : [given];
  return possible.find(isClosed) ?? null;
}

function isOfThisMachine(directory: string): boolean {
  try {
    const certificate = new X509Certificate(readFileSync(`${directory}/authority/member.pem`));
    const addresses = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
    return addresses.some(({ internal, address }) => !internal && certificate.checkIP(address) !== undefined);
  } catch {
    // Another user's, who can tell where it is.
    return false;
  }
}

function has(directory: string): boolean {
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
function signingAuthority(dataDirectory: string): Authority {
  const authority = new Authority(`${dataDirectory}/authority`);
  if (!authority.hasKey) throw new Error("this member has no vote yet, and only voters can do that: try again soon");
  try {
    accessSync(`${authority.directory}/authority.key`, constants.R_OK);
    return authority;
  } catch (error) {
    throw new Error("only the member's own user can do that, because the authority's key is for nobody else's eyes", {
      cause: error,
    });
  }
}

/** The code for `quorate serve --join`. `peerUrls`: of the cluster's voters. Throws an Error for people if this machine, or this user, cannot sign. */
export function invite(dataDirectory: string, peerUrls: readonly string[], untilMs: number): string {
  const authority = signingAuthority(dataDirectory);
  // An id is never 0.
  const memberId = randomBytes(8).readBigUInt64BE(0) | 1n;
  const invitation = { memberId, untilMs, authority: authority.fingerprint, peers: peerUrls.map(peerOf) };
  return encodeInvitation(invitation, authority.invitationSecret);
}

/** What a client called `name` shows, and whom it trusts, as PEM. Throws an Error for people if this machine, or this user, cannot sign. */
export function identify(dataDirectory: string, name: string, validMs: number): { own: string; authority: string } {
  const authority = signingAuthority(dataDirectory);
  return { own: authority.identify(name, validMs, new MachineClock()), authority: authority.certificatePem };
}
