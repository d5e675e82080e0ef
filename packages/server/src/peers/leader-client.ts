/**
 * Forwards client requests from a follower to the leader. Failures are returned as values, never as a rejected promise.
 */
import type { OutgoingHttpHeaders } from "node:http";
import {
  LeaseInternalRequest,
  LeaseInternalResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
} from "@quorate/api/messages";
import {
  type Failed,
  type KeepAliveOutcome,
  type LeaderLink,
  PEER_TEXTS,
  type PromoteOutcome,
  type TimeToLiveOutcome,
  type Unreachable,
} from "@quorate/member";
import { decodeMembers } from "@quorate/membership";
import { type HttpClient, type RequestSpec, textOf } from "./http-client.ts";
import { extraValuesIn, LeaseRenewals, withExtraValues } from "./lease-renewals.ts";
import { ROUTES } from "./routes.ts";

/** The maximum size of a response that lists all keys of a lease. This is etcd's limit. */
const LEASE_RESPONSE_BYTES = 100 * 1024 * 1024;
const PROTOBUF: OutgoingHttpHeaders = { "Content-Type": "application/protobuf" };

export class LeaderClient {
  readonly #http: HttpClient;

  constructor(http: HttpClient) {
    this.#http = http;
  }

  /**
   * Asks the leader to promote a learner. `token` is the auth token of the original client, or null if the client sent
   * none.
   */
  promote(
    urls: readonly string[],
    id: bigint,
    token: string | null,
    timeoutMs: number,
  ): Promise<PromoteOutcome | Unreachable> {
    const headers = token === null ? {} : { Authorization: token };
    const spec: RequestSpec = { method: "POST", path: ROUTES.promote.path + id, headers, timeoutMs };
    return this.#http.request(urls, spec, ({ status, body }): PromoteOutcome | null => {
      const text = textOf(body);
      if (status === 404) return { kind: "not found" };
      if (status === 412 && text.includes(PEER_TEXTS.learnerNotReady)) return { kind: "not in sync" };
      if (status === 412 && text.includes(PEER_TEXTS.notLearner)) return { kind: "not a learner" };
      if (status !== 200) return { kind: "failed", message: `member promote: unknown error(${text})` };
      const members = decodeMembers(text);
      return members === null ? null : { kind: "promoted", members };
    });
  }

  leaseKeepAlive(
    urls: readonly string[],
    ids: readonly bigint[],
    timeoutMs: number,
  ): Promise<KeepAliveOutcome | Unreachable> {
    const id = ids[0]!;
    const spec: RequestSpec = {
      method: "POST",
      path: ROUTES.leaseKeepAlive.path,
      headers: PROTOBUF,
      body: withExtraValues(LeaseKeepAliveRequest.encode({ ID: id }), ids.slice(1)),
      timeoutMs,
      isFrequent: true,
    };
    return this.#http.request(urls, spec, ({ status, body }): KeepAliveOutcome | null => {
      const rejection = leaseRejection(status, body);
      if (rejection !== null) return rejection;
      const { ID, TTL } = LeaseKeepAliveResponse.decode(body);
      return ID === id
        ? { kind: "renewed", ttlSeconds: TTL, furtherTtlsSeconds: extraValuesIn(body).map(Number) }
        : null;
    });
  }

  leaseTimeToLive(
    urls: readonly string[],
    id: bigint,
    withKeys: boolean,
    timeoutMs: number,
  ): Promise<TimeToLiveOutcome | Unreachable> {
    const spec: RequestSpec = {
      method: "POST",
      path: ROUTES.leaseTimeToLive.path,
      headers: PROTOBUF,
      body: LeaseInternalRequest.encode({ LeaseTimeToLiveRequest: { ID: id, keys: withKeys } }),
      timeoutMs,
      limitBytes: LEASE_RESPONSE_BYTES,
    };
    return this.#http.request(urls, spec, ({ status, body }): TimeToLiveOutcome | null => {
      const rejection = leaseRejection(status, body);
      if (rejection !== null) return rejection;
      const decoded = LeaseInternalResponse.decode(body).LeaseTimeToLiveResponse;
      if (decoded?.ID !== id) return null;
      return { kind: "found", ttlSeconds: decoded.TTL, grantedTtlSeconds: decoded.grantedTTL, keys: decoded.keys };
    });
  }
}

/**
 * Returns the client with which a follower forwards requests that only the leader can serve. Each request times out
 * after `timeoutMs`. The services that use this client retry until their own caller's deadline.
 */
export function leaderLinkOf(http: HttpClient, timeoutMs: number): LeaderLink {
  const client = new LeaderClient(http);
  const complete = <Outcome extends { readonly kind: string }>(
    pending: Promise<Outcome | Unreachable>,
    done: (outcome: Exclude<Outcome, Unreachable> | Failed) => void,
  ): void => {
    void pending.then((outcome) => {
      const { kind, message } = outcome as Unreachable;
      done(kind === "unreachable" ? { kind: "failed", message } : (outcome as Exclude<Outcome, Unreachable>));
    });
  };
  const renewals = new LeaseRenewals(
    (urls, ids) => new Promise((resolve) => complete(client.leaseKeepAlive(urls, ids, timeoutMs), resolve)),
    http.timers,
    timeoutMs,
  );
  return {
    leaseKeepAlive: (urls, ids, done) => renewals.renew(urls, ids, done),
    leaseTimeToLive: (urls, id, withKeys, done) =>
      complete(client.leaseTimeToLive(urls, id, withKeys, timeoutMs), done),
    promote: (urls, id, token, done) => complete(client.promote(urls, id, token, timeoutMs), done),
  };
}

function leaseRejection(
  status: number,
  body: Buffer,
): { readonly kind: "not found" } | { readonly kind: "timed out" } | { kind: "failed"; message: string } | null {
  if (status === 408) return { kind: "timed out" };
  if (status === 404) return { kind: "not found" };
  return status === 200 ? null : { kind: "failed", message: `lease: unknown error(${textOf(body)})` };
}
