/**
 * Sends messages to a peer as individual POST /raft requests. This is used while the peer has not dialed a stream, and
 * for senders that are not (yet) members. Requests run concurrently, so messages may be reordered, which Raft
 * tolerates.
 */

import type { Agent, ClientRequest } from "node:http";
import { whenAnswered } from "@quorate/host/peers/dialer";
import { LACKED_FEATURES, lackedFeatures } from "@quorate/host/peers/feature-negotiation";
import {
  PIPELINE_CONNECTIONS,
  PIPELINE_QUEUE_MESSAGES,
  PIPELINE_QUEUE_REQUESTS,
  PIPELINE_RESPONSE_TIMEOUT_MS,
} from "@quorate/host/peers/limits";
import { ROUTES } from "@quorate/host/peers/routes";
import { headerOf, requestHeaders } from "@quorate/lifecycle/identity/compatibility";
import { idText, type ServiceUrl } from "@quorate/membership";
import { ioTimeout } from "@quorate/platform";
import { encodeMessage, type Message, MessageType } from "@quorate/raft";
import type { PeerLink } from "./transport-deps.ts";

export class Pipeline {
  readonly #link: PeerLink;
  readonly #queue: Message[] = [];
  readonly #inFlight = new Set<ClientRequest>();
  /** The connection pool for the current URL. It is replaced when another URL is selected. */
  #agent: { readonly url: ServiceUrl; readonly agent: Agent } | null = null;

  constructor(link: PeerLink) {
    this.#link = link;
  }

  /** Sends or queues the message. Drops it if the queue is full. */
  send(message: Message): void {
    const isRequest = message.type === MessageType.Prop || message.type === MessageType.ReadIndex;
    if (this.#inFlight.size < PIPELINE_CONNECTIONS) this.#post(message);
    else if (this.#queue.length < (isRequest ? PIPELINE_QUEUE_REQUESTS : PIPELINE_QUEUE_MESSAGES))
      this.#queue.push(message);
    else this.#link.dropped(message);
  }

  /** Also marks the link as inactive. */
  stop(): void {
    this.#queue.length = 0;
    const inFlight = [...this.#inFlight];
    this.#inFlight.clear();
    for (const request of inFlight) request.destroy();
    this.#agent?.agent.destroy();
    this.#link.end();
  }

  #post(message: Message): void {
    const { dialer, local, timers } = this.#link.deps;
    const url = this.#link.pick();
    const body = encodeMessage(message);
    const headers = { ...requestHeaders(local), "Content-Type": "application/protobuf", "Content-Length": body.length };
    const agent = this.#agentFor(url);
    const request = dialer.request(url, { method: "POST", path: ROUTES.message.path, headers, agent });
    this.#inFlight.add(request);
    const tooLate = ioTimeout(timers, PIPELINE_RESPONSE_TIMEOUT_MS, () =>
      request.destroy(new Error("no answer in time")),
    );
    whenPosted(request, this.#link, (problem) => {
      tooLate.cancel();
      if (this.#inFlight.delete(request)) this.#finished(url, body.length, problem);
    });
    request.end(body);
  }

  #finished(url: ServiceUrl, bodyBytes: number, problem: string | null): void {
    if (problem === null) {
      this.#link.series.sentBytes.add(bodyBytes);
      this.#link.activate();
    } else {
      this.#link.postFailed(url, "write pipeline", problem);
    }
    const next = this.#queue.shift();
    if (next !== undefined) this.#post(next);
  }

  #agentFor(url: ServiceUrl): Agent {
    if (this.#agent?.url === url) return this.#agent.agent;
    // Replace the keep-alive agent. The old agent's connections are closed by their idle timeout.
    const agent = this.#link.deps.dialer.keepAlive(url, PIPELINE_CONNECTIONS);
    this.#agent = { url, agent };
    return agent;
  }
}

/**
 * Calls `done` once with the outcome of posting a message or snapshot: null if the peer has accepted it, and otherwise a
 * description of the error. Status 403 means that this member was removed from the cluster, which is also reported to the
 * transport.
 */
export function whenPosted(request: ClientRequest, link: PeerLink, done: (problem: string | null) => void): void {
  const { local, log, events, timeouts } = link.deps;
  whenAnswered(request, timeouts.readMs, (response, text) => {
    if (response instanceof Error) return done(response.message);
    if (response.statusCode === 204) return done(null);
    if (lackedFeatures(request, response)) return done(LACKED_FEATURES);
    if (response.statusCode === 403) {
      // Unlike the rejection of a stream, this response does not name the peer's history.
      events.removedFromCluster(link.id, true);
      return done("the member has been permanently removed from the cluster");
    }
    if (response.statusCode !== 412) return done(`unexpected http status ${response.statusCode} while posting`);
    const fields = { "remote-peer-id": idText(link.id) };
    if (text === "incompatible version") log.error("request sent was ignored by peer", fields);
    else if (text === "cluster ID mismatch") {
      log.error("request sent was ignored due to cluster ID mismatch", {
        ...fields,
        "remote-peer-cluster-id": headerOf(response.headers, "x-etcd-cluster-id"),
        "local-member-cluster-id": idText(local.clusterId),
      });
    }
    done(text);
  });
}
