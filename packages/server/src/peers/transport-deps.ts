/**
 * What all parts of one transport share: clock, timers and log, our identity, the dialer, time limits, metrics, and the
 * {@link PeerEvents} to which they report what other members send and whether they can be reached.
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

export interface TransportDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly local: LocalIdentity;
  readonly dialer: Dialer;
  readonly timeouts: LinkTimeouts;
  readonly metrics: PeerMetrics;
  readonly events: PeerEvents;
  /** Judges who is at the other end of each request and stream. Default: every process passes for the member that it names. */
  readonly gate?: PeerGate | undefined;
  /** How far this member has come, for a cluster that has replaced its own (unmerged-writes.ts). Default: it does not say. */
  readonly position?: (() => string) | undefined;
}

/** What became of a message that came in. `mismatched`: it was addressed to another member. */
export type Received = "stepped" | "removed sender" | "mismatched" | "refused";

/**
 * What the streams and requests report to the transport, which passes it on to the member: never while the member is
 * calling the transport, so that its own turn is not interrupted, and not after the transport has stopped.
 */
export interface PeerEvents {
  /** Checks the message and hands it to raft. `via`: the member at the other end of the stream, null if not known. */
  received(message: Message, via: NodeId | null): Received;
  /** Messages to this member may have been lost. */
  unreachable(id: NodeId): void;
  /** The member could be reached before, and now its address refuses connections: its process has ended. */
  gone(id: NodeId): void;
  /** The transfer of a snapshot to this member has ended. */
  snapshotEnded(id: NodeId, status: "finished" | "failed"): void;
  /** Asks the member for the file to send in place of a MsgSnap. */
  openSnapshot(
    message: Message,
    form: SnapshotForm,
    done: (error: Error | null, snapshot: OutgoingSnapshot | null) => void,
  ): void;
  /** This member has rejected our stream with 410. `supersession` is the header by which a new cluster says so, or "". */
  streamRejected(by: NodeId, supersession: string): void;
  /** This member has told us that we were removed. */
  removedFromCluster(by: NodeId): void;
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

/**
 * Whether another member can be reached. The last attempt to dial it, to read from it or to write to it decides; only
 * changes are logged, as etcd logs them.
 */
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

  /** Since when the member has been reachable without a break, on the monotonic clock; null if it is not. */
  get activeSinceMs(): number | null {
    return this.#activeSinceMs;
  }

  activate(): void {
    if (this.#activeSinceMs !== null) return;
    this.#activeSinceMs = this.#clock.monotonicMs();
    this.#series.active.set(1);
    this.#log.info("peer became active", { "peer-id": idText(this.#id) });
  }

  /** We stop talking to this member. That is no lost connection: neither logged nor counted as one. */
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

/** Picks the URL to reach a member at: the same one until it turns out unreachable, then the next. */
export class UrlPicker {
  #urls: readonly ServiceUrl[];
  #picked = 0;

  /** `urls` holds at least one. */
  constructor(urls: readonly ServiceUrl[]) {
    this.#urls = urls;
  }

  /** The member has these URLs now. False if nothing changed. A URL that stays keeps its object, and stays picked. */
  update(urls: readonly ServiceUrl[]): boolean {
    const before = this.#urls;
    const picked = this.pick();
    this.#urls = urls.map((url) => before.find(({ text }) => text === url.text) ?? url);
    this.#picked = Math.max(0, this.#urls.indexOf(picked));
    return this.#urls.length !== before.length || this.#urls.some((url) => !before.includes(url));
  }

  /** Whether a URL that was picked before is still one of the member's. */
  has(url: ServiceUrl): boolean {
    return this.#urls.includes(url);
  }

  pick(): ServiceUrl {
    return this.#urls[this.#picked]!;
  }

  /** Moves on to the next URL. Several requests may find the same URL unreachable; that moves on only once. */
  unreachable(url: ServiceUrl): void {
    if (url === this.#urls[this.#picked]) this.#picked = (this.#picked + 1) % this.#urls.length;
  }
}
