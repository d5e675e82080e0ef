/**
 * Converts a built-in object from protobuf to the JSON that Go's encoder gives for it, by the table of schema.ts.
 *
 * Kubernetes writes every field that is no pointer, list or map, even if it is zero. Such a field is therefore absent
 * only if the writer did not know it, and then that writer's JSON lacks it too.
 */
import { nullOnError } from "@quorate/platform/assert";
import { parseCbor } from "./cbor.ts";
import { formatOf } from "./formats.ts";
import { parseJson } from "./json.ts";
import { type Field, fieldsOf } from "./schema.ts";
import { base64Of, checkDepth, DEPTH_MAX, finite, type KubernetesObject, MalformedValue, textOf } from "./values.ts";
import { bytesAt, splitFields, type WireValue } from "./wire.ts";

/** The name of a field that the table lacks is this and its number. No name of Kubernetes' own has a space. */
export const UNKNOWN_FIELD = "unknown field ";

/** The JSON of the types that Go formats by code of their own, from their fields. */
const CONVERSIONS: Readonly<Record<string, (fields: KubernetesObject) => unknown>> = {
  "meta/v1.Time": ({ seconds }) => timeText(seconds, ""),
  "meta/v1.MicroTime": ({ seconds, nanos = 0 }) => timeText(seconds, `.${`${nanos}`.padStart(9, "0").slice(0, 6)}`),
  "intstr.IntOrString": ({ type, intVal = 0, strVal = "" }) => (type === 1 ? strVal : intVal),
};

/** Where a value stands. `unknownFields` collects the paths of the whole object's unknown fields. */
export interface Place {
  readonly path: string;
  readonly depth: number;
  readonly unknownFields: string[];
}

/** Decodes a message of the table. Throws MalformedValue. */
export function decodeMessage(type: string, bytes: Uint8Array, place: Place): unknown {
  const object: KubernetesObject = {};
  const hasUnknown = addFields(object, type, bytes, place, UNKNOWN_FIELD);
  if (hasUnknown) return object;
  if (Object.hasOwn(CONVERSIONS, type)) return CONVERSIONS[type]!(object);
  return "=" in object ? object["="] : object;
}

/** Adds the message's fields to `object`, and returns whether one of them is unknown. */
function addFields(object: KubernetesObject, type: string, bytes: Uint8Array, place: Place, prefix: string): boolean {
  checkDepth(place.depth);
  const [fields, stored] = [fieldsOf(type), splitFields(bytes)];
  let hasUnknown = false;
  for (const [number, field] of fields) {
    const values = stored.get(number);
    if (values === undefined) {
      const isNil = field.shape !== "" || field.type === "bytes" || field.type === "json";
      if (isNil && field.name !== "" && !field.omitsZero) object[field.name] ??= null;
    } else if (field.name === "") {
      if (addFields(object, field.type, lengthDelimited(values.at(-1)!), place, `${prefix}${number}.`))
        hasUnknown = true;
    } else if (!(field.omitsZero && isZero(field, values.at(-1)!))) {
      object[field.name] = fieldValue(field, values, below(place, field.name === "=" ? "" : `.${field.name}`));
    }
  }
  for (const [number, values] of stored) {
    if (fields.has(number)) continue;
    hasUnknown = true;
    object[`${prefix}${number}`] = guessedValues(values, place.depth + 1);
    place.unknownFields.push(`${place.path}.${prefix}${number}`.slice(1));
  }
  return hasUnknown;
}

function below({ path, depth, unknownFields }: Place, step: string): Place {
  return { path: path + step, depth: depth + 1, unknownFields };
}

/** A pointer to zero is not zero, and neither is a list or map that is stored. */
function isZero({ shape, type }: Field, value: WireValue): boolean {
  if (shape !== "" || typeof value !== "object") return shape === "" && value === 0;
  return type === "float" ? value.every((byte) => byte === 0) : value.length === 0;
}

function fieldValue({ shape, type }: Field, values: readonly WireValue[], place: Place): unknown {
  if (shape === "[]") return values.map((value, i) => decodeValue(type, value, below(place, `[${i}]`)));
  if (shape !== "{}") return decodeValue(type, values.at(-1)!, place);
  const entries = values.map((value) => {
    const entry = splitFields(lengthDelimited(value));
    const name = textOf(bytesAt(entry, 1));
    return [name, decodeValue(type, entry.get(2)?.at(-1) ?? new Uint8Array(), below(place, `.${name}`))];
  });
  return Object.fromEntries(entries);
}

function decodeValue(type: string, value: WireValue, place: Place): unknown {
  if (typeof value !== "object" && (type === "int" || type === "bool")) return type === "int" ? value : value !== 0;
  const bytes = lengthDelimited(value);
  if (type.includes(".")) return decodeMessage(type, bytes, place);
  if (type === "string") return textOf(bytes);
  if (type === "bytes") return base64Of(bytes);
  if (type === "json") {
    if (bytes.length === 0) return null;
    return formatOf(bytes) === "cbor" ? parseCbor(bytes, place.depth) : parseJson(textOf(bytes), place.depth);
  }
  if (type !== "float" || bytes.length !== 8) throw new MalformedValue("its protobuf has bytes in place of a number");
  return finite(new DataView(bytes.buffer, bytes.byteOffset).getFloat64(0, true));
}

function lengthDelimited(value: WireValue): Uint8Array {
  if (typeof value !== "object") throw new MalformedValue("its protobuf has a number in place of bytes");
  return value;
}

/** Formats a time in UTC as RFC 3339 does. Go's zero time has no fields, and its JSON is null. */
function timeText(seconds: unknown, fraction: string): string | null {
  if (seconds === undefined) return null;
  // biome-ignore lint/style/noRestrictedGlobals: Date only formats the given time, and reads no clock.
  const text = nullOnError(() => new Date(Number(seconds) * 1000).toISOString());
  if (text === null) throw new MalformedValue("a time is out of range");
  return `${text.slice(0, -".000Z".length)}${fraction}Z`;
}

/** Shows the values of an unknown field as what they look like: numbers, text, messages, or bytes in base64. */
function guessedValues(values: readonly WireValue[], depth: number): unknown {
  const guessed = values.map((value) => {
    if (typeof value !== "object") return value;
    const text = textOf(value);
    const isText = !/[^\P{Cc}\t\n\r]|\ufffd/u.test(text);
    // Text that begins with white space may be a message: the tag of its field 1 is a newline.
    if (isText && !/^[\t\n\r]/.test(text)) return text;
    const fields = depth < DEPTH_MAX ? nullOnError(() => splitFields(value)) : null;
    if (fields === null) return isText ? text : { base64: base64Of(value) };
    return Object.fromEntries([...fields].map(([number, inner]) => [number, guessedValues(inner, depth + 2)]));
  });
  return guessed.length === 1 ? guessed[0] : guessed;
}
