/**
 * Caches a WatchResponse that is sent to many watchers in a row. The responses differ only in the watch ID, so the
 * message is encoded once, and each watcher costs only a patch of the ID and one copy:
 *
 *     header │ 10 watch_id │ events
 *                 └ overwritten for each watcher; one message is cached for each varint length of the ID
 *
 * Hot path: bench/observers.ts (fan-out) and bench/watch.ts.
 */
import type { HeaderEncoder } from "@quorate/api";
import { type SharedEvents, type Watcher, writeEventsHead } from "@quorate/mvcc";
import { varintSize, writeVarint } from "@quorate/protobuf";
import { responseWriter } from "../../responses/respond.ts";

/**
 * The encoded message is cached only once this many consecutive watchers get the same events; for fewer, caching does
 * not pay off.
 */
const REPEATS_MIN = 4;

export class FanOutMessage {
  #events: SharedEvents | null = null;
  #revision = 0;
  #term = 0;
  #repeats = 0;
  /** The cached messages, indexed by the varint length of the watch ID. */
  #messages: (Uint8Array | undefined)[] = [];
  /** The byte offset of the watch ID in each cached message. */
  #idAt = 0;

  /**
   * Returns the encoded WatchResponse for this watcher, valid until the next call; null if the caller should encode the
   * response itself. `events` must be small, because this object retains it until a later call passes other events.
   */
  of(watcher: Watcher, header: HeaderEncoder, revision: number, term: number, events: SharedEvents): Uint8Array | null {
    const { smallId } = watcher;
    if (smallId === 0) return null;
    if (events !== this.#events || revision !== this.#revision || term !== this.#term) {
      this.#events = events;
      this.#revision = revision;
      this.#term = term;
      this.#repeats = 0;
    }
    if (this.#repeats < REPEATS_MIN) {
      if (++this.#repeats < REPEATS_MIN) return null;
      this.#messages = [];
      this.#idAt = header.sizeBytes(revision, term) + 1;
    }
    const idBytes = varintSize(smallId);
    const message = this.#messages[idBytes] ?? this.#make(watcher, header, idBytes, events);
    writeVarint(message, this.#idAt, smallId);
    return message;
  }

  #make(watcher: Watcher, header: HeaderEncoder, idBytes: number, events: SharedEvents): Uint8Array {
    const writer = responseWriter;
    writer.reset();
    header.write(writer, this.#revision, this.#term);
    writeEventsHead(writer, watcher, false);
    for (const piece of events.pieces()) writer.raw(piece, 0, piece.length);
    const message = Buffer.from(writer.buffer.subarray(0, writer.position));
    this.#messages[idBytes] = message;
    return message;
  }
}
