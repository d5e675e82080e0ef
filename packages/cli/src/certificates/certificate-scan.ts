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

import { methods } from "@quorate/client/cluster";
import { certificatesAt, readCachedMemberList } from "@quorate/host/pki/certificate-inspection";
import { directoryWithData, fromMsOf, untilMsOf } from "@quorate/host/pki/local-ca";
import { type Member, parseUrl } from "@quorate/membership";
import { nullOnError } from "@quorate/platform";
import type { FlagValues } from "../command/flags.ts";
import {
  type ConnectionOptions,
  credentialsAsOf,
  givenDirectory,
  meansLocalCluster,
  STATUS_TIMEOUTS,
} from "../connection/connection-options.ts";
import { type Address, addressText, type Credentials, type Endpoint } from "../connection/endpoint-client.ts";
import type { CertificateScan, PresentedCertificates } from "./expiry-report.ts";
import { firstResponse } from "./registry-client.ts";

/** The name is empty if the member has never started. */
type Listed = Omit<Member, "id">;

export async function scanCertificates(connection: ConnectionOptions, values: FlagValues): Promise<CertificateScan> {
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
  const earlier = validMs === nowMs ? "" : await membersAt(secure, credentialsAsOf(values, connection, validMs));
  if (typeof earlier !== "string") return { presentations: await scanMembers(earlier), memberListError: null };
  return { presentations, memberListError: earlier || (asked as string) };
}

/** Resolves with the member list from the first endpoint that responds, or with an error message if none does. */
function membersAt(addresses: readonly Address[], credentials: Credentials): Promise<readonly Listed[] | string> {
  const list = (at: Endpoint) => at.call(methods.memberList, { linearizable: false });
  return firstResponse(addresses, credentials, STATUS_TIMEOUTS.timeoutMs, list).then(
    ({ members }) => members.map((each) => ({ ...each, clientUrls: each.clientURLs, peerUrls: each.peerURLs })),
    ({ message }: Error) => message,
  );
}

/**
 * Returns the member list that the member on this machine has cached. Returns null if this machine has no member, or if
 * the given endpoints might belong to another cluster.
 */
function cachedMembersFor(connection: ConnectionOptions, values: FlagValues): readonly Listed[] | null {
  // The local member cannot be determined if there are several data directories, or that one belongs to another user.
  const directory =
    givenDirectory(values) ?? connection.kubeadm?.dataDirectory ?? nullOnError(() => directoryWithData(process.cwd()));
  const members = directory ? readCachedMemberList(directory)?.members : undefined;
  const urls = members?.flatMap(({ clientUrls }) => clientUrls) ?? [];
  return members !== undefined && meansLocalCluster(values, connection, urls) ? members : null;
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
  try {
    const { scheme, host, port, path } = parseUrl(target.url);
    const to = scheme === "unixs" ? { path: path! } : { host, port };
    const chain = scheme === "http" || scheme === "unix" ? [] : await certificatesAt(to, STATUS_TIMEOUTS.timeoutMs);
    return { ...target, chain, problem: null };
  } catch (error) {
    return { ...target, chain: [], problem: (error as Error).message };
  }
}
