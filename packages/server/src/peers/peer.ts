/**
 * The connections to one other member, and the routing of messages to them:
 *
 *   MsgSnap ─▶ a dedicated transfer (snapshot-sender.ts)
 *   MsgApp ──▶ the msgapp stream ── if there is none ──┐
 *   others ────────────────────────────────────────────┴─▶ the message stream ── if there is none ──▶ single requests
 *
 * The peer dials both outgoing streams (stream-writer.ts). Its own messages arrive over two streams that we dial
 * (stream-reader.ts).
 */

import type { Link } from "@quorate/health";
import { idText, type ServiceUrl } from "@quorate/membership";
import { type Message, MessageType } from "@quorate/raft";
import { AppendEncoder, type EncodedEntries, MessageEncoder } from "./message-frames.ts";
import { Pipeline } from "./pipeline.ts";
import { Prober } from "./prober.ts";
import { StreamReader } from "./stream-reader.ts";
import { StreamWriter } from "./stream-writer.ts";
import type { PeerLink } from "./transport-deps.ts";

export class Peer {
  readonly link: PeerLink;
  readonly appendWriter: StreamWriter;
  readonly messageWriter: StreamWriter;
  readonly prober: Prober;
  readonly #pipeline: Pipeline;
  readonly #readers: readonly StreamReader[];

  constructor(link: PeerLink, encoded: EncodedEntries) {
    this.link = link;
    this.#pipeline = new Pipeline(link);
    this.appendWriter = new StreamWriter("stream MsgApp v2", link, () => new AppendEncoder(encoded));
    this.messageWriter = new StreamWriter("stream Message", link, () => new MessageEncoder());
    this.#readers = [new StreamReader("stream MsgApp v2", link), new StreamReader("stream Message", link)];
    this.prober = new Prober(link);
  }

  /** The status of the connection to this peer, according to the latest probes. */
  get status(): Link {
    return this.prober.results.link(idText(this.link.id), this.link.activeSinceMs !== null);
  }

  /**
   * Queues any message except a MsgSnap. If the queue is full, the message is dropped and the peer is reported to Raft
   * as unreachable.
   */
  send(message: Message): void {
    const isAppend = message.type === MessageType.App && this.appendWriter.checkAttached();
    if (!isAppend && !this.messageWriter.checkAttached()) this.#pipeline.send(message);
    else if (!(isAppend ? this.appendWriter : this.messageWriter).offer(message)) this.link.dropped(message);
  }

  flush(): void {
    this.appendWriter.flush();
    this.messageWriter.flush();
  }

  heartbeat(): void {
    this.appendWriter.heartbeat();
    this.messageWriter.heartbeat();
  }

  /** The monotonic time of the last bytes on the peer's quieter stream; -Infinity unless all four streams are open. */
  heardMs(): number {
    const isWriting = this.appendWriter.checkAttached() && this.messageWriter.checkAttached();
    return isWriting ? Math.min(...this.#readers.map((reader) => reader.heardMs)) : Number.NEGATIVE_INFINITY;
  }

  closeStalled(): void {
    this.appendWriter.closeIfStalled();
    this.messageWriter.closeIfStalled();
  }

  /** Updates the peer's URLs. Returns false if they have not changed. */
  move(urls: readonly ServiceUrl[]): boolean {
    if (!this.link.update(urls)) return false;
    for (const reader of this.#readers) reader.follow();
    return true;
  }

  /** Closes the open streams in both directions. They will be redialed. */
  disconnect(): void {
    for (const reader of this.#readers) reader.disconnect();
    this.appendWriter.close();
    this.messageWriter.close();
  }

  stop(): void {
    this.prober.stop();
    for (const reader of this.#readers) reader.stop();
    this.appendWriter.close();
    this.messageWriter.close();
    this.#pipeline.stop();
  }
}
