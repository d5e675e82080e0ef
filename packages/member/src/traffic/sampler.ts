/** Takes everything while little comes, and a sample of a flood. */
export class Sampler {
  readonly #exactMax: number;
  readonly #oneIn: number;
  #exactLeft: number;
  /** A congruential sequence picks the sample. A plain count could fall in step with a client's loop. */
  #random = 0;

  /** Between two calls of {@link reset} it takes `exactMax` things, and beyond them one in `oneIn`. */
  constructor(exactMax: number, oneIn: number) {
    this.#exactMax = exactMax;
    this.#oneIn = oneIn;
    this.#exactLeft = exactMax;
  }

  reset(): void {
    this.#exactLeft = this.#exactMax;
  }

  /** For how many the next thing stands: 1, `oneIn`, or 0 if it is left out. Hot. */
  weigh(): number {
    if (this.#exactLeft > 0) {
      this.#exactLeft--;
      return 1;
    }
    this.#random = (Math.imul(this.#random, 1_664_525) + 1_013_904_223) | 0;
    return (this.#random >>> 16) * this.#oneIn < 0x1_0000 ? this.#oneIn : 0;
  }
}
