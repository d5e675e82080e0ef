/**
 * Sums up keys by their prefixes, at every depth, in one pass and in bounded memory. Keys come in ascending order, so the prefixes that
 * may still gain a key are those of the last one. They lie on a stack, one for each place at which keys have branched:
 *
 *     app/logs/1        ""  ◀─  "app/"  ◀─  "app/logs/"     the next key, app/users/7, ends "app/logs/" and adds it to "app/"
 *     app/logs/2
 *
 * A prefix or key that has ended is kept if it is among the heaviest so far, by live bytes, history or what was written. A sum is always
 * that of all keys which begin with the bytes that name it, so a delete of that prefix takes exactly what was shown.
 */

/** Bytes are those that count against the limits of space. */
export class Weight {
  /** Keys that are live. */
  keyCount = 0;
  liveBytes = 0;
  historyBytes = 0;
  /** What was live at the revision from which growth is measured. */
  earlierLiveBytes = 0;
  /** What was written after that revision, live or not. */
  writtenBytes = 0;

  add(other: Weight): void {
    this.keyCount += other.keyCount;
    this.liveBytes += other.liveBytes;
    this.historyBytes += other.historyBytes;
    this.earlierLiveBytes += other.earlierLiveBytes;
    this.writtenBytes += other.writtenBytes;
  }

  clear(): void {
    this.keyCount = 0;
    this.liveBytes = 0;
    this.historyBytes = 0;
    this.earlierLiveBytes = 0;
    this.writtenBytes = 0;
  }
}

export interface PrefixWeight extends Omit<Weight, "add" | "clear"> {
  readonly prefix: Uint8Array;
  /** The weight is that of one key alone, although others may begin with it. */
  readonly isKey: boolean;
}

const MEASURES = ["liveBytes", "historyBytes", "writtenBytes"] as const;
/** So many are kept by each measure. */
export const HEAVIEST_COUNT = 40;
/** Longer keys are summed up under their beginning. */
const NAME_BYTES_MAX = 1024;

const SEPARATORS: ReadonlySet<number> = new Set(Buffer.from("/:"));
const JOINERS: ReadonlySet<number> = new Set(Buffer.from("-_."));
/** Keys that share so many bytes of a word do not do so by chance. */
const STEM_BYTES = 3;

export class PrefixWeights {
  /** The open prefixes, shortest first, up to `#top`. Those above it are there to be used again. */
  readonly #open: { length: number; readonly weight: Weight }[];
  #top = 0;
  readonly #last = new Uint8Array(NAME_BYTES_MAX);
  /** -1 before the first key. */
  #lastLength = -1;
  /** The weight of the last key, which is not in any open prefix yet. */
  readonly #lastWeight = new Weight();
  #kept: PrefixWeight[] = [];
  /** What does not exceed one of these is not among the heaviest. */
  readonly #floor = new Weight();

  /** All keys will share their first `rootLength` bytes. */
  constructor(rootLength: number) {
    this.#open = [{ length: Math.min(rootLength, NAME_BYTES_MAX), weight: new Weight() }];
  }

  /** Adds `key[0, length)`, which is greater than all before. Both arguments are borrowed. Hot: once for each key of a store. */
  add(key: Uint8Array, length: number, weight: Weight): void {
    const last = this.#last;
    const end = Math.min(length, NAME_BYTES_MAX);
    const sharedMax = Math.min(end, this.#lastLength);
    let shared = 0;
    while (shared < sharedMax && key[shared] === last[shared]) shared++;
    if (this.#lastLength >= 0) this.#endBeyond(shared);
    for (let i = shared; i < end; i++) last[i] = key[i]!;
    this.#lastLength = length;
    this.#lastWeight.add(weight);
  }

  /** The weight of all keys, and the heaviest parts in ascending order, each before what it contains. */
  finish(): { total: Weight; parts: PrefixWeight[] } {
    const root = this.#open[0]!;
    if (this.#lastLength >= 0) this.#endBeyond(root.length);
    this.#prune();
    const parts = this.#kept.sort((a, b) => Buffer.compare(a.prefix, b.prefix) || Number(a.isKey) - Number(b.isKey));
    return { total: root.weight, parts };
  }

  /** Ends the last key and its prefixes of more than `shared` bytes. Afterwards the prefix of that length is open, and has them all. */
  #endBeyond(shared: number): void {
    const open = this.#open;
    const ended = this.#lastWeight;
    if (this.#lastLength <= NAME_BYTES_MAX && this.#isHeavy(ended)) this.#keep(this.#lastLength, true, ended);
    while (open[this.#top]!.length > shared) {
      const { length, weight } = open[this.#top--]!;
      ended.add(weight);
      weight.clear();
      const outerLength = Math.max(shared, open[this.#top]!.length);
      const nameLength = this.#isHeavy(ended) ? this.#nameLength(outerLength, length) : 0;
      if (nameLength > 0) this.#keep(nameLength, false, ended);
    }
    if (open[this.#top]!.length < shared) {
      if (++this.#top === open.length) open.push({ length: 0, weight: new Weight() });
      open[this.#top]!.length = shared;
    }
    open[this.#top]!.weight.add(ended);
    ended.clear();
  }

  /**
   * Any beginning of the last key that has more than `outerLength` bytes and at most `length` names the same keys. This picks the one
   * that a person would. 0 if the keys only happen to begin alike, as "app/" and "auth/" or random ids do.
   */
  #nameLength(outerLength: number, length: number): number {
    const last = this.#last;
    for (const ends of [SEPARATORS, JOINERS]) {
      for (let end = length; end > outerLength; end--) if (ends.has(last[end - 1]!)) return end;
    }
    const isNumbered = length < this.#lastLength && isDigit(last[length]) && !isDigit(last[length - 1]);
    return isNumbered || length - outerLength >= STEM_BYTES ? length : 0;
  }

  #isHeavy({ liveBytes, historyBytes, writtenBytes }: Weight): boolean {
    const floor = this.#floor;
    return liveBytes > floor.liveBytes || historyBytes > floor.historyBytes || writtenBytes > floor.writtenBytes;
  }

  #keep(length: number, isKey: boolean, weight: Weight): void {
    this.#kept.push({ prefix: this.#last.slice(0, length), isKey, ...weight });
    if (this.#kept.length === 2 * MEASURES.length * HEAVIEST_COUNT) this.#prune();
  }

  #prune(): void {
    const kept = new Set<PrefixWeight>();
    for (const measure of MEASURES) {
      const heaviest = this.#kept
        .filter((each) => each[measure] > 0)
        .sort((a, b) => b[measure] - a[measure])
        .slice(0, HEAVIEST_COUNT);
      for (const each of heaviest) kept.add(each);
      this.#floor[measure] = heaviest[HEAVIEST_COUNT - 1]?.[measure] ?? 0;
    }
    this.#kept = [...kept];
  }
}

function isDigit(byte = 0): boolean {
  return byte >= 0x30 && byte <= 0x39;
}
