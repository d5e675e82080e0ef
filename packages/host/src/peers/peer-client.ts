/**
 * The client for small requests to any member: the member list, versions, the key-value hash and others. The given URLs
 * are tried in order until one responds. Failures are returned as values (`unreachable`), never as a rejected promise.
 */
import { ERRORS } from "@quorate/api";
import type { SelfReport } from "@quorate/health";
import type { LockAnswer } from "@quorate/lifecycle";
import type { Supersession } from "@quorate/lifecycle/disaster-recovery/lineage";
import { POSITION_HEADER } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import {
  headerOf,
  idOf,
  type LocalIdentity,
  SUPERSEDED_HEADER,
  SUPERSEDED_TEXT,
} from "@quorate/lifecycle/identity/compatibility";
import {
  type IdentityRequest,
  INQUIRY_BYTES_MAX,
  type InquiryOutcome,
  parseIdentityResponse,
  type Sender,
  supersessionIn,
} from "@quorate/lifecycle/identity/identity-protocol";
import { type CallerSummary, type Summary, summaryIn } from "@quorate/lifecycle/identity/split-brain-detector";
import type { VoterState } from "@quorate/lifecycle/stateful-set/stop-decision";
import {
  type DatabaseOffer,
  type DowngradeOutcome,
  type Failed,
  type FetchHash,
  type FetchVersions,
  fanOut,
  type HashKvOutcome,
  type Unreachable,
} from "@quorate/member";
import { decodeMembers, idText, type Member, parseUrl } from "@quorate/membership";
import { type Timers, throwIfBroken } from "@quorate/platform";
import { MEMBER_NAME } from "../config/address-flag.ts";
import type { Credentials } from "../tls/credentials.ts";
import type { ServerCheck } from "../tls/dial.ts";
import { databaseHeaders } from "./database-fetcher.ts";
import { Dialer, type DialerOptions, urlsOf } from "./dialer.ts";
import { exchangeAnonymously, HttpClient, specOf, textOf } from "./http-client.ts";
import { SUMMARY_BYTES } from "./limits.ts";
import { decodeRejection, HASH_REJECTIONS } from "./rejections.ts";
import { ROUTES, STATUS_LAGGING } from "./routes.ts";

export type MembersOutcome =
  { readonly kind: "answered"; readonly clusterId: bigint; readonly members: readonly Member[] } | Unreachable;

export type VersionOutcome =
  | {
      readonly kind: "answered";
      readonly server: string;
      /** The cluster version, or null if it has not been decided yet. */
      readonly cluster: string | null;
      /** The storage version, or null if the member does not know it or is too old to report it. */
      readonly storage: string | null;
    }
  | Unreachable;

export type KeyOutcome = { readonly kind: "answered"; readonly keyPem: string } | Unreachable;

export type ReportOutcome =
  | { readonly kind: "reported"; readonly report: SelfReport }
  /** The member is etcd, and does not serve status reports. */
  | { readonly kind: "foreign"; readonly etcdVersion: string }
  | Unreachable;

export interface PeerClientOptions extends DialerOptions {
  readonly tls: Credentials;
  readonly electionTimeoutMs: number;
  readonly timers: Timers;
}

const OFFER_MS = 2_000;
/** The maximum size of a member's status report, which has an item for each peer. */
const REPORT_BYTES = 64 * 1024;

export class PeerClient {
  readonly http: HttpClient;
  /** Also accepts servers with revoked certificates. Only {@link inquire} uses it. */
  readonly #untrusted: HttpClient;

  constructor({ tls, electionTimeoutMs, timers, ...options }: PeerClientOptions) {
    this.http = new HttpClient(new Dialer(tls, electionTimeoutMs, timers, options));
    this.#untrusted = new HttpClient(new Dialer(tls, electionTimeoutMs, timers, { ...options, acceptsRevoked: true }));
  }

  /** Fetches the member list. Uses the first URL that responds with a cluster ID and at least one member. */
  members(urls: readonly string[], timeoutMs: number): Promise<MembersOutcome> {
    return this.http.request(urls, specOf("members", timeoutMs), ({ status, headers, body }) => {
      const clusterId = idOf(headerOf(headers, "x-etcd-cluster-id"));
      if (status !== 200 || clusterId === null) return null;
      const members = decodeMembers(textOf(body));
      return members === null || members.length === 0 ? null : { kind: "answered", clusterId, members };
    });
  }

  version(urls: readonly string[], timeoutMs: number): Promise<VersionOutcome> {
    return this.http.request(urls, specOf("version", timeoutMs, { isFrequent: true }), ({ status, body }) => {
      const decoded = status === 200 ? objectIn(body) : null;
      if (typeof decoded?.etcdserver !== "string") return null;
      const version = (value: unknown, unknownText: string): string | null =>
        typeof value !== "string" || value === "" || value === unknownText ? null : value;
      return {
        kind: "answered",
        server: decoded.etcdserver,
        cluster: version(decoded.etcdcluster, "not_decided"),
        storage: version(decoded.storage, "unknown"),
      };
    });
  }

  /**
   * Checks whether a member can replicate to observers. The check is a GET on the route for observers, which accepts
   * only POST. A member that has the route responds with 405; etcd responds with 404.
   */
  feedsObservers(
    urls: readonly string[],
    timeoutMs: number,
  ): Promise<{ readonly kind: "feeds" | "does not feed" } | Unreachable> {
    return this.http.request(urls, { method: "GET", path: ROUTES.observe.path, timeoutMs }, ({ status }) =>
      status === 405 ? ({ kind: "feeds" } as const) : status === 404 ? ({ kind: "does not feed" } as const) : null,
    );
  }

  /** Fetches the private key of the built-in CA with this hexadecimal fingerprint, as PEM. Only voters have it. */
  caKey(urls: readonly string[], fingerprint: string, timeoutMs: number): Promise<KeyOutcome> {
    const path = `${ROUTES.caKey.path}?ca=${fingerprint}`;
    return this.http.request(urls, { method: "GET", path, timeoutMs }, ({ status, body }) =>
      status === 200 ? { kind: "answered", keyPem: body.toString("latin1") } : null,
    );
  }

  /** Asks a member of a cluster with the built-in CA to renew its certificate immediately. */
  renew(urls: readonly string[], timeoutMs: number): Promise<{ readonly kind: "renewed" } | Unreachable> {
    return this.http.request(urls, specOf("renew", timeoutMs), ({ status }) =>
      status === 200 ? ({ kind: "renewed" } as const) : null,
    );
  }

  /** Asks the leader to remove the member `id`, whose StatefulSet was scaled down to `replicas`. */
  leave(
    urls: readonly string[],
    id: bigint,
    replicas: number,
    timeoutMs: number,
  ): Promise<{ readonly kind: "left" } | Failed | Unreachable> {
    const headers = { "X-Server-From": idText(id), "X-Quorate-Replicas": replicas };
    return this.http.request(urls, specOf("leave", timeoutMs, { headers }), ({ status, body }) =>
      status === 200 ? ({ kind: "left" } as const) : ({ kind: "failed", message: textOf(body) } as const),
    );
  }

  /**
   * Asks a voter whether it is serving or about to stop. A voter that does not respond within `timeoutMs`, or has a
   * different ID, counts as "down".
   */
  async stopState({ id, peerUrls }: Pick<Member, "id" | "peerUrls">, timeoutMs: number): Promise<VoterState> {
    const outcome = await this.http.request(peerUrls, specOf("stopState", timeoutMs), ({ status, body }) => {
      if (status === 404) return "unguarded";
      const states = ["serving", "waiting", "stopping", "down"] as const;
      return states.find((state) => textOf(body) === `${idText(id)} ${state}`) ?? null;
    });
    return typeof outcome === "string" ? outcome : "down";
  }

  /**
   * Asks a peer whether a disaster recovery (`cluster rescue` or `cluster restore`) has replaced the cluster
   * `clusterId` with a new one. Only a member of the new cluster responds with details.
   */
  supersession(
    urls: readonly string[],
    clusterId: bigint,
    memberId: bigint,
    timeoutMs: number,
    caller?: { readonly peerUrls: readonly string[]; readonly position: string },
  ): Promise<{ readonly kind: "answered"; readonly news: Supersession } | Unreachable> {
    const own = caller && { "X-PeerURLs": caller.peerUrls.join(","), [POSITION_HEADER]: caller.position };
    const headers = { "X-Etcd-Cluster-ID": idText(clusterId), "X-Server-From": idText(memberId), ...own };
    const spec = specOf("lineage", timeoutMs, { headers, limitBytes: REPORT_BYTES });
    return this.http.request(urls, spec, ({ status, body }) => {
      const news = status === 200 ? supersessionIn(body.toString("utf8")) : null;
      return news === null ? null : ({ kind: "answered", news } as const);
    });
  }

  /**
   * Checks for a split brain: sends a short description of our cluster to the process at `own.claimedUrl`, and resolves
   * with the description of its cluster, or with null if no cluster responds there. `timeoutMs` applies to each round trip.
   */
  async summary(own: CallerSummary, timeoutMs: number): Promise<Summary | null> {
    const spec = specOf("summary", timeoutMs, { body: Buffer.from(JSON.stringify(own)), limitBytes: SUMMARY_BYTES });
    // Send our cluster ID. If a disaster recovery has replaced our cluster with the receiver's, the receiver recognizes
    // the ID and rejects the request. Neither side then reports a split brain.
    const headers = own.isSuccessor ? {} : { "X-Etcd-Cluster-ID": own.clusterId };
    const answer = await this.http.request([own.claimedUrl], { ...spec, headers }, (response) => response);
    if ("status" in answer) {
      if (answer.status !== 404) return answer.status === 200 ? summaryIn(textOf(answer.body)) : null;
      // The process is etcd.
      const list = await this.members([own.claimedUrl], timeoutMs);
      return list.kind === "answered" ? { clusterId: idText(list.clusterId), memberCount: list.members.length } : null;
    }
    // An old cluster that has revoked the recovered member hangs up on it.
    const isRejected = own.isSuccessor && own.claimedUrl.startsWith("https:") && isHangUp(answer);
    if (!isRejected && !/signed by unknown authority|revoked/.test(answer.message)) return null;
    const url = parseUrl(own.claimedUrl);
    if (url.path !== "") return null;
    // Retry without a certificate. Only members that use a built-in CA accept such callers, so the request is not sent to
    // any other server. If no summary comes, the certificate still shows that it belongs to another cluster.
    let fallback: Summary | null = null;
    const check: ServerCheck = ([shown]) => {
      if (!shown?.subject.endsWith(`CN=${MEMBER_NAME}`)) return { text: "no member", code: "CERT_REJECTED" };
      fallback = { clusterId: "" };
      return null;
    };
    const again = await exchangeAnonymously(url, spec, check, this.http.timers).catch(throwIfBroken);
    return (again ? summaryIn(textOf(again.body)) : null) ?? fallback;
  }

  /**
   * Asks the process at `url` to identify itself. Implements `Inquire` of lifecycle/src/identity/identity-protocol.ts.
   */
  async inquire(url: string, question: IdentityRequest, timeoutMs: number, sender?: Sender): Promise<InquiryOutcome> {
    const limitBytes = INQUIRY_BYTES_MAX;
    const body = Buffer.from(JSON.stringify(question));
    const headers = sender && {
      "X-Etcd-Cluster-ID": sender.clusterId,
      "X-Server-From": sender.memberId,
      "X-PeerURLs": sender.peerUrl,
      [POSITION_HEADER]: sender.position,
    };
    let handshakeCount = 0;
    const secured = (): void => void handshakeCount++;
    const spec = specOf("identity", timeoutMs, { body, headers: headers ?? {}, limitBytes, secured });
    const send = (http: HttpClient) =>
      http.request([url], spec, ({ status, headers, body }) => {
        const news = supersessionIn(headerOf(headers, SUPERSEDED_HEADER));
        if (news !== null && sender !== undefined) return { kind: "superseded", news } as const;
        if (status === 404 || textOf(body) === SUPERSEDED_TEXT) return { kind: "unsupported" } as const;
        const answer = status === 200 ? parseIdentityResponse(body.toString("utf8")) : null;
        return answer && ({ kind: "answered", answer } as const);
      });
    let outcome = await send(this.http);
    // A member rejects a certificate by hanging up after the handshake. One that is exiting does that only once.
    if (handshakeCount === 1 && isHangUp(outcome)) outcome = await send(this.http);
    if (handshakeCount === 2 && isHangUp(outcome)) return { kind: "untrusted" };
    if (outcome.kind === "unreachable" && /x509: |revoked/.test(outcome.message) && question.move === undefined) {
      const again = await send(this.#untrusted);
      return { kind: "untrusted", ...(again.kind === "answered" && { answer: again.answer }) };
    }
    if (outcome.kind !== "unsupported") return outcome;
    const told = sender && (await this.supersession([url], idOf(sender.clusterId)!, idOf(sender.memberId)!, timeoutMs));
    return told?.kind === "answered" ? { kind: "superseded", news: told.news } : outcome;
  }

  /**
   * Acquires a member's disaster recovery lock on behalf of a CLI command. `holderUrl` is the peer URL of the member on
   * whose machine the command runs.
   */
  recoveryLock(
    peerUrls: readonly string[],
    clusterId: bigint,
    holderUrl: string,
    timeoutMs: number,
  ): Promise<LockAnswer> {
    const headers = { "X-Etcd-Cluster-ID": idText(clusterId), "X-PeerURLs": holderUrl };
    const spec = specOf("recoveryLock", timeoutMs, { headers });
    return this.http.request(peerUrls, spec, ({ status, body }): LockAnswer | null => {
      // etcd has no recovery lock, and responds with 404.
      if (status === 200 || status === 404) return { kind: "granted" };
      if (status === 412 || (status === 403 && textOf(body) === SUPERSEDED_TEXT)) return { kind: "replaced" };
      const { holder, remainingMs } = (status === 409 ? objectIn(body) : null) ?? {};
      if (typeof remainingMs !== "number") return null;
      return { kind: "held", holder: urlsOf([String(holder)])?.[0]?.text ?? null, remainingMs };
    });
  }

  /**
   * Notifies a member that the member `memberId` holds Raft entries which the cluster has lost. With `isMerged`, it
   * reports instead that an operator has copied those writes back into the cluster (identity-routes.ts).
   */
  async announceDivergence(
    urls: readonly string[],
    { clusterId, memberId }: Pick<LocalIdentity, "clusterId" | "memberId">,
    isMerged: boolean,
    timeoutMs: number,
  ): Promise<{ readonly isRemoved: boolean }> {
    const headers = { "X-Etcd-Cluster-ID": idText(clusterId), "X-Server-From": idText(memberId) };
    const spec = specOf("diverged", timeoutMs, { method: isMerged ? "DELETE" : "POST", headers });
    return { isRemoved: (await this.http.request(urls, spec, ({ status }) => status)) === 410 };
  }

  /**
   * Asks whether a member could send this member (`local`) a database that has applied at least the Raft index
   * `leastIndex` (database-transfer.ts).
   */
  databaseOffer(urls: readonly string[], local: LocalIdentity, leastIndex: number): Promise<DatabaseOffer> {
    const spec = specOf("database", OFFER_MS, { headers: databaseHeaders(local, leastIndex) });
    return this.http.request(urls, spec, ({ status, body }): DatabaseOffer => {
      if (status === 200) return { kind: "offered" };
      if (status === STATUS_LAGGING) return { kind: "behind" };
      return { kind: "failed", message: status === 404 ? "it is etcd" : textOf(body) };
    });
  }

  /** Fetches a member's status report. If the member does not serve reports, fetches its version instead. */
  async report(
    { id, peerUrls }: Pick<Member, "id" | "peerUrls">,
    clusterId: bigint,
    timeoutMs: number,
  ): Promise<ReportOutcome> {
    const headers = { "X-Etcd-Cluster-ID": idText(clusterId) };
    const spec = specOf("report", timeoutMs / peerUrls.length, { headers, limitBytes: REPORT_BYTES, isFrequent: true });
    const outcome = await this.http.request(peerUrls, spec, ({ status, body }) => {
      if (status === 404) return { kind: "none" } as const;
      const report = status === 200 ? (objectIn(body) as SelfReport | null) : null;
      return report?.id === idText(id) ? ({ kind: "reported", report } as const) : null;
    });
    if (outcome.kind !== "none") return outcome;
    const version = await this.version(peerUrls, timeoutMs);
    return version.kind === "answered" ? { kind: "foreign", etcdVersion: version.server } : version;
  }

  hashKv(
    urls: readonly string[],
    clusterId: bigint,
    revision: number,
    timeoutMs: number,
  ): Promise<HashKvOutcome | { readonly kind: "cluster mismatch" } | Unreachable> {
    const headers = { "Content-Type": "application/json", "X-Etcd-Cluster-ID": idText(clusterId) };
    const body = Buffer.from(revision === 0 ? "{}" : JSON.stringify({ revision }));
    return this.http.request(urls, specOf("hashKv", timeoutMs, { headers, body }), (response) => {
      if (response.status !== 200)
        return decodeRejection(HASH_REJECTIONS, response, (text) => `unknown error: ${text}`);
      const decoded = objectIn(response.body);
      if (decoded === null) return null;
      const header = decoded.header as Record<string, unknown> | undefined;
      const hashed = {
        revision: numberIn(header?.revision),
        hash: numberIn(decoded.hash),
        compactRevision: numberIn(decoded.compact_revision),
        hashRevision: numberIn(decoded.hash_revision),
      };
      return { kind: "hashed", hashed } as const;
    });
  }

  /**
   * Makes a member serve a linearizable read, which precedes its response on this route. Resolves with the problem, or
   * with null on success or if the member lacks the route, as etcd 3.4 does. Retries once if the leader changes.
   */
  async testRead(urls: readonly string[], timeoutMs: number): Promise<string | null> {
    const problem = await this.#readOnce(urls, timeoutMs);
    return problem?.includes(ERRORS.LeaderChanged.message) ? this.#readOnce(urls, timeoutMs) : problem;
  }

  async #readOnce(urls: readonly string[], timeoutMs: number): Promise<string | null> {
    const spec = specOf("downgradeEnabled", timeoutMs / urls.length, { isFrequent: true });
    const outcome = await this.http.request(urls, spec, (response) => response);
    if (!("status" in outcome)) return outcome.message.replaceAll(ROUTES.downgradeEnabled.path, "");
    return outcome.status === 500 ? textOf(outcome.body).trim() : null;
  }

  downgradeEnabled(urls: readonly string[], timeoutMs: number): Promise<DowngradeOutcome | Unreachable> {
    return this.http.request(urls, specOf("downgradeEnabled", timeoutMs), ({ body }): DowngradeOutcome | null => {
      const text = textOf(body);
      return text === "true" || text === "false" ? { kind: "answered", isEnabled: text === "true" } : null;
    });
  }
}

function isHangUp({ message = "" }: { readonly kind: string; readonly message?: string }): boolean {
  return /socket hang up|connection closed|ECONNRESET|EPIPE/.test(message);
}

function objectIn(body: Buffer): Record<string, unknown> | null {
  const parsed: unknown = JSON.parse(body.toString("utf8"));
  return typeof parsed === "object" && parsed !== null ? (parsed as Record<string, unknown>) : null;
}

function numberIn(value: unknown): number {
  return typeof value === "number" ? value : 0;
}

/** The timeout for each member when the leader collects all members' versions. */
const VERSION_TIMEOUT_MS = 1000;

/**
 * Returns a function that queries all members' versions concurrently. The version of a member that times out is null.
 */
export function versionFetcherOf(client: PeerClient): FetchVersions {
  return (members, done) => {
    const pending = fanOut(members, ({ peerUrls }) => client.version(peerUrls, VERSION_TIMEOUT_MS));
    void pending.then(({ answers }) => done(members.map((member) => answers.get(member)?.server ?? null)));
  };
}

/** Returns a function that fetches one member's key-value hash at a revision, with a timeout of `timeoutMs`. */
export function hashFetcherOf(client: PeerClient, timeoutMs: number): FetchHash {
  return ({ peerUrls }, clusterId, revision, done) => {
    void client.hashKv(peerUrls, clusterId, revision, timeoutMs).then(done);
  };
}
