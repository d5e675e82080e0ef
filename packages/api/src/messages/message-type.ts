/**
 * The table-driven protobuf codec, used for every message without a hand-written codec in ../fast-codecs. Each message
 * has a field table, which drives one shared encoder and decoder. docs/internals/decisions/0002-protobuf-codecs.md
 * explains why no library is used.
 *
 * A message is a plain object with every field present: unset scalars are zero, repeated fields `[]`, and embedded
 * messages and oneof fields `undefined`. Decoded bytes and strings are copies, so a message outlives its source buffer.
 * Encoding is canonical: fields ascending, zero values omitted.
 *
 *     kind      proto            value      beyond 2^53 - 1
 *     int64     int64            number     rejected (InexactInteger); for counters that Quorate maintains
 *     uint64    uint64           number     rejected
 *     bound     int64            number     saturates both ways (Reader.bound); for numbers that are only compared
 *     id        int64            bigint     kept; for externally chosen IDs
 *     uid       uint64           bigint     kept
 *
 * Tables are written with the helper functions below: `key: bytes(1)`, `prevKv: bool(4, "prev_kv")`. The first argument
 * is the field number, the second the name in the .proto file if it differs from the property.
 */
import { isUtf8 } from "node:buffer";
import { assert, copyBytes, NO_BYTES } from "@quorate/platform";
import { MalformedMessage, Reader, Writer } from "@quorate/protobuf";
import { REQUEST_VALUES_MAX } from "../validate.ts";

type ScalarKind = "bytes" | "string" | "bool" | "int64" | "uint64" | "bound" | "id" | "uid" | "uint32" | "enum";
export type FieldKind = ScalarKind | "message";

/** Names of an enum's numbers. */
export type EnumNames = Readonly<Record<string, number>>;

/** What a field table says about one field. */
interface FieldTraits {
  readonly number: number;
  readonly kind: FieldKind;
  readonly isRepeated: boolean;
  /** The name of the oneof that the field belongs to. */
  readonly oneof: string | undefined;
  readonly message: (() => MessageType<object>) | undefined;
  readonly names: EnumNames | undefined;
  /** Whether the field is written even if it is zero, as the two fields of a map's entry are. */
  readonly isAlwaysWritten: boolean;
}

/** The declaration of one field in a field table. `Value` is the type of the field's property in decoded messages. */
interface FieldSpec<Value> extends FieldTraits {
  /** The field's name in the .proto file, or undefined if it is the same as the property name. */
  readonly protoName: string | undefined;
  /** Never set. It only ties the spec to its property's type at compile time. */
  readonly phantom?: (value: Value) => Value;
}

type FieldTable<T> = { readonly [K in keyof T]: FieldSpec<T[K]> };

/** A field of a message type, in the form that the encoder and decoder use at run time. */
export interface Field extends FieldTraits {
  /** The field's property name in decoded messages. It is also the field's name in JSON. */
  readonly property: string;
  readonly protoName: string;
  readonly tag: number;
}

/** The input for encoding: a deep partial of the message. Omitted fields are zero. */
export type Init<T> = { readonly [K in keyof T]?: InitValue<T[K]> | undefined };
type InitValue<V> = V extends Uint8Array | string | number | bigint | boolean | undefined
  ? V
  : V extends readonly (infer Element)[]
    ? readonly InitValue<Element>[]
    : Init<V>;

type Bag = Record<string, unknown>;

/**
 * The maximum nesting depth of decoded messages, which limits the decoder's recursion. The most deeply nested message
 * is a TxnResponse, with two levels per nested txn.
 */
const DEPTH_MAX = 1000;

/** The wire type of a single value, not packed with others. */
function wireTypeOf(kind: FieldKind): number {
  return kind === "bytes" || kind === "string" || kind === "message" ? 2 : 0;
}

export class MessageType<T extends object> {
  /** The full name, such as "etcdserverpb.PutRequest". */
  readonly name: string;
  /** The message's fields, sorted by field number. */
  readonly fields: readonly Field[];
  readonly #byTag: ReadonlyMap<number, Field>;
  /**
   * A template message with zero values. Copying it is faster than setting each field; repeated fields get new arrays.
   */
  #zero: Bag | null = null;
  readonly #repeated: readonly Field[];

  constructor(name: string, specs: FieldTable<T>) {
    this.name = name;
    const fields: Field[] = [];
    const byTag = new Map<number, Field>();
    for (const [property, spec] of Object.entries(specs) as [string, FieldSpec<unknown>][]) {
      const field: Field = {
        property,
        protoName: spec.protoName ?? property,
        number: spec.number,
        kind: spec.kind,
        tag: spec.number * 8 + wireTypeOf(spec.kind),
        isRepeated: spec.isRepeated,
        oneof: spec.oneof,
        message: spec.message,
        names: spec.names,
        isAlwaysWritten: spec.isAlwaysWritten,
      };
      fields.push(field);
      byTag.set(field.tag, field);
      // Repeated numbers are written packed, as proto3 does, and read packed or one by one.
      if (spec.isRepeated && wireTypeOf(spec.kind) === 0) byTag.set(spec.number * 8 + 2, field);
    }
    this.fields = fields.sort((a, b) => a.number - b.number);
    this.#byTag = byTag;
    this.#repeated = fields.filter((field) => field.isRepeated);
  }

  /** Returns a new message in which every field has its zero value. */
  zero(): T {
    this.#zero ??= Object.fromEntries(this.fields.map((field) => [field.property, zeroOf(field)]));
    const message = { ...this.#zero };
    for (let i = 0; i < this.#repeated.length; i++) message[this.#repeated[i]!.property] = [];
    return message as T;
  }

  /**
   * Decodes `buffer[start, end)` into a message that does not reference the buffer. Throws MalformedMessage,
   * InexactInteger (see the top of this file), or TooManyValues if there are more than `valuesMax` values, counting
   * those in embedded messages.
   */
  decode(buffer: Uint8Array, start = 0, end: number = buffer.length, valuesMax: number = Number.MAX_SAFE_INTEGER): T {
    reader.reset(buffer, start, end);
    reader.valuesMax = valuesMax;
    try {
      const message = this.zero();
      this.#readInto(reader, message as Bag);
      return message;
    } finally {
      // Release the buffer, which may be large, because the reader is shared and long-lived.
      reader.buffer = NO_BYTES;
    }
  }

  /** Decodes a client's request, which may have no more than REQUEST_VALUES_MAX values. */
  decodeRequest(buffer: Uint8Array, start: number, end: number): T {
    return this.decode(buffer, start, end, REQUEST_VALUES_MAX);
  }

  /** Returns the canonical encoding in a new buffer. Throws InexactInteger for a number that is not a safe integer. */
  encode(message: Init<T>): Uint8Array {
    writer.reset();
    this.write(writer, message);
    const bytes = writer.copy();
    if (writer.buffer.length > KEPT_BYTES_MAX) writer.buffer = Buffer.allocUnsafeSlow(FIRST_BYTES);
    return bytes;
  }

  /** Appends the canonical encoding, without tag or length. */
  write(writer: Writer, message: Init<T>): void {
    const bag = message as Bag;
    let given: string | undefined;
    for (const field of this.fields) {
      const value = bag[field.property];
      if (field.isAlwaysWritten) {
        writeField(writer, field, value ?? (field.kind === "message" ? {} : zeroOf(field)));
      } else if (value === undefined) {
        // Unset fields are omitted.
      } else if (field.oneof !== undefined) {
        assert(field.oneof !== given, "at most one member of a union is given");
        given = field.oneof;
        writeField(writer, field, value);
      } else if (field.isRepeated) {
        writeRepeated(writer, field, value as readonly unknown[]);
      } else if (!isZero(field.kind, value)) {
        writeField(writer, field, value);
      }
    }
  }

  #readInto(reader: Reader, message: Bag): void {
    while (reader.position < reader.end) {
      const tag = reader.tag();
      const field = this.#byTag.get(tag);
      if (field === undefined) {
        reader.skip(tag);
      } else if (field.isRepeated) {
        const list = message[field.property] as unknown[];
        if (tag === field.tag) {
          list.push(readValue(reader, field, undefined));
        } else {
          const outerEnd = reader.enter();
          while (reader.position < reader.end) list.push(readValue(reader, field, undefined));
          reader.leave(outerEnd);
        }
      } else {
        const value = readValue(reader, field, message[field.property]);
        if (field.oneof !== undefined) this.#clearUnion(message, field.oneof);
        message[field.property] = value;
      }
    }
  }

  #clearUnion(message: Bag, oneof: string): void {
    for (const field of this.fields) {
      if (field.oneof === oneof) message[field.property] = undefined;
    }
  }

  /**
   * Decodes an embedded message for the enclosing message's codec. If the field occurred before, merges into `earlier`.
   */
  readEmbedded(reader: Reader, earlier: object | undefined): object {
    const message = earlier ?? this.zero();
    const start = reader.position;
    const outerEnd = reader.enter();
    if (reader.depth > DEPTH_MAX) throw new MalformedMessage(`nested deeper than ${DEPTH_MAX} messages`, start);
    this.#readInto(reader, message as Bag);
    reader.leave(outerEnd);
    return message;
  }
}

/** Shared by all message types. This is safe because encoding and decoding are synchronous and invoke no callbacks. */
const reader: Reader = new Reader();
const writer: Writer = new Writer();
const FIRST_BYTES = 512;
const KEPT_BYTES_MAX = 65_536;

function zeroOf(field: Field): unknown {
  if (field.isRepeated) return [];
  if (field.oneof !== undefined) return undefined;
  switch (field.kind) {
    case "bytes":
      return NO_BYTES;
    case "string":
      return "";
    case "bool":
      return false;
    case "id":
    case "uid":
      return 0n;
    case "message":
      return undefined;
    case "int64":
    case "uint64":
    case "bound":
    case "uint32":
    case "enum":
      return 0;
    default:
      return field.kind satisfies never;
  }
}

function isZero(kind: FieldKind, value: unknown): boolean {
  if (kind === "bytes") return (value as Uint8Array).length === 0;
  return value === 0 || value === 0n || value === false || value === "";
}

function readValue(reader: Reader, field: Field, earlier: unknown): unknown {
  reader.countValue();
  switch (field.kind) {
    case "bytes":
      return readBytes(reader);
    case "string":
      return readString(reader);
    case "bool":
      return reader.bool();
    case "int64":
      return reader.int64();
    case "uint64":
      return reader.uint64();
    case "bound":
      return reader.bound();
    case "id":
      return reader.int64Big();
    case "uid":
      return reader.uint64Big();
    case "uint32":
      return reader.uint32();
    case "enum":
      return reader.int32();
    case "message":
      return messageOf(field).readEmbedded(reader, earlier as object | undefined);
    default:
      return field.kind satisfies never;
  }
}

function readBytes(reader: Reader): Uint8Array {
  const length = reader.length();
  const start = reader.position;
  reader.position = start + length;
  if (length === 0) return NO_BYTES;
  const bytes = Buffer.allocUnsafe(length);
  copyBytes(reader.buffer, start, start + length, bytes, 0);
  return bytes;
}

/**
 * Reads a string and rejects invalid UTF-8, which proto3 forbids. etcd 3.7 crashes on such a string in its Raft log.
 */
function readString(reader: Reader): string {
  const start = reader.position;
  const bytes = reader.bytes();
  if (!isUtf8(bytes)) throw new MalformedMessage("string is not UTF-8", start);
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("utf8");
}

function writeRepeated(writer: Writer, field: Field, values: readonly unknown[]): void {
  if (values.length === 0) return;
  if (wireTypeOf(field.kind) === 2) {
    for (const value of values) writeField(writer, field, value);
    return;
  }
  const start = writer.begin(field.number * 8 + 2);
  for (const value of values) writeScalar(writer, field.kind, value);
  writer.finish(start);
}

function writeField(writer: Writer, field: Field, value: unknown): void {
  if (field.kind === "message") {
    const start = writer.begin(field.tag);
    messageOf(field).write(writer, value as object);
    writer.finish(start);
  } else if (field.kind === "bytes") {
    const bytes = value as Uint8Array;
    writer.bytesField(field.tag, bytes, 0, bytes.length);
  } else if (field.kind === "string") {
    writer.stringField(field.tag, value as string);
  } else {
    writer.varint(field.tag);
    writeScalar(writer, field.kind, value);
  }
}

function writeScalar(writer: Writer, kind: FieldKind, value: unknown): void {
  if (kind === "bound") writer.bound(value as number);
  else if (kind === "id" || kind === "uid") writer.varintBig(value as bigint);
  else if (kind === "bool") writer.byte(value === true ? 1 : 0);
  else writer.varint(value as number);
}

/** Returns the type of a field's embedded messages. The field must be of kind "message". */
export function messageOf(field: Field): MessageType<object> {
  assert(field.message !== undefined, "a field of kind message names its message");
  return field.message();
}

/**
 * Defines a message type from its field table. The compiler checks the table against the message's TypeScript
 * interface.
 */
export function message<T extends object>(name: string, fields: FieldTable<T>): MessageType<T> {
  return new MessageType<T>(name, fields);
}

export const bytes = (number: number, protoName?: string): FieldSpec<Uint8Array> => scalar(number, "bytes", protoName);
export const string = (number: number, protoName?: string): FieldSpec<string> => scalar(number, "string", protoName);
export const bool = (number: number, protoName?: string): FieldSpec<boolean> => scalar(number, "bool", protoName);
/** Declares an int64 field. See the top of this file for how the kinds of 64-bit field differ. */
export const int64 = (number: number, protoName?: string): FieldSpec<number> => scalar(number, "int64", protoName);
export const uint64 = (number: number, protoName?: string): FieldSpec<number> => scalar(number, "uint64", protoName);
export const bound = (number: number, protoName?: string): FieldSpec<number> => scalar(number, "bound", protoName);
export const id = (number: number, protoName?: string): FieldSpec<bigint> => scalar(number, "id", protoName);
export const uid = (number: number, protoName?: string): FieldSpec<bigint> => scalar(number, "uid", protoName);
export const uint32 = (number: number, protoName?: string): FieldSpec<number> => scalar(number, "uint32", protoName);

/** Declares an enum field. `names` are used for JSON. A number that has no name is kept as it is. */
export function enumeration(number: number, names: EnumNames, protoName?: string): FieldSpec<number> {
  return { ...scalar<number>(number, "enum", protoName), names };
}

/** An embedded message. `type` is a function because tables refer to each other. */
export function embedded<T extends object>(
  number: number,
  type: () => MessageType<T>,
  protoName?: string,
): FieldSpec<T | undefined> {
  return {
    ...scalar<T | undefined>(number, "message", protoName),
    message: type as unknown as () => MessageType<object>,
  };
}

/** Declares a repeated field, as in `repeated(string(3))` or `repeated(embedded(2, () => KeyValue))`. */
export function repeated<Value>(spec: FieldSpec<Value>): FieldSpec<readonly NonNullable<Value>[]> {
  return { ...(spec as FieldSpec<unknown>), isRepeated: true } as FieldSpec<readonly NonNullable<Value>[]>;
}

/** Declares the key field or the value field of a map entry. Encoders write such a field even if it is zero. */
export function entry<Value>(spec: FieldSpec<Value>): FieldSpec<Value> {
  return { ...spec, isAlwaysWritten: true };
}

/**
 * Declares the fields of the oneof `union`, to be spread into a table. The value of each is undefined if the field is
 * unset, and zero only if it was explicitly set to zero.
 */
export function oneof<T>(union: string, specs: FieldTable<T>): FieldTable<{ [K in keyof T]: T[K] | undefined }> {
  const entries = Object.entries<FieldTraits>(specs).map(([property, spec]) => [property, { ...spec, oneof: union }]);
  return Object.fromEntries(entries);
}

function scalar<Value>(number: number, kind: FieldKind, protoName: string | undefined): FieldSpec<Value> {
  return {
    number,
    kind,
    protoName,
    isRepeated: false,
    oneof: undefined,
    message: undefined,
    names: undefined,
    isAlwaysWritten: false,
  };
}

/** A message without fields. */
export type NoFields = Readonly<Record<never, never>>;
