/**
 * Splits protobuf into its fields, without a schema. The reader of `@quorate/protobuf` needs Node's Buffer, and this
 * code also runs in the console.
 */
import { integerOf, MalformedValue } from "./values.ts";

/** A varint as a signed 64-bit integer, or the borrowed bytes of any other field. */
export type WireValue = number | bigint | Uint8Array;

const WIRE_TYPE = { varint: 0, fixed64: 1, lengthDelimited: 2, fixed32: 5 } as const;
/** A tag is the field number, from 1 on, and three bits of the wire type. */
const TAG_MIN = 8;
const TAG_MAX = 0xffff_ffff;
/** Ten bytes of seven bits each. */
const VARINT_BITS_MAX = 70n;
const INVALID = "its protobuf is truncated or invalid";

/** Returns the values of each field number, in the order of the message. Throws MalformedValue. */
export function splitFields(message: Uint8Array): Map<number, WireValue[]> {
  const reader = new WireReader(message);
  const fields = new Map<number, WireValue[]>();

  while (!reader.isAtEnd) {
    const tag = Number(reader.varint());
    if (tag < TAG_MIN || tag > TAG_MAX) throw new MalformedValue("its protobuf has an invalid field number");

    const number = tag >>> 3;
    const value = reader.value(tag & 7);
    const earlier = fields.get(number);
    if (earlier === undefined) fields.set(number, [value]);
    else earlier.push(value);
  }
  return fields;
}

/** Returns the bytes of a field. They are empty if the field is absent or a number. */
export function bytesAt(fields: ReadonlyMap<number, readonly WireValue[]>, number: number): Uint8Array {
  const value = fields.get(number)?.at(-1);
  return typeof value === "object" ? value : new Uint8Array();
}

class WireReader {
  readonly #message: Uint8Array;
  #at = 0;

  constructor(message: Uint8Array) {
    this.#message = message;
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#message.length;
  }

  value(wireType: number): WireValue {
    switch (wireType) {
      case WIRE_TYPE.varint:
        return this.varint();
      case WIRE_TYPE.lengthDelimited:
        return this.#take(Number(this.varint()));
      case WIRE_TYPE.fixed64:
        return this.#take(8);
      case WIRE_TYPE.fixed32:
        return this.#take(4);
      default:
        throw new MalformedValue(INVALID);
    }
  }

  varint(): number | bigint {
    // Most are tags and lengths of one byte, which need no bigint.
    const first = this.#message[this.#at];
    if (first !== undefined && first < 0x80) {
      this.#at++;
      return first;
    }

    let value = 0n;
    for (let shift = 0n; shift < VARINT_BITS_MAX && !this.isAtEnd; shift += 7n) {
      const byte = this.#message[this.#at++]!;
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return integerOf(BigInt.asIntN(64, value));
    }
    throw new MalformedValue("a number in its protobuf does not end");
  }

  #take(count: number): Uint8Array {
    if (count < 0 || count > this.#message.length - this.#at) throw new MalformedValue(INVALID);

    const start = this.#at;
    this.#at += count;
    return this.#message.subarray(start, this.#at);
  }
}
