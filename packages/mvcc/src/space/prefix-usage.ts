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
export class Usage {
  /** Keys that are live. */
  keyCount = 0;
  liveBytes = 0;
  historyBytes = 0;
  /** What was live at the revision from which growth is measured. */
  earlierLiveBytes = 0;
  /** What was written after that revision, live or not. */
  writtenBytes = 0;

  add(other: Usage): void {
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

export interface PrefixUsage extends Omit<Usage, "add" | "clear"> {
  readonly prefix: Uint8Array;
  /** The weight is that of one key alone, although others may begin with it. */
  readonly isKey: boolean;
}

const MEASURES = ["liveBytes", "historyBytes", "writtenBytes"] as const;
/** So many are kept by each measure. */
export const LARGEST_COUNT = 40;
/** Longer keys are summed up under their beginning. */
const NAME_BYTES_MAX = 1024;

const SEPARATORS: ReadonlySet<number> = new Set(Buffer.from("/:"));
const JOINERS: ReadonlySet<number> = new Set(Buffer.from("-_."));
/** Keys that share so many bytes of a word do not do so by chance. */
const STEM_BYTES = 3;

export class PrefixUsageAggregator {
  /** The open prefixes, shortest first, up to `#top`. Those above it are there to be used again. */
  readonly #open: { length: number; readonly usage: Usage }[];
  #top = 0;
  readonly #last = new Uint8Array(NAME_BYTES_MAX);
  /** -1 before the first key. */
  #lastLength = -1;
  /** The weight of the last key, which is not in any open prefix yet. */
  readonly #lastUsage = new Usage();
  #kept: PrefixUsage[] = [];
  /** What does not exceed one of these is not among the heaviest. */
  readonly #floor = new Usage();

  /** All keys will share their first `rootLength` bytes. */
  constructor(rootLength: number) {
    this.#open = [{ length: Math.min(rootLength, NAME_BYTES_MAX), usage: new Usage() }];
  }

  /** Adds `key[0, length)`, which is greater than all before. Both arguments are borrowed. Hot: once for each key of a store. */
  add(key: Uint8Array, length: number, usage: Usage): void {
    const last = this.#last;
    const end = Math.min(length, NAME_BYTES_MAX);
    const sharedMax = Math.min(end, this.#lastLength);
    let shared = 0;
    while (shared < sharedMax && key[shared] === last[shared]) shared++;
    if (this.#lastLength >= 0) this.#closeBeyond(shared);
    for (let i = shared; i < end; i++) last[i] = key[i]!;
    this.#lastLength = length;
    this.#lastUsage.add(usage);
  }

  /** The weight of all keys, and the heaviest parts in ascending order, each before what it contains. */
  finish(): { total: Usage; parts: PrefixUsage[] } {
    const root = this.#open[0]!;
    if (this.#lastLength >= 0) this.#closeBeyond(root.length);
    this.#prune();
    const parts = this.#kept.sort((a, b) => Buffer.compare(a.prefix, b.prefix) || Number(a.isKey) - Number(b.isKey));
    return { total: root.usage, parts };
  }

  /** Ends the last key and its prefixes of more than `shared` bytes. Afterwards the prefix of that length is open, and has them all. */
  #closeBeyond(shared: number): void {
    const open = this.#open;
    const ended = this.#lastUsage;
    if (this.#lastLength <= NAME_BYTES_MAX && this.#isAmongLargest(ended)) this.#keep(this.#lastLength, true, ended);
    while (open[this.#top]!.length > shared) {
      const { length, usage } = open[this.#top--]!;
      ended.add(usage);
      usage.clear();
      const outerLength = Math.max(shared, open[this.#top]!.length);
      const nameLength = this.#isAmongLargest(ended) ? this.#nameLength(outerLength, length) : 0;
      if (nameLength > 0) this.#keep(nameLength, false, ended);
    }
    if (open[this.#top]!.length < shared) {
      if (++this.#top === open.length) open.push({ length: 0, usage: new Usage() });
      open[this.#top]!.length = shared;
    }
    open[this.#top]!.usage.add(ended);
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

  #isAmongLargest({ liveBytes, historyBytes, writtenBytes }: Usage): boolean {
    const floor = this.#floor;
    return liveBytes > floor.liveBytes || historyBytes > floor.historyBytes || writtenBytes > floor.writtenBytes;
  }

  #keep(length: number, isKey: boolean, usage: Usage): void {
    this.#kept.push({ prefix: this.#last.slice(0, length), isKey, ...usage });
    if (this.#kept.length === 2 * MEASURES.length * LARGEST_COUNT) this.#prune();
  }

  #prune(): void {
    const kept = new Set<PrefixUsage>();
    for (const measure of MEASURES) {
      const largest = this.#kept
        .filter((each) => each[measure] > 0)
        .sort((a, b) => b[measure] - a[measure])
        .slice(0, LARGEST_COUNT);
      for (const each of largest) kept.add(each);
      this.#floor[measure] = largest[LARGEST_COUNT - 1]?.[measure] ?? 0;
    }
    this.#kept = [...kept];
  }
}

function isDigit(byte = 0): boolean {
  return byte >= 0x30 && byte <= 0x39;
}
