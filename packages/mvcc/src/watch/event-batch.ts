/**
 * Holds the events that are about to be delivered to the watchers of one key or range. The events are encoded once per
 * variant, meaning a combination of watch filters and prev_kv (shared-events.ts). So ten thousand watchers cost one
 * encoding and ten thousand calls.
 */

import type { MemoryMeter } from "@quorate/platform";
import { copyBytes, NO_BYTES } from "@quorate/platform";
import {
  BLOCK_BYTES,
  FRESH_BYTES_PER_WORK,
  PACK_EVENT_COUNT,
  PLAIN_WORK,
  PREVIOUS_WORK,
  STEP_BACK_WORK,
  STEPS_BACK_AT_ONCE_MAX,
  type WatchBudget,
} from "./limits.ts";
import {
  type ChangeEvent,
  isWanted,
  NO_EVENTS,
  PreviousValue,
  SharedEvents,
  TOO_MANY_EVENTS,
  VARIANT_COUNT,
  wantsPrevious,
} from "./shared-events.ts";
import type { WatchSource } from "./store-interface.ts";

/**
 * The events found for one watched key or range: a single event or a batch. The single event, which is the common case,
 * is shared by all matching ranges, so no batch is allocated per range.
 */
export type FoundEvents = ChangeEvent | EventBatch;

export function withEvent(found: FoundEvents | null, event: ChangeEvent, memory: MemoryMeter): FoundEvents {
  if (found === null) return event;
  const batch = found instanceof EventBatch ? found : new EventBatch(found, memory);
  batch.add(event);
  return batch;
}

export class EventBatch {
  /** The revision of the first event. */
  readonly #firstRevision: number;
  /** The events that are still held as individual objects, not yet moved into `#packs`, in ascending revision order. */
  #events: ChangeEvent[];
  /**
   * The batch's earlier events, packed into typed arrays. Used only if there are very many events or their previous
   * values are very large.
   */
  #packs: EventPack[] | null = null;
  /**
   * `#composed` holds the last result of `compose` for each combination of watch filters and prev_kv. `#composedFrom`
   * holds the first event that each result covers: as an index into `#events`, or as a revision if the events are in
   * `#packs`.
   */
  #composed: (SharedEvents | null)[] | null = null;
  #composedFrom: number[] | null = null;
  /** An encoding of events that was paused to yield to the event loop. The next `compose` call resumes it. */
  #unfinished: Composition | null = null;
  readonly #memory: MemoryMeter;
  /** True if the packs were dropped for lack of memory. */
  #hasOverflowed = false;
  /** The kinds of events that were packed or dropped. */
  #hasPuts = false;
  #hasDeletes = false;

  constructor(first: ChangeEvent, memory: MemoryMeter) {
    this.#memory = memory;
    this.#firstRevision = first.revision;
    this.#events = [first];
  }

  add(event: ChangeEvent): void {
    this.#events.push(event);
    if (this.#events.length > PACK_EVENT_COUNT) this.#events = this.#pack(this.#events);
  }

  /**
   * Encodes the events from `revision` on, for watchers with the filters and prev_kv option given by `variant`. The
   * result is empty if the filters exclude all events, and TOO_MANY_EVENTS if they exceed the free memory.
   * Returns null if `work` (the limit on work per event-loop turn)
   * runs out; the next call with the same arguments resumes the encoding. Hot path: repeated calls return the cached
   * result.
   */
  compose(revision: number, variant: number, source: WatchSource, work: WatchBudget): SharedEvents | null {
    const events = this.#events;
    const isPacked = this.#packs !== null;
    const from = isPacked ? Math.max(revision, this.#firstRevision) : firstIndexFrom(events, revision);
    this.#composed ??= new Array(VARIANT_COUNT).fill(null);
    this.#composedFrom ??= new Array(VARIANT_COUNT).fill(0);
    const composed = this.#composed[variant]!;
    if (composed !== null && this.#composedFrom[variant] === from) return composed;
    const fresh = isPacked
      ? this.#composePacked(from, variant, source, work)
      : composeVariant(events, from, variant, source, work);
    if (fresh === null) {
      if (isPacked) return null;
      this.#events = this.#pack(events);
      this.#composed = null;
      return this.compose(revision, variant, source, work);
    }
    this.#composed[variant] = fresh;
    this.#composedFrom[variant] = from;
    return fresh;
  }

  #composePacked(from: number, variant: number, source: WatchSource, work: WatchBudget): SharedEvents | null {
    if (this.#events.length > 0) this.#events = this.#pack(this.#events);

    const wantsPuts = this.#hasPuts && isWanted(false, variant);
    const wantsDeletes = this.#hasDeletes && isWanted(true, variant);
    if (!wantsPuts && !wantsDeletes) return NO_EVENTS;
    if (this.#hasOverflowed) return TOO_MANY_EVENTS;

    if (!this.#unfinished?.isOf(from, variant))
      this.#unfinished = new Composition(this.#packs!, from, variant, this.#memory);
    const fresh = this.#unfinished!.step(source, work);
    if (fresh !== null) this.#unfinished = null;
    return fresh;
  }

  /** Moves the events into a new EventPack, which stores them compactly in typed arrays. Returns an empty list. */
  #pack(events: readonly ChangeEvent[]): ChangeEvent[] {
    this.#hasPuts ||= events.some(({ isDelete }) => !isDelete);
    this.#hasDeletes ||= events.some(({ isDelete }) => isDelete);

    if (this.#memory.isExhausted) {
      this.#hasOverflowed = true;
      this.#packs = [];
      return [];
    }

    const pack = new EventPack(events);
    this.#packs ??= [];
    this.#packs.push(pack);
    this.#memory.allocated(pack.memoryBytes);
    return [];
  }
}

/** Returns the index of the first event at or after `revision`. */
function firstIndexFrom(events: readonly ChangeEvent[], revision: number): number {
  if (events[0]!.revision >= revision) return 0;
  let low = 0;
  let high = events.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (events[middle]!.revision < revision) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * Encodes the events at index `from` and later, without pausing. Returns null if that is too much work for one
 * event-loop turn.
 */
function composeVariant(
  events: readonly ChangeEvent[],
  from: number,
  variant: number,
  source: WatchSource,
  work: WatchBudget,
): SharedEvents | null {
  const hasPrevious = wantsPrevious(variant);
  work.spend((events.length - from) * (hasPrevious ? PREVIOUS_WORK : PLAIN_WORK));
  let wanted: ChangeEvent | null = null;
  let parts: Uint8Array[] | null = null;
  let ends: number[] | null = null;
  let sizeBytes = 0;
  let lastRevision = 0;
  let stepsBack = 0;
  for (let i = from; i < events.length; i++) {
    const event = events[i]!;
    if (!isWanted(event.isDelete, variant)) continue;
    if (wanted === null) {
      wanted = event;
      continue;
    }
    if (parts === null || ends === null) {
      parts = [hasPrevious ? wanted.withPrevious(source) : wanted.plain];
      sizeBytes = parts[0]!.length;
      ends = [sizeBytes];
    }
    const part = hasPrevious ? event.withPrevious(source) : event.plain;
    parts.push(part);
    sizeBytes += part.length;
    stepsBack += source.takeStepsBack();
    if (sizeBytes > BLOCK_BYTES || stepsBack > STEPS_BACK_AT_ONCE_MAX) return null;
    ends.push(sizeBytes);
    lastRevision = event.revision;
  }
  if (wanted === null) return NO_EVENTS;
  if (parts === null || ends === null) return wanted.alone(hasPrevious, source);
  return new SharedEvents(parts, ends, wanted.revision, lastRevision);
}

/**
 * Many events, without prev_kv, packed into a few typed arrays. A revision may have a million events, and that many
 * long-lived objects would keep the garbage collector busy for longer than an election timeout.
 */
class EventPack {
  /** The encoded events, concatenated. */
  readonly bytes: Uint8Array;
  /** For each event: its end offset in `bytes`, its revision, and 1 if it is a delete. */
  readonly ends: Float64Array;
  readonly revisions: Float64Array;
  readonly deletes: Uint8Array;

  constructor(events: readonly ChangeEvent[]) {
    const { length } = events;
    this.ends = new Float64Array(length);
    this.revisions = new Float64Array(length);
    this.deletes = new Uint8Array(length);
    let sizeBytes = 0;
    for (let i = 0; i < length; i++) {
      const { plain, revision, isDelete } = events[i]!;
      sizeBytes += plain.length;
      this.ends[i] = sizeBytes;
      this.revisions[i] = revision;
      this.deletes[i] = isDelete ? 1 : 0;
    }
    this.bytes = Buffer.allocUnsafeSlow(sizeBytes);
    let at = 0;
    for (const { plain } of events) {
      this.bytes.set(plain, at);
      at += plain.length;
    }
  }

  get length(): number {
    return this.ends.length;
  }

  get memoryBytes(): number {
    return this.bytes.length + this.ends.byteLength + this.revisions.byteLength + this.deletes.length;
  }
}

// A reusable object for looking up prev_kv. It holds no state between calls.
const scratchPrevious = new PreviousValue();

/**
 * Encodes a very large watch response over several event-loop turns. A watcher receives all events of a revision in one
 * response, and there may be a million of them.
 *
 *     packed events ── apply the watcher's filters and prev_kv option ──▶ blocks: the bytes of one message
 */
class Composition {
  readonly #packs: readonly EventPack[];
  readonly #from: number;
  readonly #variant: number;
  readonly #memory: MemoryMeter;
  /**
   * The next event to encode: the index of the EventPack that holds the event, and the event's index within that pack.
   */
  #pack = 0;
  #at = 0;
  /** The end offset of each event encoded so far. */
  readonly #ends: Float64Array;
  #count = 0;
  #sizeBytes = 0;
  #firstRevision = 0;
  #lastRevision = 0;
  /** The full output blocks, the current block, and the number of bytes used in the current block. */
  readonly #blocks: Uint8Array[] = [];
  #block: Uint8Array = NO_BYTES;
  #used = 0;

  /** Prepares to encode the events in `packs` from revision `from` on. */
  constructor(packs: readonly EventPack[], from: number, variant: number, memory: MemoryMeter) {
    let length = 0;
    for (const pack of packs) length += pack.length;
    this.#packs = packs;
    this.#from = from;
    this.#variant = variant;
    this.#ends = new Float64Array(length);
    this.#memory = memory;
  }

  isOf(from: number, variant: number): boolean {
    return this.#from === from && this.#variant === variant;
  }

  /**
   * Continues encoding the events. Returns them once all are encoded, or null if `work` (the limit on work per
   * event-loop turn) runs out first.
   */
  step(source: WatchSource, work: WatchBudget): SharedEvents | null {
    if (!this.#encode(source, work)) return null;
    if (this.#count === 0) return NO_EVENTS;
    if (this.#memory.isExhausted) return TOO_MANY_EVENTS;

    this.#blocks.push(this.#block.subarray(0, this.#used));
    const ends = this.#ends.subarray(0, this.#count);
    return new SharedEvents(this.#blocks, ends, this.#firstRevision, this.#lastRevision);
  }

  #encode(source: WatchSource, work: WatchBudget): boolean {
    const hasPrevious = wantsPrevious(this.#variant);
    const eventWork = hasPrevious ? PREVIOUS_WORK : PLAIN_WORK;
    for (; this.#pack < this.#packs.length; this.#pack++) {
      const pack = this.#packs[this.#pack]!;
      for (; this.#at < pack.length; this.#at++) {
        if (work.isSpent) return false;
        work.spend(eventWork);
        const revision = pack.revisions[this.#at]!;
        if (revision < this.#from || !isWanted(pack.deletes[this.#at] === 1, this.#variant)) continue;
        const sizeBytes = this.#append(pack, this.#at, hasPrevious, source);
        work.spend(sizeBytes / FRESH_BYTES_PER_WORK + source.takeStepsBack() * STEP_BACK_WORK);
        this.#sizeBytes += sizeBytes;
        this.#ends[this.#count++] = this.#sizeBytes;
        if (this.#firstRevision === 0) this.#firstRevision = revision;
        this.#lastRevision = revision;
        if (this.#memory.isExhausted) return true;
      }
      this.#at = 0;
    }
    return true;
  }

  /** Encodes one event; returns its size. */
  #append(
    { bytes, ends, revisions, deletes }: EventPack,
    i: number,
    hasPrevious: boolean,
    source: WatchSource,
  ): number {
    const start = i === 0 ? 0 : ends[i - 1]!;
    const end = ends[i]!;
    const previous = scratchPrevious;
    if (hasPrevious && previous.find(bytes, start, end, revisions[i]!, deletes[i] === 1, source)) {
      this.#ensureCapacity(previous.eventSizeBytes);
      this.#used = previous.writeEvent(this.#block, this.#used);
      return previous.eventSizeBytes;
    }
    this.#ensureCapacity(end - start);
    this.#used = copyBytes(bytes, start, end, this.#block, this.#used);
    return end - start;
  }

  #ensureCapacity(sizeBytes: number): void {
    if (this.#used + sizeBytes <= this.#block.length) return;
    if (this.#used > 0) this.#blocks.push(this.#block.subarray(0, this.#used));
    this.#block = Buffer.allocUnsafeSlow(Math.max(BLOCK_BYTES, sizeBytes));
    this.#used = 0;
    this.#memory.allocated(this.#block.length);
  }
}
