/** A WatchSink for tests that records decoded deliveries, and rejects deliveries beyond its capacity. */

import { Reader } from "@quorate/protobuf";
import type { SharedEvents } from "../shared-events.ts";
import type { WatchHub } from "../watch-hub.ts";
import type { Watcher, WatchSink, WatchStream } from "../watcher.ts";

export interface SeenEvent {
  readonly type: "put" | "delete";
  readonly key: string;
  /** "" for a delete. */
  readonly value: string;
  readonly revision: number;
  /** 0 for a delete. */
  readonly createRevision: number;
  readonly previous: { readonly value: string; readonly revision: number } | null;
}

interface Delivery {
  readonly watcher: Watcher;
  readonly revision: number;
  readonly events: readonly SeenEvent[];
  /**
   * The SharedEvents object that was delivered, so that tests can check which watchers share the same encoded events.
   */
  readonly shared: SharedEvents | null;
  /** The compact revision if this is a compaction notification; otherwise 0. */
  readonly compactRevision: number;
}

export class RecordingSink implements WatchSink {
  readonly deliveries: Delivery[] = [];
  /** The number of deliveries that the sink accepts before it must be drained. */
  capacity: number;
  undrained = 0;
  rejectedCount = 0;

  constructor(capacity: number = Number.POSITIVE_INFINITY) {
    this.capacity = capacity;
  }

  deliver(watcher: Watcher, revision: number, events: SharedEvents): boolean {
    if (this.undrained >= this.capacity) {
      this.rejectedCount++;
      return false;
    }
    this.undrained++;
    this.deliveries.push({
      watcher,
      revision,
      events: Array.from({ length: events.count }, (_, i) => decodeEvent(Buffer.concat(events.pieces(i, i + 1)))),
      shared: events,
      compactRevision: 0,
    });
    return true;
  }

  compacted(watcher: Watcher, compactRevision: number): void {
    this.deliveries.push({ watcher, revision: 0, events: [], shared: null, compactRevision });
  }

  /** Frees the sink's capacity, as a connection does when the client reads. */
  drain(hub: WatchHub, stream: WatchStream): void {
    this.undrained = 0;
    hub.drained(stream);
  }

  of(watcher: Watcher): Delivery[] {
    return this.deliveries.filter((delivery) => delivery.watcher === watcher);
  }

  /**
   * Returns one string per delivery to the watcher, listing `revision key=value` for puts and `revision -key` for
   * deletes.
   */
  summary(watcher: Watcher): string[] {
    return this.of(watcher).map((delivery) =>
      delivery.compactRevision !== 0
        ? `compacted ${delivery.compactRevision}`
        : delivery.events
            .map(
              (event) => `${event.revision} ${event.type === "put" ? `${event.key}=${event.value}` : `-${event.key}`}`,
            )
            .join(", "),
    );
  }
}

/**
 * Strictly decodes one `events` field of a WatchResponse: fields must be in order, with no unknown fields or trailing
 * bytes.
 */
export function decodeEvent(part: Uint8Array): SeenEvent {
  const reader = new Reader();
  reader.reset(part, 0, part.length);
  expect(reader.tag() === 0x5a, "field events");
  reader.enter();
  expect(reader.end === part.length, "the length ends the part");
  let isDelete = false;
  let tag = reader.tag();
  if (tag === 0x08) {
    expect(reader.int32() === 1, "type DELETE; PUT is left out");
    isDelete = true;
    tag = reader.tag();
  }
  expect(tag === 0x12, "field kv");
  const kv = decodeKeyValue(reader);
  let previous: SeenEvent["previous"] = null;
  if (reader.position < reader.end) {
    expect(reader.tag() === 0x1a, "field prev_kv");
    const before = decodeKeyValue(reader);
    expect(before.key === kv.key, "prev_kv is of the same key");
    previous = { value: before.value, revision: before.modRevision };
  }
  expect(reader.position === reader.end && reader.isCanonical, "nothing else");
  if (isDelete)
    expect(kv.createRevision === 0 && kv.version === 0 && kv.value === "", "a delete has key and mod_revision");
  return {
    type: isDelete ? "delete" : "put",
    key: kv.key,
    value: kv.value,
    revision: kv.modRevision,
    createRevision: kv.createRevision,
    previous,
  };
}

interface KeyValue {
  key: string;
  createRevision: number;
  modRevision: number;
  version: number;
  value: string;
}

function decodeKeyValue(reader: Reader): KeyValue {
  const kv: KeyValue = { key: "", createRevision: 0, modRevision: 0, version: 0, value: "" };
  const outerEnd = reader.enter();
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === 0x0a) kv.key = Buffer.from(reader.bytes()).toString("latin1");
    else if (tag === 0x10) kv.createRevision = reader.int64();
    else if (tag === 0x18) kv.modRevision = reader.int64();
    else if (tag === 0x20) kv.version = reader.int64();
    else if (tag === 0x2a) kv.value = Buffer.from(reader.bytes()).toString();
    else expect(false, "a field of KeyValue");
  }
  reader.leave(outerEnd);
  return kv;
}

function expect(condition: boolean, claim: string): void {
  if (!condition) throw new Error(`encoded event: expected ${claim}`);
}
