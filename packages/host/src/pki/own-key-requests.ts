/**
 * Administration of the built-in CA by commands on a member's machine. Such a command reads the member's key from the
 * data directory, and presents the member's own certificate to the member's peer port. That proves access to the data
 * directory, so it needs no user or password. It also cannot reach another cluster by mistake, because no other member
 * accepts the key for these routes (the credential "own key" in peers/routes.ts).
 *
 * Requests and responses are JSON. A refusal is one sentence of plain text, with a status other than 200.
 */
import { networkInterfaces } from "node:os";
import { parseUrl, type ServiceUrl } from "@quorate/membership";
import { silentLog, throwIfBroken } from "@quorate/platform";
import { configOf } from "../config/config.ts";
import { isLoopback } from "../config/listen-urls.ts";
import { readCachedMemberList } from "../data-directory/member-list-cache.ts";
import { hasObserverState } from "../data-directory/observer-state-file.ts";
import { type BufferedResponse, textOf } from "../peers/http-client.ts";
import { PeerClient } from "../peers/peer-client.ts";
import { MachineClock, MachineTimers } from "../system/clock.ts";
import { Credentials } from "../tls/credentials.ts";
import { hasDeletedKeys, ownCertificates } from "./local-ca.ts";

export { ROUTES } from "../peers/routes.ts";

/** The maximum size of a response, which is enough for a full certificate registry. */
const RESPONSE_BYTES_MAX = 64 * 1024 * 1024;

/** A request to this machine's member has failed. The message is one sentence for the user. */
export class OwnMemberError extends Error {}

/** The member did not respond, so a write may or may not have happened. */
export class OwnMemberUnreachable extends OwnMemberError {}

/**
 * Posts `request` as JSON to a route of the member that runs on `dataDirectory`, and resolves with the parsed response.
 * `timeoutMs` limits each phase: connecting, the handshake and the response. Rejects with {@link OwnMemberError}.
 */
export async function askOwnMember<Response>(
  dataDirectory: string,
  path: string,
  request: object,
  timeoutMs: number,
): Promise<Response> {
  const url = ownPeerUrl(dataDirectory);
  const { http } = peerClientOf(dataDirectory, timeoutMs);
  const body = Buffer.from(JSON.stringify(request));
  const send = (to: ServiceUrl): Promise<BufferedResponse> =>
    http.exchange(to, { method: "POST", path, body, timeoutMs, limitBytes: RESPONSE_BYTES_MAX });
  const member = `the member in ${dataDirectory}`;
  let response: BufferedResponse;
  try {
    response = (await viaLoopback(url, send)) ?? (await send(url));
  } catch (cause) {
    throwIfBroken(cause);
    const { message, code } = cause as NodeJS.ErrnoException;
    const why = code === "ECONNREFUSED" ? "is not running" : `does not respond (${message || code})`;
    throw new OwnMemberUnreachable(`${member} ${why} at ${url.text}`, { cause });
  }
  if (response.status === 200) return JSON.parse(textOf(response.body)) as Response;
  if (response.status === 404)
    throw new OwnMemberError(`${member} does not know this request: restart it with this release`);
  if (response.status === 403) throw new OwnMemberUnreachable(`another member than ${member} is at ${url.text}`);
  throw new OwnMemberError(textOf(response.body));
}

/**
 * Returns a peer port client that presents the member certificate in `dataDirectory`. Throws {@link OwnMemberError} if
 * the current user cannot read the key, and an Error if the files are corrupt.
 */
export function peerClientOf(dataDirectory: string, timeoutMs: number): PeerClient {
  const files = ownCertificates(dataDirectory);
  if (files === null) {
    const why = hasDeletedKeys(dataDirectory)
      ? `the member in ${dataDirectory} was removed from its cluster`
      : `only the member's own user can do that, and you have no permission to read its key in ${dataDirectory}`;
    throw new OwnMemberError(why);
  }
  const { caFile, certFile, keyFile } = files;
  const flags = { "peer-trusted-ca-file": caFile, "peer-cert-file": certFile, "peer-key-file": keyFile };
  const { peerTls } = configOf(
    new Map(Object.entries({ ...flags, "listen-peer-urls": "https://localhost:2380" })),
    true,
  );
  const tls = new Credentials(peerTls, new MachineClock(), silentLog);
  return new PeerClient({ tls, electionTimeoutMs: timeoutMs, timers: new MachineTimers() });
}

/**
 * Tries the loopback address if the peer URL's host is not an address of this machine. A DNS name need not resolve here,
 * and a public address behind NAT need not be reachable from inside. Resolves with null if the member is not there.
 */
async function viaLoopback(
  { host, port }: ServiceUrl,
  send: (to: ServiceUrl) => Promise<BufferedResponse>,
): Promise<BufferedResponse | null> {
  const addresses = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
  if (isLoopback({ host }) || addresses.some(({ address }) => address === host)) return null;
  try {
    const response = await send(parseUrl(`https://127.0.0.1:${port}`));
    return response.status === 403 || response.status === 404 ? null : response;
  } catch (error) {
    throwIfBroken(error);
    return null;
  }
}

function ownPeerUrl(dataDirectory: string): ServiceUrl {
  if (hasObserverState(dataDirectory))
    throw new OwnMemberError("this is an observer, and only voters can do that: run it on the machine of one");
  const cached = readCachedMemberList(dataDirectory);
  const [url] = cached?.members.find(({ id }) => id === cached.memberId)?.peerUrls ?? [];
  if (url !== undefined) return parseUrl(url);
  const why = cached === null ? "has not run yet, or its files cannot be read" : "was removed from its cluster";
  throw new OwnMemberError(`the member in ${dataDirectory} ${why}`);
}
