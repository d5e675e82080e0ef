/**
 * Carries the replication streams from members to observers over the peer port.
 * member/src/observer/replication-stream.ts defines the contents. A stream is one long-lived request and its response,
 * with the same headers and checks as Raft requests:
 *
 *   POST /members/observe   ──▶  u64be length | frame, repeated
 *   200                     ◀──  the same                          404: the member is etcd
 *
 * The observer opens the connection, so it needs no peer port and can run behind a firewall that blocks all inbound
 * traffic.
 */

import { rmSync } from "node:fs";
import type { ClientRequest, IncomingMessage, ServerResponse } from "node:http";
import { fetchCheckpoint, fetchDatabase } from "@quorate/host/peers/database-fetcher";
import { readSmallBody, urlsOf } from "@quorate/host/peers/dialer";
import { LACKED_FEATURES, lackedFeatures } from "@quorate/host/peers/feature-negotiation";
import type { HttpClient } from "@quorate/host/peers/http-client";
import { MESSAGE_BYTES } from "@quorate/host/peers/limits";
import { ROUTES } from "@quorate/host/peers/routes";
import { type LocalIdentity, requestHeaders } from "@quorate/lifecycle/identity/compatibility";
import type { PeerRequests, ReplicationStream, ReplicationStreamListener, UpstreamLink } from "@quorate/member";
import { FrameTooLarge, ReceiveBuffer } from "./receive-buffer.ts";

/** Without this request header, a member on 1.3.0 reports that the observer enforces no revocation. */
const ENFORCES_HEADER = "x-quorate-revocation";
const LENGTH_BYTES = 8;
/** Frames up to this total size are concatenated, so that one flush produces one HTTP chunk. */
const JOINED_BYTES = 64 * 1024;
const REJECTION_TIMEOUT_MS = 5_000;
/** A no-op stream, used for a member whose URLs cannot be dialed. */
const NULL_STREAM: ReplicationStream = { send: () => {}, flush: () => {}, waitingBytes: 0, close: () => {} };

/**
 * Accepts the HTTP request of an observer, and hands it to the member as a replication stream. The caller has checked
 * the cluster ID, the version and the limit on the number of observers.
 */
export function acceptObserverStream(
  request: IncomingMessage,
  response: ServerResponse,
  replicationSender: PeerRequests["replicationSender"],
): void {
  response.writeHead(200, { "content-type": "application/octet-stream" }).flushHeaders();
  const stream = new HttpReplicationStream(response, (accepted) => replicationSender.accept(accepted));
  stream.read(request);
  response.on("close", () => stream.end("the connection was closed"));
}

export interface UpstreamLinkOptions {
  /** The identity of this observer. Its `memberId` is the observer's own ID. */
  readonly local: LocalIdentity;
  /**
   * Returns the peer URLs to contact while no member is known to be reachable ({@link UpstreamLink.seeds}). They may
   * change with DNS.
   */
  readonly seeds: () => readonly string[];
  readonly http: HttpClient;
  /** The directory into which databases are downloaded. */
  readonly snapshotDirectory: string;
}

export function upstreamLinkOf({ local, seeds, http, snapshotDirectory }: UpstreamLinkOptions): UpstreamLink {
  /** The number of dials per member, keyed by its URL list, so that dials rotate through the URLs. */
  const dials = new WeakMap<readonly string[], number>();
  let fetchCount = 0;
  return {
    get seeds() {
      return seeds();
    },
    dial: (urls, listener) => {
      const count = dials.get(urls) ?? 0;
      dials.set(urls, count + 1);
      const parsed = urlsOf(urls);
      if (parsed === null) return NULL_STREAM;
      const url = parsed[count % parsed.length]!;
      const request = http.dialer.request(url, {
        method: "POST",
        path: ROUTES.observe.path,
        headers: { ...requestHeaders(local), [ENFORCES_HEADER]: "1" },
      });
      const stream = new HttpReplicationStream(request, () => listener);
      request.on("error", (error) => stream.end(error.message));
      request.on("response", (response) => {
        if (response.statusCode === 200) return stream.read(response);
        readSmallBody(response, { idleTimeoutMs: REJECTION_TIMEOUT_MS }, (body) =>
          stream.end(
            lackedFeatures(request, response) ? LACKED_FEATURES : rejectionReasonOf(response.statusCode, body),
          ),
        );
      });
      return stream;
    },
    fetchDatabase: (urls, leastIndex, done) => {
      const path = `${snapshotDirectory}/tmp${process.pid}-${fetchCount++}`;
      const cancel = new AbortController();
      // Send the member ID 0, by which members recognize a request from an observer.
      const requester = { ...local, memberId: 0n };
      // Download the member's saved key index only if this observer has no data yet. Parsing the index blocks the event
      // loop, and an observer with data may be serving clients.
      const url = leastIndex === 1 ? urlsOf(urls)?.[0] : undefined;
      const checkpoint = url === undefined ? null : fetchCheckpoint(http, url, requester, cancel.signal);
      const failed = (error: Error): void => {
        cancel.abort();
        rmSync(path, { force: true });
        done(error);
      };
      const database = fetchDatabase(http, { urls, local: requester, leastIndex, path, signal: cancel.signal });
      void Promise.all([database, checkpoint]).then(([{ metadata }, checkpoint]) => {
        if (cancel.signal.aborted) failed(new Error("the transfer was aborted"));
        else done({ path, metadata, checkpoint: checkpoint ?? undefined });
      }, failed);
      return () => cancel.abort();
    },
  };
}

function rejectionReasonOf(status: number | undefined, body: Buffer | null): string {
  if (status === 404) return "it is an etcd";
  return body?.toString("utf8").trim() || `status ${status}`;
}

class HttpReplicationStream implements ReplicationStream {
  /** The listener for the replication stream's events, or null once the stream is closed. */
  #listener: ReplicationStreamListener | null = null;
  readonly #out: ClientRequest | ServerResponse;
  readonly #received = new ReceiveBuffer();
  #unflushed: Uint8Array[] = [];
  #unflushedBytes = 0;

  constructor(
    out: ClientRequest | ServerResponse,
    listenerOf: (stream: ReplicationStream) => ReplicationStreamListener,
  ) {
    this.#out = out;
    this.#listener = listenerOf(this);
  }

  get waitingBytes(): number {
    return this.#unflushedBytes + this.#out.writableLength;
  }

  send(frame: Uint8Array): void {
    if (this.#listener === null) return;
    const length = Buffer.allocUnsafe(LENGTH_BYTES).fill(0);
    length.writeUInt32BE(frame.length, LENGTH_BYTES - 4);
    this.#unflushed.push(length, frame);
    this.#unflushedBytes += LENGTH_BYTES + frame.length;
  }

  flush(): void {
    if (this.#unflushedBytes === 0 || this.#listener === null) return;
    const pieces = this.#unflushedBytes <= JOINED_BYTES ? [Buffer.concat(this.#unflushed)] : this.#unflushed;
    this.#unflushed = [];
    this.#unflushedBytes = 0;
    // Without the explicit cork and uncork, node:http would delay the write until the end of this event-loop turn.
    const { socket } = this.#out;
    socket?.cork();
    for (const piece of pieces) this.#out.write(piece);
    socket?.uncork();
  }

  close(): void {
    this.#listener = null;
    this.#out.destroy();
  }

  end(why: string): void {
    const listener = this.#listener;
    this.close();
    listener?.closed(why);
  }

  read(body: IncomingMessage): void {
    body.on("data", (chunk: Buffer) => {
      this.#listener?.arriving();
      this.#received.push(chunk);
      for (let frame = this.#next(); frame !== null; frame = this.#next()) this.#listener?.received(frame);
    });
    body.on("error", () => this.end("the connection has broken"));
    body.on("close", () => this.end("the connection was closed"));
  }

  #next(): Buffer | null {
    const received = this.#received;
    if (this.#listener === null || received.length < LENGTH_BYTES) return null;
    let length = Number.POSITIVE_INFINITY;
    try {
      length = received.peekUint64(0);
    } catch (error) {
      if (!(error instanceof FrameTooLarge)) throw error;
    }
    if (length > MESSAGE_BYTES) {
      this.end("a frame is too large");
      return null;
    }
    if (received.length < LENGTH_BYTES + length) return received.assemble(LENGTH_BYTES + length);
    return received.take(LENGTH_BYTES + length).subarray(LENGTH_BYTES);
  }
}
