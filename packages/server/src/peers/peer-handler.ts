/**
 * The handlers of the peer port routes (routes.ts) that every member serves: Raft messages, streams and snapshots, and
 * the small requests between members (member/src/peers/peer-requests.ts). The order of checks, the status codes and the
 * texts match etcd. This file handles only HTTP: it passes messages and streams to the transport, and requests to the
 * member.
 */
import type { IncomingMessage } from "node:http";
import {
  LeaseInternalRequest,
  LeaseInternalResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
} from "@quorate/api/messages";
import { forPeerPort, reportText } from "@quorate/health";
import { type HttpResponse, json, text } from "@quorate/host/http/responses";
import { readSmallBody } from "@quorate/host/peers/dialer";
import { POSTED_BYTES, POSTED_MESSAGE_BYTES } from "@quorate/host/peers/limits";
import { encodeRejection, HASH_REJECTIONS, LEASE_REJECTIONS, PROMOTE_REJECTIONS } from "@quorate/host/peers/rejections";
import { FILES_FORMAT, ROUTES } from "@quorate/host/peers/routes";
import { FEATURES, FEATURES_HEADER, headerOf, idOf, supportsWitness } from "@quorate/lifecycle/identity/compatibility";
import { DUPLICATE_HEADER, decodeClaim, IDENTITY_HEADER } from "@quorate/lifecycle/identity/identity-header";
import { type HashKv, OBSERVERS_MAX, type PeerRequests } from "@quorate/member";
import { encodeMember, idText, type Member } from "@quorate/membership";
import type { LogFields } from "@quorate/platform";
import { MalformedMessage as MalformedProto } from "@quorate/protobuf";
import { decodeMessage, MalformedMessage, type Message } from "@quorate/raft";
import { DatabaseDonor } from "./database-transfer.ts";
import { extraValuesIn, withExtraValues } from "./lease-renewals.ts";
import { acceptObserverStream } from "./observer-streams.ts";
import type { RootPasswordGate } from "./root-password-gate.ts";
import type { PeerCall, RouteHandlers } from "./router.ts";
import { SnapshotReceiver } from "./snapshot-receiver.ts";
import { responseFor, type StreamKind, type TransportDeps } from "./transport-deps.ts";
import { vitalsHeaders, vitalsIn } from "./vitals-header.ts";

const OTHER_HISTORY: HttpResponse = text(409, "history ID mismatch\n");

export class PeerHandler {
  readonly #deps: TransportDeps;
  readonly #requests: PeerRequests;
  readonly #snapshots: SnapshotReceiver;
  readonly #donor: DatabaseDonor;
  readonly #passwordGate: RootPasswordGate | undefined;
  /** The memory reserved for the POST /raft request bodies that are currently being read. */
  #reservedBytes = 0;

  constructor(deps: TransportDeps, requests: PeerRequests, passwordGate?: RootPasswordGate) {
    this.#passwordGate = passwordGate;
    this.#deps = deps;
    this.#requests = requests;
    this.#snapshots = new SnapshotReceiver(deps);
    this.#donor = new DatabaseDonor(deps, requests);
  }

  get handlers(): RouteHandlers {
    const requests = this.#requests;
    return {
      message: (call) => this.#message(call),
      stream: (call) => this.#stream(call),
      snapshot: (call) => this.#snapshot(call),
      probe: (call) => call.respond(this.#probe(call)),
      version: ({ respond }) => respond(json(200, requests.versionBody())),
      members: ({ respond }) => respond(membersJson(requests.members())),
      promote: (call) => this.#promote(call),
      hashKv: (call) => this.#hashKv(call),
      leaseKeepAlive: (call) => this.#keepAlive(call),
      leaseTimeToLive: (call) => this.#timeToLive(call),
      downgradeEnabled: (call) => this.#downgrade(call),
      filesFormat: ({ respond }) => respond(text(200, FILES_FORMAT)),
      filesSnapshot: (call) => this.#snapshot(call),
      report: (call) => call.respond(this.#report(call)),
      database: (call) => this.#database(call),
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
    this.#introduce(request);
    const { log, local, metrics, events, timeouts } = this.#deps;
    const address = request.socket.remoteAddress;
    const failed = (logged: string, told: string, fields: LogFields = {}): void => {
      log.warn(logged, { "local-member-id": idText(local.memberId), ...fields });
      metrics.receiveFailures(address).add();
      respond(text(400, told));
    };
    readSmallBody(request, { idleTimeoutMs: timeouts.readMs, sizeBytes: POSTED_MESSAGE_BYTES }, (body) => {
      this.#reservedBytes -= reserved;
      if (body === null) return failed("failed to read Raft message", "error reading raft message\n");
      let message: Message;
      try {
        // Copy the request body. Decoded entries keep views into the body, and a short body would keep a whole slab of
        // Buffer's shared pool in memory.
        message = decodeMessage(new Uint8Array(body));
      } catch (error) {
        if (!(error instanceof MalformedMessage)) throw error;
        return failed("failed to unmarshal Raft message", "error unmarshalling raft message\n", { error });
      }
      metrics.receivedBytes(message.from).add(body.length);
      respond(responseFor(events.received(message, null)));
    });
  }

  #snapshot({ request, respond }: PeerCall): void {
    const rejection = this.#rejectionOf(request);
    if (rejection !== null) return respond(rejection);
    this.#introduce(request);
    // The promise rejects only on a bug. It is left unhandled so that the process crashes.
    void this.#snapshots.receive(request).then(respond);
  }

  #report({ request }: PeerCall): HttpResponse {
    const report = forPeerPort(this.#requests.selfReport());
    if (this.#passwordGate?.isStranger(request) !== true) return json(200, JSON.stringify(report));

    // Members compare their settings, which name no key and no user.
    const { settings, security } = report;
    const redacted = JSON.parse(reportText(report, "none"));
    return json(200, JSON.stringify({ ...redacted, settings, security, clearance: undefined }));
  }

  #database(call: PeerCall): void {
    const claim = decodeClaim(headerOf(call.request.headers, IDENTITY_HEADER), "");
    if (this.#deps.gate?.isOtherHistory(claim)) call.respond(OTHER_HISTORY);
    else this.#donor.handle(call);
  }

  #observe({ request, response, respond }: PeerCall): void {
    const { replicationSender } = this.#requests;
    if (replicationSender.canAccept) acceptObserverStream(request, response, replicationSender);
    else respond(text(503, `this member accepts no more observers: it has ${OBSERVERS_MAX}, or it is stopping\n`));
  }

  #stream({ path, request, response, respond }: PeerCall): void {
    const { events, gate, local, log } = this.#deps;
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
    if (events.isRemoved(from)) {
      log.warn("rejected stream from remote peer because it was removed", fields);
      return reject(410, "removed member\n");
    }
    if (!events.hasPeer(from)) {
      this.#introduce(request, from);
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
    events.attach(from, kind, response);
  }

  /**
   * Verifies that the caller really is member `from`. Returns null if the request is accepted, and otherwise a
   * rejection with status 409. etcd retries a request after a 409.
   */
  #rejectionOf({ headers }: IncomingMessage, from = idOf(headerOf(headers, "x-server-from"))): HttpResponse | null {
    const { events, gate } = this.#deps;
    if (gate === undefined || from === null || events.isRemoved(from)) return null;
    const peerUrl = headerOf(headers, "x-peerurls").split(",")[0]!;
    const verdict = gate.judgeRequest(from, headerOf(headers, IDENTITY_HEADER), peerUrl);
    if (verdict.kind === "admitted") return null;
    if (verdict.kind === "otherHistory") return OTHER_HISTORY;
    const response = text(409, "another process runs as this member\n");
    if (verdict.kind === "undecided") return response;
    return { ...response, headers: { ...response.headers, [DUPLICATE_HEADER]: encodeURIComponent(verdict.peerUrl) } };
  }

  /** Registers the ID and URLs that a sender has announced. */
  #introduce({ headers }: IncomingMessage, from = idOf(headerOf(headers, "x-server-from"))): void {
    const urls = headerOf(headers, "x-peerurls");
    if (from !== null && from !== 0n && urls !== "" && !this.#deps.events.isRemoved(from))
      this.#deps.events.addRemote(from, urls.split(","));
  }

  #probe({ request }: PeerCall): HttpResponse {
    const { clock, events, local } = this.#deps;
    const headers = { "content-type": "text/plain; charset=utf-8" };

    const received = vitalsIn(request.headers, local.clusterId);
    if (received !== null) {
      const own = events.exchangeVitals(received.from, received.vitals);
      Object.assign(headers, vitalsHeaders(local, own, received.isPadded));
    }

    const now = new Date(clock.wallMs()).toISOString();
    return {
      status: 200,
      headers,
      body: `{"OK":true,"Now":"${now}"}\n`,
    };
  }

  #promote({ path, request, respond }: PeerCall): void {
    const idText = path.slice(ROUTES.promote.path.length);
    const id = /^\d{1,20}$/.test(idText) ? BigInt(idText) : null;
    if (id === null || id >= 2n ** 64n) return respond(text(404, `member ${idText} not found in cluster\n`));
    const token = headerOf(request.headers, "authorization");
    this.#requests.promote(id, token === "" ? null : token, (outcome) => {
      if (outcome.kind === "promoted") return respond(membersJson(outcome.members));
      const error = outcome.message ?? outcome.kind;
      this.#deps.log.warn("failed to promote a member", { "member-id": id.toString(16), error });
      if (outcome.kind === "failed") respond(json(500, '{"message":"Internal Server Error"}'));
      else respond(encodeRejection(PROMOTE_REJECTIONS, outcome, 412));
    });
  }

  #hashKv({ request, response, respond }: PeerCall): void {
    readSmallBody(request, { idleTimeoutMs: this.#deps.timeouts.readMs }, (body) => {
      if (body === null) return respond(text(400, "error reading body\n"));
      const revision = revisionIn(body.toString("utf8"));
      if (revision === null) return respond(text(400, "error unmarshalling request\n"));
      this.#requests.hashKv(revision, (outcome) => {
        if (outcome.kind !== "hashed") return respond(encodeRejection(HASH_REJECTIONS, outcome, 400));
        response.setHeader("x-etcd-cluster-id", idText(this.#deps.local.clusterId));
        respond(json(200, hashJson(outcome.hashed)));
      });
    });
  }

  /** Reads the body of a lease request, and passes it to `serve` unless `decode` finds it malformed. */
  #lease<Decoded>(
    { request, respond }: PeerCall,
    decode: (body: Buffer) => Decoded,
    serve: (asked: Decoded) => void,
  ): void {
    readSmallBody(request, { idleTimeoutMs: this.#deps.timeouts.readMs }, (body, problem) => {
      if (problem === "too large") return respond(text(413, "request body too large\n"));
      if (body === null) return respond(text(400, "error reading body\n"));
      let asked: Decoded;
      try {
        asked = decode(body);
      } catch (error) {
        if (!(error instanceof MalformedProto)) throw error;
        return respond(text(400, "error unmarshalling request\n"));
      }
      serve(asked);
    });
  }

  #keepAlive(call: PeerCall): void {
    const idsIn = (body: Buffer): bigint[] => [LeaseKeepAliveRequest.decode(body).ID, ...extraValuesIn(body)];
    this.#lease(call, idsIn, (ids) =>
      this.#requests.leaseKeepAlive(ids, (outcome) => {
        if (outcome.kind !== "renewed") return call.respond(encodeRejection(LEASE_REJECTIONS, outcome, 400));
        const first = LeaseKeepAliveResponse.encode({ ID: ids[0]!, TTL: outcome.ttlSeconds });
        call.respond(protobuf(withExtraValues(first, outcome.furtherTtlsSeconds?.map(BigInt) ?? [])));
      }),
    );
  }

  #timeToLive(call: PeerCall): void {
    const askedIn = (body: Buffer) =>
      LeaseInternalRequest.decode(body).LeaseTimeToLiveRequest ?? { ID: 0n, keys: false };
    this.#lease(call, askedIn, ({ ID, keys: withKeys }) =>
      this.#requests.leaseTimeToLive(ID, withKeys, (outcome) => {
        if (outcome.kind !== "found") return call.respond(encodeRejection(LEASE_REJECTIONS, outcome, 500));
        const { ttlSeconds: TTL, grantedTtlSeconds: grantedTTL, keys } = outcome;
        const LeaseTimeToLiveResponse = { header: {}, ID, TTL, grantedTTL, keys };
        call.respond(protobuf(LeaseInternalResponse.encode({ LeaseTimeToLiveResponse })));
      }),
    );
  }

  #downgrade({ respond }: PeerCall): void {
    this.#requests.downgradeEnabled((outcome) => {
      if (outcome.kind !== "answered") return respond(text(500, `failed linearized read: ${outcome.message}\n`));
      respond({ status: 200, headers: { "content-type": "text/plain" }, body: String(outcome.isEnabled) });
    });
  }
}

function kindOf(path: string): StreamKind | null {
  if (path === "/raft/stream/msgapp") return "stream MsgApp v2";
  return path === "/raft/stream/message" ? "stream Message" : null;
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
