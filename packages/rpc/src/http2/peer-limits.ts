/**
 * How much a peer may send: windows bound the bytes of its messages, and counters the frames that are legal but cost the receiver
 * more than the sender.
 */
import type { RpcLimits } from "../limits.ts";
import type { Stream } from "./streams.ts";

export interface WindowGranter {
  /** Tells the peer that it may send `bytes` more on the stream; stream 0 is the connection. */
  grantWindow(streamId: number, bytes: number): void;
}

/**
 * Decides how much the peer may send: keeps the receive windows of a connection and its streams, and admits messages that are
 * larger than a stream's window.
 *
 * The connection's window is given back as soon as bytes arrive, half a window at a time; the streams' windows are what
 * bounds memory. For a message larger than its stream's window, the window is raised by what is missing of it. As many such
 * messages are admitted at once as `assemblyBudgetBytes` allows, and the others wait, so an admitted message can always be
 * completed.
 */
export class ReceiveWindows {
  readonly #limits: RpcLimits;
  readonly #granter: WindowGranter;
  /** Bytes that the peer may still send on the connection, and bytes it has sent since the window was last given back. */
  #left: number;
  #used = 0;
  #assemblyLeft: number;
  /** Streams with a large message that waits to be admitted, in the order they asked. */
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

  /** A DATA frame has come on any stream. False if it is larger than the connection's window. */
  received(frameBytes: number): boolean {
    if (frameBytes > this.#left) return false;
    this.#left -= frameBytes;
    this.#used += frameBytes;
    if (this.#used * 2 >= this.#limits.connectionWindowBytes) {
      this.#granter.grantWindow(0, this.#used);
      this.#left += this.#used;
      this.#used = 0;
    }
    return true;
  }

  /** Called after DATA on a stream that goes on: gives its window back, or asks for admission of a large message. */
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

  /** The stream has ended. */
  forget(stream: Stream): void {
    if (stream.isAwaitingAdmission) {
      stream.isAwaitingAdmission = false;
      this.#awaitingAdmission.delete(stream);
    }
    if (stream.admittedBytes > 0) this.#release(stream);
  }

  /** The stream's large message is complete or given up: admits waiting ones, in order, as far as they fit. */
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
 * How many streams' windows the peer's SETTINGS may change: at once, some 50 ms of work. Clients that measure their bandwidth
 * double their windows up to eight times, so eight changes are allowed however many streams there are.
 */
const WINDOW_CHANGE_BURST = 1_000_000;
const WINDOW_CHANGE_PER_SECOND = 200_000;

/**
 * Limits how many frames a peer may send that are legal but cost the receiver more than the sender. Each connection has one of
 * these; its methods return false when the peer has sent too many.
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

  /** A legal but useless frame. One for each opened stream is free, as some clients send a PRIORITY with each. */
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

  /** SETTINGS that change the windows of `streams` open streams. */
  windowChange(nowMs: number, streams: number): boolean {
    return this.#windowChanges.take(nowMs, Math.min(streams, WINDOW_CHANGE_BURST / 8));
  }

  /** A WINDOW_UPDATE. The more was sent to the peer, the more of them it may send. */
  windowUpdate(streamsOpened: number, framesSent: number): boolean {
    const { windowUpdateBase, windowUpdatePerStream, windowUpdatePerData } = this.#limits;
    const allowed = windowUpdateBase + windowUpdatePerStream * (streamsOpened + windowUpdatePerData * framesSent);
    return ++this.#windowUpdates <= allowed;
  }

  /** An acknowledgement was queued for the peer while it does not read. */
  unreadAck(): boolean {
    return ++this.#unreadAcks <= this.#limits.maxPendingAcks;
  }

  /** The peer reads again. */
  acksRead(): void {
    this.#unreadAcks = 0;
  }
}

/**
 * Limits how often something may happen: `burst` times at once, then `perSecond`. A connection has one for each kind of frame
 * that is legal in small numbers but an attack in large ones.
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
