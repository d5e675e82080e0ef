/**
 * Limits what an HTTP/2 peer may send: flow-control windows limit message bytes, and counters limit frames that are
 * legal but cost the receiver more than the sender.
 */
import type { RpcLimits } from "../limits.ts";
import type { Stream } from "./streams.ts";

export interface WindowGranter {
  /** Sends a WINDOW_UPDATE of `bytes` for the stream; stream 0 is the connection. */
  grantWindow(streamId: number, bytes: number): void;
}

/** Our client suspects a member after a second of silence. */
const PROGRESS_INTERVAL_MS = 500;

/**
 * Receive-side flow control. Tracks the windows of a connection and its streams, and decides when a message larger than
 * a stream's window may be received.
 *
 * The connection window is replenished as bytes arrive, half a window at a time. Only the stream windows limit memory.
 * For a message larger than its stream's window, the window is raised by the missing bytes. Such messages may total at
 * most `assemblyBudgetBytes` at a time, and further ones wait. This ensures that a message whose window was raised can
 * always complete.
 */
export class ReceiveWindows {
  readonly #limits: RpcLimits;
  readonly #granter: WindowGranter;
  /**
   * The number of bytes that the peer may still send on the connection. `#used` is the number of bytes that the peer
   * has sent since the connection's last WINDOW_UPDATE.
   */
  #left: number;
  #used = 0;
  #assemblyLeft: number;
  /** When the first large message began, or progress was last reported; null before that message. */
  #progressMs: number | null = null;
  /** The streams whose large incoming message is waiting for space in the reassembly memory budget, in FIFO order. */
  readonly #awaitingAdmission: Set<Stream> = new Set();

  constructor(limits: RpcLimits, granter: WindowGranter) {
    this.#limits = limits;
    this.#granter = granter;
    this.#left = limits.connectionWindowBytes;
    this.#assemblyLeft = limits.assemblyBudgetBytes;
  }

  /** How much of `assemblyBudgetBytes` is in use. */
  get admittedBytes(): number {
    return this.#limits.assemblyBudgetBytes - this.#assemblyLeft;
  }

  /** Accounts for a DATA frame on any stream. Returns false if it exceeds the connection's window. */
  received(frameBytes: number): boolean {
    if (frameBytes > this.#left) return false;
    this.#left -= frameBytes;
    this.#used += frameBytes;
    if (this.#used * 2 >= this.#limits.connectionWindowBytes) this.#replenish();
    return true;
  }

  /**
   * Call after a DATA frame of a large message that is still incomplete. While such a message arrives slowly, the peer's
   * pings and health checks wait behind it. So the connection's window is replenished early, as a sign of life.
   */
  reportProgress(nowMs: number): void {
    this.#progressMs ??= nowMs;
    if (nowMs - this.#progressMs < PROGRESS_INTERVAL_MS || this.#used === 0) return;

    this.#progressMs = nowMs;
    this.#replenish();
  }

  #replenish(): void {
    this.#granter.grantWindow(0, this.#used);
    this.#left += this.#used;
    this.#used = 0;
  }

  /**
   * Replenishes a stream's receive window after a DATA frame, if the stream stays open. If the incoming message is
   * larger than the window, requests memory for the whole message instead.
   */
  topUp(stream: Stream): void {
    const initial = this.#limits.streamWindowBytes;
    const missing = stream.missingBytes;
    if (stream.admittedBytes > 0 && missing === 0) this.#release(stream);
    let target = initial;
    if (missing > initial) {
      if (stream.isAwaitingAdmission) return;
      if (stream.admittedBytes === 0) {
        if (missing > this.#assemblyLeft) {
          stream.isAwaitingAdmission = true;
          this.#awaitingAdmission.add(stream);
          return;
        }
        this.#assemblyLeft -= missing;
        stream.admittedBytes = missing;
      }
      target = missing;
    }
    const grant = target - stream.receiveWindow;
    if (grant * 2 < initial && missing <= stream.receiveWindow) return;
    if (grant <= 0) return;
    stream.receiveWindow += grant;
    this.#granter.grantWindow(stream.id, grant);
  }

  /**
   * Releases the memory reserved for a closed stream's large incoming message. If the stream was still waiting for that
   * memory, removes it from the queue.
   */
  forget(stream: Stream): void {
    if (stream.isAwaitingAdmission) {
      stream.isAwaitingAdmission = false;
      this.#awaitingAdmission.delete(stream);
    }
    if (stream.admittedBytes > 0) this.#release(stream);
  }

  /**
   * Releases the memory reserved for a large incoming message that has completed or been abandoned. Then reserves
   * memory for waiting messages, in order, as long as they fit.
   */
  #release(stream: Stream): void {
    this.#assemblyLeft += stream.admittedBytes;
    stream.admittedBytes = 0;
    for (const waiting of this.#awaitingAdmission) {
      if (waiting.missingBytes > this.#assemblyLeft) break;
      waiting.isAwaitingAdmission = false;
      this.#awaitingAdmission.delete(waiting);
      if (!waiting.isRemoteClosed && !waiting.isHeldBack) this.topUp(waiting);
    }
  }
}

/**
 * The maximum number of stream window changes that a burst of SETTINGS frames may cause. This many changes take about
 * 50 ms. A SETTINGS frame with a new initial window size changes the window of every open stream. Eight such frames are
 * allowed regardless of the number of streams, because clients that estimate their bandwidth double their windows up to
 * eight times.
 */
const WINDOW_CHANGE_BURST = 1_000_000;
const WINDOW_CHANGE_PER_SECOND = 200_000;

/**
 * Rate-limits frames that are legal but cost the receiver more than the sender. There is one limiter per connection;
 * its methods return false when the peer has exceeded a limit.
 */
export class FloodLimiter {
  readonly #limits: RpcLimits;
  readonly #glitches: TokenBucket;
  readonly #settings: TokenBucket;
  readonly #windowChanges: TokenBucket;
  #freeGlitches = 0;
  #windowUpdates = 0;
  #unreadAcks = 0;

  constructor(limits: RpcLimits, nowMs: number) {
    this.#limits = limits;
    this.#glitches = new TokenBucket(limits.glitchBurst, limits.glitchPerSecond, nowMs);
    this.#settings = new TokenBucket(limits.settingsBurst, limits.settingsPerSecond, nowMs);
    this.#windowChanges = new TokenBucket(WINDOW_CHANGE_BURST, WINDOW_CHANGE_PER_SECOND, nowMs);
  }

  /**
   * Counts a legal but useless frame. One such frame per opened stream is exempt from the rate limit, since some
   * clients send a PRIORITY frame for each stream.
   */
  glitch(nowMs: number, streamsOpened: number): boolean {
    if (this.#freeGlitches < streamsOpened) {
      this.#freeGlitches++;
      return true;
    }
    return this.#glitches.take(nowMs);
  }

  settings(nowMs: number, entries: number): boolean {
    return this.#settings.take(nowMs) && entries <= this.#limits.maxSettingsEntries;
  }

  /**
   * Counts a SETTINGS frame that changes the windows of `streams` open streams. Returns false if the peer has exceeded
   * the rate limit on window changes.
   */
  windowChange(nowMs: number, streams: number): boolean {
    return this.#windowChanges.take(nowMs, Math.min(streams, WINDOW_CHANGE_BURST / 8));
  }

  /**
   * Counts a received WINDOW_UPDATE, and returns false if the peer has sent too many. The limit grows with the number
   * of frames sent to the peer.
   */
  windowUpdate(streamsOpened: number, framesSent: number): boolean {
    const { windowUpdateBase, windowUpdatePerStream, windowUpdatePerData } = this.#limits;
    const allowed = windowUpdateBase + windowUpdatePerStream * (streamsOpened + windowUpdatePerData * framesSent);
    return ++this.#windowUpdates <= allowed;
  }

  /**
   * Counts a PING or SETTINGS acknowledgement that was queued while the peer is not reading. Returns false if too many
   * acknowledgements are queued.
   */
  unreadAck(): boolean {
    return ++this.#unreadAcks <= this.#limits.maxPendingAcks;
  }

  /** Resets the counter that {@link unreadAck} increments. Called when the peer resumes reading. */
  acksRead(): void {
    this.#unreadAcks = 0;
  }
}

/**
 * A rate limiter that allows `burst` events at once, and then `perSecond` events per second. A connection has one
 * limiter for each kind of frame that is legal in small numbers but an attack in large numbers.
 */
class TokenBucket {
  readonly #burst: number;
  readonly #perMs: number;
  #tokens: number;
  #filledMs: number;

  constructor(burst: number, perSecond: number, nowMs: number) {
    this.#burst = burst;
    this.#perMs = perSecond / 1000;
    this.#tokens = burst;
    this.#filledMs = nowMs;
  }

  /** Takes `count` tokens. Returns false, and takes none, if there are fewer. */
  take(nowMs: number, count = 1): boolean {
    if (this.#tokens < count) {
      this.#tokens = Math.min(this.#burst, this.#tokens + (nowMs - this.#filledMs) * this.#perMs);
      this.#filledMs = nowMs;
      if (this.#tokens < count) return false;
    } else if (this.#tokens === this.#burst) this.#filledMs = nowMs;
    this.#tokens -= count;
    return true;
  }
}
