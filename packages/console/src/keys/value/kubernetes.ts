/**
 * Decodes objects in Kubernetes' storage format, without knowing their schemas. The format is a magic prefix and a
 * protobuf envelope:
 *
 *     "k8s\0"  Unknown { 1: TypeMeta { 1: apiVersion, 2: kind }, 2: the object in protobuf }
 *
 * Every object begins with its metadata. Metadata fields are shown by name; fields that depend on the object's type are
 * shown by field number.
 */
import { digitsOf, textOf } from "../../member/bytes.ts";

interface KubernetesObject {
  readonly apiVersion: string;
  readonly kind: string;
  readonly name: string;
  /** Empty for cluster-scoped objects. */
  readonly namespace: string;
  readonly fields: readonly Field[];
}

interface Field {
  readonly number: number;
  /** The value of a protobuf field: an integer, text, bytes, or a nested message. */
  readonly value: bigint | string | Uint8Array | readonly Field[];
}

const MAGIC = [0x6b, 0x38, 0x73, 0x00] as const;
/**
 * `OBJECT_NAMES` has the names of a Kubernetes object's top-level fields, by protobuf field number. `METADATA_NAMES`
 * has the names of the fields in the object's metadata.
 */
const OBJECT_NAMES: Readonly<Record<number, string>> = { 1: "metadata", 2: "spec", 3: "status" };
const METADATA_NAMES: Readonly<Record<number, string>> = {
  1: "name",
  2: "generateName",
  3: "namespace",
  5: "uid",
  6: "resourceVersion",
  7: "generation",
  8: "creationTimestamp",
  9: "deletionTimestamp",
  10: "deletionGracePeriodSeconds",
  11: "labels",
  12: "annotations",
  13: "ownerReferences",
  14: "finalizers",
  17: "managedFields",
};
const DEPTH_MAX = 20;

export function isKubernetes(value: Uint8Array): boolean {
  return MAGIC.every((byte, i) => value[i] === byte);
}

/** Parses a Kubernetes object. Returns null if it is malformed. */
export function readKubernetes(value: Uint8Array): KubernetesObject | null {
  const unknown = isKubernetes(value) ? splitFields(value.subarray(MAGIC.length)) : null;
  const raw = unknown === null ? undefined : bytesAt(unknown, 2);
  if (unknown === null || raw === undefined) return null;
  const type = splitFields(bytesAt(unknown, 1) ?? new Uint8Array()) ?? [];
  const object = splitFields(raw);
  if (object === null) return null;
  const metadata = splitFields(bytesAt(object, 1) ?? new Uint8Array()) ?? [];
  return {
    apiVersion: textAt(type, 1),
    kind: textAt(type, 2),
    name: textAt(metadata, 1),
    namespace: textAt(metadata, 3),
    fields: object.map((field) => read(field, 1)),
  };
}

/** Formats the fields as at most `linesMax` lines, indenting nested messages. */
export function kubernetesLines({ fields }: KubernetesObject, linesMax: number): string[] {
  const lines: string[] = [];
  const add = (each: readonly Field[], names: Readonly<Record<number, string>>, depth: number): void => {
    for (const { number, value } of each) {
      if (lines.length === linesMax) return;
      const name = `${"  ".repeat(depth)}${names[number] ?? number}:`;
      if (typeof value === "string") lines.push(`${name} ${JSON.stringify(value)}`);
      else if (typeof value === "bigint") lines.push(`${name} ${value}`);
      else if (value instanceof Uint8Array) lines.push(`${name} ${hexOf(value)}`);
      else {
        lines.push(name);
        add(value, depth === 0 && number === 1 ? METADATA_NAMES : {}, depth + 1);
      }
    }
  };
  add(fields, OBJECT_NAMES, 0);
  return lines;
}

interface RawField {
  readonly number: number;
  readonly value: bigint | Uint8Array;
}

function read({ number, value }: RawField, depth: number): Field {
  if (typeof value === "bigint") return { number, value };
  const text = textOf(value);
  const isText = text !== null && !/[^\P{Cc}\t\n\r]/u.test(text);
  // Valid text is returned as text, unless it starts with a tab, newline or carriage return. Such text may really be a
  // nested message: for example, the protobuf tag of field 1 is a newline byte.
  if (isText && !/^[\t\n\r]/.test(text)) return { number, value: text };
  const fields = depth < DEPTH_MAX ? splitFields(value) : null;
  return { number, value: fields?.map((field) => read(field, depth + 1)) ?? (isText ? text : value) };
}

/** Splits a protobuf message into fields. Returns null if the bytes are not a valid message. */
function splitFields(message: Uint8Array): readonly RawField[] | null {
  const fields: RawField[] = [];
  let at = 0;
  const varint = (): bigint | null => {
    let value = 0n;
    for (let shift = 0n; shift < 70n && at < message.length; shift += 7n) {
      const byte = message[at++]!;
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    return null;
  };
  while (at < message.length) {
    const tag = varint();
    if (tag === null || tag < 8n || tag > 0xffff_ffffn) return null;
    const number = Number(tag >> 3n);
    const type = Number(tag & 7n);
    if (type === 0) {
      const value = varint();
      if (value === null) return null;
      fields.push({ number, value: BigInt.asIntN(64, value) });
      continue;
    }
    const length = type === 2 ? varint() : type === 1 ? 8n : type === 5 ? 4n : null;
    if (length === null || length > BigInt(message.length - at)) return null;
    fields.push({ number, value: message.subarray(at, at + Number(length)) });
    at += Number(length);
  }
  return fields;
}

function bytesAt(fields: readonly RawField[], number: number): Uint8Array | undefined {
  const value = fields.find((field) => field.number === number)?.value;
  return value instanceof Uint8Array ? value : undefined;
}

function textAt(fields: readonly RawField[], number: number): string {
  return textOf(bytesAt(fields, number) ?? new Uint8Array()) ?? "";
}

function hexOf(bytes: Uint8Array): string {
  const shown = digitsOf(bytes.subarray(0, 32));
  return bytes.length > 32 ? `${shown} … (${bytes.length} bytes)` : shown;
}
