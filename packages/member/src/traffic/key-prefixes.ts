/**
 * Maps a key or range to the prefix under which its traffic is counted: its first two path segments, which identify a
 * resource type in Kubernetes and a component in most other applications. A second segment that looks like an ID is
 * dropped, to keep the cardinality bounded.
 *
 *     /registry/pods/default/web-0   /registry/pods/      users/1042/name   users/
 *     app/config/colour              app/config/          job17             job
 *     app/greeting                   app/                 all keys          (empty)
 */
import { OTHERS } from "@quorate/api/messages";
import { NO_BYTES, quoted } from "@quorate/platform";
import { Sampler } from "./sampler.ts";

const SLASH = 0x2f;

export class Prefix {
  /**
   * A number that identifies this prefix among the prefixes in use. A prefix that was evicted from the cache gets a new
   * number when it is seen again.
   */
  readonly number: number;
  readonly bytes: Uint8Array;
  readonly label: string;
  /** The number of path segments in the prefix: 0, 1 or 2. */
  readonly segments: number;

  constructor(number: number, bytes: Uint8Array, label: string) {
    this.number = number;
    this.bytes = bytes;
    this.label = label;
    this.segments = bytes.subarray(1).filter((byte) => byte === SLASH).length;
  }
}

/** The prefix for calls that have no key. */
export const NO_PREFIX: Prefix = new Prefix(0, NO_BYTES, "");
const OTHER_PREFIXES = new Prefix(1, NO_BYTES, OTHERS);

const PREFIX_BYTES_MAX = 64;
const SLOTS = 1024;
/**
 * Prefix numbers wrap around here, so that they stay small integers for V8. Far fewer prefixes are in use at a time.
 */
const NUMBERS_END = 1 << 22;
/**
 * The number of new key prefixes that are always tracked between two calls of `reset`. Beyond that number, one new
 * prefix in {@link SAMPLED_ONE_IN} is tracked.
 */
const NEW_PREFIXES_MAX = 256;
const SAMPLED_ONE_IN = 128;

/**
 * Finds the prefix under which a key's traffic is counted. Looking up a known prefix allocates nothing, but adding a
 * new one costs as much as serving a call. So in a flood of new prefixes only a sample is added ("sample and hold"),
 * and the rest are counted as "others". A frequently used prefix soon gets into the sample.
 */
export class Prefixes {
  /** A direct-mapped cache by hash: a new prefix evicts the one in its slot. */
  readonly #slots: (Prefix | null)[] = new Array(SLOTS).fill(null);
  /** The last prefix found. Consecutive keys often share a prefix, and comparing is faster than the hash lookup. */
  #last: Prefix = NO_PREFIX;
  #nextNumber = 2;
  readonly #sampler = new Sampler(NEW_PREFIXES_MAX, SAMPLED_ONE_IN);

  reset(): void {
    this.#sampler.reset();
  }

  /**
   * Returns the prefix of the key `buffer[start, end)`, without retaining the buffer. If `isCostly` is true, a new
   * prefix is always tracked, even when other new prefixes are only sampled. Hot path.
   */
  ofKey(buffer: Uint8Array, start: number, end: number, isCostly: boolean): Prefix {
    const cut = Math.min(end, start + PREFIX_BYTES_MAX);
    const { bytes, segments } = this.#last;
    const lastEnd = start + bytes.length;
    const isLast =
      segments > 0 &&
      lastEnd <= cut &&
      isAt(bytes, buffer, start) &&
      (segments === 2 || nameEndOf(buffer, lastEnd, cut) === lastEnd);
    if (!isLast) this.#last = this.#find(buffer, start, prefixEndOf(buffer, start, cut) - start, isCostly);
    return this.#last;
  }

  #find(buffer: Uint8Array, start: number, length: number, isCostly: boolean): Prefix {
    let hash = 0;
    for (let i = 0; i < length; i++) hash = (Math.imul(hash, 31) + buffer[start + i]!) | 0;
    const slot = hash & (SLOTS - 1);
    const known = this.#slots[slot]!;
    if (known !== null && known.bytes.length === length && isAt(known.bytes, buffer, start)) return known;
    return isCostly || this.#sampler.weigh() > 0
      ? this.#add(slot, buffer.subarray(start, start + length))
      : OTHER_PREFIXES;
  }

  /**
   * Returns the prefix that all keys of a range share. Using the shared prefix attributes all pages of a listing to the
   * same prefix. `rangeEnd` has the same meaning as in a RangeRequest.
   */
  ofRange(key: Uint8Array, rangeEnd: Uint8Array): Prefix {
    if (rangeEnd.length === 0) return this.ofKey(key, 0, key.length, false);
    if (rangeEnd.length === 1 && rangeEnd[0] === 0) return this.ofKey(key, 0, 0, true);
    let shared = 0;
    while (shared < Math.min(key.length, PREFIX_BYTES_MAX) && key[shared] === rangeEnd[shared]) shared++;
    // A prefix range ends at the prefix with its last byte incremented: "app/" ends at "app0".
    if (rangeEnd.length === shared + 1 && rangeEnd[shared] === key[shared]! + 1) shared++;
    return this.ofKey(key, 0, shared, true);
  }

  #add(slot: number, borrowed: Uint8Array): Prefix {
    if (this.#nextNumber === NUMBERS_END) {
      this.#nextNumber = 2;
      this.#slots.fill(null);
    }
    const bytes = new Uint8Array(borrowed);
    const prefix = new Prefix(this.#nextNumber++, bytes, `${printable(bytes)}*`);
    this.#slots[slot] = prefix;
    return prefix;
  }
}

/**
 * Returns the end offset of the prefix of the key `buffer[start, end)`. For a key without a slash, the prefix ends at
 * the first digit.
 */
function prefixEndOf(buffer: Uint8Array, start: number, end: number): number {
  let at = start < end && buffer[start] === SLASH ? start + 1 : start;
  let firstDigit = end;
  for (; at < end && buffer[at] !== SLASH; at++) if (firstDigit === end && isDigit(buffer[at]!)) firstDigit = at;
  if (at === end) return firstDigit === start ? Math.min(end, start + 1) : firstDigit;
  return nameEndOf(buffer, at + 1, end);
}

/**
 * Returns the end offset of the path segment at `start`; `start` itself if there is no segment or it looks like an ID.
 */
function nameEndOf(buffer: Uint8Array, start: number, end: number): number {
  let at = start;
  // "v1" and "events.k8s.io" are names. A segment that starts with a digit, or contains two digits, is an ID.
  let digits = at < end && isDigit(buffer[at]!) ? 1 : 0;
  for (; at < end && digits < 2; at++) {
    if (buffer[at] === SLASH) return at + 1;
    if (isDigit(buffer[at]!)) digits++;
  }
  return start;
}

/** True if `bytes` occurs in `buffer` at `start`. Compares backwards, because prefixes usually differ at the end. */
function isAt(bytes: Uint8Array, buffer: Uint8Array, start: number): boolean {
  let i = bytes.length - 1;
  while (i >= 0 && bytes[i] === buffer[start + i]) i--;
  return i < 0;
}

function isDigit(byte: number): boolean {
  return byte >= 0x30 && byte <= 0x39;
}

/** Escapes client-supplied bytes so that they are safe to show in terminals, log output and web pages. */
export function printable(bytes: Uint8Array): string {
  const text = Buffer.from(bytes).toString("latin1");
  return /^[ !#-[\]-~]*$/.test(text) ? text : quoted(bytes).slice(1, -1);
}
