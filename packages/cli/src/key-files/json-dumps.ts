/** Interprets the JSON of `consul kv export` and `etcdctl get -w json`. Both have full keys, and values in base64. */
import { type FileEntry, KeyFileError } from "@quorate/key-files/key-file";
import { parseBase64 } from "./text.ts";
import { checkUniqueNames, type Field, type Mapping, type Tree } from "./tree.ts";

const ETCDCTL_FIELDS = new Set(["header", "kvs", "more", "count"]);

/** Converts an element of a top-level list. Throws a `KeyFileError` unless Consul wrote it. */
export function consulEntry(element: Tree, line: number): FileEntry {
  const key = textOf(element, "key");
  const value = textOf(element, "value");
  // Without the flags, this could be anybody's list, with values that only look like base64.
  const flags = textOf(element, "flags");
  if (key === null || value === null || flags === null) {
    throw new KeyFileError('a top-level list must be from "consul kv export", with key, flags and value', line);
  }
  if (flags !== "0") throw new KeyFileError("Consul's flags cannot be stored (set them to 0, or remove the key)", line);

  return { key: Buffer.from(key), value: parseBase64(value, line), line, isAbsolute: true, isLeased: false };
}

/** Recognizes etcdctl's output among the top-level fields of an object, and checks that it is complete. */
export class EtcdctlOutput {
  isRecognized = false;
  readonly #held: Mapping = { kind: "mapping", fields: [] };
  #isRuledOut = false;
  #keyCount = 0;
  #hasValues = false;

  /** Takes the next top-level field. Returns the fields that have turned out to be ordinary entries. */
  add(field: Field): Field[] {
    if (this.#isRuledOut) return [field];

    const { name, value, line } = field;
    const { fields } = this.#held;
    const fits = ETCDCTL_FIELDS.has(name.toString()) && !fields.some((held) => held.name === name);
    if (!fits && this.isRecognized) throw new KeyFileError('the output is not that of "etcdctl get"', line);
    fields.push(field);
    if (!fits) {
      this.#isRuledOut = true;
      return fields.splice(0);
    }

    const ids = [textOf(value, "cluster_id"), textOf(value, "member_id")];
    if (name !== "header" || ids.includes(null)) return [];
    if (/\D/.test(ids.join(""))) throw new KeyFileError("etcdctl's output was made with --hex", line);
    this.isRecognized = true;
    return [];
  }

  /** Converts an element of `kvs`. */
  entry(element: Tree, line: number): FileEntry {
    const key = textOf(element, "key");
    if (key === null) throw new KeyFileError('an element of "kvs" has no key', line);

    const value = parseBase64(textOf(element, "value") ?? "", line);
    const isLeased = (textOf(element, "lease") ?? "0") !== "0";
    this.#keyCount++;
    this.#hasValues ||= value.length > 0;
    return { key: parseBase64(key, line), value, line, isAbsolute: true, isLeased };
  }

  /** Returns the remaining ordinary fields. Throws a `KeyFileError` if etcdctl left out keys or values. */
  end(): Field[] {
    if (!this.isRecognized) {
      const hasKeyList = this.#held.fields.some(({ name, value }) => name === "kvs" && value.kind === "list");
      if (hasKeyList) throw new KeyFileError(`etcdctl's output needs its "header" before "kvs"`);
      return this.#held.fields;
    }

    if (textOf(this.#held, "more") === "true") throw new KeyFileError("etcdctl's output was cut short by --limit");

    const count = Number(textOf(this.#held, "count"));
    if (count !== this.#keyCount) {
      const cause = this.#keyCount === 0 ? ", as with --count-only" : "";
      throw new KeyFileError(`etcdctl's output has a count of ${count} but lists ${this.#keyCount}${cause}`);
    }
    if (count > 0 && !this.#hasValues) throw new KeyFileError("etcdctl's output has no values, as with --keys-only");
    return [];
  }
}

/** The text of a field, or null if it is absent or JSON's null. */
function textOf(tree: Tree, name: string): string | null {
  if (tree.kind !== "mapping") return null;
  const fields = tree.fields.filter((field) => field.name === name);
  if (fields.length > 1) checkUniqueNames(fields);

  const value = fields[0]?.value;
  if (value?.kind !== "scalar") return null;
  return value.isBare && value.content === "null" ? null : value.content.toString();
}
