/**
 * The handlers of the peer port routes (routes.ts) that every member serves: Raft messages, streams and snapshots, and
 * the small requests between members (member/src/peers/peer-requests.ts). The order of checks, the status codes and the
 * texts match etcd. This file handles only HTTP: it passes messages and streams to the transport, and requests to the
 * member.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import {
  LeaseInternalRequest,
  LeaseInternalResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
} from "@quorate/api/messages";
import { forPeerPort } from "@quorate/health";
import { FEATURES, FEATURES_HEADER, headerOf, idOf, supportsWitness } from "@quorate/lifecycle/identity/compatibility";
import { DUPLICATE_HEADER, IDENTITY_HEADER } from "@quorate/lifecycle/identity/identity-header";
import { type HashKv, OBSERVERS_MAX, PEER_TEXTS, type PeerRequests, renewInOrder } from "@quorate/member";
import { encodeMember, idText, type Member } from "@quorate/membership";
import { MalformedMessage as MalformedProto } from "@quorate/protobuf";
import { decodeMessage, MalformedMessage, type Message, type NodeId } from "@quorate/raft";
import { type HttpResponse, json, text } from "../http/responses.ts";
import { DatabaseDonor } from "./database-transfer.ts";
import { readSmallBody } from "./dialer.ts";
import { extraValuesIn, withExtraValues } from "./lease-renewals.ts";
import { POSTED_BYTES, POSTED_MESSAGE_BYTES } from "./limits.ts";
import { acceptObserverStream } from "./observer-streams.ts";
import type { PeerCall, RouteHandlers } from "./router.ts";
import { FILES_FORMAT, ROUTES } from "./routes.ts";
import type { SnapshotReceiver } from "./snapshot-receiver.ts";
import type { StreamKind } from "./stream-writer.ts";
import type { Received, TransportDeps } from "./transport-deps.ts";

/** The operations that the peer port handlers need from the transport. */
export interface PeerStreams {
  hasPeer(id: NodeId): boolean;
  isRemoved(id: NodeId): boolean;
  /**
   * Registers a sender from the ID and URLs in its request headers. Ignored if the sender is already known or a URL is
   * malformed.
   */
  introduce(id: NodeId, urls: readonly string[]): void;
  /** Starts streaming messages for the peer into the response, whose headers have already been sent. */
  attach(id: NodeId, kind: StreamKind, response: ServerResponse): void;
}

type Respond = PeerCall["respond"];

export class PeerHandler {
  readonly #deps: TransportDeps;
  readonly #streams: PeerStreams;
  readonly #requests: PeerRequests;
  readonly #snapshots: SnapshotReceiver;
  readonly #donor: DatabaseDonor;
  /** The memory reserved for the POST /raft request bodies that are currently being read. */
  #reservedBytes = 0;

  constructor(
    deps: TransportDeps,
    streams: PeerStreams,
    requests: PeerRequests,
    snapshots: SnapshotReceiver,
    checkpointPath: string | null,
  ) {
    this.#deps = deps;
    this.#streams = streams;
    this.#requests = requests;
    this.#snapshots = snapshots;
    this.#donor = new DatabaseDonor(deps, requests, checkpointPath);
  }

  get handlers(): RouteHandlers {
    const requests = this.#requests;
    return {
      message: (call) => this.#message(call),
      stream: (call) => this.#stream(call),
      snapshot: (call) => this.#snapshot(call),
      probe: ({ respond }) => respond(this.#probe()),
      version: ({ respond }) => respond(json(200, requests.versionBody())),
      members: ({ respond }) => respond(membersJson(requests.members())),
      promote: (call) => this.#promote(call),
      hashKv: (call) => this.#hashKv(call),
      leaseKeepAlive: (call) =>
        this.#lease(
          call,
          (body) => [LeaseKeepAliveRequest.decode(body).ID, ...extraValuesIn(body)],
          (ids) => this.#keepAlive(ids, call.respond),
        ),
      leaseTimeToLive: (call) =>
        this.#lease(
          call,
          (body) => LeaseInternalRequest.decode(body),
          (decodedRequest) => this.#timeToLive(decodedRequest, call.respond),
        ),
      downgradeEnabled: ({ respond }) => this.#downgrade(respond),
      filesFormat: ({ respond }) => respond(text(200, FILES_FORMAT)),
      filesSnapshot: (call) => this.#snapshot(call),
      report: ({ respond }) => respond(json(200, JSON.stringify(forPeerPort(requests.selfReport())))),
      database: (call) => this.#donor.handle(call),
      checkpoint: (call) => void this.#donor.handleCheckpoint(call),
      observe: (call) => this.#observe(call),
    };
  }

  #message({ request, respond }: PeerCall): void {
    const rejection = this.#rejectionOf(request);
    if (rejection !== null) return respond(rejection);
    const reserved = reservationOf(request);
    if (this.#reservedBytes + reserved > POSTED_BYTES) return respond(text(503, "too many requests\n"));
    this.#reservedBytes += reserved;
    this.#introduceSender(request);
    const { log, local, metrics, events, timeouts } = this.#deps;
    const address = request.socket.remoteAddress;
    const limits = { idleTimeoutMs: timeouts.readMs, sizeBytes: POSTED_MESSAGE_BYTES };
    readSmallBody(request, limits, (body) => {
      this.#reservedBytes -= reserved;
      if (body === null) {
        log.warn("failed to read Raft message", { "local-member-id": idText(local.memberId) });
        metrics.receiveFailures(address).add();
        respond(text(400, "error reading raft message\n"));
        return;
      }
      let message: Message;
      try {
        // Copy the request body. Decoded entries keep views into the body, and a short body would keep a whole slab of
        // Buffer's shared pool in memory.
        message = decodeMessage(new Uint8Array(body));
      } catch (error) {
        if (!(error instanceof MalformedMessage)) throw error;
        log.warn("failed to unmarshal Raft message", { "local-member-id": idText(local.memberId), error });
        metrics.receiveFailures(address).add();
        respond(text(400, "error unmarshalling raft message\n"));
        return;
      }
      metrics.receivedBytes(message.from).add(body.length);
      respond(responseFor(events.received(message, null)));
    });
  }

  #snapshot({ request, respond }: PeerCall): void {
    const rejection = this.#rejectionOf(request);
    if (rejection !== null) return respond(rejection);
    this.#introduceSender(request);
    // The promise rejects only on a bug. It is left unhandled so that the process crashes.
    void this.#snapshots.receive(request).then(respond);
  }

  #observe({ request, response, respond }: PeerCall): void {
    const { replicationSender } = this.#requests;
    if (replicationSender.canAccept) acceptObserverStream(request, response, replicationSender);
    else respond(text(503, `this member accepts no more observers: it has ${OBSERVERS_MAX}, or it is stopping\n`));
  }

  #stream({ path, request, response, respond }: PeerCall): void {
    const { gate, local, log } = this.#deps;
    if (gate !== undefined) response.setHeader(IDENTITY_HEADER, gate.header);
    const reject = (status: number, body: string): void => respond(text(status, body));
    const slash = path.lastIndexOf("/");
    const kind = kindOf(path.slice(0, slash));
    if (kind === null) return reject(404, "invalid path\n");
    const from = idOf(path.slice(slash + 1));
    const fields = {
      "local-member-id": idText(local.memberId),
      "remote-peer-id-from": from === null ? path.slice(slash + 1) : idText(from),
    };
    if (from === null) {
      log.warn("failed to parse path into ID", fields);
      return reject(404, "invalid from\n");
    }
    if (this.#streams.isRemoved(from)) {
      log.warn("rejected stream from remote peer because it was removed", fields);
      return reject(410, "removed member\n");
    }
    if (!this.#streams.hasPeer(from)) {
      this.#introduce(from, request);
      log.warn("failed to find remote peer in cluster", { ...fields, "cluster-id": idText(local.clusterId) });
      return reject(404, "error sender not found\n");
    }
    const to = headerOf(request.headers, "x-raft-to");
    if (to !== idText(local.memberId)) {
      log.warn("ignored streaming request; ID mismatch", { ...fields, "remote-peer-id-header": to });
      return reject(412, "to field mismatch\n");
    }
    const rejection = this.#rejectionOf(request, from);
    if (rejection !== null) return respond(rejection);
    if (supportsWitness(request.headers)) response.setHeader(FEATURES_HEADER, FEATURES);
    response.writeHead(200).flushHeaders();
    request.resume();
    this.#streams.attach(from, kind, response);
  }

  /**
   * Verifies that the caller really is member `from`. Returns null if the request is accepted, and otherwise a
   * rejection with status 409. etcd and earlier Quorate releases retry a request after a 409.
   */
  #rejectionOf({ headers }: IncomingMessage, from = idOf(headerOf(headers, "x-server-from"))): HttpResponse | null {
    const { gate } = this.#deps;
    if (gate === undefined || from === null || this.#streams.isRemoved(from)) return null;
    const peerUrl = headerOf(headers, "x-peerurls").split(",")[0]!;
    const verdict = gate.judgeRequest(from, headerOf(headers, IDENTITY_HEADER), peerUrl);
    if (verdict.kind === "admitted") return null;
    if (verdict.kind === "otherHistory") return text(409, "history ID mismatch\n");
    const response = text(409, "another process runs as this member\n");
    if (verdict.kind === "undecided") return response;
    return { ...response, headers: { ...response.headers, [DUPLICATE_HEADER]: encodeURIComponent(verdict.peerUrl) } };
  }

  #introduceSender(request: IncomingMessage): void {
    const from = idOf(headerOf(request.headers, "x-server-from"));
    if (from !== null) this.#introduce(from, request);
  }

  #introduce(from: NodeId, request: IncomingMessage): void {
    const urls = headerOf(request.headers, "x-peerurls");
    if (urls !== "") this.#streams.introduce(from, urls.split(","));
  }

  #probe(): HttpResponse {
    const now = new Date(this.#deps.clock.wallMs()).toISOString();
    return {
      status: 200,
      headers: { "content-type": "text/plain; charset=utf-8" },
      body: `{"OK":true,"Now":"${now}"}\n`,
    };
  }

  #promote({ path, request, respond }: PeerCall): void {
    const idText = path.slice(ROUTES.promote.path.length);
    const id = /^\d{1,20}$/.test(idText) ? BigInt(idText) : null;
    if (id === null || id >= 2n ** 64n) return respond(text(404, `member ${idText} not found in cluster\n`));
    const token = headerOf(request.headers, "authorization");
    this.#requests.promote(id, token === "" ? null : token, (outcome) => {
      if (outcome.kind !== "promoted") {
        const error = outcome.kind === "failed" ? outcome.message : outcome.kind;
        this.#deps.log.warn("failed to promote a member", { "member-id": id.toString(16), error });
      }
      switch (outcome.kind) {
        case "promoted":
          return respond(membersJson(outcome.members));
        case "not found":
          return respond(text(404, `${PEER_TEXTS.memberNotFound}\n`));
        case "not a learner":
          return respond(text(412, `${PEER_TEXTS.notLearner}\n`));
        case "not in sync":
          return respond(text(412, `${PEER_TEXTS.learnerNotReady}\n`));
        case "failed":
          return respond(json(500, '{"message":"Internal Server Error"}'));
        default:
          return outcome satisfies never;
      }
    });
  }

  #hashKv({ request, response, respond }: PeerCall): void {
    readSmallBody(request, { idleTimeoutMs: this.#deps.timeouts.readMs }, (body) => {
      if (body === null) return respond(text(400, "error reading body\n"));
      const revision = revisionIn(body.toString("utf8"));
      if (revision === null) return respond(text(400, "error unmarshalling request\n"));
      this.#requests.hashKv(revision, (outcome) => {
        switch (outcome.kind) {
          case "hashed":
            response.setHeader("x-etcd-cluster-id", idText(this.#deps.local.clusterId));
            return respond(json(200, hashJson(outcome.hashed)));
          case "compacted":
            return respond(text(400, `${PEER_TEXTS.compacted}\n`));
          case "future revision":
            return respond(text(400, `${PEER_TEXTS.futureRevision}\n`));
          case "failed":
            return respond(text(400, `${outcome.message}\n`));
          default:
            return outcome satisfies never;
        }
      });
    });
  }

  #lease<Decoded>(
    { request, respond }: PeerCall,
    decode: (body: Buffer) => Decoded,
    serve: (decodedRequest: Decoded) => void,
  ): void {
    readSmallBody(request, { idleTimeoutMs: this.#deps.timeouts.readMs }, (body, problem) => {
      if (problem === "too large") return respond(text(413, "request body too large\n"));
      if (body === null) return respond(text(400, "error reading body\n"));
      const decodedRequest = decoded(() => decode(body));
      if (decodedRequest === null) respond(text(400, "error unmarshalling request\n"));
      else serve(decodedRequest);
    });
  }

  #keepAlive(ids: readonly bigint[], respond: Respond): void {
    renewInOrder(this.#requests, ids, (outcome) => {
      switch (outcome.kind) {
        case "renewed": {
          const first = LeaseKeepAliveResponse.encode({ ID: ids[0]!, TTL: outcome.ttlSeconds });
          return respond(protobuf(withExtraValues(first, outcome.furtherTtlsSeconds?.map(BigInt) ?? [])));
        }
        case "not found":
          return respond(text(404, `${PEER_TEXTS.leaseNotFound}\n`));
        case "timed out":
          return respond(text(408, `${PEER_TEXTS.notApplied}\n`));
        case "failed":
          return respond(text(400, `${outcome.message}\n`));
        default:
          return outcome satisfies never;
      }
    });
  }

  #timeToLive({ LeaseTimeToLiveRequest: decodedRequest }: LeaseInternalRequest, respond: Respond): void {
    const id = decodedRequest?.ID ?? 0n;
    this.#requests.leaseTimeToLive(id, decodedRequest?.keys ?? false, (outcome) => {
      switch (outcome.kind) {
        case "found": {
          const { ttlSeconds: TTL, grantedTtlSeconds: grantedTTL, keys } = outcome;
          const answer = { header: {}, ID: id, TTL, grantedTTL, keys };
          return respond(protobuf(LeaseInternalResponse.encode({ LeaseTimeToLiveResponse: answer })));
        }
        case "not found":
          return respond(text(404, `${PEER_TEXTS.leaseNotFound}\n`));
        case "timed out":
          return respond(text(408, `${PEER_TEXTS.notApplied}\n`));
        case "failed":
          return respond(text(500, `${outcome.message}\n`));
        default:
          return outcome satisfies never;
      }
    });
  }

  #downgrade(respond: Respond): void {
    this.#requests.downgradeEnabled((outcome) => {
      const answer =
        outcome.kind === "answered"
          ? { status: 200, headers: { "content-type": "text/plain" }, body: String(outcome.isEnabled) }
          : text(500, `failed linearized read: ${outcome.message}\n`);
      respond(answer);
    });
  }
}

/**
 * Returns the response to a posted message or snapshot. An etcd member shuts down when it receives 403, which is
 * correct for a removed member. For a message addressed to another member, etcd's code intends 403 too but sends 500 by
 * mistake. We also send 500, because that sender should keep running.
 */
export function responseFor(received: Received): HttpResponse {
  switch (received) {
    case "stepped":
      return { status: 204, headers: {}, body: "" };
    case "removed sender":
      return json(403, '{"message":"cannot process message from removed member"}');
    case "mismatched":
    case "refused":
      return text(500, "error processing raft message\n");
    default:
      return received satisfies never;
  }
}

function kindOf(path: string): StreamKind | null {
  if (path === "/raft/stream/msgapp") return "stream MsgApp v2";
  return path === "/raft/stream/message" ? "stream Message" : null;
}

/** Returns the result of `decode`, or null if the bytes are malformed. */
function decoded<T>(decode: () => T): T | null {
  try {
    return decode();
  } catch (error) {
    if (error instanceof MalformedProto) return null;
    throw error;
  }
}

function protobuf(body: Uint8Array): HttpResponse {
  return { status: 200, headers: { "content-type": "application/protobuf" }, body };
}

function membersJson(members: readonly Member[]): HttpResponse {
  return json(200, `[${members.map(encodeMember).join(",")}]\n`);
}

/**
 * Parses the revision of a hash request. Returns null if the request is malformed. A value above 2^53 is rounded, which
 * is harmless because it is a future revision anyway.
 */
function revisionIn(body: string): number | null {
  try {
    const parsed = JSON.parse(body) as { revision?: unknown } | null;
    if (typeof parsed !== "object" || Array.isArray(parsed)) return null;
    const revision = parsed?.revision ?? 0;
    return typeof revision === "number" && Number.isInteger(revision) ? revision : null;
  } catch {
    return null;
  }
}

/** Encodes the response to a hash request. Zero fields are omitted, as in Go. */
function hashJson({ revision, hash, compactRevision, hashRevision }: HashKv): string {
  return JSON.stringify({
    header: { revision: revision || undefined },
    hash: hash || undefined,
    compact_revision: compactRevision || undefined,
    hash_revision: hashRevision || undefined,
  });
}

/** Returns the memory to reserve for a posted message: its Content-Length, or the maximum if it has none. */
function reservationOf(request: IncomingMessage): number {
  const length = Number(request.headers["content-length"] ?? POSTED_MESSAGE_BYTES);
  return Math.min(Number.isNaN(length) ? POSTED_MESSAGE_BYTES : length, POSTED_MESSAGE_BYTES);
}
