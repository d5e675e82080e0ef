/**
 * The events that one run has found for the watchers of one key or range. They are encoded once for each variant
 * (shared-events.ts), so that ten thousand watchers cost one encoding and ten thousand calls.
 */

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
  VARIANT_COUNT,
  wantsPrevious,
} from "./shared-events.ts";
import type { WatchSource } from "./store-interface.ts";

/** Usually there is one event, and very many ranges may match it: they share it, instead of each having a batch. */
export type FoundEvents = ChangeEvent | EventBatch;

export function withEvent(found: FoundEvents | null, event: ChangeEvent): FoundEvents {
  if (found === null) return event;
  const batch = found instanceof EventBatch ? found : new EventBatch(found);
  batch.add(event);
  return batch;
}

export class EventBatch {
  /** The revision of the first event. */
  readonly #firstRevision: number;
  /** Ascending by revision. */
  #events: ChangeEvent[];
  /** The earlier events, packed, if there are very many or if their previous values are very large. */
  #packs: EventPack[] | null = null;
  /**
   * For each variant the last result of `compose`, and from where on it has events: an index in `#events`, or a
   * revision once events are packed.
   */
  #composed: (SharedEvents | null)[] | null = null;
  #composedFrom: number[] | null = null;
  /** A composition that the work did not last for. */
  #unfinished: Composition | null = null;

  constructor(first: ChangeEvent) {
    this.#firstRevision = first.revision;
    this.#events = [first];
  }

  add(event: ChangeEvent): void {
    this.#events.push(event);
    if (this.#events.length > PACK_EVENT_COUNT) this.#events = this.#pack(this.#events);
  }

  /**
   * Composes the events from `revision` on for watchers of `variant`; empty if it wants none of them. Null if the work
   * is spent before they are composed: the next call with the same arguments goes on. Hot when repeated.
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
    if (!this.#unfinished?.isOf(from, variant)) this.#unfinished = new Composition(this.#packs!, from, variant);
    const fresh = this.#unfinished!.step(source, work);
    if (fresh !== null) this.#unfinished = null;
    return fresh;
  }

  /** Packs the events; returns the new, empty list. */
  #pack(events: readonly ChangeEvent[]): ChangeEvent[] {
    this.#packs ??= [];
    this.#packs.push(new EventPack(events));
    return [];
  }
}

/** The index of the first event not before `revision`. */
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

/** Composes the events from index `from` on at once; null if that is too much for one turn. */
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
 * Very many events, without prev_kv, packed into a few arrays. A revision may have a million events, and as many
 * objects that live for seconds would keep the garbage collector busy for longer than an election timeout.
 */
class EventPack {
  /** The encoded events, one after the other. */
  readonly bytes: Uint8Array;
  /** For each event: where it ends in `bytes`, its revision, and 1 if it is a delete. */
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
}

// Holds nothing between calls.
const scratchPrevious = new PreviousValue();

/**
 * Puts a delivery of very many events together over several turns. A watcher gets all events of a revision in one
 * response, and there may be a million of them.
 *
 *     packs ── encode, as the variant wants them ──▶ blocks: the bytes of one message
 */
class Composition {
  readonly #packs: readonly EventPack[];
  readonly #from: number;
  readonly #variant: number;
  /** The next event to encode: the index of its pack, and its index there. */
  #pack = 0;
  #at = 0;
  /** The position at which each event composed so far ends. */
  readonly #ends: Float64Array;
  #count = 0;
  #sizeBytes = 0;
  #firstRevision = 0;
  #lastRevision = 0;
  /** The full blocks, the block being filled, and the bytes used in that. */
  readonly #blocks: Uint8Array[] = [];
  #block: Uint8Array = NO_BYTES;
  #used = 0;

  /** Composes the events from revision `from` on. */
  constructor(packs: readonly EventPack[], from: number, variant: number) {
    let length = 0;
    for (const pack of packs) length += pack.length;
    this.#packs = packs;
    this.#from = from;
    this.#variant = variant;
    this.#ends = new Float64Array(length);
  }

  isOf(from: number, variant: number): boolean {
    return this.#from === from && this.#variant === variant;
  }

  /** Goes on until all events are composed, and returns them; null if the work is spent before. */
  step(source: WatchSource, work: WatchBudget): SharedEvents | null {
    if (!this.#encode(source, work)) return null;
    if (this.#count === 0) return NO_EVENTS;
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
  }
}
