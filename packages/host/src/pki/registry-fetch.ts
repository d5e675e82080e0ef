/**
 * Calls the peer route by which members, observers and commands pull the certificate registry:
 *
 *   GET /members/registry[?wait|?majority]   If-None-Match: the digest that the caller has stored
 *   200   the registry (lifecycle/src/pki/registry-codec.ts)
 *   304   it has that digest; with ?wait, only after a minute without a change
 *   403   the caller is an observer whose certificate is rejected, and the body says why
 *
 * With ?majority, the member first merges the registries of a majority of the voters, and a header says that it has.
 * A caller that sends the header x-quorate-registry-delta may get only the changes since its digest. The same header in
 * the response then has the digest of the whole registry.
 */

import type { Socket } from "node:net";
import { CERTIFICATE_REFUSED } from "@quorate/api";
import { headerOf } from "@quorate/lifecycle/identity/compatibility";
import { REGISTRY_BYTES_MAX } from "@quorate/lifecycle/pki/registry-codec";
import { type FetchOutcome, HOLD_MS, type RegistryRequest } from "@quorate/lifecycle/pki/registry-deps";
import { isTls } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";
import { urlsOf } from "../peers/dialer.ts";
import { type BufferedResponse, type HttpClient, readResponse, textOf } from "../peers/http-client.ts";
import { ROUTES } from "../peers/routes.ts";

export const LOST_HEADER = "x-quorate-registry-lost";
export const MAJORITY_HEADER = "x-quorate-registry-majority";
export const DELTA_HEADER = "x-quorate-registry-delta";
export const MEMBER_HEADER = "x-server-from";

export interface RegistryFetch extends RegistryRequest {
  /** The cluster ID and the caller's own ID, in hexadecimal. */
  readonly clusterId: string;
  readonly selfId: string;
  /** The timeout for each phase of a request that does not wait. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /** Called with the connection when the member has responded. */
  readonly responded?: (socket: Socket) => void;
}

/** Requests the registry of the member with this hexadecimal ID, at each of its URLs in turn. Never rejects. */
export async function fetchRegistry(
  http: HttpClient,
  { id, peerUrls }: { readonly id: string; readonly peerUrls: readonly string[] },
  { clusterId, selfId, digest, waits, needsMajority, acceptsDelta, timeoutMs, signal, responded }: RegistryFetch,
): Promise<FetchOutcome> {
  const spec = {
    method: "GET",
    path: `${ROUTES.registry.path}${waits ? "?wait" : needsMajority === true ? "?majority" : ""}`,
    headers: {
      "X-Etcd-Cluster-ID": clusterId,
      [MEMBER_HEADER]: selfId,
      "If-None-Match": `"${digest}"`,
      ...(acceptsDelta === true ? { [DELTA_HEADER]: "true" } : {}),
    },
    timeoutMs: timeoutMs + (waits ? HOLD_MS : 0),
    signal,
  } as const;
  for (const url of urlsOf(peerUrls) ?? []) {
    try {
      const response = await http.download(url, spec, (head) => {
        if (headerOf(head.headers, MEMBER_HEADER) === id) responded?.(head.socket);
        return readResponse(head, REGISTRY_BYTES_MAX);
      });
      const outcome = outcomeOf(response, id);
      // Any root client can add a member with a plaintext URL, at which no certificate proves who responds.
      if (outcome !== null && isTls(url)) return outcome;
    } catch (error) {
      throwIfBroken(error);
    }
  }
  return { kind: "unreachable" };
}

function outcomeOf({ status, headers, body }: BufferedResponse, memberId: string): FetchOutcome | null {
  if (status === 403 && textOf(body).startsWith(CERTIFICATE_REFUSED)) {
    return { kind: "rejected", why: textOf(body).slice(CERTIFICATE_REFUSED.length) };
  }
  // Another member may have taken over the address, and must not count twice toward a quorum.
  if ((status !== 200 && status !== 304) || headerOf(headers, MEMBER_HEADER) !== memberId) return null;
  const encoded = status === 304 ? null : body.toString("utf8");
  const delta = DELTA_HEADER in headers ? { wholeDigest: headerOf(headers, DELTA_HEADER) } : {};
  return {
    kind: "registry",
    encoded,
    ...delta,
    isLost: LOST_HEADER in headers,
    hasMajority: MAJORITY_HEADER in headers,
  };
}
