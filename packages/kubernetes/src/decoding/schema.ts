/**
 * Reads the table of Kubernetes' built-in types, which schema/derive.ts derives from their Go source. A type is a line
 * of fields, each written `NUMBER:NAME:TYPE` with Go's notation:
 *
 *     "apps/v1.DeploymentSpec": "1:replicas:*int? 2:selector:*meta/v1.LabelSelector 4:strategy:DeploymentStrategy …"
 *
 * `{}` is a map, and `?` says that JSON omits the field if it is zero. A type without a version is of the same API
 * version. A kind's line begins with the word "kind". The JSON name is empty for an inlined struct, and `=` if the
 * field's JSON stands for the whole message.
 */
import table from "../../schema/table.json" with { type: "json" };

export interface Field {
  readonly name: string;
  /** A plain value, a pointer, a list or a map. */
  readonly shape: "" | "*" | "[]" | "{}";
  /** "string", "bool", "int", "float", "bytes", "json", or the full name of a message. */
  readonly type: string;
  readonly omitsZero: boolean;
}

/** The {@link Field.name} of a struct whose fields appear in its parent's JSON. */
export const INLINED = "";
/** The {@link Field.name} of a field whose JSON stands for the whole message. */
export const WHOLE_MESSAGE = "=";

/** The newest release of Kubernetes whose types the table has, such as "1.37". */
export const KUBERNETES_VERSION: string = table.kubernetes;

const LINES: Readonly<Record<string, string>> = table.types;
const FIELD = /(\d+):([^:]*):(\*|\[\]|\{\}|)([^ ?]+)(\??)/g;
/** The table is constant, so what was parsed of it is valid for the whole process. */
const parsed = new Map<string, ReadonlyMap<number, Field>>();

/** Returns the name of a built-in kind's message, or null if the table lacks it. */
export function typeOfKind(apiVersion: string, kind: string): string | null {
  // Every API group has the kinds of "meta", such as Status.
  const candidates = [`${apiVersion}.${kind}`, `meta/v1.${kind}`];
  return candidates.find((type) => LINES[type]?.startsWith("kind")) ?? null;
}

/** Returns the fields of a message of the table, by number. */
export function fieldsOf(message: string): ReadonlyMap<number, Field> {
  const known = parsed.get(message);
  if (known !== undefined) return known;

  const fields = parseFields(message);
  parsed.set(message, fields);
  return fields;
}

function parseFields(message: string): Map<number, Field> {
  const version = message.slice(0, message.lastIndexOf(".") + 1);

  const fields = new Map<number, Field>();
  for (const [, number, name = "", shape, type = "", flag] of LINES[message]!.matchAll(FIELD)) {
    const isOfSameVersion = /^[A-Z]/.test(type);
    fields.set(Number(number), {
      name,
      shape: shape as Field["shape"],
      type: isOfSameVersion ? version + type : type,
      omitsZero: flag === "?",
    });
  }
  return fields;
}
