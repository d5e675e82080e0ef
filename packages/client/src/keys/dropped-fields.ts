/**
 * Warns of a `put` that drops stored fields which its schema has hidden from a read of the same key. A put replaces the
 * whole value, but a program that writes back what it has read cannot have meant to delete what it never saw.
 *
 * Reads note the names of such fields. Asking for the previous value with each put would need no notes, but would fail
 * for a user who may only write. Each schema warns once, and its reads then note nothing.
 */
import type { KeyValue } from "@quorate/api/messages";
import { nullOnError } from "@quorate/platform";
import { latin1Text } from "@quorate/platform/bytes";
import { warn } from "../machine/warnings.ts";
import { type Codec, json, schemaOf } from "./codec.ts";
import { isContainer, isObject } from "./standard-schema.ts";

/** The number of keys that have notes, for each schema. The oldest make room. */
const KEYS_MAX = 1000;
/** The number of fields that are noted for each key. */
const FIELDS_MAX = 100;

/** The step of a path that stands for every element of an array. */
const ELEMENTS = null;
type Path = readonly (string | typeof ELEMENTS)[];

/** The stripped fields of one value, by names such as `servers[].zone`. */
type Fields = Map<string, Path>;

/** For each schema, the stripped fields by full key; null once it has warned. Like warnings, they belong to the process. */
const notesBySchema = new WeakMap<object, Map<string, Fields> | null>();

const PLAIN_JSON: Codec<unknown> = json();

/** Notes which fields of the stored `kv` are missing from `seen`, the value that `codec` has decoded, if any. */
export function noteStrippedFields<Value>(codec: Codec<Value>, kv: KeyValue, seen: Value | undefined): void {
  const schema = schemaOf(codec);
  if (schema === null) return;

  const known = notesBySchema.get(schema);
  if (known === null) return;

  const fields: Fields = new Map();
  // No read may fail over a warning, as with a value that is nested too deeply for the stack.
  if (isContainer(seen)) nullOnError(() => collectMissing(PLAIN_JSON.decode(kv.value), seen, [], fields));
  if (fields.size === 0 && known === undefined) return;

  const notes = known ?? new Map<string, Fields>();
  notesBySchema.set(schema, notes);

  const id = latin1Text(kv.key);
  notes.delete(id);
  if (fields.size > 0) notes.set(id, fields);
  if (notes.size > KEYS_MAX) notes.delete(notes.keys().next().value!);
}

/** Warns if the `encoded` value lacks fields that the schema of `codec` has stripped from the last read of the key. */
export function warnOfDroppedFields(codec: object, fullKey: Uint8Array, name: string, encoded: Uint8Array): void {
  const schema = schemaOf(codec);
  if (schema === null) return;

  const fields = notesBySchema.get(schema)?.get(latin1Text(fullKey));
  if (fields === undefined) return;

  const written = nullOnError(() => PLAIN_JSON.decode(encoded));
  const dropped = [...fields].filter(([, path]) => isDropped(written, path));
  if (dropped.length === 0) return;

  notesBySchema.set(schema, null);
  const names = dropped.map(([field]) => JSON.stringify(field)).join(", ");
  warn(
    `put() of ${JSON.stringify(name)} drops the stored ${names}, which the schema strips from reads. Use update(), which keeps such fields, or let unknown ones pass, as looseObject() does.`,
  );
}

function collectMissing(stored: unknown, seen: unknown, path: Path, fields: Fields): void {
  if (Array.isArray(stored) && Array.isArray(seen)) {
    const inner = [...path, ELEMENTS];
    for (const [index, element] of stored.entries()) collectMissing(element, seen[index], inner, fields);
  }
  if (!isObject(stored) || !isObject(seen)) return;

  for (const [name, value] of Object.entries(stored)) {
    if (fields.size === FIELDS_MAX) return;

    const inner = [...path, name];
    if (Object.hasOwn(seen, name)) collectMissing(value, seen[name], inner, fields);
    else fields.set(textOf(inner), inner);
  }
}

/** True if `written` has objects where the field was, and none has it. An object that was deleted takes its fields along. */
function isDropped(written: unknown, path: Path): boolean {
  let parts = [written];
  for (const step of path.slice(0, -1)) {
    parts = step === ELEMENTS ? parts.filter(Array.isArray).flat() : parts.filter(isObject).map((part) => part[step]);
  }

  const owners = parts.filter(isObject);
  return owners.length > 0 && !owners.some((owner) => Object.hasOwn(owner, path.at(-1)!));
}

function textOf(path: Path): string {
  const steps = path.map((step) => (step === ELEMENTS ? "[]" : `.${step}`));
  return steps.join("").replace(/^\./, "");
}
