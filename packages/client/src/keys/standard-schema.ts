/** Validates values with any library that implements version 1 of Standard Schema (standardschema.dev). */
import { nullOnError } from "@quorate/platform";
import { warnOnce } from "../machine/warnings.ts";

/** A schema of Zod, Valibot, ArkType or another library that implements Standard Schema. */
export interface StandardSchema<Value = unknown> {
  readonly "~standard": {
    readonly version: 1;
    readonly validate: (value: unknown) => Validation<Value> | Promise<Validation<Value>>;
    readonly types?: { readonly output: Value } | undefined;
  };
}

type Validation<Value> = { readonly value: Value; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** What a schema is given and what it returns, both as JSON would hold them. */
interface Reading {
  readonly input: unknown;
  readonly output: unknown;
}

type Path = readonly string[];

const ISSUES_SHOWN = 3;

/** ArkType's schemas are also functions, so test this first. */
export function isSchema<Value>(given: StandardSchema<Value> | object | undefined): given is StandardSchema<Value> {
  return (given as Partial<StandardSchema> | undefined)?.["~standard"] !== undefined;
}

/** Returns the schema's output for `value`. Throws TypeError, with the schema's issues as its `cause`. */
export function validated<Value>(schema: StandardSchema<Value>, value: unknown): Value {
  const result = schema["~standard"].validate(value);
  if ("then" in result) {
    result.then(undefined, () => {});
    throw new TypeError("the schema is asynchronous, and json() needs its result at once");
  }
  if (result.issues === undefined) return result.value;
  const { issues } = result;
  const more = issues.length > ISSUES_SHOWN ? [`${issues.length - ISSUES_SHOWN} more`] : [];
  throw new TypeError([...Array.from(issues).slice(0, ISSUES_SHOWN).map(issueText), ...more].join("; "), {
    cause: issues,
  });
}

/** Throws TypeError unless the JSON `written` can be read. It is the schema's input, whatever a read makes of it. */
export function checkWritten(schema: StandardSchema, written: string): void {
  if (transformedAgain(schema, readingOf(schema, written)).length === 0) return;
  warnOnce(
    "a value is written through a schema that would transform its own output again. Write the schema's input, never a value that was read.",
  );
}

/**
 * Throws TypeError if an `update` from the JSON `stored` to `next` may apply a transformation twice. That happens where a
 * schema accepts a field of its own output and changes it, as from seconds to milliseconds. `stored` is null for a new key.
 */
export function checkUpdated(schema: StandardSchema, stored: string | null, next: unknown): void {
  // The write itself refuses a value that does not match.
  const after = nullOnError(() => readingOf(schema, JSON.stringify(next)));
  if (after === null || differences(after.input, after.output).length === 0) return;

  const before = stored === null ? null : readingOf(schema, stored);
  // The next output may be stable only because it has reached a limit, so the stored value is tried too.
  const earlier = before === null ? [] : transformedAgain(schema, before);
  const fields = [
    ...transformedAgain(schema, after, before?.output),
    ...earlier.filter((path) => at(after.input, path) !== at(after.output, path)),
  ];

  // Nothing tells whether a new value in such a field is an input or an output.
  const isAsStored = (path: Path): boolean =>
    at(after.input, path) !== undefined && at(after.input, path) === at(before?.input, path);
  const field = fields.find((path) => !isAsStored(path));
  if (field === undefined) return;
  throw new TypeError(
    `the schema would transform ${field.join(".") || "the value"} once more at each update(); put() its input with ifRevision instead`,
  );
}

/** Returns the fields that may change if their output is written back. `read` is the value that an `update` began with. */
function transformedAgain(schema: StandardSchema, { input, output }: Reading, read?: unknown): Path[] {
  const changed = differences(input, output);
  if (changed.length === 0) return [];

  const reread = (value: unknown): Reading | null => nullOnError(() => readingOf(schema, JSON.stringify(value)));
  const again = reread(output) ?? reread(withInputTypes(input, output));
  if (again !== null) return differences(output, again.output);

  // The schema refuses some field of its output, which says nothing about the others.
  return changed.filter((path) => {
    const value = at(input, path);
    return typeof value === typeof at(output, path) && (typeof value === "number" || value === at(read, path));
  });
}

/** Returns `output`, with the input in place of each field that has changed its type. */
function withInputTypes(input: unknown, output: unknown): unknown {
  if (!isContainer(input) || !isContainer(output)) return typeof input === typeof output ? output : input;
  if (Array.isArray(input)) return input.map((each, index) => withInputTypes(each, output[index]));
  return Object.fromEntries(Object.entries(input).map(([key, each]) => [key, withInputTypes(each, output[key])]));
}

/** Throws like {@link validated}. Leaves out what JSON cannot hold, such as a bigint that the schema has parsed. */
function readingOf(schema: StandardSchema, written: string): Reading {
  const value = validated(schema, JSON.parse(written));
  const text = nullOnError(() => JSON.stringify(value, (_, each) => (typeof each === "bigint" ? undefined : each)));
  // A schema may edit its input, so that is parsed again.
  return { input: JSON.parse(written), output: JSON.parse(text ?? "null") };
}

/** Returns the paths at which two JSON values differ. */
export function differences(a: unknown, b: unknown, path: Path = []): Path[] {
  if (!isContainer(a) || !isContainer(b)) return a === b ? [] : [path];
  return Object.keys({ ...a, ...b }).flatMap((key) => differences(a[key], b[key], [...path, key]));
}

function at(value: unknown, path: Path): unknown {
  return path.reduce((outer, key) => (isContainer(outer) ? outer[key] : undefined), value);
}

/** True for an object or an array. */
export function isContainer(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !JSON.isRawJSON(value);
}

/** True for an object that is not an array. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return isContainer(value) && !Array.isArray(value);
}

function issueText({ message, path = [] }: Issue): string {
  const keys = Array.from(path, (part) => String(typeof part === "object" ? part.key : part)).join(".");
  return keys === "" || message.startsWith(`${keys} `) ? message : `${keys}: ${message}`;
}
