/**
 * The small requests we make to other members: who is in the cluster, which versions they run, the hash of their keys,
 * and what only the leader can do for a follower's clients. Each request takes a connection of its own, except that
 * keep-alives of leases share a few.
 *
 * The URLs given are tried in turn until one answers. A redirect is not followed, and no answer is read beyond its
 * limit. What goes wrong is a value (`unreachable`), never a rejected promise.
 */

import type { Agent, IncomingMessage, OutgoingHttpHeaders } from "node:http";
import {
  LeaseInternalRequest,
  LeaseInternalResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
} from "@quorate/api/messages";
import type { SelfReport } from "@quorate/health";
import type { LockAnswer } from "@quorate/lifecycle";
import type { Supersession } from "@quorate/lifecycle/disaster-recovery/lineage";
import { POSITION_HEADER } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { headerOf, idOf, type LocalIdentity, SUPERSEDED_TEXT } from "@quorate/lifecycle/identity/compatibility";
import { type CallerSummary, type Summary, summaryIn } from "@quorate/lifecycle/identity/split-detector";
import type { VoterState } from "@quorate/lifecycle/stateful-set/stop-decision";
import {
  type AskHash,
  type AskVersions,
  type DatabaseOffer,
  type DowngradeOutcome,
  type Failed,
  type HashKvOutcome,
  type KeepAliveOutcome,
  type LeaderLink,
  PEER_TEXTS,
  type PromoteOutcome,
  type TimeToLiveOutcome,
  type Unreachable,
} from "@quorate/member";
import { decodeMember, idText, type Member, parseUrls, type ServiceUrl } from "@quorate/membership";
import { type Timers, throwIfBroken } from "@quorate/world";
import type { Credentials } from "../tls/credentials.ts";
import { BEHIND, databaseHeaders, type SavedDatabase, saveDatabase } from "./database-transfer.ts";
import { Dialer, readSmallBody, urlsOf } from "./dialer.ts";
import { furtherIn, LeaseRenewals, RENEWAL_CONNECTIONS, withFurther } from "./lease-renewals.ts";
import { SNAPSHOT_ANSWER_MS } from "./limits.ts";
import type { FollowedRequests } from "./peer-hooks.ts";
import { ROUTES } from "./routes.ts";

/** Null unless `text` is a {@link Supersession} in JSON. */
export function supersessionIn(text: string): Supersession | null {
  try {
    const news = JSON.parse(text) as Supersession;
    const isId = (id: unknown): boolean => typeof id === "string" && idOf(id) !== null;
    const hasIds = isId(news.clusterId) && (news.memberId === null || isId(news.memberId));
    return hasIds && !Number.isNaN(new Date(news.atMs).getTime()) ? news : null;
  } catch {
    return null;
  }
}

export type MembersOutcome =
  | { readonly kind: "answered"; readonly clusterId: bigint; readonly members: readonly Member[] }
  | Unreachable;

export type VersionOutcome =
  | {
      readonly kind: "answered";
      readonly server: string;
      /** null: not decided yet. */
      readonly cluster: string | null;
      /** null: the member does not know it, or is too old to say. */
      readonly storage: string | null;
    }
  | Unreachable;

export type KeyOutcome = { readonly kind: "answered"; readonly keyPem: string } | Unreachable;

export type ReportOutcome =
  | { readonly kind: "reported"; readonly report: SelfReport }
  /** The member is no Quorate, or an old one, and makes no reports. */
  | { readonly kind: "foreign"; readonly etcdVersion: string }
  | Unreachable;

export interface PeerClientOptions {
  readonly tls: Credentials;
  readonly electionTimeoutMs: number;
  readonly timers: Timers;
  /** Is told of every request. Default: none is followed. */
  readonly followed?: FollowedRequests;
  /** See {@link Dialer}. Default null. */
  readonly localAddress?: string | null;
  /** See {@link Dialer}. Default false. */
  readonly isObserver?: boolean;
}

interface Answer {
  readonly status: number;
  readonly clusterId: bigint | null;
  readonly body: Buffer;
}

interface Ask {
  readonly method: "GET" | "POST" | "DELETE";
  readonly path: string;
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: Uint8Array;
  readonly limitMs: number;
  readonly limitBytes?: number;
  /** The connection is kept for the next such request. Default false. */
  readonly isFrequent?: boolean;
}

/** The longest pause in an answer's body. */
const ANSWER_SILENCE_MS = 5_000;
const OFFER_MS = 2_000;
/** The longest pause within a database's file. */
const DATABASE_SILENCE_MS = 30_000;
/** URLs whose connections are kept: more than clusters have members. */
const AGENTS = 32;
/** The largest answer, enough for a list of thousands of members. */
const ANSWER_BYTES = 4 * 1024 * 1024;
/** The largest report of a member on itself, which has a line for each other member. */
const REPORT_BYTES = 64 * 1024;
/** The largest answer that lists all keys of a lease; etcd's limit. */
const LEASE_ANSWER_BYTES = 100 * 1024 * 1024;

export class PeerClient {
  readonly dialer: Dialer;
  readonly timers: Timers;
  /** By URL: keep connections to the members that were sent frequent requests, the latest last. */
  readonly #agents = new Map<string, Agent>();

  constructor({ tls, electionTimeoutMs, timers, followed, localAddress, isObserver }: PeerClientOptions) {
    this.dialer = new Dialer(tls, electionTimeoutMs, timers, followed, localAddress, isObserver);
    this.timers = timers;
  }

  /** Who is in the cluster. The first URL that answers with a cluster id and at least one member is believed. */
  members(urls: readonly string[], limitMs: number): Promise<MembersOutcome> {
    return this.#ask(urls, { method: "GET", path: "/members", limitMs }, ({ status, clusterId, body }) => {
      if (status !== 200 || clusterId === null) return null;
      const members = membersIn(body);
      return members === null || members.length === 0 ? null : { kind: "answered", clusterId, members };
    });
  }

  version(urls: readonly string[], limitMs: number): Promise<VersionOutcome> {
    return this.#ask(urls, { method: "GET", path: "/version", limitMs }, ({ status, body }) => {
      const said = status === 200 ? objectIn(body) : null;
      if (typeof said?.etcdserver !== "string") return null;
      const version = (value: unknown, unknownText: string): string | null =>
        typeof value !== "string" || value === "" || value === unknownText ? null : value;
      return {
        kind: "answered",
        server: said.etcdserver,
        cluster: version(said.etcdcluster, "not_decided"),
        storage: version(said.storage, "unknown"),
      };
    });
  }

  /** Whether a member serves observers. One that does takes only POST at that path; etcd and earlier releases do not know it. */
  feedsObservers(
    urls: readonly string[],
    limitMs: number,
  ): Promise<{ readonly kind: "feeds" | "does not feed" } | Unreachable> {
    return this.#ask(urls, { method: "GET", path: ROUTES.observe.path, limitMs }, ({ status }) =>
      status === 405 ? ({ kind: "feeds" } as const) : status === 404 ? ({ kind: "does not feed" } as const) : null,
    );
  }

  /** The key of the cluster's own authority, as PEM. Voters have it. */
  authorityKey(urls: readonly string[], limitMs: number): Promise<KeyOutcome> {
    return this.#ask(urls, { method: "GET", path: ROUTES.caKey.path, limitMs }, ({ status, body }) =>
      status === 200 ? { kind: "answered", keyPem: body.toString("latin1") } : null,
    );
  }

  /** Has a member of a cluster with an authority of its own renew its certificate now. */
  renew(urls: readonly string[], limitMs: number): Promise<{ readonly kind: "renewed" } | Unreachable> {
    return this.#ask(urls, { method: "POST", path: ROUTES.renew.path, limitMs }, ({ status }) =>
      status === 200 ? ({ kind: "renewed" } as const) : null,
    );
  }

  /** Asks the leader to remove the member `id`, whose StatefulSet has `replicas`. */
  leave(
    urls: readonly string[],
    id: bigint,
    replicas: number,
    limitMs: number,
  ): Promise<{ readonly kind: "left" } | Failed | Unreachable> {
    const headers = { "X-Server-From": idText(id), "X-Quorate-Replicas": replicas };
    return this.#ask(urls, { method: "POST", path: ROUTES.leave.path, headers, limitMs }, ({ status, body }) =>
      status === 200 ? ({ kind: "left" } as const) : ({ kind: "failed", message: textOf(body) } as const),
    );
  }

  /** Whether a voter keeps serving. One that does not answer within `limitMs`, or has another id, is "down". */
  async stopState({ id, peerUrls }: Pick<Member, "id" | "peerUrls">, limitMs: number): Promise<VoterState> {
    const ask: Ask = { method: "GET", path: ROUTES.stopState.path, limitMs };
    const outcome = await this.#ask(peerUrls, ask, ({ status, body }): VoterState | null => {
      if (status === 404) return "unguarded";
      const states = ["serving", "waiting", "stopping", "down"] as const;
      return states.find((state) => textOf(body) === `${idText(id)} ${state}`) ?? null;
    });
    return typeof outcome === "string" ? outcome : "down";
  }

  /** Answered only by a member of a cluster that has taken the place of `clusterId`. */
  supersession(
    urls: readonly string[],
    clusterId: bigint,
    memberId: bigint,
    limitMs: number,
    caller?: { readonly peerUrls: readonly string[]; readonly position: string },
  ): Promise<{ readonly kind: "answered"; readonly news: Supersession } | Unreachable> {
    const own = caller && { "X-PeerURLs": caller.peerUrls.join(","), [POSITION_HEADER]: caller.position };
    const headers = { "X-Etcd-Cluster-ID": idText(clusterId), "X-Server-From": idText(memberId), ...own };
    const ask: Ask = { method: "GET", path: ROUTES.lineage.path, headers, limitMs, limitBytes: REPORT_BYTES };
    return this.#ask(urls, ask, ({ status, body }) => {
      const news = status === 200 ? supersessionIn(body.toString("utf8")) : null;
      return news === null ? null : ({ kind: "answered", news } as const);
    });
  }

  /** Exchanges summaries with the process at `own.claimedUrl`. "unsupported": that is etcd, or an earlier release. */
  summary(
    own: CallerSummary,
    limitMs: number,
  ): Promise<
    { readonly kind: "answered"; readonly summary: Summary } | { readonly kind: "unsupported" } | Unreachable
  > {
    // By this header a cluster that has replaced the caller's rejects it, and neither reports a split.
    const headers = { "X-Etcd-Cluster-ID": own.clusterId };
    const ask: Ask = {
      method: "POST",
      path: ROUTES.summary.path,
      headers,
      body: Buffer.from(JSON.stringify(own)),
      limitMs,
      limitBytes: REPORT_BYTES,
    };
    return this.#ask([own.claimedUrl], ask, ({ status, body }) => {
      if (status === 404) return { kind: "unsupported" } as const;
      const summary = status === 200 ? summaryIn(textOf(body)) : null;
      return summary && ({ kind: "answered", summary } as const);
    });
  }

  /** Takes a member's recovery lock for the command that runs beside the member at `holderUrl`. */
  recoveryLock(
    peerUrls: readonly string[],
    clusterId: bigint,
    holderUrl: string,
    limitMs: number,
  ): Promise<LockAnswer> {
    const headers = { "X-Etcd-Cluster-ID": idText(clusterId), "X-PeerURLs": holderUrl };
    const ask: Ask = { method: "POST", path: ROUTES.recoveryLock.path, headers, limitMs };
    return this.#ask(peerUrls, ask, ({ status, body }): LockAnswer | null => {
      // A member of commit f942494b has no lock.
      if (status === 200 || status === 404) return { kind: "granted" };
      if (status === 412 || (status === 403 && textOf(body) === SUPERSEDED_TEXT)) return { kind: "replaced" };
      const { holder, remainingMs } = (status === 409 ? objectIn(body) : null) ?? {};
      if (typeof remainingMs !== "number") return null;
      return { kind: "held", holder: urlsOf([String(holder)])?.[0]?.text ?? null, remainingMs };
    });
  }

  /** Tells a member that `memberId` holds entries which their cluster has lost, or no longer does (recovery/diverged-peers.ts). */
  async announceDivergence(
    urls: readonly string[],
    { clusterId, memberId }: Pick<LocalIdentity, "clusterId" | "memberId">,
    isMerged: boolean,
    limitMs: number,
  ): Promise<{ readonly isRemoved: boolean }> {
    const headers = { "X-Etcd-Cluster-ID": idText(clusterId), "X-Server-From": idText(memberId) };
    const ask: Ask = { method: isMerged ? "DELETE" : "POST", path: ROUTES.diverged.path, headers, limitMs };
    return { isRemoved: (await this.#ask(urls, ask, ({ status }) => status)) === 410 };
  }

  /** Whether a member could give `local` a database that has applied `leastIndex` (database-transfer.ts). */
  databaseOffer(urls: readonly string[], local: LocalIdentity, leastIndex: number): Promise<DatabaseOffer> {
    const ask: Ask = {
      method: "GET",
      path: ROUTES.database.path,
      headers: databaseHeaders(local, leastIndex),
      limitMs: OFFER_MS,
    };
    return this.#ask(urls, ask, ({ status, body }): DatabaseOffer => {
      if (status === 200) return { kind: "offered" };
      if (status === BEHIND) return { kind: "behind" };
      return { kind: "failed", message: status === 404 ? "it is etcd, or an earlier release" : textOf(body) };
    });
  }

  /** Writes that database into a file at `path`. Unlike the other requests it rejects, with the reason; also when `signal` ends it. */
  async database(
    urls: readonly string[],
    local: LocalIdentity,
    leastIndex: number,
    path: string,
    signal?: AbortSignal,
  ): Promise<SavedDatabase> {
    let problem: unknown;
    for (const url of parseUrls(urls.join(","))) {
      signal?.throwIfAborted();
      const headers = { ...databaseHeaders(local, leastIndex), "Content-Length": 0 };
      const request = this.dialer.request(url, { method: "POST", path: ROUTES.database.path, headers });
      signal?.addEventListener("abort", () => request.destroy(new Error("the transfer was given up")));
      // The other member writes the file before it answers.
      const timer = this.timers.after(SNAPSHOT_ANSWER_MS, () => request.destroy(new Error("request timed out")));
      try {
        const response = await new Promise<IncomingMessage>((resolve, reject) => {
          request.on("response", resolve).on("error", reject).end();
        });
        timer.cancel();
        response.setTimeout(DATABASE_SILENCE_MS, () => response.destroy(new Error("i/o timeout")));
        if (response.statusCode === 200) return await saveDatabase(response, path);
        const limits = { silenceMs: ANSWER_SILENCE_MS };
        const body = await new Promise<Buffer | null>((resolve) => readSmallBody(response, limits, resolve));
        problem = new Error(body === null ? `status ${response.statusCode}` : textOf(body));
      } catch (error) {
        throwIfBroken(error);
        problem = error;
      } finally {
        timer.cancel();
        request.destroy();
      }
    }
    throw problem;
  }

  /** How a member is. One that makes no reports is asked for its version instead. */
  async report(
    { id, peerUrls }: Pick<Member, "id" | "peerUrls">,
    clusterId: bigint,
    limitMs: number,
  ): Promise<ReportOutcome> {
    const headers = { "X-Etcd-Cluster-ID": idText(clusterId) };
    const ask: Ask = {
      method: "GET",
      path: "/members/report",
      headers,
      limitMs: limitMs / peerUrls.length,
      limitBytes: REPORT_BYTES,
      isFrequent: true,
    };
    const outcome = await this.#ask(
      peerUrls,
      ask,
      ({ status, body }): ReportOutcome | { readonly kind: "none" } | null => {
        if (status === 404) return { kind: "none" };
        const report = status === 200 ? (objectIn(body) as SelfReport | null) : null;
        return report?.id === idText(id) ? { kind: "reported", report } : null;
      },
    );
    if (outcome.kind !== "none") return outcome;
    const version = await this.version(peerUrls, limitMs);
    return version.kind === "answered" ? { kind: "foreign", etcdVersion: version.server } : version;
  }

  /** `token`: the auth token of the client that asked us; null if it sent none. */
  promote(
    urls: readonly string[],
    id: bigint,
    token: string | null,
    limitMs: number,
  ): Promise<PromoteOutcome | Unreachable> {
    const headers = token === null ? {} : { Authorization: token };
    const ask: Ask = { method: "POST", path: `/members/promote/${id}`, headers, limitMs };
    return this.#ask(urls, ask, ({ status, body }): PromoteOutcome | null => {
      const text = textOf(body);
      if (status === 404) return { kind: "not found" };
      if (status === 412 && text.includes(PEER_TEXTS.learnerNotReady)) return { kind: "not in sync" };
      if (status === 412 && text.includes(PEER_TEXTS.notLearner)) return { kind: "not a learner" };
      if (status !== 200) return { kind: "failed", message: `member promote: unknown error(${text})` };
      const members = membersIn(body);
      return members === null ? null : { kind: "promoted", members };
    });
  }

  hashKv(
    urls: readonly string[],
    clusterId: bigint,
    revision: number,
    limitMs: number,
  ): Promise<HashKvOutcome | { readonly kind: "cluster mismatch" } | Unreachable> {
    const ask: Ask = {
      method: "GET",
      path: "/members/hashkv",
      headers: { "Content-Type": "application/json", "X-Etcd-Cluster-ID": idText(clusterId) },
      body: Buffer.from(revision === 0 ? "{}" : JSON.stringify({ revision })),
      limitMs,
    };
    return this.#ask(urls, ask, ({ status, body }): HashKvOutcome | { kind: "cluster mismatch" } | null => {
      const text = textOf(body);
      if (status === 400 && text.includes(PEER_TEXTS.compacted)) return { kind: "compacted" };
      if (status === 400 && text.includes(PEER_TEXTS.futureRevision)) return { kind: "future revision" };
      if (status === 412 && text.includes(PEER_TEXTS.clusterMismatch)) return { kind: "cluster mismatch" };
      if (status !== 200) return { kind: "failed", message: `unknown error: ${text}` };
      const said = objectIn(body);
      if (said === null) return null;
      const header = said.header as Record<string, unknown> | undefined;
      return {
        kind: "hashed",
        hashed: {
          revision: numberIn(header?.revision),
          hash: numberIn(said.hash),
          compactRevision: numberIn(said.compact_revision),
          hashRevision: numberIn(said.hash_revision),
        },
      };
    });
  }

  leaseKeepAlive(
    urls: readonly string[],
    ids: readonly bigint[],
    limitMs: number,
  ): Promise<KeepAliveOutcome | Unreachable> {
    const id = ids[0]!;
    const ask: Ask = {
      method: "POST",
      path: "/leases",
      headers: PROTOBUF,
      body: withFurther(LeaseKeepAliveRequest.encode({ ID: id }), ids.slice(1)),
      limitMs,
      isFrequent: true,
    };
    return this.#ask(urls, ask, ({ status, body }): KeepAliveOutcome | null => {
      const refusal = leaseRefusal(status, body);
      if (refusal !== null) return refusal;
      const { ID, TTL } = LeaseKeepAliveResponse.decode(body);
      return ID === id ? { kind: "renewed", ttlSeconds: TTL, furtherTtlsSeconds: furtherIn(body).map(Number) } : null;
    });
  }

  leaseTimeToLive(
    urls: readonly string[],
    id: bigint,
    withKeys: boolean,
    limitMs: number,
  ): Promise<TimeToLiveOutcome | Unreachable> {
    const ask: Ask = {
      method: "POST",
      path: "/leases/internal",
      headers: PROTOBUF,
      body: LeaseInternalRequest.encode({ LeaseTimeToLiveRequest: { ID: id, keys: withKeys } }),
      limitMs,
      limitBytes: LEASE_ANSWER_BYTES,
    };
    return this.#ask(urls, ask, ({ status, body }): TimeToLiveOutcome | null => {
      const refusal = leaseRefusal(status, body);
      if (refusal !== null) return refusal;
      const said = LeaseInternalResponse.decode(body).LeaseTimeToLiveResponse;
      if (said?.ID !== id) return null;
      return { kind: "found", ttlSeconds: said.TTL, grantedTtlSeconds: said.grantedTTL, keys: said.keys };
    });
  }

  downgradeEnabled(urls: readonly string[], limitMs: number): Promise<DowngradeOutcome | Unreachable> {
    return this.#ask(
      urls,
      { method: "GET", path: "/downgrade/enabled", limitMs },
      ({ body }): DowngradeOutcome | null => {
        const text = textOf(body);
        return text === "true" || text === "false" ? { kind: "answered", isEnabled: text === "true" } : null;
      },
    );
  }

  /** `read` returns null for an answer that does not fit the question, and throws if it cannot be decoded. */
  async #ask<T>(urls: readonly string[], ask: Ask, read: (answer: Answer) => T | null): Promise<T | Unreachable> {
    let message = "no URLs";
    let isStranger = false;
    for (const text of urls) {
      isStranger = false;
      try {
        const [url] = parseUrls(text);
        if (url === undefined) continue;
        const answer = await this.#answerOf(url, ask);
        isStranger = true;
        const outcome = read(answer);
        if (outcome !== null) return outcome;
        message = `${text}${ask.path} answered with status ${answer.status} and nothing of use`;
      } catch (error) {
        throwIfBroken(error);
        message = `${text}${ask.path}: ${(error as Error).message}`;
      }
    }
    return { kind: "unreachable", message, ...(isStranger ? { isStranger } : {}) };
  }

  #agentFor(url: ServiceUrl): Agent {
    const agent = this.#agents.get(url.text) ?? this.dialer.keepAlive(url, RENEWAL_CONNECTIONS);
    this.#agents.delete(url.text);
    this.#agents.set(url.text, agent);
    // A forgotten agent's connections are closed when they have been idle for a while.
    if (this.#agents.size > AGENTS) this.#agents.delete(this.#agents.keys().next().value!);
    return agent;
  }

  #answerOf(url: ServiceUrl, ask: Ask): Promise<Answer> {
    const { method, path, body, limitMs, limitBytes } = ask;
    return new Promise((resolve, reject) => {
      const length = body === undefined && method === "GET" ? {} : { "Content-Length": body?.length ?? 0 };
      const headers = { ...ask.headers, ...length };
      const agent = ask.isFrequent ? { agent: this.#agentFor(url) } : {};
      const request = this.dialer.request(url, { method, path, headers, ...agent });
      const timedOut = (): void => void request.destroy(new Error("request timed out"));
      let timer = this.timers.after(limitMs, timedOut);
      const restartTimer = (): void => {
        timer.cancel();
        timer = this.timers.after(limitMs, timedOut);
      };
      // Connecting, the handshake and the request take a round trip each. A member on a slow link must not be taken for one that is down.
      if (!ask.isFrequent)
        request.on("socket", (socket) => socket.once("connect", restartTimer).once("secureConnect", restartTimer));
      request.on("error", reject);
      request.on("close", () => {
        timer.cancel();
        reject(new Error("connection closed"));
      });
      request.on("response", (response) => {
        const limits = { silenceMs: ANSWER_SILENCE_MS, sizeBytes: limitBytes ?? ANSWER_BYTES };
        readSmallBody(response, limits, (bytes, problem) => {
          if (bytes === null) {
            reject(new Error(`the answer is ${problem}`));
            request.destroy();
          } else {
            const clusterId = idOf(headerOf(response.headers, "x-etcd-cluster-id"));
            resolve({ status: response.statusCode ?? 0, clusterId, body: bytes });
          }
        });
      });
      request.end(body);
    });
  }
}

const PROTOBUF: OutgoingHttpHeaders = { "Content-Type": "application/protobuf" };

function leaseRefusal(
  status: number,
  body: Buffer,
): { readonly kind: "not found" } | { readonly kind: "timed out" } | { kind: "failed"; message: string } | null {
  if (status === 408) return { kind: "timed out" };
  if (status === 404) return { kind: "not found" };
  return status === 200 ? null : { kind: "failed", message: `lease: unknown error(${textOf(body)})` };
}

function textOf(body: Buffer): string {
  return body.toString("utf8").trimEnd();
}

function objectIn(body: Buffer): Record<string, unknown> | null {
  const parsed: unknown = JSON.parse(body.toString("utf8"));
  return typeof parsed === "object" && parsed !== null ? (parsed as Record<string, unknown>) : null;
}

function numberIn(value: unknown): number {
  return typeof value === "number" ? value : 0;
}

/** null: not a list. Throws if one of them is not a member. */
function membersIn(body: Buffer): Member[] | null {
  const text = body.toString("utf8");
  const parsed: unknown = JSON.parse(text);
  if (!Array.isArray(parsed)) return null;
  // The ids are beyond what numbers hold, so each member is cut out of the text and read as one.
  return elementsIn(text).map((each) => decodeMember(each));
}

/** The objects of a JSON list that has been parsed before, as they are written. */
function elementsIn(list: string): string[] {
  const elements: string[] = [];
  let depth = 0;
  let start = 0;
  for (let i = 0; i < list.length; i++) {
    const at = list[i];
    if (at === '"') {
      for (i++; list[i] !== '"'; i++) if (list[i] === "\\") i++;
    } else if (at === "{") {
      if (depth++ === 0) start = i;
    } else if (at === "}" && --depth === 0) {
      elements.push(list.slice(start, i + 1));
    }
  }
  return elements;
}

/** How long the leader waits for each member's version when it asks all of them. */
const VERSION_LIMIT_MS = 1000;

/** Asks all members at once; a member that does not answer in time has the version null. */
export function askVersionsOf(client: PeerClient): AskVersions {
  return (members, done) => {
    const answers = members.map(async ({ peerUrls }) => {
      const answer = await client.version(peerUrls, VERSION_LIMIT_MS);
      return answer.kind === "answered" ? answer.server : null;
    });
    void Promise.all(answers).then(done);
  };
}

/** Asks one member for the hash of its keys at a revision, and waits up to `limitMs` for the answer. */
export function askHashOf(client: PeerClient, limitMs: number): AskHash {
  return ({ peerUrls }, clusterId, revision, done) => {
    void client.hashKv(peerUrls, clusterId, revision, limitMs).then(done);
  };
}

/**
 * Requests that only the leader can answer. Each fails after `limitMs`; services try again for as long as their callers may
 * wait.
 */
export function leaderLinkOf(client: PeerClient, limitMs: number): LeaderLink {
  const tell = <Outcome extends { readonly kind: string }>(
    asked: Promise<Outcome | Unreachable>,
    done: (outcome: Exclude<Outcome, Unreachable> | Failed) => void,
  ): void => {
    void asked.then((outcome) => {
      const { kind, message } = outcome as Unreachable;
      done(kind === "unreachable" ? { kind: "failed", message } : (outcome as Exclude<Outcome, Unreachable>));
    });
  };
  const renewals = new LeaseRenewals(
    (urls, ids) => new Promise((resolve) => tell(client.leaseKeepAlive(urls, ids, limitMs), resolve)),
    client.timers,
    limitMs,
  );
  return {
    leaseKeepAlive: (urls, ids, done) => renewals.renew(urls, ids, done),
    leaseTimeToLive: (urls, id, withKeys, done) => tell(client.leaseTimeToLive(urls, id, withKeys, limitMs), done),
    promote: (urls, id, token, done) => tell(client.promote(urls, id, token, limitMs), done),
  };
}
