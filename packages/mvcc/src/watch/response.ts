/**
 * Encodes the fields of a WatchResponse other than the events, which are appended pre-encoded (shared-events.ts).
 *
 *     0a header   10 watch_id   18 created   20 canceled   28 compact_revision   32 cancel_reason   38 fragment │ 5a events …
 *     └ HeaderEncoder           └────────────────── zero fields are absent ──────────────────────────────────┘
 *
 * The watch service writes the header first, then these fields, then the events.
 */
import { varintSizeBig, type Writer } from "@quorate/protobuf";
import type { SharedEvents } from "./shared-events.ts";
import type { Watcher } from "./watcher.ts";

const WATCH_ID = 0x10;
const CREATED = 0x18;
const CANCELED = 0x20;
const COMPACT_REVISION = 0x28;
const CANCEL_REASON = 0x32;
const FRAGMENT = 0x38;

/** The encoded size of the `fragment` field, which is set on all fragments but the last. */
const FRAGMENT_FIELD_SIZE_BYTES = 2;

/**
 * The watch_id of a response that is not for a specific watcher: a rejected create request, or a stream-wide progress
 * notification.
 */
export const NO_WATCH_ID: bigint = -1n;

/** Returns the encoded size of the watch_id field. */
export function watchIdSizeBytes(id: bigint): number {
  return id === 0n ? 0 : 1 + varintSizeBig(id);
}

function writeWatchId(writer: Writer, id: bigint): void {
  if (id === 0n) return;
  writer.byte(WATCH_ID);
  writer.varintBig(id);
}

/** Appends watch_id and the fragment flag, the only fields that a response with events needs. Hot path. */
export function writeEventsHead(writer: Writer, watcher: Pick<Watcher, "id" | "smallId">, isFragment: boolean): void {
  if (watcher.smallId === 0) writeWatchId(writer, watcher.id);
  else {
    writer.byte(WATCH_ID);
    writer.varint(watcher.smallId);
  }
  if (isFragment) {
    writer.byte(FRAGMENT);
    writer.byte(1);
  }
}

export interface ControlFields {
  readonly watchId: bigint;
  readonly created: boolean;
  readonly canceled: boolean;
  /** 0 unless the watcher was canceled by a compaction. */
  readonly compactRevision: number;
  readonly cancelReason: string;
}

/** Appends the fields of a create, cancel, compaction or progress response. */
export function writeControl(writer: Writer, fields: ControlFields): void {
  writeWatchId(writer, fields.watchId);
  if (fields.created) {
    writer.byte(CREATED);
    writer.byte(1);
  }
  if (fields.canceled) {
    writer.byte(CANCELED);
    writer.byte(1);
  }
  if (fields.compactRevision !== 0) {
    writer.byte(COMPACT_REVISION);
    writer.varint(fields.compactRevision);
  }
  if (fields.cancelReason !== "") writer.stringField(CANCEL_REASON, fields.cancelReason);
}

/** etcd fragments responses larger than max-request-bytes plus this overhead. */
export const FRAGMENT_OVERHEAD_SIZE_BYTES: number = 512 * 1024;

/**
 * Splits a watcher's events into several responses, for a watcher created with `fragment`. As in etcd, each response
 * gets as many events as fit, and at least one. Returns the end index of each response's events: `[3, 5]` means events
 * 0 to 2, flagged as a fragment, then 3 to 4. A single number means no fragmentation.
 *
 * @param headSizeBytes the size of the header and watch_id, without the fragment flag.
 * @param limitBytes max-request-bytes + 512 KiB. Responses stay below this unless a single event exceeds it.
 */
export function fragmentEnds(headSizeBytes: number, events: SharedEvents, limitBytes: number): number[] {
  const { count, ends: eventEnds } = events;
  if (headSizeBytes + events.sizeBytes < limitBytes || count < 2) return [count];
  const ends: number[] = [];
  // etcd counts the fragment flag in the last fragment's size too, although that fragment is sent without it.
  const markedHeadSizeBytes = headSizeBytes + FRAGMENT_FIELD_SIZE_BYTES;
  let startBytes = 0;
  for (let from = 0; ;) {
    // Binary-search for the end of this fragment: the first event that would bring the response to the size limit. A
    // fragment always gets at least one event.
    let to = from + 1;
    for (let high = count; to < high;) {
      const middle = (to + high) >>> 1;
      if (markedHeadSizeBytes + eventEnds[middle]! - startBytes < limitBytes) to = middle + 1;
      else high = middle;
    }
    if (to === count) break;
    ends.push(to);
    startBytes = eventEnds[to - 1]!;
    from = to;
  }
  ends.push(count);
  return ends;
}
