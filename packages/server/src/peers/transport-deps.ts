/**
 * The dependencies that all parts of one transport share: clock, timers, log, local identity, dialer, timeouts,
 * metrics, and the {@link PeerEvents} listener for received messages and peer reachability.
 */

import type { LocalIdentity } from "@quorate/lifecycle/identity/compatibility";
import type { PeerGate } from "@quorate/lifecycle/identity/peer-gate";
import type { OutgoingSnapshot } from "@quorate/member";
import { idText, type ServiceUrl } from "@quorate/membership";
import type { SnapshotForm } from "@quorate/mvcc";
import type { Clock, Log, Timers } from "@quorate/platform";
import type { Message, NodeId } from "@quorate/raft";
import type { PeerMetrics, PeerSeries } from "../metrics/peer-metrics.ts";
import type { Dialer } from "./dialer.ts";
import type { LinkTimeouts } from "./limits.ts";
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
  /** Default: no peer is rejected for lack of witness support. */
  readonly witnessGate?: WitnessGate;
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
 * The events that streams and requests report to the transport. The transport forwards them to the member, but never
 * reentrantly while the member is calling the transport, and never after the transport has stopped.
 */
export interface PeerEvents {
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
  /** Asks the local member for the snapshot file to send with a MsgSnap. */
  openSnapshot(
    message: Message,
    form: SnapshotForm,
    done: (error: Error | null, snapshot: OutgoingSnapshot | null) => void,
  ): void;
  /**
   * The peer `by` rejected our Raft stream with status 410 (Gone). If a disaster recovery has replaced our cluster,
   * `supersession` is the response header that identifies the new cluster. Otherwise it is "".
   */
  streamRejected(by: NodeId, supersession: string): void;
  /** The peer `by` reported that the local member was removed from the cluster; see `PeerNetworkCallbacks`. */
  removedFromCluster(by: NodeId, mayBeForced: boolean): void;
}

type PeerAction =
  | "dial stream MsgApp v2"
  | "dial stream Message"
  | "read stream MsgApp v2"
  | "read stream Message"
  | "write stream MsgApp v2"
  | "write stream Message"
  | "write pipeline"
  | "post sendMsgSnap";

/** Tracks whether a peer is reachable, based on the last dial, read or write. Like etcd, it logs only changes. */
export class PeerStatus {
  readonly #id: bigint;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #series: PeerSeries;
  #activeSinceMs: number | null = null;

  constructor(id: bigint, { clock, log, metrics }: TransportDeps) {
    this.#id = id;
    this.#clock = clock;
    this.#log = log;
    this.#series = metrics.of(id);
  }

  /** The monotonic time since which the peer has been continuously reachable, or null if it is unreachable. */
  get activeSinceMs(): number | null {
    return this.#activeSinceMs;
  }

  activate(): void {
    if (this.#activeSinceMs !== null) return;
    this.#activeSinceMs = this.#clock.monotonicMs();
    this.#series.active.set(1);
    this.#log.info("peer became active", { "peer-id": idText(this.#id) });
  }

  /**
   * Marks the peer as inactive because we are shutting its link down. This is not logged or counted as a disconnection.
   */
  end(): void {
    this.#activeSinceMs = null;
    this.#series.active.set(0);
  }

  deactivate(action: PeerAction, reason: string): void {
    const wasActive = this.#activeSinceMs !== null;
    this.#activeSinceMs = null;
    this.#series.active.set(0);
    if (wasActive) this.#series.disconnections.add();
    if (!wasActive && !this.#log.isEnabled("debug")) return;
    const [verb, ...source] = action.split(" ");
    const fields = {
      "peer-id": idText(this.#id),
      error: `failed to ${verb} ${idText(this.#id)} on ${source.join(" ")} (${reason})`,
    };
    if (wasActive) this.#log.warn("peer became inactive (message send to peer failed)", fields);
    else this.#log.debug("peer deactivated again", fields);
  }
}

/** Selects one of a peer's URLs. It sticks with a URL until that proves unreachable, and then moves to the next. */
export class UrlPicker {
  #urls: readonly ServiceUrl[];
  #picked = 0;

  /** `urls` must not be empty. */
  constructor(urls: readonly ServiceUrl[]) {
    this.#urls = urls;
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
