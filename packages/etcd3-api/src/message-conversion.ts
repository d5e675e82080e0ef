/**
 * Converts messages between the format of the etcd3-compatible API and the format of the protobuf codec. It uses the
 * field definitions in @quorate/api.
 */
import type { EnumNames, Field, MessageType } from "@quorate/api/messages";
import { ClientRuntimeError } from "./errors.ts";

type Bag = Record<string, unknown>;

/**
 * Converts a request for the protobuf codec, dropping unknown fields. Throws ClientRuntimeError for an invalid value.
 */
export function toWire(type: MessageType<object>, given: object): object {
  const message: Bag = {};
  for (const field of type.fields) {
    const value = (given as Bag)[field.protoName];
    if (value === undefined || value === null) continue;
    message[field.property] = field.isRepeated
      ? (value as unknown[]).map((each) => toWireValue(field, each))
      : toWireValue(field, value);
  }
  return message;
}

function toWireValue(field: Field, value: unknown): unknown {
  switch (field.kind) {
    case "message":
      return toWire(field.message!(), value as object);
    case "bytes":
      // A string is decoded as base64, as in protobuf's JSON mapping.
      return typeof value === "string" ? Buffer.from(value, "base64") : value;
    case "string":
      return String(value);
    case "bool":
      return Boolean(value);
    case "enum":
      return typeof value === "number" ? value : numberOf(field, String(value));
    case "id":
    case "uid":
      return whole(field, value, BigInt);
    case "int64":
    case "uint64":
    case "uint32":
    case "bound":
      return whole(field, value, Number);
    default:
      return field.kind satisfies never;
  }
}

function whole<T extends number | bigint>(field: Field, value: unknown, convert: (text: string) => T): T {
  const text = String(value);
  if (!/^-?\d+$/.test(text)) throw new ClientRuntimeError(`${field.protoName} is ${text}, not a whole number`);
  return convert(text);
}

/** Converts a decoded response for this API: every field is set, and a missing embedded message is null. */
export function fromWire(type: MessageType<object>, message: object): object {
  const result: Bag = {};
  for (const field of type.fields) {
    const value = (message as Bag)[field.property];
    if (field.oneof !== undefined) {
      if (value === undefined) continue;
      result[field.oneof] = field.protoName;
    }
    result[field.protoName] = field.isRepeated
      ? (value as unknown[]).map((each) => fromWireValue(field, each))
      : fromWireValue(field, value);
  }
  return result;
}

function fromWireValue(field: Field, value: unknown): unknown {
  switch (field.kind) {
    case "message":
      return value === undefined ? null : fromWire(field.message!(), value as object);
    case "bytes":
      return value instanceof Buffer ? value : Buffer.from(value as Uint8Array);
    case "string":
    case "bool":
      return value;
    case "enum":
      return nameOf(field, value as number);
    default:
      return String(value);
  }
}

/** The names of an enum's values in this API, such as NotEqual for protobuf's NOT_EQUAL. */
interface Names {
  readonly byNumber: ReadonlyMap<number, string>;
  readonly byName: ReadonlyMap<string, number>;
}

/** A process-wide cache of the names of enum values, keyed by the protobuf enum tables. */
const namesOf: WeakMap<EnumNames, Names> = new WeakMap();

function namesFor({ names }: Field): Names {
  let known = namesOf.get(names!);
  if (known === undefined) {
    const pairs = Object.entries(names!).map(([name, number]) => [pascalCase(name), number] as const);
    known = { byNumber: new Map(pairs.map(([name, number]) => [number, name])), byName: new Map(pairs) };
    namesOf.set(names!, known);
  }
  return known;
}

function numberOf(field: Field, name: string): number {
  const { byName } = namesFor(field);
  const number = byName.get(name);
  if (number !== undefined) return number;
  throw new ClientRuntimeError(`${field.protoName} is "${name}", not one of "${[...byName.keys()].join('", "')}"`);
}

function nameOf(field: Field, number: number): string | number {
  return namesFor(field).byNumber.get(number) ?? number;
}

function pascalCase(name: string): string {
  return name
    .split("_")
    .map((word) => word[0]! + word.slice(1).toLowerCase())
    .join("");
}
