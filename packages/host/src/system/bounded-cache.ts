/** A map of limited size, which evicts the entry that was added longest ago. */
export class BoundedCache<Value> extends Map<string, Value> {
  readonly #sizeMax: number;

  constructor(sizeMax: number) {
    super();
    this.#sizeMax = sizeMax;
  }

  /** Makes the entry the newest, even if the key was there already. */
  add(key: string, value: Value): void {
    this.delete(key);
    this.set(key, value);
    if (this.size > this.#sizeMax) this.delete(this.keys().next().value!);
  }
}
