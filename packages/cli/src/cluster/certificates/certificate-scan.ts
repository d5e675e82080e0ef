/**
 * Finds the certificates that the members of a cluster show, also on the night on which they have ended and nobody is let in. They are
 * taken from handshakes, which every member makes with anybody. Who the members are is told by the first of these that knows:
 *
 *   the endpoints ─▶ the roster of the member here ─▶ the endpoints, judged as of a time at which their certificates are valid
 *
 * If none does, the endpoints stand for the members.
 */
import type { X509Certificate } from "node:crypto";
import { MemberListRequest, MemberListResponse } from "@quorate/api/messages";
import { parseUrl } from "@quorate/membership";
import { directoryWithData } from "@quorate/server/authority";
import { certificatesAt, readRoster } from "@quorate/server/certificates";
import { type Access, ASKING, credentialsAsOf, givenDirectory } from "../connection/connection-options.ts";
import { type Address, addressText, type Credentials, Endpoint } from "../connection/endpoint-client.ts";
import type { OptionValues } from "../option-parser.ts";
import { fromMsOf, type Sight, type Sights, untilMsOf } from "./expiry-report.ts";

interface Listed {
  /** Empty if it has never started. */
  readonly name: string;
  readonly isLearner: boolean;
  readonly clientUrls: readonly string[];
  readonly peerUrls: readonly string[];
}

export async function surveyCertificates(access: Access, values: OptionValues): Promise<Sights> {
  const asked = await membersAt(access.addresses, access.credentials);
  const known = typeof asked === "string" ? rosterFor(access, values) : asked;
  if (known !== null) return { sights: await sightsOf(known), unlisted: null };

  // An endpoint without a scheme may speak TLS, too.
  const secure = access.addresses.map((address) => ({ ...address, isTls: true }));
  const given = secure
    .map(addressText)
    .map((name) => ({ name, isLearner: false, clientUrls: [`https://${name}`], peerUrls: [] }));
  const sights = await sightsOf(given);
  const shown = sights.flatMap((sight) => sight.shown);
  const nowMs = Date.now();
  const validMs = Math.min(Math.max(nowMs, ...shown.map(fromMsOf)), ...shown.map(untilMsOf));
  const earlier = validMs === nowMs ? "" : await membersAt(secure, credentialsAsOf(values, validMs));
  if (typeof earlier !== "string") return { sights: await sightsOf(earlier), unlisted: null };
  return { sights, unlisted: earlier || (asked as string) };
}

/** The members as the first endpoint that answers lists them, or why none does. */
async function membersAt(addresses: readonly Address[], credentials: Credentials): Promise<readonly Listed[] | string> {
  const endpoints = addresses.map((address) => new Endpoint(address, credentials, ASKING.limitMs));
  try {
    const path = "/etcdserverpb.Cluster/MemberList";
    const lists = endpoints.map((each) =>
      each.call(path, MemberListRequest, MemberListResponse, { linearizable: false }),
    );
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

/** Null if there is no member here, or if the endpoints that were given may be those of another cluster. */
function rosterFor({ addresses, areGiven }: Access, values: OptionValues): readonly Listed[] | null {
  const named = givenDirectory(values);
  let directory: string | undefined;
  try {
    directory = named ?? directoryWithData(process.cwd());
  } catch {
    // There are several, or it is another user's.
    return null;
  }
  const members = directory === undefined ? undefined : readRoster(directory)?.members;
  if (members === undefined) return null;
  const advertised = members
    .flatMap(({ clientUrls }) => clientUrls)
    .map((url) => addressText({ ...parseUrl(url), isTls: true }));
  const isMeant =
    !areGiven || values["data-dir"] !== undefined || addresses.some((each) => advertised.includes(addressText(each)));
  return isMeant ? members : null;
}

function sightsOf(members: readonly Listed[]): Promise<Sight[]> {
  const started = members
    .filter(({ name }) => name !== "")
    .sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  const places = started.flatMap(({ name, isLearner, clientUrls, peerUrls }) => [
    ...clientUrls.map((url) => ({ member: name, isLearner, shownTo: "clients" as const, url })),
    ...peerUrls.map((url) => ({ member: name, isLearner, shownTo: "members" as const, url })),
  ]);
  return Promise.all(places.map(lookAt));
}

/** Makes a handshake at the URL of `place`, and resolves with the certificates seen, or with why there are none. Never rejects. */
export async function lookAt(place: Omit<Sight, "shown" | "problem">): Promise<Sight> {
  const seen = (shown: readonly X509Certificate[], problem: string | null): Sight => ({ ...place, shown, problem });
  try {
    const { scheme, host, port, path } = parseUrl(place.url);
    if (scheme === "http" || scheme === "unix") return seen([], null);
    return seen(await certificatesAt(scheme === "unixs" ? { path: path! } : { host, port }, ASKING.limitMs), null);
  } catch (error) {
    return seen([], (error as Error).message);
  }
}
