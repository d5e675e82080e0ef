/** A set of a simulated file's sectors, stored as ranges, because a write of a megabyte has thousands. */

/** The sectors from `from` to `until`, exclusive. */
export type SectorRange = readonly [from: number, until: number];

/** Iterates in the order of insertion, as a `Set` does. That order decides what a seed's crash loses. */
export class SectorSet {
  #ranges: SectorRange[] = [];

  get isEmpty(): boolean {
    return this.#ranges.length === 0;
  }

  *[Symbol.iterator](): Generator<number> {
    for (const [from, until] of this.#ranges) for (let sector = from; sector < until; sector++) yield sector;
  }

  add(from: number, until: number): void {
    if (from >= until) return;
    const present = this.#ranges.find((range) => range[0] < until && from < range[1]);
    if (present !== undefined) {
      this.add(from, present[0]);
      this.add(present[1], until);
    } else if (this.#ranges.at(-1)?.[1] === from) this.#ranges.push([this.#ranges.pop()![0], until]);
    else this.#ranges.push([from, until]);
  }

  /** Removes the sectors of a range, by default all, and returns those that were in the set. */
  take(from = 0, until: number = Number.POSITIVE_INFINITY): SectorRange[] {
    const taken: SectorRange[] = [];
    const kept: SectorRange[] = [];
    for (const range of this.#ranges) {
      const [start, end] = [Math.max(range[0], from), Math.min(range[1], until)];
      if (start >= end) {
        kept.push(range);
        continue;
      }
      taken.push([start, end]);
      if (range[0] < start) kept.push([range[0], start]);
      if (end < range[1]) kept.push([end, range[1]]);
    }
    this.#ranges = kept;
    return taken;
  }
}
