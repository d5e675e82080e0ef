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
  const output = jsonOf(validated(schema, JSON.parse(written)));
  if (output === written || outcomeOfWriting(schema, output) !== "changed") return;
  warnOnce(
    "a value is written through a schema that would transform its own output again. Write the schema's input, never a value that was read.",
  );
}

/**
 * Throws TypeError if an `update` from `current` to `next` may apply a transformation twice. That happens where a schema
 * accepts its own output and changes it, as from seconds to milliseconds. `current` is undefined for a new key.
 */
export function checkUpdated(schema: StandardSchema, current: unknown, next: unknown): void {
  const written = jsonOf(next);
  if (written === null || outcomeOfWriting(schema, written) !== "changed") return;

  const nextOutcome = outcomeOfWriting(schema, jsonOf(validated(schema, JSON.parse(written))));
  if (nextOutcome === "kept") return;

  // The next output may be refused only because it has outgrown a limit, so the current one is tried too.
  if (nextOutcome === "changed" || outcomeOfWriting(schema, jsonOf(current)) === "changed") {
    throw new TypeError(
      "the schema would transform the value once more at each update(); put() its input with ifRevision instead",
    );
  }
}

/** What a write of this JSON and a read would make of it. Null stands for a value that JSON cannot hold. */
function outcomeOfWriting(schema: StandardSchema, written: string | null): "kept" | "changed" | "refused" {
  if (written === null) return "refused";
  try {
    return jsonOf(validated(schema, JSON.parse(written))) === written ? "kept" : "changed";
  } catch {
    return "refused";
  }
}

/** Returns null for what JSON cannot hold, such as a bigint that a schema has parsed. */
function jsonOf(value: unknown): string | null {
  return nullOnError(() => JSON.stringify(value)) ?? null;
}

function issueText({ message, path = [] }: Issue): string {
  const keys = Array.from(path, (part) => String(typeof part === "object" ? part.key : part)).join(".");
  return keys === "" || message.startsWith(`${keys} `) ? message : `${keys}: ${message}`;
}
