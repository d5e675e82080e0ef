/**
 * Generates non-canonical encodings of a message. Protobuf: reordered, repeated and unknown fields, all of which Go's
 * decoder accepts. JSON: both spellings of field names, quoted and unquoted numbers, enums by name and number, both
 * base64 alphabets, whitespace, nulls and unknown fields. Both servers must interpret these identically, and both must
 * reject truncated input.
 */
import type { Field, MessageType } from "@quorate/api/messages";
import type { Seeded } from "./seeded-random.ts";

/** Field 1000 as a varint of 5 and as a group, field 1001 as two bytes. */
const UNKNOWN_FIELDS: readonly Buffer[] = ["c03e05", "c33e0805c43e", "ca3e020102"].map((hex) =>
  Buffer.from(hex, "hex"),
);

/**
 * Returns a non-canonical encoding of a message. `mayMistype` also allows fields with the wrong wire type, which etcd
 * skips since 3.7 and rejected before.
 */
export function distort(bytes: Uint8Array, seeded: Seeded, mayMistype: boolean): Uint8Array {
  const fields = fieldsOf(bytes);
  switch (seeded.below(5)) {
    case 0:
      shuffle(fields, seeded);
      break;
    case 1:
      if (fields.length > 0) fields.push(seeded.pick(fields));
      break;
    case 2:
      fields.splice(seeded.below(fields.length + 1), 0, seeded.pick(UNKNOWN_FIELDS));
      break;
    case 3: {
      const varint = Buffer.of(8 * (1 + seeded.below(3)), seeded.below(2));
      if (mayMistype) fields.push(varint);
      break;
    }
    default:
      return bytes.subarray(0, seeded.below(bytes.length + 1));
  }
  return Buffer.concat(fields);
}

function shuffle(fields: Buffer[], seeded: Seeded): void {
  for (let i = fields.length - 1; i > 0; i--) {
    const other = seeded.below(i + 1);
    const field = fields[i]!;
    fields[i] = fields[other]!;
    fields[other] = field;
  }
}

/** The fields of a canonical message, each with its tag: varints and what has a length. */
function fieldsOf(bytes: Uint8Array): Buffer[] {
  const whole = Buffer.from(bytes);
  const fields: Buffer[] = [];
  for (let at = 0; at < whole.length;) {
    const start = at;
    const afterTag = varintEnd(whole, at);
    const hasLength = (whole[at]! & 7) === 2;
    at = varintEnd(whole, afterTag);
    if (hasLength) at += varintAt(whole, afterTag);
    fields.push(whole.subarray(start, at));
  }
  return fields;
}

function varintEnd(bytes: Buffer, start: number): number {
  let at = start;
  while (bytes[at]! >= 0x80) at++;
  return at + 1;
}

function varintAt(bytes: Buffer, start: number): number {
  let value = 0;
  for (let at = start, scale = 1; ; at++, scale *= 0x80) {
    value += (bytes[at]! & 0x7f) * scale;
    if (bytes[at]! < 0x80) return value;
  }
}

const UNKNOWN_MEMBERS = [
  '"unknown":{"a":[1,null,{"b":"}"}]}',
  '"x":"\\u0041\\"\\\\"',
  '"y":-1.5e3',
  '"z":null',
] as const;
/** The codecs map the largest and smallest safe integers to the limits of int64. */
const INT64_ENDS: ReadonlyMap<unknown, bigint> = new Map([
  [Number.MAX_SAFE_INTEGER, 2n ** 63n - 1n],
  [-Number.MAX_SAFE_INTEGER, -(2n ** 63n) + 1n],
]);

/** A message in one of its forms as JSON. */
export function jsonForm(type: MessageType<object>, message: object, seeded: Seeded): string {
  const members: string[] = [];
  for (const field of type.fields) {
    const value = (message as Record<string, unknown>)[field.property];
    if (value === undefined || (field.oneof === undefined && isZero(value) && !seeded.chance(10))) continue;
    const name = seeded.chance(50) ? field.protoName : field.property;
    members.push(`"${name}"${space(seeded)}:${space(seeded)}${valueForm(field, value, seeded)}`);
  }
  if (seeded.chance(10)) members.splice(seeded.below(members.length + 1), 0, seeded.pick(UNKNOWN_MEMBERS));
  return `{${space(seeded)}${members.join(`${space(seeded)},${space(seeded)}`)}}`;
}

function valueForm(field: Field, value: unknown, seeded: Seeded): string {
  if (Array.isArray(value))
    return `[${value.map((each) => singleForm(field, each, seeded)).join(`,${space(seeded)}`)}]`;
  return isZero(value) && field.oneof === undefined && seeded.chance(30) ? "null" : singleForm(field, value, seeded);
}

function singleForm(field: Field, value: unknown, seeded: Seeded): string {
  switch (field.kind) {
    case "message":
      return jsonForm(field.message!(), value as object, seeded);
    case "bytes": {
      const text = Buffer.from(value as Uint8Array).toString(seeded.chance(80) ? "base64" : "base64url");
      return `"${text}"`;
    }
    case "string":
    case "bool":
      return JSON.stringify(value);
    case "enum": {
      const name = Object.entries(field.names ?? {}).find(([, number]) => number === value)?.[0];
      return name === undefined || seeded.chance(50) ? String(value) : `"${name}"`;
    }
    default: {
      const digits = String(INT64_ENDS.get(value) ?? value);
      return seeded.chance(50) ? digits : `"${digits}"`;
    }
  }
}

function isZero(value: unknown): boolean {
  if (Array.isArray(value) || value instanceof Uint8Array) return value.length === 0;
  return value === 0 || value === 0n || value === false || value === "";
}

function space(seeded: Seeded): string {
  return seeded.chance(90) ? "" : seeded.pick([" ", "\n", "\t", "\r\n  "]);
}
