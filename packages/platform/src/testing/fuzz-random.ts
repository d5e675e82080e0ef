/**
 * The PRNG for one case of a property test. It also has methods that corrupt a valid input in the ways that networks,
 * disks and people do.
 */
import { SeededRandom } from "../simulated.ts";

/** Boundary bytes for signs, varints, and the length encodings of DER and WebSocket. */
const EDGE_BYTES: readonly number[] = [0, 1, 2, 0x7e, 0x7f, 0x80, 0x81, 0x84, 0xfe, 0xff];
/**
 * Encoded numbers to insert into fuzzed input. They are integer limits, and lengths that exceed any input but are small
 * enough to allocate. They appear in both byte orders and as varints.
 */
const EDGE_NUMBERS: readonly Buffer[] = [
  ...["0000", "ffff", "00000000", "ffffffff", "7fffffff", "ffffff7f", "10000000", "00000010", "03ffffff", "ffffff03"],
  ...["0000000010000000", "0020000000000000", "0000000000002000", "ffffffffffffffff"],
  ...["8080808001", "ffffffff07", "ffffffff0f", "8080808080808010", "ffffffffffffffffff01"],
].map((hex) => Buffer.from(hex, "hex"));
const EDGE_WORDS: readonly string[] = [
  ...` \t\r\n\0"'\\,:;=/%#&*-.0{}[]\u00e9\ufeff\u2028`,
  ...["\ud800", "-1", "1e999", "9007199254740993", "18446744073709551616", "null", "__proto__", "constructor"],
];
const RUN_MAX = 24;
const SHOWN_BYTES_MAX = 1000;

export class FuzzRandom extends SeededRandom {
  readonly seed: number;
  #input: Buffer | string | null = null;

  constructor(seed: number) {
    super(seed);
    this.seed = seed;
  }

  bytes(length: number): Buffer {
    return Buffer.from(this.list(length, () => this.below(256)));
  }

  list<Item>(length: number, make: (index: number) => Item): Item[] {
    return Array.from({ length }, (_, index) => make(index));
  }

  /** Splits the bytes into copied, nonempty chunks of random size, as a network might. */
  chunks(bytes: Uint8Array): Buffer[] {
    const mostBytes = this.pick([2, 20, bytes.length]);
    const chunks: Buffer[] = [];
    for (let at = 0; at < bytes.length; at += chunks.at(-1)!.length) {
      chunks.push(Buffer.from(bytes.subarray(at, at + 1 + this.below(mostBytes))));
    }
    return chunks;
  }

  /** Returns a copy of the same length with a few positions overwritten, as by disk corruption. */
  overwritten(original: Uint8Array): Buffer {
    const bytes = Buffer.from(original);
    for (let left = this.#editCount(); left > 0; left--) {
      const at = this.#offsetIn(bytes);
      this.#piece(bytes, at).copy(bytes, at);
    }
    this.#input = bytes;
    return bytes;
  }

  /** Returns a copy with a few bytes overwritten, inserted or deleted, or with its end truncated. */
  mutated(original: Uint8Array): Buffer {
    let bytes: Buffer = Buffer.from(original);
    for (let left = this.#editCount(); left > 0; left--) {
      const at = this.#offsetIn(bytes);
      const how = this.below(10);
      if (how === 0) bytes = bytes.subarray(0, at);
      else if (how === 1) bytes = Buffer.concat([bytes.subarray(0, at), bytes.subarray(at + 1 + this.below(RUN_MAX))]);
      else if (how === 2) bytes = Buffer.concat([bytes.subarray(0, at), this.#piece(bytes, at), bytes.subarray(at)]);
      else this.#piece(bytes, at).copy(bytes, at);
    }
    this.#input = Buffer.from(bytes);
    return bytes;
  }

  /** Returns the text with a few random edits. `words` are tokens of its syntax, and are among the inserted strings. */
  mutatedText(original: string, words: readonly string[] = EDGE_WORDS): string {
    let text = original;
    for (let left = this.#editCount(); left > 0; left--) {
      const [at, from] = [this.below(text.length + 1), this.below(text.length)];
      const own = text.slice(from, from + this.below(RUN_MAX));
      const put = this.pick(["", own, this.pick(EDGE_WORDS), this.pick(words)]);
      text = text.slice(0, at) + put + text.slice(at + this.pick([0, 0, 1, this.below(RUN_MAX)]));
    }
    this.#input = text;
    return text;
  }

  /**
   * Describes the last generated input, so that it can be pasted into a regular test. Empty if there is none or it is
   * long.
   */
  describeInput(): string {
    const input = this.#input;
    if (input === null || input.length > SHOWN_BYTES_MAX) return "";
    return `, whose input is ${typeof input === "string" ? JSON.stringify(input) : `hex ${input.toString("hex")}`}`;
  }

  /** Returns the number of edits, usually one, because a parser stops at its first error. */
  #editCount(): number {
    return this.pick([1, 1, 1, 2, 2, 4]);
  }

  /** Picks an offset, preferably near nonzero bytes, because files have long runs of zeros that are never read. */
  #offsetIn(bytes: Buffer): number {
    for (let triesLeft = 50; ; triesLeft--) {
      const at = this.below(bytes.length);
      if (triesLeft === 0 || bytes.subarray(Math.max(0, at - 8), at + 8).some((byte) => byte !== 0)) return at;
    }
  }

  /** Returns replacement bytes for the offset `at`. */
  #piece(bytes: Buffer, at: number): Buffer {
    switch (this.below(6)) {
      case 0:
        return Buffer.of((bytes[at] ?? 0) ^ (1 << this.below(8)));
      case 1:
        return Buffer.of((bytes[at] ?? 0) + this.pick([-1, 1]));
      case 2:
        return Buffer.of(this.pick(EDGE_BYTES));
      case 3:
        return this.pick(EDGE_NUMBERS);
      case 4:
        return this.bytes(1 + this.below(4));
      default: {
        const from = this.#offsetIn(bytes);
        return Buffer.from(bytes.subarray(from, from + 1 + this.below(RUN_MAX)));
      }
    }
  }
}
