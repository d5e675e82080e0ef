/**
 * Aggregates space usage by key prefix, at every depth, in one pass and in bounded memory. Keys arrive in ascending
 * order, so only prefixes of the last key can gain more keys. These open prefixes are on a stack, with one entry per
 * branching point:
 *
 *     app/logs/1        ""  ◀─  "app/"  ◀─  "app/logs/"     the next key, app/users/7, closes "app/logs/" and adds it to "app/"
 *     app/logs/2
 *
 * A closed prefix or key is kept if it is among the largest so far by live bytes, history bytes or written bytes. A
 * prefix's total always covers all keys that start with it, so deleting that prefix removes exactly what was reported.
 */

/** The space used by a key or prefix. Sizes are in bytes, as counted against the space limits. */
export class Usage {
  /** The number of live keys. */
  keyCount = 0;
  liveBytes = 0;
  historyBytes = 0;
  /** The size of the live data at the baseline revision, the earlier revision against which growth is measured. */
  earlierLiveBytes = 0;
  /**
   * The bytes written since the baseline revision for measuring growth, including data that has since been overwritten
   * or deleted.
   */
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
  /** True if this is the usage of the single key `prefix`, excluding other keys that start with it. */
  readonly isKey: boolean;
}

const MEASURES = ["liveBytes", "historyBytes", "writtenBytes"] as const;
/** The number of largest key prefixes kept for each ranking: by live bytes, by history bytes and by written bytes. */
export const LARGEST_COUNT = 40;
/** A key longer than this many bytes is truncated to this length for aggregation. */
const NAME_BYTES_MAX = 1024;

const SEPARATORS: ReadonlySet<number> = new Set(Buffer.from("/:"));
const JOINERS: ReadonlySet<number> = new Set(Buffer.from("-_."));
/**
 * The minimum number of bytes that a prefix must add to its parent prefix in order to be reported, if the prefix ends
 * in the middle of a word. When keys share fewer bytes than this, the match is taken to be a coincidence.
 */
const STEM_BYTES = 3;

export class PrefixUsageAggregator {
  /**
   * The stack of open prefixes: those prefixes of the last key that later keys may still share. Shortest first, up to
   * index `#top`. Entries above `#top` are kept for reuse.
   */
  readonly #open: { length: number; readonly usage: Usage }[];
  #top = 0;
  readonly #last = new Uint8Array(NAME_BYTES_MAX);
  /** The length of the last key; -1 before the first key. */
  #lastLength = -1;
  /** The space used by the most recently added key, which is not yet included in the total of any prefix. */
  readonly #lastUsage = new Usage();
  #kept: PrefixUsage[] = [];
  /**
   * The minimum live, history and written bytes for the list of largest prefixes. A prefix must exceed at least one of
   * the three to be listed.
   */
  readonly #floor = new Usage();

  /** `rootLength` is the length of the prefix common to all keys that will be added. */
  constructor(rootLength: number) {
    this.#open = [{ length: Math.min(rootLength, NAME_BYTES_MAX), usage: new Usage() }];
  }

  /**
   * Adds the key `key[0, length)`, which must be greater than all previous keys. `key` and `usage` are borrowed only
   * for the duration of the call. Hot path: called once per key in the store.
   */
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

  /**
   * Returns the total usage, and the largest prefixes and keys in ascending order, with each prefix before its
   * contents.
   */
  finish(): { total: Usage; parts: PrefixUsage[] } {
    const root = this.#open[0]!;
    if (this.#lastLength >= 0) this.#closeBeyond(root.length);
    this.#prune();
    const parts = this.#kept.sort((a, b) => Buffer.compare(a.prefix, b.prefix) || Number(a.isKey) - Number(b.isKey));
    return { total: root.usage, parts };
  }

  /**
   * Finalizes the totals of the last key and of its prefixes longer than `shared` bytes, which no later key can share.
   * Adds those totals to the prefix of length `shared`.
   */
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
   * Returns the most natural length at which to report a common key prefix. Any length in (outerLength, length] would
   * do, because all those prefixes of the last key select the same keys. Returns 0 if the common prefix is
   * coincidental, as with "app/" and "auth/" or with random IDs.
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
