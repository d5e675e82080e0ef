/**
 * A simple reference model of KeyIndex for tests. Uncompacted revisions are in plain arrays, grouped into generations
 * as in etcd's documentation, and every search is linear.
 */

export interface NaiveRevision {
  readonly main: number;
  readonly sub: number;
  readonly isTombstone: boolean;
  readonly createRevision: number;
  readonly version: number;
  readonly sizeBytes: number;
  readonly hasLease: boolean;
}

/** The revisions from one creation of a key to its deletion, ascending. */
type Generation = NaiveRevision[];

export class NaiveIndex {
  /** The generations of each key. Keys are latin1 strings, which sort like their bytes. */
  readonly keys: Map<string, Generation[]> = new Map();

  put(key: string, main: number, sub: number, sizeBytes: number, hasLease: boolean): void {
    const generations = this.keys.get(key) ?? [];
    this.keys.set(key, generations);
    let last = generations.at(-1);
    if (last === undefined || last.at(-1)!.isTombstone) {
      last = [];
      generations.push(last);
    }
    const before = last.at(-1);
    last.push({
      main,
      sub,
      isTombstone: false,
      createRevision: before === undefined ? main : before.createRevision,
      version: before === undefined ? 1 : before.version + 1,
      sizeBytes,
      hasLease,
    });
  }

  tombstone(key: string, main: number, sub: number, sizeBytes: number): void {
    const last = this.keys.get(key)!.at(-1)!;
    last.push({ main, sub, isTombstone: true, createRevision: 0, version: 0, sizeBytes, hasLease: false });
  }

  /** Returns the key's revisions, oldest first. */
  revisions(key: string): NaiveRevision[] {
    return this.keys.get(key)?.flat() ?? [];
  }

  isLive(key: string): boolean {
    const newest = this.revisions(key).at(-1);
    return newest !== undefined && !newest.isTombstone;
  }

  newestAtOrBefore(key: string, revision: number): NaiveRevision | undefined {
    return this.revisions(key).findLast((r) => r.main <= revision);
  }

  /** Returns the keys in [start, end) in ascending order. */
  sortedKeys(start: string, end: string | null): string[] {
    return [...this.keys.keys()].filter((key) => key >= start && (end === null || key < end)).sort(byCodeUnit);
  }

  visible(start: string, end: string | null, revision: number): NaiveRevision[] {
    return this.sortedKeys(start, end)
      .map((key) => this.newestAtOrBefore(key, revision))
      .filter((r) => r !== undefined && !r.isTombstone) as NaiveRevision[];
  }

  /** Compacts by etcd's documented rule. Returns the removed revisions as "main/sub" or "main/sub t". */
  compact(revision: number): string[] {
    const removed: string[] = [];
    for (const [key, generations] of this.keys) {
      let first = generations.findIndex((generation) => generation.at(-1)!.main >= revision);
      if (first < 0) first = generations.length - 1;
      const generation = generations[first]!;
      let kept = generation.slice(
        Math.max(
          0,
          generation.findLastIndex((r) => r.main <= revision),
        ),
      );
      if (kept[0]!.isTombstone && kept[0]!.main < revision) kept = kept.slice(1);
      const remaining = [kept, ...generations.slice(first + 1)].filter((g) => g.length > 0);
      const alive = new Set(remaining.flat());
      for (const r of generations.flat()) if (!alive.has(r)) removed.push(nameOf(r.main, r.sub, r.isTombstone));
      if (remaining.length === 0) this.keys.delete(key);
      else this.keys.set(key, remaining);
    }
    return removed;
  }
}

export function nameOf(main: number, sub: number, isTombstone: boolean): string {
  return `${main}/${sub}${isTombstone ? " t" : ""}`;
}

function byCodeUnit(left: string, right: string): number {
  return left < right ? -1 : left > right ? 1 : 0;
}

/** Returns a seeded PRNG (mulberry32) that yields uniform integers in [0, bound). */
export function seededBelow(seed: number): (bound: number) => number {
  let state = seed >>> 0;
  return (bound) => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32) * bound);
  };
}
