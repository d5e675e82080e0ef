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
import { type Field, fieldsOf, INLINED, WHOLE_MESSAGE } from "./schema.ts";
import { base64Of, checkDepth, DEPTH_MAX, finite, type KubernetesObject, MalformedValue, textOf } from "./values.ts";
import { bytesAt, splitFields, type WireValue } from "./wire.ts";

/** The name of a field that the table lacks is this and its number. No name of Kubernetes' own has a space. */
export const UNKNOWN_FIELD = "unknown field ";

/** The JSON of the types that Go formats by code of their own, from their fields. */
const CONVERSIONS: Readonly<Record<string, (fields: KubernetesObject) => unknown>> = {
  "meta/v1.Time": ({ seconds }) => timeText(seconds, ""),
  "meta/v1.MicroTime": ({ seconds, nanos = 0 }) => timeText(seconds, microsecondsText(nanos)),
  "intstr.IntOrString": ({ type, intVal = 0, strVal = "" }) => (type === INT_OR_STRING_IS_STRING ? strVal : intVal),
};
const INT_OR_STRING_IS_STRING = 1;

/** The field numbers of a map's entry. */
const MAP_ENTRY = { key: 1, value: 2 } as const;
/** Matches a control character other than white space, or the mark of bytes that are no UTF-8. */
const NOT_TEXT = /[^\P{Cc}\t\n\r]|\ufffd/u;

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
  return WHOLE_MESSAGE in object ? object[WHOLE_MESSAGE] : object;
}

/** Adds the message's fields to `object`, and returns whether one of them is unknown. Their names get the `prefix`. */
function addFields(object: KubernetesObject, type: string, bytes: Uint8Array, place: Place, prefix: string): boolean {
  checkDepth(place.depth);
  const fields = fieldsOf(type);
  const stored = splitFields(bytes);
  let hasUnknown = false;

  for (const [number, field] of fields) {
    const values = stored.get(number);
    if (values === undefined) {
      if (isNullIfAbsent(field)) object[field.name] ??= null;
      continue;
    }

    const last = values.at(-1)!;
    if (field.name === INLINED) {
      const hasUnknownInside = addFields(object, field.type, lengthDelimited(last), place, `${prefix}${number}.`);
      hasUnknown ||= hasUnknownInside;
      continue;
    }

    const isOmitted = field.omitsZero && isZero(field, last);
    if (isOmitted) continue;

    const step = field.name === WHOLE_MESSAGE ? "" : `.${field.name}`;
    object[field.name] = fieldValue(field, values, below(place, step));
  }

  for (const [number, values] of stored) {
    if (fields.has(number)) continue;

    const name = `${prefix}${number}`;
    object[name] = guessedValues(values, place.depth + 1);
    place.unknownFields.push(`${place.path}.${name}`.slice(".".length));
    hasUnknown = true;
  }
  return hasUnknown;
}

/** True if Go has nil for the absent field, and writes that into the JSON. */
function isNullIfAbsent({ name, shape, type, omitsZero }: Field): boolean {
  const canBeNil = shape !== "" || type === "bytes" || type === "json";
  return canBeNil && name !== INLINED && !omitsZero;
}

function below({ path, depth, unknownFields }: Place, step: string): Place {
  return { path: path + step, depth: depth + 1, unknownFields };
}

/** A pointer to zero is not zero, and neither is a list or map that is stored. */
function isZero({ shape, type }: Field, value: WireValue): boolean {
  if (shape !== "") return false;
  if (typeof value !== "object") return value === 0;

  return type === "float" ? value.every((byte) => byte === 0) : value.length === 0;
}

function fieldValue({ shape, type }: Field, values: readonly WireValue[], place: Place): unknown {
  if (shape === "[]") return values.map((value, i) => decodeValue(type, value, below(place, `[${i}]`)));
  if (shape === "{}") return Object.fromEntries(values.map((entry) => decodeEntry(type, entry, place)));

  return decodeValue(type, values.at(-1)!, place);
}

function decodeEntry(type: string, stored: WireValue, place: Place): [string, unknown] {
  const entry = splitFields(lengthDelimited(stored));
  const name = textOf(bytesAt(entry, MAP_ENTRY.key));
  const value = entry.get(MAP_ENTRY.value)?.at(-1) ?? new Uint8Array();
  return [name, decodeValue(type, value, below(place, `.${name}`))];
}

function decodeValue(type: string, value: WireValue, place: Place): unknown {
  const isVarint = typeof value !== "object";
  if (isVarint && type === "int") return value;
  if (isVarint && type === "bool") return value !== 0;

  const bytes = lengthDelimited(value);
  const isMessage = type.includes(".");
  if (isMessage) return decodeMessage(type, bytes, place);
  if (type === "string") return textOf(bytes);
  if (type === "bytes") return base64Of(bytes);
  if (type === "json") return decodeDocument(bytes, place.depth);

  const isDouble = type === "float" && bytes.length === 8;
  if (!isDouble) throw new MalformedValue("its protobuf has bytes in place of a number");
  return finite(new DataView(bytes.buffer, bytes.byteOffset).getFloat64(0, true));
}

/** Decodes the JSON or CBOR that a field holds. */
function decodeDocument(bytes: Uint8Array, depth: number): unknown {
  if (bytes.length === 0) return null;

  return formatOf(bytes) === "cbor" ? parseCbor(bytes, depth) : parseJson(textOf(bytes), depth);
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

function microsecondsText(nanos: unknown): string {
  const nineDigits = `${nanos}`.padStart(9, "0");
  return `.${nineDigits.slice(0, 6)}`;
}

/** Shows the values of an unknown field, as a list only if there are several. */
function guessedValues(values: readonly WireValue[], depth: number): unknown {
  const guessed = values.map((value) => guessedValue(value, depth));
  return guessed.length === 1 ? guessed[0] : guessed;
}

/** Shows a value as what it looks like: a number, text, a message, or bytes in base64. */
function guessedValue(value: WireValue, depth: number): unknown {
  if (typeof value !== "object") return value;

  const text = textOf(value);
  const isText = !NOT_TEXT.test(text);
  // Text that begins with white space may be a message: the tag of its field 1 is a newline.
  const beginsLikeMessage = /^[\t\n\r]/.test(text);
  if (isText && !beginsLikeMessage) return text;

  const fields = depth < DEPTH_MAX ? nullOnError(() => splitFields(value)) : null;
  if (fields === null) return isText ? text : { base64: base64Of(value) };

  // Each level may become a map with a list in it.
  const entries = [...fields].map(([number, inner]) => [number, guessedValues(inner, depth + 2)]);
  return Object.fromEntries(entries);
}
