/**
 * The parameters by which a GET says how old its answer may be: `max-age=2s` and `min-revision=17`. With either, the member answers from
 * what it has, once that is new enough, and tells its age in the header `quorate-age`.
 *
 * The bound goes with a request's first read and with its watch. The reads in between name the revision that the first has learnt.
 */
import { type Bound, MAX_AGE, MIN_REVISION, parseMaxAge, parseMinRevision } from "@quorate/api";
import type { CallOrigin } from "../context.ts";
import { BadRequest } from "./error-responses.ts";
import type { KeyRequest } from "./key-request.ts";

export const BOUND_PARAMETERS: readonly string[] = ["max-age", "min-revision"];

export function isBounded({ parameters }: KeyRequest): boolean {
  return BOUND_PARAMETERS.some((name) => parameters.has(name));
}

/** The request as the origin of a call that keeps its bound, if it has one, and `stricter` as well then. Throws BadRequest. */
export function boundedOrigin(request: KeyRequest, stricter: Partial<Bound> = {}): CallOrigin {
  if (!isBounded(request)) return request;
  const { assumedUser, connection, deadlineMs, exchange, parameters, peerCommonName } = request;
  // A number alone means seconds, as in `ttl` and `timeout`.
  const requestedAge = parameters.get("max-age")?.replace(/^\s*([\d.]+)\s*$/, "$1s");
  const requestedMs = requestedAge === undefined ? undefined : checked("max-age", parseMaxAge(requestedAge));
  const ageMs = stricter.maxAgeMs ?? requestedMs;
  const age = ageMs === undefined ? undefined : `${Math.floor(ageMs)}ms`;
  const requestedRevision = checked("min-revision", parseMinRevision(parameters.get("min-revision") ?? "0"));
  const revision = `${Math.max(requestedRevision, stricter.minRevision ?? 0)}`;
  return {
    assumedUser,
    connection,
    deadlineMs,
    peerCommonName,
    metadata: (name) => (name === MAX_AGE ? age : name === MIN_REVISION ? revision : request.metadata(name)),
    metadataBytes: (name) => request.metadataBytes(name),
    sendHeader: (name, value) => {
      // The first read fixes the revision that is shown, so its age is the answer's.
      exchange.commonHeaders = { [name]: value, ...exchange.commonHeaders };
    },
  };
}

/** What the link to a next page needs so that no leader is asked for it either. Another member may be the one that gets it. */
export function consistencyQuery(request: KeyRequest, revision: number): string {
  if (isBounded(request)) return `&min-revision=${revision}`;
  return request.parameters.has("serializable") ? "&serializable" : "";
}

function checked(name: string, parsed: number | string): number {
  if (typeof parsed === "string") throw new BadRequest(`${name} ${parsed}`);
  return parsed;
}
