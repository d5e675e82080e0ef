/**
 * Says under which prefix a key or a range is counted: its first two folders, which are a kind of object to Kubernetes and a part of
 * an application to most others. A second folder that looks like an id is left out, for there would be no end of them.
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
  /** Tells it from the others that are in use. A prefix that was forgotten comes back with another number. */
  readonly number: number;
  readonly bytes: Uint8Array;
  readonly label: string;
  /** How many folders it names: 0, 1 or 2. */
  readonly segments: number;

  constructor(number: number, bytes: Uint8Array, label: string) {
    this.number = number;
    this.bytes = bytes;
    this.label = label;
    this.segments = bytes.subarray(1).filter((byte) => byte === SLASH).length;
  }
}

/** For calls that name no key. */
export const NO_PREFIX: Prefix = new Prefix(0, NO_BYTES, "");
const OTHER_PREFIXES = new Prefix(1, NO_BYTES, OTHERS);

const PREFIX_BYTES_MAX = 64;
const SLOTS = 1024;
/** Numbers begin anew here, so that they stay small integers. Far fewer prefixes are in use at a time. */
const NUMBERS_END = 1 << 22;
/** So many new prefixes are taken between two calls of `reset`, and beyond them one in {@link SAMPLED_ONE_IN}. */
const NEW_PREFIXES_MAX = 256;
const SAMPLED_ONE_IN = 128;

/**
 * Finds the prefixes of keys, without allocating for those that it has seen. A new one costs as much as a whole call, so in a flood of
 * them only a sample is taken ("sample and hold"), and the rest count as others. One that is used much is soon in the sample.
 */
export class Prefixes {
  /** By their hash. A new prefix takes the place of the one that was there. */
  readonly #slots: (Prefix | null)[] = new Array(SLOTS).fill(null);
  /** Keys come in runs under one prefix, and a comparison is quicker than the search. */
  #last: Prefix = NO_PREFIX;
  #nextNumber = 2;
  readonly #sampler = new Sampler(NEW_PREFIXES_MAX, SAMPLED_ONE_IN);

  reset(): void {
    this.#sampler.reset();
  }

  /** The prefix of the key `buffer[start, end)`, which is borrowed. `isCostly`: the call is never left out of a sample. Hot. */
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

  /** The prefix of what all keys of a range begin with, so that all pages of a list count alike. `rangeEnd` as in requests. */
  ofRange(key: Uint8Array, rangeEnd: Uint8Array): Prefix {
    if (rangeEnd.length === 0) return this.ofKey(key, 0, key.length, false);
    if (rangeEnd.length === 1 && rangeEnd[0] === 0) return this.ofKey(key, 0, 0, true);
    let shared = 0;
    while (shared < Math.min(key.length, PREFIX_BYTES_MAX) && key[shared] === rangeEnd[shared]) shared++;
    // "app/" ends at "app0".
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

/** Where the prefix of the key `buffer[start, end)` ends. A key without a folder counts up to its first digit. */
function prefixEndOf(buffer: Uint8Array, start: number, end: number): number {
  let at = start < end && buffer[start] === SLASH ? start + 1 : start;
  let firstDigit = end;
  for (; at < end && buffer[at] !== SLASH; at++) if (firstDigit === end && isDigit(buffer[at]!)) firstDigit = at;
  if (at === end) return firstDigit === start ? Math.min(end, start + 1) : firstDigit;
  return nameEndOf(buffer, at + 1, end);
}

/** Where the folder that begins at `start` ends; `start` if there is none, or if it is an id. */
function nameEndOf(buffer: Uint8Array, start: number, end: number): number {
  let at = start;
  // "v1" and "events.k8s.io" are names. What begins with a digit, or has two, is an id.
  let digits = at < end && isDigit(buffer[at]!) ? 1 : 0;
  for (; at < end && digits < 2; at++) {
    if (buffer[at] === SLASH) return at + 1;
    if (isDigit(buffer[at]!)) digits++;
  }
  return start;
}

/** Compares from the end, where prefixes differ. */
function isAt(bytes: Uint8Array, buffer: Uint8Array, start: number): boolean {
  let i = bytes.length - 1;
  while (i >= 0 && bytes[i] === buffer[start + i]) i--;
  return i < 0;
}

function isDigit(byte: number): boolean {
  return byte >= 0x30 && byte <= 0x39;
}

/** What a client has chosen as text that terminals, logs and pages can show. */
export function printable(bytes: Uint8Array): string {
  const text = Buffer.from(bytes).toString("latin1");
  return /^[ !#-[\]-~]*$/.test(text) ? text : quoted(bytes).slice(1, -1);
}
