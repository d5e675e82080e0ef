/**
 * Placeholders ("blanks") for the fields that vary between objects and versions: names, IDs, addresses and times. Each
 * is a function of the object's number and version.
 */
import type { Blank } from "./kubernetes-objects.ts";

export const HEX = "0123456789abcdef";
export const DIGITS = "0123456789";
/** The characters of the names that Kubernetes generates. */
export const NAME_CHARACTERS = "bcdfghjklmnpqrstvwxz2456789";

/**
 * The placeholders of one resource. Each method creates one and returns its marker text. A placeholder is at least
 * three characters wide.
 */
export class Blanks {
  readonly all: Blank[] = [];

  /**
   * Creates a placeholder from `pattern`, with a character of `alphabet` for each "x". Objects and versions with an
   * equal `sourceOf` get the same text. By default each object has its own text, constant across versions.
   */
  random(pattern: string, alphabet: string, sourceOf: (n: number, version: number) => number = (n) => n): string {
    const salt = mix(this.all.length + 1);
    const [shape, characters] = [Buffer.from(pattern), Buffer.from(alphabet)];
    return this.#add(shape.length, (bytes, at, n, version) => {
      let state = mix(sourceOf(n, version) ^ salt);
      for (let i = 0; i < shape.length; i++) {
        state = (Math.imul(state, 1664525) + 1013904223) | 0;
        bytes[at + i] = shape[i] === X ? characters[((state >>> 16) * characters.length) >>> 16]! : shape[i]!;
      }
    });
  }

  uid(): string {
    return this.random("xxxxxxxx-xxxx-4xxx-9xxx-xxxxxxxxxxxx", HEX);
  }

  /**
   * Creates a five-character placeholder that is unique among the first 14 million objects, and does not sort in object
   * order.
   */
  name(): string {
    const base = NAME_CHARACTERS.length;
    return this.#add(5, (bytes, at, n) => {
      let rest = (n * 8_868_113) % base ** 5;
      for (let i = 4; i >= 0; i--) {
        bytes[at + i] = NAME_CHARACTERS.charCodeAt(rest % base);
        rest = (rest / base) | 0;
      }
    });
  }

  /**
   * Creates a placeholder for an RFC 3339 time with seconds and no zone. `secondsOf` counts from the start of a month,
   * and wraps around.
   */
  time(secondsOf: (n: number, version: number) => number): string {
    const shape = Buffer.from("2026-03-00T00:00:00");
    return this.#add(shape.length, (bytes, at, n, version) => {
      const seconds = secondsOf(n, version);
      for (let i = 0; i < shape.length; i++) bytes[at + i] = shape[i]!;
      writeTwoDigits(bytes, at + 8, 1 + (((seconds / 86_400) | 0) % 31));
      writeTwoDigits(bytes, at + 11, ((seconds / 3600) | 0) % 24);
      writeTwoDigits(bytes, at + 14, ((seconds / 60) | 0) % 60);
      writeTwoDigits(bytes, at + 17, seconds % 60);
    });
  }

  #add(width: number, fill: Blank["fill"]): string {
    const mark = `~${String.fromCharCode(65 + this.all.length)}`.padEnd(width, "^");
    if (this.all.length >= 26) throw new Error("there is no letter left for another blank");
    this.all.push({ mark, fill });
    return mark;
  }
}

/** Hashes `n` to a pseudo-random number below 2^31. */
export function mix(n: number): number {
  const once = Math.imul(n ^ (n >>> 16), 0x21f0_aaad);
  const twice = Math.imul(once ^ (once >>> 15), 0x735a_2d97);
  return (twice ^ (twice >>> 15)) >>> 1;
}

/** A source for {@link Blanks.random} that gives each version of each object different text. */
export function eachVersion(n: number, version: number): number {
  return mix(n) + version;
}

const X = "x".charCodeAt(0);

function writeTwoDigits(bytes: Buffer, at: number, value: number): void {
  bytes[at] = 48 + ((value / 10) | 0);
  bytes[at + 1] = 48 + (value % 10);
}
