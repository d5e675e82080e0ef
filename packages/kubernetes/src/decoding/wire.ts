/**
 * Splits protobuf into its fields, without a schema. The reader of `@quorate/protobuf` needs Node's Buffer, and this
 * code also runs in the console.
 */
import { integerOf, MalformedValue } from "./values.ts";

/** A varint as a signed 64-bit integer, or the borrowed bytes of any other field. */
export type WireValue = number | bigint | Uint8Array;

/** The sizes of the wire types that have a fixed one. */
const FIXED_BYTES: Readonly<Record<number, number>> = { 1: 8, 5: 4 };

/** Returns the values of each field number, in the order of the message. Throws MalformedValue. */
export function splitFields(message: Uint8Array): Map<number, WireValue[]> {
  const fields = new Map<number, WireValue[]>();
  let at = 0;
  const varint = (): number | bigint => {
    if (message[at]! < 0x80) return message[at++]!;
    let value = 0n;
    for (let shift = 0n; shift < 70n && at < message.length; shift += 7n) {
      const byte = message[at++]!;
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return integerOf(BigInt.asIntN(64, value));
    }
    throw new MalformedValue("a number in its protobuf does not end");
  };
  const bytes = (length: number): Uint8Array => {
    if (!(length >= 0 && length <= message.length - at))
      throw new MalformedValue("its protobuf is truncated or invalid");
    at += length;
    return message.subarray(at - length, at);
  };
  while (at < message.length) {
    const tag = Number(varint());
    if (tag < 8 || tag > 0xffff_ffff) throw new MalformedValue("its protobuf has an invalid field number");
    const [number, type] = [tag >>> 3, tag & 7];
    const value = type === 0 ? varint() : bytes(type === 2 ? Number(varint()) : (FIXED_BYTES[type] ?? -1));
    if (fields.get(number)?.push(value) === undefined) fields.set(number, [value]);
  }
  return fields;
}

/** Returns the bytes of a field. They are empty if the field is absent or a number. */
export function bytesAt(fields: ReadonlyMap<number, readonly WireValue[]>, number: number): Uint8Array {
  const value = fields.get(number)?.at(-1);
  return typeof value === "object" ? value : new Uint8Array();
}
