/**
 * Bounded staleness for GET requests. With the query parameter `max-age=2s` or `min-revision=17`, the member serves the
 * read from its local data, as soon as that data is fresh enough. It reports the data's age in the `quorate-age`
 * header.
 *
 * A request may make several reads and then start a watch. The bound applies to the first read and to the watch. The
 * other reads use the revision that the first read returned.
 */
import { type Bound, MAX_AGE, MIN_REVISION, parseMaxAge, parseMinRevision } from "@quorate/api";
import type { CallOrigin } from "../context.ts";
import { BadRequest } from "./error-responses.ts";
import type { KeyRequest } from "./key-request.ts";

export const BOUND_PARAMETERS: readonly string[] = ["max-age", "min-revision"];

export function isBounded({ parameters }: KeyRequest): boolean {
  return BOUND_PARAMETERS.some((name) => parameters.has(name));
}

/**
 * Returns the call origin (the client's identity and metadata) for a request, with the request's staleness bound as
 * metadata. `stricter` tightens the bound, but only if the request has a bound. Throws BadRequest.
 */
export function boundedOrigin(request: KeyRequest, stricter: Partial<Bound> = {}): CallOrigin {
  if (!isBounded(request)) return request;
  const { assumedUser, audit, connection, deadlineMs, exchange, parameters, peerCommonName } = request;
  // A bare number means seconds, as for `ttl` and `timeout`.
  const requestedAge = parameters.get("max-age")?.replace(/^\s*([\d.]+)\s*$/, "$1s");
  const requestedMs = requestedAge === undefined ? undefined : checked("max-age", parseMaxAge(requestedAge));
  const ageMs = stricter.maxAgeMs ?? requestedMs;
  const age = ageMs === undefined ? undefined : `${Math.floor(ageMs)}ms`;
  const requestedRevision = checked("min-revision", parseMinRevision(parameters.get("min-revision") ?? "0"));
  const revision = `${Math.max(requestedRevision, stricter.minRevision ?? 0)}`;
  return {
    assumedUser,
    audit,
    connection,
    deadlineMs,
    peerCommonName,
    metadata: (name) => (name === MAX_AGE ? age : name === MIN_REVISION ? revision : request.metadata(name)),
    metadataBytes: (name) => request.metadataBytes(name),
    sendHeader: (name, value) => {
      // Keep the header value from the request's first read, because that read determines the response's revision, and
      // therefore the age of its data.
      exchange.commonHeaders = { [name]: value, ...exchange.commonHeaders };
    },
  };
}

/**
 * Returns the consistency-related query parameters for the link to the next page. If this page could be served without
 * contacting the leader, the parameters allow the same for the next page. They work even if a different member receives
 * the request for the next page.
 */
export function consistencyQuery(request: KeyRequest, revision: number): string {
  if (isBounded(request)) return `&min-revision=${revision}`;
  return request.parameters.has("serializable") ? "&serializable" : "";
}

function checked(name: string, parsed: number | string): number {
  if (typeof parsed === "string") throw new BadRequest(`${name} ${parsed}`);
  return parsed;
}
