/**
 * Retrieves the certificates that a cluster's members present. They are read from the TLS handshake, which needs no
 * authentication. So the scan also works after the certificates have expired and the members reject clients.
 *
 * The member list comes from the first of these sources that has it:
 * - the given endpoints;
 * - the member list that is cached on this machine;
 * - the given endpoints again, with their certificates verified as of a past time when they were valid.
 *
 * If no source has the list, only the given endpoints are scanned.
 */
import type { X509Certificate } from "node:crypto";
import { methods } from "@quorate/client/cluster";
import { parseUrl } from "@quorate/membership";
import { certificatesAt, readCachedMemberList } from "@quorate/server/certificate-inspection";
import { directoryWithData } from "@quorate/server/local-ca";
import {
  type ConnectionOptions,
  credentialsAsOf,
  givenDirectory,
  STATUS_TIMEOUTS,
} from "../connection/connection-options.ts";
import { type Address, addressText, type Credentials, Endpoint } from "../connection/endpoint-client.ts";
import type { OptionValues } from "../option-parser.ts";
import { type CertificateScan, fromMsOf, type PresentedCertificates, untilMsOf } from "./expiry-report.ts";

interface Listed {
  /** The member's name; empty if the member has never started. */
  readonly name: string;
  readonly isLearner: boolean;
  readonly clientUrls: readonly string[];
  readonly peerUrls: readonly string[];
}

export async function scanCertificates(connection: ConnectionOptions, values: OptionValues): Promise<CertificateScan> {
  const asked = await membersAt(connection.addresses, connection.credentials);
  const known = typeof asked === "string" ? cachedMembersFor(connection, values) : asked;
  if (known !== null) return { presentations: await scanMembers(known), memberListError: null };

  // Try TLS on every endpoint, because even an endpoint that was given without a scheme might use TLS.
  const secure = connection.addresses.map((address) => ({ ...address, isTls: true }));
  const given = secure
    .map(addressText)
    .map((name) => ({ name, isLearner: false, clientUrls: [`https://${name}`], peerUrls: [] }));
  const presentations = await scanMembers(given);
  const chain = presentations.flatMap((presented) => presented.chain);
  const nowMs = Date.now();
  const validMs = Math.min(Math.max(nowMs, ...chain.map(fromMsOf)), ...chain.map(untilMsOf));
  const earlier = validMs === nowMs ? "" : await membersAt(secure, credentialsAsOf(values, validMs));
  if (typeof earlier !== "string") return { presentations: await scanMembers(earlier), memberListError: null };
  return { presentations, memberListError: earlier || (asked as string) };
}

/** Resolves with the member list from the first endpoint that responds, or with an error message if none does. */
async function membersAt(addresses: readonly Address[], credentials: Credentials): Promise<readonly Listed[] | string> {
  const endpoints = addresses.map((address) => new Endpoint(address, credentials, STATUS_TIMEOUTS.timeoutMs));
  try {
    const lists = endpoints.map((each) => each.call(methods.memberList, { linearizable: false }));
    const { members } = await Promise.any(lists);
    return members.map(({ name, isLearner, clientURLs, peerURLs }) => ({
      name,
      isLearner,
      clientUrls: clientURLs,
      peerUrls: peerURLs,
    }));
  } catch (error) {
    return (error as AggregateError).errors[0].message;
  } finally {
    for (const endpoint of endpoints) endpoint.close();
  }
}

/**
 * Returns the member list that the member on this machine has cached. Returns null if this machine has no member, or if
 * the given endpoints might belong to another cluster.
 */
function cachedMembersFor({ addresses, areGiven }: ConnectionOptions, values: OptionValues): readonly Listed[] | null {
  const named = givenDirectory(values);
  let directory: string | undefined;
  try {
    directory = named ?? directoryWithData(process.cwd());
  } catch {
    // The local member cannot be determined: there are several data directories, or the directory belongs to another
    // user.
    return null;
  }
  const members = directory === undefined ? undefined : readCachedMemberList(directory)?.members;
  if (members === undefined) return null;
  const advertised = members
    .flatMap(({ clientUrls }) => clientUrls)
    .map((url) => addressText({ ...parseUrl(url), isTls: true }));
  const isMeant =
    !areGiven || values["data-dir"] !== undefined || addresses.some((each) => advertised.includes(addressText(each)));
  return isMeant ? members : null;
}

function scanMembers(members: readonly Listed[]): Promise<PresentedCertificates[]> {
  const started = members
    .filter(({ name }) => name !== "")
    .sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  const targets = started.flatMap(({ name, isLearner, clientUrls, peerUrls }) => [
    ...clientUrls.map((url) => ({ member: name, isLearner, presentedTo: "clients" as const, url })),
    ...peerUrls.map((url) => ({ member: name, isLearner, presentedTo: "members" as const, url })),
  ]);
  return Promise.all(targets.map(fetchCertificates));
}

/**
 * Performs a TLS handshake with the URL of `target`, and resolves with the presented certificates or the error message.
 * Never rejects.
 */
export async function fetchCertificates(
  target: Omit<PresentedCertificates, "chain" | "problem">,
): Promise<PresentedCertificates> {
  const seen = (chain: readonly X509Certificate[], problem: string | null): PresentedCertificates => ({
    ...target,
    chain,
    problem,
  });
  try {
    const { scheme, host, port, path } = parseUrl(target.url);
    if (scheme === "http" || scheme === "unix") return seen([], null);
    return seen(
      await certificatesAt(scheme === "unixs" ? { path: path! } : { host, port }, STATUS_TIMEOUTS.timeoutMs),
      null,
    );
  } catch (error) {
    return seen([], (error as Error).message);
  }
}
