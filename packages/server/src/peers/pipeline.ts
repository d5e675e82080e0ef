/**
 * Sends messages to a peer as individual POST /raft requests. This is used while the peer has not dialed a stream, and
 * for senders that are not (yet) members. Requests run concurrently, so messages may be reordered, which Raft
 * tolerates.
 */

import type { Agent, ClientRequest } from "node:http";
import { headerOf, requestHeaders } from "@quorate/lifecycle/identity/compatibility";
import type { ServiceUrl } from "@quorate/membership";
import { idText } from "@quorate/membership";
import { encodeMessage, type Message, MessageType, type NodeId } from "@quorate/raft";
import type { PeerSeries } from "../metrics/peer-metrics.ts";
import { readSmallBody } from "./dialer.ts";
import { LACKED_FEATURES, lackedFeatures } from "./feature-negotiation.ts";
import {
  PIPELINE_CONNECTIONS,
  PIPELINE_QUEUE_MESSAGES,
  PIPELINE_QUEUE_REQUESTS,
  PIPELINE_RESPONSE_TIMEOUT_MS,
} from "./limits.ts";
import { ROUTES } from "./routes.ts";
import type { PeerStatus, TransportDeps, UrlPicker } from "./transport-deps.ts";

export class Pipeline {
  readonly #peer: NodeId;
  readonly #deps: TransportDeps;
  readonly #status: PeerStatus;
  readonly #picker: UrlPicker;
  readonly #series: PeerSeries;
  readonly #queue: Message[] = [];
  readonly #inFlight = new Set<ClientRequest>();
  /** The connection pool for the current URL. It is replaced when another URL is selected. */
  #agent: { readonly url: ServiceUrl; readonly agent: Agent } | null = null;

  constructor(peer: NodeId, deps: TransportDeps, status: PeerStatus, picker: UrlPicker) {
    this.#peer = peer;
    this.#deps = deps;
    this.#status = status;
    this.#picker = picker;
    this.#series = deps.metrics.of(peer);
  }

  /** Sends or queues the message. Returns false, without queuing it, if the queue is full. */
  offer(message: Message): boolean {
    const isRequest = message.type === MessageType.Prop || message.type === MessageType.ReadIndex;
    if (this.#inFlight.size < PIPELINE_CONNECTIONS) this.#post(message);
    else if (this.#queue.length < (isRequest ? PIPELINE_QUEUE_REQUESTS : PIPELINE_QUEUE_MESSAGES))
      this.#queue.push(message);
    else return false;
    return true;
  }

  stop(): void {
    this.#queue.length = 0;
    const inFlight = [...this.#inFlight];
    this.#inFlight.clear();
    for (const request of inFlight) request.destroy();
    this.#agent?.agent.destroy();
  }

  #post(message: Message): void {
    const { dialer, local, timeouts, timers } = this.#deps;
    const url = this.#picker.pick();
    const body = encodeMessage(message);
    const request = dialer.request(url, {
      method: "POST",
      path: ROUTES.message.path,
      headers: {
        ...requestHeaders(local),
        "Content-Type": "application/protobuf",
        "Content-Length": body.length,
      },
      agent: this.#agentFor(url),
    });
    this.#inFlight.add(request);
    const tooLate = timers.after(PIPELINE_RESPONSE_TIMEOUT_MS, () => request.destroy(new Error("no answer in time")));
    const finish = (problem: string | null): void => {
      tooLate.cancel();
      if (this.#inFlight.delete(request)) this.#finished(url, body.length, problem);
    };
    request.on("error", (error) => finish(error.message));
    request.on("close", () => finish("connection closed"));
    request.on("response", (response) => {
      readSmallBody(response, { idleTimeoutMs: timeouts.readMs }, (answer) => {
        const clusterId = headerOf(response.headers, "x-etcd-cluster-id");
        if (lackedFeatures(request, response)) finish(LACKED_FEATURES);
        else finish(this.problemOf(response.statusCode ?? 0, answer?.toString("utf8").trimEnd() ?? "", clusterId));
        if (answer === null) response.destroy();
      });
    });
    request.end(body);
  }

  /**
   * Interprets the peer's response to a posted message or snapshot. Returns a description of the error, or null if the
   * peer accepted the request. Status 403 means that this member was removed from the cluster; this method also reports
   * that removal to the transport.
   */
  problemOf(status: number, body: string, clusterId: string): string | null {
    const { local, log, events } = this.#deps;
    const fields = { "remote-peer-id": idText(this.#peer) };
    switch (status) {
      case 204:
        return null;
      case 403:
        // Unlike the rejection of a stream, this response does not name the peer's history.
        events.removedFromCluster(this.#peer, true);
        return "the member has been permanently removed from the cluster";
      case 412:
        if (body === "incompatible version") log.error("request sent was ignored by peer", fields);
        else if (body === "cluster ID mismatch") {
          log.error("request sent was ignored due to cluster ID mismatch", {
            ...fields,
            "remote-peer-cluster-id": clusterId,
            "local-member-cluster-id": idText(local.clusterId),
          });
        }
        return body;
      default:
        return `unexpected http status ${status} while posting`;
    }
  }

  #finished(url: ServiceUrl, bodyBytes: number, problem: string | null): void {
    if (problem === null) {
      this.#series.sentBytes.add(bodyBytes);
      this.#status.activate();
    } else {
      this.#series.sendFailures.add();
      this.#picker.unreachable(url);
      this.#status.deactivate("write pipeline", problem);
      this.#deps.events.unreachable(this.#peer);
    }
    const next = this.#queue.shift();
    if (next !== undefined) this.#post(next);
  }

  #agentFor(url: ServiceUrl): Agent {
    if (this.#agent?.url === url) return this.#agent.agent;
    // Replace the keep-alive agent. The old agent's connections are closed by their idle timeout.
    const agent = this.#deps.dialer.keepAlive(url, PIPELINE_CONNECTIONS);
    this.#agent = { url, agent };
    return agent;
  }
}
