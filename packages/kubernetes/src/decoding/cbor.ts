/**
 * Parses CBOR (RFC 8949) into the JSON that Kubernetes converts it to. Kubernetes writes text as byte strings, and marks
 * real bytes with a tag that asks for base64.
 */
import { base64Of, checkDepth, finite, integerOf, MalformedValue, textOf } from "./values.ts";

const MAJOR = { unsigned: 0, negative: 1, bytes: 2, text: 3, array: 4, map: 5, tag: 6, simple: 7 } as const;
const TAG = { time: 0, base64: 22, selfDescribed: 55799 } as const;
/** The values of the major type "simple" that JSON has, by the low five bits of their first byte. */
const SIMPLE: Readonly<Record<number, boolean | null>> = { 20: false, 21: true, 22: null };
/** In the low five bits, this says that the items run until the byte BREAK. */
const INDEFINITE = 31;
const BREAK = 0xff;
/** The low five bits that announce a number of 1, 2, 4 or 8 bytes. Smaller ones are the number itself. */
const FOLLOWS = { oneByte: 24, twoBytes: 25, eightBytes: 27 } as const;

/** `depth` is the nesting at which the bytes stand. Throws MalformedValue. */
export function parseCbor(bytes: Uint8Array, depth = 0): unknown {
  const reader = new CborReader(bytes);
  const value = reader.item(depth, textOf);
  if (!reader.isAtEnd) throw new MalformedValue("bytes follow its CBOR");
  return value;
}

class CborReader {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  /** Reads the next item. `stringOf` converts its byte strings. */
  item(depth: number, stringOf: (bytes: Uint8Array) => string): unknown {
    checkDepth(depth);

    const first = this.#take(1)[0]!;
    const major = first >> 5;
    const info = first & 31;
    const inner = (): unknown => this.item(depth + 1, stringOf);

    switch (major) {
      case MAJOR.unsigned:
        return integerOf(this.#argument(info));
      case MAJOR.negative:
        return integerOf(-1n - this.#argument(info));
      case MAJOR.bytes:
        return stringOf(this.#string(info));
      case MAJOR.text:
        return textOf(this.#string(info));
      case MAJOR.array:
        return this.#repeat(info, inner);
      case MAJOR.map:
        return Object.fromEntries(this.#repeat(info, () => [this.#name(depth), inner()]));
      case MAJOR.tag:
        return this.#tagged(info, depth, stringOf);
      default:
        return this.#simple(info);
    }
  }

  #string(info: number): Uint8Array {
    const length = Number(this.#argument(info));
    return this.#take(length);
  }

  #tagged(info: number, depth: number, stringOf: (bytes: Uint8Array) => string): unknown {
    const tag = Number(this.#argument(info));
    if (tag === TAG.base64) return this.item(depth + 1, base64Of);
    if (tag === TAG.selfDescribed || tag === TAG.time) return this.item(depth + 1, stringOf);

    throw new MalformedValue(`its CBOR has the unknown tag ${tag}`);
  }

  #name(depth: number): string {
    const name = this.item(depth + 1, textOf);
    if (typeof name !== "string") throw new MalformedValue("a name in its CBOR is not a string");
    return name;
  }

  /** Reads the items of an array or map one by one, so that a wrong count allocates nothing. */
  #repeat<Item>(info: number, read: () => Item): Item[] {
    const items: Item[] = [];
    if (info === INDEFINITE) {
      while (this.#bytes[this.#at] !== BREAK) items.push(read());
      this.#at++;
      return items;
    }

    const count = Number(this.#argument(info));
    while (items.length < count) items.push(read());
    return items;
  }

  /** Reads the number that the low five bits of the first byte hold or announce. */
  #argument(info: number): bigint {
    if (info < FOLLOWS.oneByte) return BigInt(info);
    if (info > FOLLOWS.eightBytes) throw new MalformedValue("its CBOR has a length that Kubernetes does not write");

    return this.#announced(info).reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
  }

  #simple(info: number): boolean | number | null {
    const constant = SIMPLE[info];
    if (constant !== undefined) return constant;

    const isFloat = info >= FOLLOWS.twoBytes && info <= FOLLOWS.eightBytes;
    if (!isFloat) throw new MalformedValue("its CBOR has a value that JSON lacks");
    return finite(floatOf(this.#announced(info)));
  }

  #announced(info: number): Uint8Array {
    return this.#take(2 ** (info - FOLLOWS.oneByte));
  }

  #take(count: number): Uint8Array {
    if (count > this.#bytes.length - this.#at) throw new MalformedValue("its CBOR is truncated");

    const start = this.#at;
    this.#at += count;
    return this.#bytes.subarray(start, this.#at);
  }
}

/** Converts a big-endian float of 2, 4 or 8 bytes. */
function floatOf({ buffer, byteOffset, length }: Uint8Array): number {
  const view = new DataView(buffer, byteOffset, length);
  if (length === 8) return view.getFloat64(0);
  if (length === 4) return view.getFloat32(0);
  return float16(view.getUint16(0));
}

/** Converts the bits of a half-precision float, which DataView cannot read in the console's oldest browsers. */
function float16(bits: number): number {
  const isNegative = bits >> 15 === 1;
  const exponent = (bits >> 10) & 31;
  const fraction = bits & 1023;
  if (exponent === 31) return Number.NaN;

  const isSubnormal = exponent === 0;
  const size = isSubnormal ? fraction * 2 ** -24 : (1024 + fraction) * 2 ** (exponent - 25);
  return isNegative ? -size : size;
}
