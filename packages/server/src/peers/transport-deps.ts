/**
 * The dependencies that all parts of one transport share: clock, timers, log, local identity, dialer, timeouts,
 * metrics, and the {@link PeerEvents} listener for received messages and peer reachability.
 */

import type { ServerResponse } from "node:http";
import { type HttpResponse, json, text } from "@quorate/host/http/responses";
import type { Dialer } from "@quorate/host/peers/dialer";
import type { LinkTimeouts } from "@quorate/host/peers/limits";
import type { LocalIdentity } from "@quorate/lifecycle/identity/compatibility";
import type { PeerGate } from "@quorate/lifecycle/identity/peer-gate";
import { LinkActivity, type PeerNetwork, type PeerNetworkCallbacks } from "@quorate/member";
import { idText, type ServiceUrl } from "@quorate/membership";
import type { Clock, Log, LogFields, Timers } from "@quorate/platform";
import { type Message, messageTypeName, type NodeId } from "@quorate/raft";
import type { PeerMetrics, PeerSeries } from "../metrics/peer-metrics.ts";
import type { WitnessGate } from "./witness-gate.ts";

export interface TransportDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly local: LocalIdentity;
  readonly dialer: Dialer;
  readonly timeouts: LinkTimeouts;
  readonly metrics: PeerMetrics;
  readonly events: PeerEvents;
  /**
   * Verifies the identity of the process behind each request and stream. Default: every process is accepted as the
   * member it claims to be.
   */
  readonly gate?: PeerGate | undefined;
  readonly witnessGate: WitnessGate;
  /** The directory for incoming snapshots. It must exist by the time the first one arrives. */
  readonly snapshotDirectory: string;
  /** The file with the saved copy of the in-memory key index, which new observers download. Default: none. */
  readonly checkpointPath?: string;
  /**
   * Returns how far this member's data has advanced, as text to send to peers. If a disaster recovery has replaced this
   * cluster, the new cluster can tell from it whether this member holds writes that were lost (unmerged-writes.ts).
   * Default: nothing is sent.
   */
  readonly position?: (() => string) | undefined;
}

/**
 * The result of handling an incoming message. `stepped` means that it was passed to Raft. `mismatched` means that it
 * was addressed to another member. `refused` means that it was invalid, or that the transport has stopped.
 */
export type Received = "stepped" | "removed sender" | "mismatched" | "refused";

/**
 * The transport, as its streams and requests see it. It forwards their events to the member, but never
 * reentrantly while the member is calling the transport, and never after the transport has stopped.
 */
export interface PeerEvents
  extends Pick<PeerNetwork, "addRemote">,
    Pick<PeerNetworkCallbacks, "exchangeVitals" | "isRemoved" | "openSnapshot" | "receiveSnapshot"> {
  hasPeer(id: NodeId): boolean;
  /** Starts streaming messages for the peer into the response, whose headers have already been sent. */
  attach(id: NodeId, kind: StreamKind, response: ServerResponse): void;
  /**
   * Validates the message and passes it to Raft. `via` is the peer whose stream delivered it, or null if that is
   * unknown.
   */
  received(message: Message, via: NodeId | null): Received;
  /** Messages to the peer `id` might have been lost. */
  unreachable(id: NodeId): void;
  /** The peer `id` was reachable before and now refuses connections, which means that its process has exited. */
  gone(id: NodeId): void;
  /** A snapshot transfer to the peer `id` has finished or failed. */
  snapshotEnded(id: NodeId, status: "finished" | "failed"): void;
  /**
   * The peer `by` rejected our Raft stream with status 410 (Gone). If a disaster recovery has replaced our cluster,
   * `supersession` is the response header that identifies the new cluster. Otherwise it is "".
   */
  streamRejected(by: NodeId, supersession: string): void;
  /** The peer `by` reported that the local member was removed from the cluster; see `PeerNetworkCallbacks`. */
  removedFromCluster(by: NodeId, mayBeForced: boolean): void;
}

/**
 * Returns the response to a posted message or snapshot. An etcd member shuts down when it receives 403, which is
 * correct for a removed member. For a message addressed to another member, etcd's code intends 403 too but sends 500 by
 * mistake. We also send 500, because that sender should keep running.
 */
export function responseFor(received: Received): HttpResponse {
  if (received === "stepped") return { status: 204, headers: {}, body: "" };
  if (received === "removed sender") return json(403, '{"message":"cannot process message from removed member"}');
  return text(500, "error processing raft message\n");
}

export type StreamKind = "stream MsgApp v2" | "stream Message";

type PeerAction = `${"dial" | "read" | "write"} ${StreamKind}` | "write pipeline" | "post sendMsgSnap";

/** During a partition every message is dropped. The metric counts them all, and the log names one in this interval. */
const DROP_LOG_INTERVAL_MS = 10_000;

/**
 * What all connections to one peer share. A {@link LinkActivity} decides whether the peer is reachable; like etcd, the link
 * logs only changes. It sticks with one of the peer's URLs until that proves unreachable.
 */
export class PeerLink {
  readonly id: NodeId;
  readonly deps: TransportDeps;
  readonly series: PeerSeries;
  /** The fields of a log line about this peer. */
  readonly fields: LogFields;
  readonly #activity: LinkActivity;
  #urls: readonly ServiceUrl[];
  #picked = 0;
  #nextDropLogMs = Number.NEGATIVE_INFINITY;

  /** `urls` must not be empty. */
  constructor(id: NodeId, urls: readonly ServiceUrl[], deps: TransportDeps) {
    this.id = id;
    this.deps = deps;
    this.series = deps.metrics.of(id);
    this.fields = { "local-member-id": idText(deps.local.memberId), "remote-peer-id": idText(id) };
    this.#activity = new LinkActivity(id, deps.clock);
    this.#urls = urls;
  }

  /** The monotonic time since which the peer has been continuously reachable, or null if it is unreachable. */
  get activeSinceMs(): number | null {
    return this.#activity.activeSinceMs;
  }

  activate(): void {
    if (this.#activity.activate()) this.#reportActive();
  }

  /** See {@link LinkActivity.recheck}. */
  recheck(heardMs: number, member: PeerNetworkCallbacks): void {
    if (this.#activity.recheck(heardMs, member)) this.#reportActive();
  }

  #reportActive(): void {
    this.series.active.set(1);
    this.deps.log.info("peer became active", { "peer-id": idText(this.id) });
  }

  /**
   * Marks the peer as inactive because we are shutting its link down. This is not logged or counted as a disconnection.
   */
  end(): void {
    this.#activity.deactivate();
    this.series.active.set(0);
  }

  deactivate(action: PeerAction, reason: string): void {
    const wasActive = this.#activity.deactivate();
    this.series.active.set(0);
    if (wasActive) this.series.disconnections.add();
    if (!wasActive && !this.deps.log.isEnabled("debug")) return;
    const [verb, ...source] = action.split(" ");
    const fields = {
      "peer-id": idText(this.id),
      error: `failed to ${verb} ${idText(this.id)} on ${source.join(" ")} (${reason})`,
    };
    if (wasActive) this.deps.log.warn("peer became inactive (message send to peer failed)", fields);
    else this.deps.log.debug("peer deactivated again", fields);
  }

  postFailed(url: ServiceUrl, action: PeerAction, reason: string): void {
    this.series.sendFailures.add();
    this.unreachable(url);
    this.deactivate(action, reason);
    this.deps.events.unreachable(this.id);
  }

  /** Call with a message for which no queue has room. The peer is reported to Raft as unreachable. */
  dropped(message: Message): void {
    this.#logDrop(message);
    this.series.sendFailures.add();
    this.deps.events.unreachable(this.id);
  }

  #logDrop(message: Message): void {
    const nowMs = this.deps.clock.monotonicMs();
    if (nowMs < this.#nextDropLogMs) return;

    this.#nextDropLogMs = nowMs + DROP_LOG_INTERVAL_MS;
    this.deps.log.warn("dropped internal Raft message since sending buffer is full", {
      "message-type": messageTypeName(message.type),
      ...this.fields,
      from: idText(message.from),
      "remote-peer-active": this.activeSinceMs !== null,
    });
  }

  /**
   * Replaces the peer's URLs, and returns false if nothing changed. An unchanged URL keeps its object identity and
   * stays selected.
   */
  update(urls: readonly ServiceUrl[]): boolean {
    const before = this.#urls;
    const picked = this.pick();
    this.#urls = urls.map((url) => before.find(({ text }) => text === url.text) ?? url);
    this.#picked = Math.max(0, this.#urls.indexOf(picked));
    return this.#urls.length !== before.length || this.#urls.some((url) => !before.includes(url));
  }

  /** True if a previously selected URL is still one of the peer's URLs. */
  has(url: ServiceUrl): boolean {
    return this.#urls.includes(url);
  }

  pick(): ServiceUrl {
    return this.#urls[this.#picked]!;
  }

  /** Advances to the next URL. If several requests report the same URL as unreachable, it advances only once. */
  unreachable(url: ServiceUrl): void {
    if (url === this.#urls[this.#picked]) this.#picked = (this.#picked + 1) % this.#urls.length;
  }
}
