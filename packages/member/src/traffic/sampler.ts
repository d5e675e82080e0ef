/** Counts every event while the rate is low, and only a sample of events in a flood. */
export class Sampler {
  readonly #exactMax: number;
  readonly #oneIn: number;
  #exactLeft: number;
  /**
   * The state of a linear congruential generator that picks the sample. A plain counter could synchronize with a
   * client's loop.
   */
  #random = 0;

  /** Between two calls of {@link reset}, the first `exactMax` events are all counted, and after that one in `oneIn`. */
  constructor(exactMax: number, oneIn: number) {
    this.#exactMax = exactMax;
    this.#oneIn = oneIn;
    this.#exactLeft = exactMax;
  }

  reset(): void {
    this.#exactLeft = this.#exactMax;
  }

  /** Returns the weight of the next event: 1, `oneIn`, or 0 if it is not sampled. Hot path. */
  weigh(): number {
    if (this.#exactLeft > 0) {
      this.#exactLeft--;
      return 1;
    }
    this.#random = (Math.imul(this.#random, 1_664_525) + 1_013_904_223) | 0;
    return (this.#random >>> 16) * this.#oneIn < 0x1_0000 ? this.#oneIn : 0;
  }
}
