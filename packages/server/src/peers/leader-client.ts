/**
 * Forwards client requests from a follower to the leader. Failures are returned as values, never as a rejected promise.
 */
import type { OutgoingHttpHeaders } from "node:http";
import { ERRORS } from "@quorate/api";
import {
  LeaseInternalRequest,
  LeaseInternalResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
} from "@quorate/api/messages";
import { type BufferedResponse, type HttpClient, type RequestSpec, textOf } from "@quorate/host/peers/http-client";
import { decodeRejection, LEASE_REJECTIONS, PROMOTE_REJECTIONS } from "@quorate/host/peers/rejections";
import { ROUTES } from "@quorate/host/peers/routes";
import type {
  Failed,
  KeepAliveOutcome,
  LeaderLink,
  PromoteOutcome,
  TimeToLiveOutcome,
  Unreachable,
} from "@quorate/member";
import { decodeMembers } from "@quorate/membership";
import { extraValuesIn, LeaseRenewals, withExtraValues } from "./lease-renewals.ts";

/** The maximum size of a response that lists all keys of a lease. This is etcd's limit. */
const LEASE_RESPONSE_BYTES = 100 * 1024 * 1024;
const PROTOBUF: OutgoingHttpHeaders = { "Content-Type": "application/protobuf" };

/** Each request times out after `timeoutMs`. The services that use this client retry until their own caller's deadline. */
export class LeaderClient implements LeaderLink {
  readonly #http: HttpClient;
  readonly #timeoutMs: number;
  readonly #renewals: LeaseRenewals;

  constructor(http: HttpClient, timeoutMs: number) {
    this.#http = http;
    this.#timeoutMs = timeoutMs;
    this.#renewals = new LeaseRenewals((urls, ids) => this.#renew(urls, ids), http.timers, timeoutMs);
  }

  promote(urls: readonly string[], id: bigint, token: string | null, done: (outcome: PromoteOutcome) => void): void {
    const spec = { path: ROUTES.promote.path + id, headers: token === null ? {} : { Authorization: token } };
    void this.#post(urls, spec, (response): PromoteOutcome | null => {
      const message = textOf(response.body);
      if (message.startsWith(`${ERRORS.LearnerNotReady.message}: `)) return { kind: "not in sync", message };
      if (response.status !== 200)
        return decodeRejection(PROMOTE_REJECTIONS, response, (text) => `member promote: unknown error(${text})`);
      const members = decodeMembers(message);
      return members === null ? null : { kind: "promoted", members };
    }).then(done);
  }

  leaseKeepAlive(urls: readonly string[], ids: readonly bigint[], done: (outcome: KeepAliveOutcome) => void): void {
    this.#renewals.renew(urls, ids, done);
  }

  isBusy(urls: readonly string[]): boolean {
    return this.#renewals.isBusy(urls);
  }

  leaseTimeToLive(
    urls: readonly string[],
    id: bigint,
    withKeys: boolean,
    done: (outcome: TimeToLiveOutcome) => void,
  ): void {
    const body = LeaseInternalRequest.encode({ LeaseTimeToLiveRequest: { ID: id, keys: withKeys } });
    const spec = { path: ROUTES.leaseTimeToLive.path, headers: PROTOBUF, body, limitBytes: LEASE_RESPONSE_BYTES };
    void this.#post(urls, spec, (response): TimeToLiveOutcome | null => {
      if (response.status !== 200) return decodeRejection(LEASE_REJECTIONS, response, leaseFailureOf);
      const decoded = LeaseInternalResponse.decode(response.body).LeaseTimeToLiveResponse;
      if (decoded?.ID !== id) return null;
      return { kind: "found", ttlSeconds: decoded.TTL, grantedTtlSeconds: decoded.grantedTTL, keys: decoded.keys };
    }).then(done);
  }

  #renew(urls: readonly string[], ids: readonly bigint[]): Promise<KeepAliveOutcome> {
    const body = withExtraValues(LeaseKeepAliveRequest.encode({ ID: ids[0]! }), ids.slice(1));
    const spec = { path: ROUTES.leaseKeepAlive.path, headers: PROTOBUF, body, isFrequent: true };
    return this.#post(urls, spec, (response): KeepAliveOutcome | null => {
      if (response.status !== 200) return decodeRejection(LEASE_REJECTIONS, response, leaseFailureOf);
      const { ID, TTL: ttlSeconds } = LeaseKeepAliveResponse.decode(response.body);
      if (ID !== ids[0]) return null;
      return { kind: "renewed", ttlSeconds, furtherTtlsSeconds: extraValuesIn(response.body).map(Number) };
    });
  }

  /** An unreachable leader counts as a failure. */
  async #post<Outcome extends { readonly kind: string }>(
    urls: readonly string[],
    spec: Omit<RequestSpec, "method" | "timeoutMs">,
    read: (response: BufferedResponse) => Outcome | null,
  ): Promise<Outcome | Failed> {
    const outcome = await this.#http.request(urls, { ...spec, method: "POST", timeoutMs: this.#timeoutMs }, read);
    return outcome.kind === "unreachable"
      ? { kind: "failed", message: (outcome as Unreachable).message }
      : (outcome as Outcome);
  }
}

function leaseFailureOf(text: string): string {
  return `lease: unknown error(${text})`;
}
