/**
 * A map from the stream IDs of one connection to values, which allocates nothing while the streams in flight have
 * nearby IDs. A `Map` that gains and loses an entry for each call is rebuilt every few calls, and the garbage takes CPU
 * time from the measured server.
 */
export class StreamMap<Value> {
  /** The stream that occupies each slot; 0 if the slot is free. */
  readonly #ids: Int32Array;
  readonly #values: (Value | undefined)[];
  /** The streams whose slot was occupied when they were added. */
  readonly #overflow = new Map<number, Value>();
  #size = 0;

  /** `expected` is the usual number of entries. More entries are slower, but not lost. */
  constructor(expected: number) {
    const slots = 2 ** Math.ceil(Math.log2(4 * expected));
    this.#ids = new Int32Array(slots);
    this.#values = new Array(slots).fill(undefined);
  }

  get size(): number {
    return this.#size;
  }

  /** Adds the stream, unless the map has it already. */
  add(streamId: number, value: Value): void {
    const slot = this.#slotOf(streamId);
    if (this.#ids[slot] === streamId || (this.#overflow.size > 0 && this.#overflow.has(streamId))) return;
    this.#size++;
    if (this.#ids[slot] === 0) {
      this.#ids[slot] = streamId;
      this.#values[slot] = value;
    } else {
      this.#overflow.set(streamId, value);
    }
  }

  /** Removes the stream and returns its value, or undefined if the map does not have it. */
  take(streamId: number): Value | undefined {
    const slot = this.#slotOf(streamId);
    if (this.#ids[slot] === streamId) {
      this.#ids[slot] = 0;
      this.#size--;
      return this.#values[slot];
    }
    if (this.#overflow.size === 0) return undefined;
    const value = this.#overflow.get(streamId);
    if (this.#overflow.delete(streamId)) this.#size--;
    return value;
  }

  clear(): void {
    this.#ids.fill(0);
    this.#overflow.clear();
    this.#size = 0;
  }

  /** A client's stream IDs are odd, so the lowest bit is dropped. */
  #slotOf(streamId: number): number {
    return (streamId >> 1) & (this.#ids.length - 1);
  }
}
