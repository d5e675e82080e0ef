/**
 * The connection from an observer to one member. It redials when the replication stream closes, and keeps the last
 * status that the member sent.
 */

import type { MemberStanding } from "@quorate/api/messages";
import { Backoff } from "@quorate/platform";
import type { MemberOptions } from "../member-options.ts";
import {
  FrameKind,
  isMalformed,
  type ReplicationStream,
  SILENT_ELECTIONS_MAX,
  type UpstreamLink,
} from "./replication-stream.ts";

export interface MemberConnectionListener {
  /** Returns the Hello frame with which each stream starts. */
  hello(connection: MemberConnection): Uint8Array;
  /** Handles a frame. May throw an error that {@link isMalformed} recognizes, which closes the stream. */
  received(line: MemberConnection, frame: Uint8Array): void;
  ended(line: MemberConnection): void;
}

type MemberConnectionOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs" | "log">;

/**
 * The maximum delay between attempts to reconnect to a member, in election timeouts. Attempts may fail forever, because
 * the member may be an etcd server, which does not support observers.
 */
const BACKOFF_ELECTIONS_MAX = 2;

export class MemberConnection {
  readonly urls: readonly string[];
  /** The last status that the member sent on the open stream; null if there is none. */
  status: MemberStanding | null = null;
  /**
   * True if other frames have arrived, or are arriving, since the member's last status frame. The next status frame is
   * queued behind those frames, so on a slow link it can be very late.
   */
  isBusy = false;
  /** The last term in which the member answered a ReadIndex request. */
  confirmedTerm = 0;
  /** The end of the observer's Raft log according to this stream's Hello frame. */
  helloIndex = 0;
  /** The monotonic time of the member's first frame on this stream. */
  sinceMs = 0;
  /** Why the last stream closed; "" while connected, and before any stream has closed. */
  problem = "";
  readonly #link: Pick<UpstreamLink, "dial">;
  readonly #options: MemberConnectionOptions;
  readonly #listener: MemberConnectionListener;
  #stream: ReplicationStream | null = null;
  /**
   * The number of ticks since the member last sent data. Ticks are used instead of clock time, so that an observer
   * whose process was paused does not consider all members dead.
   */
  #silentTicks = 0;
  #ticksSinceStatus = 0;
  #backoffTicks = 1;
  #failureCount = 0;

  constructor(
    urls: readonly string[],
    link: Pick<UpstreamLink, "dial">,
    options: MemberConnectionOptions,
    listener: MemberConnectionListener,
  ) {
    this.urls = urls;
    this.#link = link;
    this.#options = options;
    this.#listener = listener;
  }

  /** True if the member has sent its status, and some data within the last election timeout. */
  get isResponsive(): boolean {
    return this.status !== null && this.#silentTicks < this.#electionTicks;
  }

  /**
   * True if this observer must be lagging: the member has been sending entries for a long time, and its periodic status
   * message is still stuck behind them.
   */
  get isBackedUp(): boolean {
    return this.isBusy && this.#ticksSinceStatus > 2 * this.#electionTicks;
  }

  /** Opens a replication stream unless one is open. */
  dial(): void {
    if (this.#stream !== null) return;
    this.#silentTicks = 0;
    this.#stream = this.#link.dial(this.urls, {
      received: (frame) => this.#received(frame),
      arriving: () => {
        this.#silentTicks = 0;
        this.isBusy = true;
      },
      closed: (why) => this.#end(why),
    });
    this.send(this.#listener.hello(this));
    this.flush();
  }

  /** Sends a frame. The frame is dropped if no stream is open. */
  send(frame: Uint8Array): void {
    this.#stream?.send(frame);
  }

  flush(): void {
    this.#stream?.flush();
  }

  get waitingBytes(): number {
    return this.#stream?.waitingBytes ?? 0;
  }

  /**
   * Redials once the backoff has elapsed, and closes a stream on which the member has been silent for too long. Call
   * once per heartbeat interval.
   */
  tick(): void {
    this.#silentTicks++;
    this.#ticksSinceStatus++;
    if (this.#stream === null) {
      if (this.#silentTicks >= this.#backoffTicks) this.dial();
    } else if (this.#silentTicks > SILENT_ELECTIONS_MAX * this.#electionTicks) {
      this.#end("no data received before the timeout");
    }
  }

  /** Closes the stream without notifying the listener. */
  close(): void {
    this.#stream?.close();
    this.#stream = null;
    this.status = null;
    this.confirmedTerm = 0;
    this.#silentTicks = 0;
  }

  /**
   * The election timeout in ticks: the observer's or the member's, whichever is longer. The member's timeout matters
   * because it determines how often the member sends keepalives.
   */
  get #electionTicks(): number {
    const { electionTicks, heartbeatMs } = this.#options;
    return Math.max(electionTicks, (this.status?.electionTimeoutMs ?? 0) / heartbeatMs);
  }

  #received(frame: Uint8Array): void {
    const { clock, log } = this.#options;
    this.#silentTicks = 0;
    this.isBusy = frame[0] !== FrameKind.Standing;
    if (!this.isBusy) this.#ticksSinceStatus = 0;
    if (this.status === null) {
      this.sinceMs = clock.monotonicMs();
      this.problem = "";
      log.info("connected to a member", { "remote-peer-urls": this.urls });
    }
    try {
      this.#listener.received(this, frame);
    } catch (error) {
      if (!isMalformed(error)) throw error;
      this.#end(error.message);
    }
  }

  #end(why: string): void {
    const { clock, electionTicks, heartbeatMs, log } = this.#options;
    if (why !== this.problem)
      log.warn("no replication stream to a member", { "remote-peer-urls": this.urls, error: why });
    this.problem = why;
    const hasLasted = this.status !== null && clock.monotonicMs() - this.sinceMs > electionTicks * heartbeatMs;
    this.#failureCount = hasLasted ? 0 : this.#failureCount + 1;
    this.#backoffTicks = new Backoff({ minMs: 1, maxMs: BACKOFF_ELECTIONS_MAX * electionTicks }).delayMs(
      this.#failureCount + 1,
    );
    this.close();
    this.#listener.ended(this);
  }
}
