/** Validates values with any library that implements version 1 of Standard Schema (standardschema.dev). */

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

/**
 * Throws TypeError unless the JSON `written` can be read, and what is read can be written back unchanged. Otherwise each
 * `update` would apply a schema's transformation once more.
 */
export function checkWritten(schema: StandardSchema, written: string): void {
  const reread = (text: string): string => JSON.stringify(validated(schema, JSON.parse(text))) ?? "null";
  const once = reread(written);
  if (once !== written && reread(once) !== once)
    throw new TypeError("the schema transforms the value again each time that it is read, so it is only for reading");
}

function issueText({ message, path = [] }: Issue): string {
  const keys = Array.from(path, (part) => String(typeof part === "object" ? part.key : part)).join(".");
  return keys === "" || message.startsWith(`${keys} `) ? message : `${keys}: ${message}`;
}
