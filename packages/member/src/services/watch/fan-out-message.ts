/**
 * The message that many watchers get one after the other. They differ in their id alone, so it is put together once, and each watcher
 * costs a few bytes for its id and one copy of the whole:
 *
 *     header │ 10 watch_id │ events
 *                 └ written anew for each watcher; there is one message for each length of an id
 *
 * Hot: bench/observers.ts, fan-out, and bench/watch.ts.
 */
import type { HeaderEncoder } from "@quorate/api";
import { type SharedEvents, type Watcher, writeEventsHead } from "@quorate/mvcc";
import { varintSize, writeVarint } from "@quorate/protobuf";
import { responseWriter } from "../../responses/respond.ts";

/** Fewer watchers in a row would not repay the making of the message. */
const REPEATS_MIN = 4;

export class FanOutMessage {
  #events: SharedEvents | null = null;
  #revision = 0;
  #term = 0;
  #repeats = 0;
  /** By the length of the id. */
  #messages: (Uint8Array | undefined)[] = [];
  /** Where the id begins in each of them. */
  #idAt = 0;

  /**
   * The whole WatchResponse, borrowed until the next call; null if the caller had better write it by itself. `events` are kept
   * until others come, and so must be small.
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
