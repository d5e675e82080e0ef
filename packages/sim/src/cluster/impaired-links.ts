/**
 * The links of one member during a gray failure. The fault acts on packets, and members see only what TCP (tcp.ts) and the
 * transport's timeouts make of that: no message is lost unless its connection is closed. What has crossed these links then
 * travels through the ordinary network, with its latency and its faults.
 *
 * As in server/src/peers/peer.ts, a message takes the first of these that its sender believes to be open:
 *
 *   MsgApp ─▶ the msgapp stream ─▶ the message stream ─▶ the pipeline (POST requests)
 *   others ────────────────────────▲
 *
 * The reader dials a stream, and the writer dials the pipeline, which matters behind a firewall.
 */
import type { NodeId } from "@quorate/raft";
import type { SimRun } from "../engine/simulation-run.ts";
import { LINK_HEARTBEAT_MS, LINK_TIMEOUT_MS, type SimEndpoint } from "./peer-endpoint.ts";
import { type PacketPath, TcpFlow } from "./tcp.ts";

/** What happens to the packets between a member and some of its peers. By default, nothing. */
export interface Impairment {
  /** In each direction, one in this many packets is lost. */
  readonly lostOneIn?: number;
  /** Larger packets are dropped, as on a path whose MTU is too small. */
  readonly packetBytesMax?: number;
  /** The bandwidth in each direction, which all of the member's connections share. */
  readonly bytesPerMs?: number;
  /** The additional latency in each direction. */
  readonly delayMs?: number;
  /** "peer port" drops the packets of all connections that the peers dial. */
  readonly drops?: "all" | "incoming" | "peer port";
}

/** One direction of a connection. */
export interface Route {
  readonly from: NodeId;
  readonly to: NodeId;
  /** The machine that has opened the connection. */
  readonly dialer: NodeId;
}

/** A dial is "unconnected" if TCP's handshake times out, and "unanswered" if that of TLS or HTTP does. */
export type DialOutcome = "open" | "unconnected" | "unanswered";

export interface ImpairedLinksOptions {
  readonly sim: SimRun;
  readonly victim: NodeId;
  readonly peers: readonly NodeId[];
  readonly impairment: Impairment;
  /** Returns null if no member runs on the machine. */
  endpointOf(id: NodeId): SimEndpoint | null;
}

/** A connection for Raft messages, which is redialed whenever it times out. */
interface Channel extends Route {
  readonly kind: "msgapp" | "message" | "pipeline";
  /** Null while the connection is being redialed. */
  flow: TcpFlow | null;
  /** True until the writer learns that the connection is closed. */
  isAttached: boolean;
  heardMs: number;
  /** The bytes written since the reader last received any. */
  unreadBytes: number;
}

/** The size of a small HTTP request or response. */
export const REQUEST_BYTES = 300;
const HEADER_BYTES = 66;
const HEARTBEAT_BYTES = 40;
/** The size of the certificates that each side sends in a TLS handshake. */
const CERTIFICATE_BYTES = 2500;
/** A writer notices a dead connection by itself only when the kernel's buffer is full. */
const SEND_BUFFER_BYTES = 128 * 1024;
/** A thin link drops the packets that would wait longer than this. */
const QUEUE_MS_MAX = 400;
const HOP_MS = 0.1;
const SYN_RETRY_MS = 1000;

export class ImpairedLinks {
  readonly #options: ImpairedLinksOptions;
  readonly #sim: SimRun;
  readonly #channels: Channel[] = [];
  /** The connections of single requests and snapshots. */
  readonly #transfers = new Set<TcpFlow>();
  readonly #busyUntilMs = { incoming: 0, outgoing: 0 };
  #isHealed = false;

  constructor(options: ImpairedLinksOptions) {
    this.#options = options;
    this.#sim = options.sim;
    for (const peer of options.peers) {
      this.#addChannels(options.victim, peer);
      this.#addChannels(peer, options.victim);
    }
  }

  covers(from: NodeId, to: NodeId): boolean {
    const { victim, peers } = this.#options;
    return (from === victim && peers.includes(to)) || (to === victim && peers.includes(from));
  }

  /** False while `reader` is redialing a stream from `writer`. */
  hasStreams(reader: NodeId, writer: NodeId): boolean {
    return this.#channelsOf(writer, reader).every(({ kind, flow }) => kind === "pipeline" || flow !== null);
  }

  /** Sends a Raft message. Returns false if the sender has no connection for it. */
  send(from: NodeId, to: NodeId, message: { isAppend: boolean; sizeBytes: number }, arrive: () => void): boolean {
    const suitable = this.#channelsOf(from, to).filter(({ kind }) => message.isAppend || kind !== "msgapp");
    const channel = suitable.find(({ isAttached }) => isAttached);
    if (channel === undefined) return false;

    const sizeBytes = message.sizeBytes + (channel.kind === "pipeline" ? REQUEST_BYTES : 0);
    channel.unreadBytes += sizeBytes;
    channel.flow?.send(sizeBytes, arrive);
    return true;
  }

  /** Sends bytes on an open connection that carries nothing else. Calls `broken` if that makes no progress in time. */
  transfer(route: Route, sizeBytes: number, arrive: () => void, broken: () => void): void {
    const { time } = this.#sim;
    const flow = this.#flowOver(route);
    const timedOut = (): void => {
      flow.close();
      if (this.#transfers.delete(flow)) broken();
    };
    let timeout = time.after(LINK_TIMEOUT_MS, timedOut);
    flow.onProgress = () => {
      timeout.isCancelled = true;
      timeout = time.after(LINK_TIMEOUT_MS, timedOut);
    };

    this.#transfers.add(flow);
    flow.send(sizeBytes, () => {
      this.#transfers.delete(flow);
      arrive();
    });
  }

  /** Opens a connection. Half of the runs have TLS, whose handshake needs large packets. */
  dial(from: NodeId, to: NodeId, done: (outcome: DialOutcome) => void): void {
    const { time, prngs } = this.#sim;
    const out = { from, to, dialer: from };
    const back = reverse(out);
    const sizeBytes = prngs.parameter("handshake", [REQUEST_BYTES, CERTIFICATE_BYTES]);
    const failed = (): void => done("unanswered");
    const respond = (): void => this.transfer(back, sizeBytes, () => done("open"), failed);

    let isConnecting = true;
    const connected = (): void => {
      if (isConnecting) this.transfer(out, sizeBytes, respond, failed);
      isConnecting = false;
    };
    const sendSyn = (): void => {
      if (isConnecting) this.#pathOf(out)(0, () => this.#pathOf(back)(0, connected));
    };
    sendSyn();
    time.after(SYN_RETRY_MS, sendSyn);
    time.after(connectTimeoutMs(this.#sim), () => {
      if (isConnecting) done("unconnected");
      isConnecting = false;
    });
  }

  /**
   * Ends the fault. What is queued arrives at once, and not with the next retransmission, because the oracles expect a
   * healed network to be prompt.
   */
  heal(): void {
    this.#isHealed = true;
    for (const channel of this.#channels) if (channel.flow === null) this.#detach(channel);

    const flows = [...this.#channels.flatMap(({ flow }) => flow ?? []), ...this.#transfers];
    for (const deliver of flows.flatMap((flow) => flow.close())) deliver();
  }

  #channelsOf(from: NodeId, to: NodeId): Channel[] {
    return this.#channels.filter((channel) => channel.from === from && channel.to === to);
  }

  #addChannels(from: NodeId, to: NodeId): void {
    for (const kind of ["msgapp", "message", "pipeline"] as const) {
      const dialer = kind === "pipeline" ? from : to;
      const channel: Channel = { kind, from, to, dialer, flow: null, isAttached: false, heardMs: 0, unreadBytes: 0 };
      this.#channels.push(channel);
      if (kind === "pipeline") this.#redial(channel);
      else this.#attach(channel);
      this.#heartbeatLater(channel);
    }
  }

  #attach(channel: Channel): void {
    const heard = (): void => {
      channel.heardMs = this.#sim.time.nowMs;
      channel.unreadBytes = 0;
    };
    channel.flow = this.#flowOver(channel);
    channel.flow.onProgress = heard;
    channel.isAttached = true;
    heard();
  }

  #detach(channel: Channel): void {
    if (channel.isAttached) this.#options.endpointOf(channel.from)?.unreachable(channel.to);
    channel.isAttached = false;
  }

  #heartbeatLater(channel: Channel): void {
    const { time } = this.#sim;
    time.after(LINK_HEARTBEAT_MS, () => {
      if (this.#isHealed) return;
      this.#heartbeatLater(channel);

      const isSilent = time.nowMs - channel.heardMs >= LINK_TIMEOUT_MS;
      if (!isSilent) channel.flow?.send(HEARTBEAT_BYTES, () => {});
      else if (channel.flow !== null) this.#timedOut(channel);
      else if (channel.unreadBytes > SEND_BUFFER_BYTES) this.#detach(channel);
    });
  }

  #timedOut(channel: Channel): void {
    this.#sim.count("connectionsTimedOut");
    channel.flow?.close();
    channel.flow = null;

    if (channel.kind === "pipeline") this.#detach(channel);
    else {
      this.#options.endpointOf(channel.to)?.connectionBroke(channel.from);
      // The writer learns of it only if the reader's last packet gets through.
      this.#pathOf(reverse(channel))(0, () => this.#detach(channel));
    }
    this.#redial(channel);
  }

  #redial(channel: Channel): void {
    const listener = channel.dialer === channel.from ? channel.to : channel.from;
    this.dial(channel.dialer, listener, (outcome) => {
      if (this.#isHealed) return;
      if (outcome !== "open") return this.#redial(channel);

      this.#detach(channel);
      this.#attach(channel);
    });
  }

  #flowOver(route: Route): TcpFlow {
    return new TcpFlow(this.#sim.time, this.#pathOf(route), this.#pathOf(reverse(route)));
  }

  #pathOf({ to, dialer }: Route): PacketPath {
    const { time, prngs } = this.#sim;
    const { victim, impairment } = this.#options;
    const { lostOneIn = 0, delayMs = HOP_MS, drops } = impairment;
    const { packetBytesMax = Number.POSITIVE_INFINITY, bytesPerMs = Number.POSITIVE_INFINITY } = impairment;
    const direction = to === victim ? "incoming" : "outgoing";
    const isClosed = drops === "all" || drops === direction || (drops === "peer port" && dialer !== victim);
    const rng = prngs.get("packets");

    return (payloadBytes, arrive) => {
      if (this.#isHealed) return void time.after(0, arrive);

      const sizeBytes = HEADER_BYTES + payloadBytes;
      const startMs = Math.max(time.nowMs, this.#busyUntilMs[direction]);
      const isQueueFull = startMs > time.nowMs + QUEUE_MS_MAX;
      if (isClosed || isQueueFull || sizeBytes > packetBytesMax || rng.oneIn(lostOneIn)) return;

      this.#busyUntilMs[direction] = startMs + sizeBytes / bytesPerMs;
      time.at(this.#busyUntilMs[direction] + delayMs, arrive);
    };
  }
}

/** The transport's connect timeout leaves time for a second SYN. */
export function connectTimeoutMs({ config }: SimRun): number {
  return SYN_RETRY_MS + config.electionMs;
}

function reverse({ from, to, dialer }: Route): Route {
  return { from: to, to: from, dialer };
}
