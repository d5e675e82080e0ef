/** Per-message metadata for the JSON codecs, derived from the message's field table on first use. */
import { assert } from "@quorate/platform";
import { type Field, type MessageType, messageOf } from "../messages/message-type.ts";

export class JsonField {
  readonly number: number;
  readonly tag: number;
  /**
   * For a repeated field that can be packed, the tag of the packed encoding. For all other fields, the same as `tag`.
   */
  readonly packedTag: number;
  readonly kind: Field["kind"];
  readonly isRepeated: boolean;
  readonly oneof: string | undefined;
  /**
   * The field's JSON key as bytes, including the quotes and the colon: `"create_revision":`. It uses the name from the
   * .proto file.
   */
  readonly member: Uint8Array;
  /** The name in lowerCamelCase, which errors mention. */
  readonly jsonName: string;
  /** This field's bit in a mask of the message's fields. */
  readonly bit: number;
  readonly #field: Field;
  #message: JsonType | null = null;
  #names: ReadonlyMap<number, string> | null = null;

  constructor(field: Field, index: number) {
    this.number = field.number;
    this.tag = field.tag;
    this.packedTag = field.isRepeated ? field.number * 8 + 2 : field.tag;
    this.kind = field.kind;
    this.isRepeated = field.isRepeated;
    this.oneof = field.oneof;
    this.member = Buffer.from(`"${field.protoName}":`);
    this.jsonName = field.property;
    this.bit = 1 << index;
    this.#field = field;
  }

  /** The type of this field's embedded messages. Only for fields of kind "message". */
  get message(): JsonType {
    this.#message ??= jsonTypeOf(messageOf(this.#field));
    return this.#message;
  }

  /** The name of an enum's number; undefined if it has none. */
  nameOf(number: number): string | undefined {
    this.#names ??= new Map(Object.entries(this.#field.names ?? {}).map(([name, value]) => [value, name]));
    return this.#names.get(number);
  }

  /** The number of an enum's name; undefined if there is no such name. */
  numberOf(name: string): number | undefined {
    const names = this.#field.names ?? {};
    return Object.hasOwn(names, name) ? names[name] : undefined;
  }
}

export class JsonType {
  /** The fields by both spellings of their name, such as "range_end" and "rangeEnd". */
  readonly byName: ReadonlyMap<string, JsonField>;
  readonly type: MessageType<object>;
  readonly #byNumber: (JsonField | undefined)[];

  constructor(type: MessageType<object>) {
    assert(type.fields.length <= 32, "a message's fields fit into 32 bits");
    assert(
      !type.fields.some((field) => field.isAlwaysWritten),
      "maps have no JSON here: no method of the API uses one",
    );
    const last = type.fields[type.fields.length - 1]?.number ?? 0;
    const byName = new Map<string, JsonField>();
    this.#byNumber = new Array<JsonField | undefined>(last + 1).fill(undefined);
    for (const [index, field] of type.fields.entries()) {
      const jsonField = new JsonField(field, index);
      this.#byNumber[field.number] = jsonField;
      byName.set(field.protoName, jsonField);
      byName.set(field.property, jsonField);
    }
    this.byName = byName;
    this.type = type;
  }

  /**
   * Returns the field with this protobuf tag. Returns undefined if the message has no field with that number, or if the
   * wire type does not match.
   */
  fieldOf(tag: number): JsonField | undefined {
    const number = tag >>> 3;
    const field = number < this.#byNumber.length ? this.#byNumber[number] : undefined;
    return field !== undefined && (field.tag === tag || field.packedTag === tag) ? field : undefined;
  }
}

/** A process-wide cache. Safe to share, because it is derived from the constant field tables. */
const known = new WeakMap<MessageType<object>, JsonType>();

export function jsonTypeOf(type: MessageType<object>): JsonType {
  let jsonType = known.get(type);
  if (jsonType === undefined) {
    jsonType = new JsonType(type);
    known.set(type, jsonType);
  }
  return jsonType;
}
