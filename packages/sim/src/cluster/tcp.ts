/**
 * One direction of a TCP connection, packet by packet. TCP turns lost packets into delays: messages arrive in order or not
 * at all, so one missing segment blocks all that follow. The timeouts are Linux's.
 *
 *   a later packet is acknowledged ──▶ the segment is resent at once, and the congestion window is halved
 *   nothing is acknowledged ─────────▶ it is resent after the retransmission timeout, which doubles each time
 */
import type { SimEvent, SimTime } from "../engine/simulated-time.ts";

/** Transmits a packet with this much payload, and calls `arrive` later unless it is dropped. Packets keep their order. */
export type PacketPath = (payloadBytes: number, arrive: () => void) => void;

interface Segment {
  sizeBytes: number;
  /** The deliveries of the messages that end in this segment. */
  readonly deliveries: (() => void)[];
  state: "unsent" | "in flight" | "lost";
  /** The number of the packet that last carried the segment. */
  sentIn: number;
  /** The number of the packet with which it first arrived; infinite until then. */
  receivedIn: number;
}

const SEGMENT_BYTES = 1448;
const INITIAL_WINDOW_SEGMENTS = 10;
const RETRANSMIT_MS_MIN = 200;

export class TcpFlow {
  readonly #time: SimTime;
  readonly #out: PacketPath;
  readonly #back: PacketPath;
  #unsent: Segment[] = [];
  #unacknowledged: Segment[] = [];
  #undelivered: Segment[] = [];
  #packetCount = 0;
  #windowSegments = INITIAL_WINDOW_SEGMENTS;
  #slowStartSegments = Number.POSITIVE_INFINITY;
  #roundTripMs = 0;
  #timeoutCount = 0;
  #timer: SimEvent | null = null;
  /** Called whenever the receiver can read more bytes, even if they complete no message. */
  onProgress: () => void = () => {};

  /** `back` carries the acknowledgements. */
  constructor(time: SimTime, out: PacketPath, back: PacketPath) {
    this.#time = time;
    this.#out = out;
    this.#back = back;
  }

  /** Calls `deliver` when the whole message, and every earlier one, has arrived. `sizeBytes` must be positive. */
  send(sizeBytes: number, deliver: () => void): void {
    for (let leftBytes = sizeBytes; leftBytes > 0;) {
      const segment = this.#segmentWithRoom();
      const takenBytes = Math.min(leftBytes, SEGMENT_BYTES - segment.sizeBytes);
      segment.sizeBytes += takenBytes;
      leftBytes -= takenBytes;
    }
    this.#undelivered.at(-1)!.deliveries.push(deliver);

    this.#fillWindow();
  }

  /** Discards the messages that have not arrived, and returns their deliveries in order. */
  close(): (() => void)[] {
    const deliveries = this.#undelivered.flatMap((segment) => segment.deliveries);
    this.#undelivered = [];
    this.#unacknowledged = [];
    this.#unsent = [];
    this.#stopTimer();
    return deliveries;
  }

  #segmentWithRoom(): Segment {
    const last = this.#undelivered.at(-1);
    if (last?.state === "unsent" && last.sizeBytes < SEGMENT_BYTES) return last;

    const segment: Segment = {
      sizeBytes: 0,
      deliveries: [],
      state: "unsent",
      sentIn: 0,
      receivedIn: Number.POSITIVE_INFINITY,
    };
    this.#unsent.push(segment);
    this.#undelivered.push(segment);
    return segment;
  }

  #fillWindow(): void {
    const windowSegments = Math.floor(this.#windowSegments);
    while (this.#unsent.length > 0 && this.#unacknowledged.length < windowSegments) {
      this.#unacknowledged.push(this.#unsent.shift()!);
    }
    for (const segment of this.#unacknowledged.slice(0, windowSegments)) {
      if (segment.state !== "in flight") this.#transmit(segment);
    }

    if (this.#timer !== null || this.#unacknowledged.length === 0) return;
    const timeoutMs = (RETRANSMIT_MS_MIN + 2 * this.#roundTripMs) * 2 ** this.#timeoutCount;
    this.#timer = this.#time.after(timeoutMs, () => this.#timedOut());
  }

  #transmit(segment: Segment): void {
    const packet = ++this.#packetCount;
    const sentMs = this.#time.nowMs;
    segment.state = "in flight";
    segment.sentIn = packet;

    this.#out(segment.sizeBytes, () => {
      segment.receivedIn = Math.min(segment.receivedIn, packet);
      this.#back(0, () => this.#acknowledged(packet, sentMs));
      this.#deliverInOrder();
    });
  }

  #deliverInOrder(): void {
    while (Number.isFinite(this.#undelivered[0]?.receivedIn)) {
      const { deliveries } = this.#undelivered.shift()!;
      this.onProgress();
      for (const deliver of deliveries) deliver();
    }
  }

  /** An acknowledgement is selective: it covers every segment that had arrived by this packet. */
  #acknowledged(packet: number, sentMs: number): void {
    const oldest = this.#unacknowledged[0];
    this.#unacknowledged = this.#unacknowledged.filter(({ receivedIn }) => receivedIn > packet);
    this.#roundTripMs = this.#time.nowMs - sentMs;
    if (this.#unacknowledged[0] !== oldest) {
      this.#timeoutCount = 0;
      this.#stopTimer();
    }

    const isSlowStart = this.#windowSegments < this.#slowStartSegments;
    this.#windowSegments += isSlowStart ? 1 : 1 / this.#windowSegments;
    this.#markLostUpTo(packet);
    this.#fillWindow();
  }

  #timedOut(): void {
    this.#timer = null;
    this.#timeoutCount++;
    this.#markLostUpTo(this.#packetCount);
    this.#windowSegments = 1;
    this.#fillWindow();
  }

  #markLostUpTo(packet: number): void {
    const lost = this.#unacknowledged.filter(({ state, sentIn }) => state === "in flight" && sentIn <= packet);
    if (lost.length === 0) return;

    for (const segment of lost) segment.state = "lost";
    this.#slowStartSegments = Math.max(2, this.#windowSegments / 2);
    this.#windowSegments = this.#slowStartSegments;
  }

  #stopTimer(): void {
    if (this.#timer !== null) this.#timer.isCancelled = true;
    this.#timer = null;
  }
}
