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
    const [major, info] = [first >> 5, first & 31];
    const inner = (): unknown => this.item(depth + 1, stringOf);
    if (major === MAJOR.array) return this.#repeat(info, inner);
    if (major === MAJOR.map) return Object.fromEntries(this.#repeat(info, () => [this.#name(depth), inner()]));
    if (major === MAJOR.simple) return this.#simple(info);
    const argument = this.#argument(info);
    if (major === MAJOR.unsigned) return integerOf(argument);
    if (major === MAJOR.negative) return integerOf(-1n - argument);
    if (major === MAJOR.bytes) return stringOf(this.#take(Number(argument)));
    if (major === MAJOR.text) return textOf(this.#take(Number(argument)));
    const tag = Number(argument);
    if (tag === TAG.base64) return this.item(depth + 1, base64Of);
    if (tag === TAG.selfDescribed || tag === TAG.time) return inner();
    throw new MalformedValue(`its CBOR has the unknown tag ${tag}`);
  }

  #name(depth: number): string {
    const name = this.item(depth + 1, textOf);
    if (typeof name !== "string") throw new MalformedValue("a name in its CBOR is not a string");
    return name;
  }

  /** Reads the items of an array or map one by one, so that a wrong count allocates nothing. */
  #repeat<Item>(info: number, read: () => Item): Item[] {
    const count = info === INDEFINITE ? null : Number(this.#argument(info));
    const items: Item[] = [];
    while (count === null ? this.#bytes[this.#at] !== BREAK : items.length < count) items.push(read());
    if (count === null) this.#at++;
    return items;
  }

  /** Reads the number that the low five bits of the first byte hold or announce. */
  #argument(info: number): bigint {
    if (info < 24) return BigInt(info);
    if (info > 27) throw new MalformedValue("its CBOR has a length that Kubernetes does not write");
    return this.#take(2 ** (info - 24)).reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
  }

  #simple(info: number): boolean | number | null {
    if (SIMPLE[info] !== undefined) return SIMPLE[info];
    if (info < 25 || info > 27) throw new MalformedValue("its CBOR has a value that JSON lacks");
    const { buffer, byteOffset, length } = this.#take(2 ** (info - 24));
    const view = new DataView(buffer, byteOffset, length);
    return finite(length === 8 ? view.getFloat64(0) : length === 4 ? view.getFloat32(0) : float16(view.getUint16(0)));
  }

  #take(count: number): Uint8Array {
    if (count > this.#bytes.length - this.#at) throw new MalformedValue("its CBOR is truncated");
    this.#at += count;
    return this.#bytes.subarray(this.#at - count, this.#at);
  }
}

/** Converts the bits of a half-precision float, which DataView reads only from Node 24 on. */
function float16(bits: number): number {
  const [exponent, fraction] = [(bits >> 10) & 31, bits & 1023];
  if (exponent === 31) return Number.NaN;
  const size = exponent === 0 ? fraction * 2 ** -24 : (1024 + fraction) * 2 ** (exponent - 25);
  return bits >> 15 ? -size : size;
}
