/** The parsed form that YAML and JSON share, and the rules by which it becomes keys and values. */
import { type FileEntry, KeyFileError } from "@quorate/key-files/key-file";
import { checkEntryLength } from "./text.ts";

const DEPTH_MAX = 64;
/** Each key in a mapping repeats its path, so a long one would multiply the size of a small file. */
const PATH_BYTES_MAX = 1024;
/** The names of top-level mappings are remembered, to find one that repeats. Each counts as its length plus 64. */
const NAME_BYTES_MAX = 32 * 1024 * 1024;

export const JSON_LITERAL: RegExp = /^(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d+)?)$/;

/** Text, or the bytes of YAML's `!!binary`. */
export type Content = string | Buffer;
export type Tree = Scalar | Mapping | List;

export interface Scalar {
  readonly kind: "scalar";
  readonly content: Content;
  /** Whether it was typed without quotes, so that it can be a number in a list. */
  readonly isBare: boolean;
}

export interface Mapping {
  readonly kind: "mapping";
  readonly fields: Field[];
}

export interface List {
  readonly kind: "list";
  readonly elements: Tree[];
}

export interface Field {
  readonly name: Content;
  readonly value: Tree;
  readonly line: number;
}

/** Turns the top-level fields of a file into entries. */
export class Flattener {
  readonly #visit: (entry: FileEntry) => void;
  readonly #mappingLines = new Map<string, number>();
  #nameBytes = 0;

  constructor(visit: (entry: FileEntry) => void) {
    this.#visit = visit;
  }

  add(field: Field): void {
    if (field.value.kind === "mapping") {
      this.#nameBytes += field.name.length + 64;
      if (this.#nameBytes > NAME_BYTES_MAX) throw tooMuchNesting(field.line);
      claimName(this.#mappingLines, field);
    }
    this.#flatten(Buffer.from(field.name), field, 0);
  }

  #flatten(key: Buffer, { value, line }: Field, depth: number): void {
    checkDepth(depth, line);
    if (value.kind === "mapping" && value.fields.length > 0) {
      if (key.length > PATH_BYTES_MAX) throw new KeyFileError("the path of the mapping is longer than 1 KiB", line);
      checkUniqueNames(value.fields);
      for (const field of value.fields) {
        this.#flatten(Buffer.concat([key, Buffer.from("/"), Buffer.from(field.name)]), field, depth + 1);
      }
      return;
    }

    const content = value.kind === "scalar" ? value.content : compactJson(value, { line, depth });
    checkEntryLength(content.length, line);
    this.#visit({ key, value: Buffer.from(content), line, isAbsolute: false, isLeased: false });
  }
}

/** A string that is equal for names with equal bytes. */
export function identityOf(name: Content): string {
  return Buffer.from(name).toString("latin1");
}

export function checkUniqueNames(fields: readonly Field[]): void {
  const lines = new Map<string, number>();
  for (const field of fields) claimName(lines, field);
}

export function checkDepth(depth: number, line: number): void {
  if (depth > DEPTH_MAX) throw new KeyFileError(`the nesting is deeper than ${DEPTH_MAX} levels`, line);
}

export function tooMuchNesting(line: number): KeyFileError {
  return new KeyFileError('the nested data is too large to read whole (flat keys like "a/b" have no limit)', line);
}

function claimName(lines: Map<string, number>, { name, line }: Field): void {
  const identity = identityOf(name);
  const firstLine = lines.get(identity);
  if (firstLine !== undefined) throw new KeyFileError(`the name is a duplicate of the one in line ${firstLine}`, line);
  lines.set(identity, line);
}

function compactJson(tree: Tree, { line, depth }: { line: number; depth: number }): string {
  checkDepth(depth, line);
  if (tree.kind === "scalar") {
    const bare = tree.isBare ? tree.content.toString() || "null" : "";
    return JSON_LITERAL.test(bare) ? bare : jsonString(tree.content, line);
  }

  const inner = { line, depth: depth + 1 };
  if (tree.kind === "list") return `[${tree.elements.map((element) => compactJson(element, inner)).join(",")}]`;

  checkUniqueNames(tree.fields);
  const fields = tree.fields.map(({ name, value }) => `${jsonString(name, line)}:${compactJson(value, inner)}`);
  return `{${fields.join(",")}}`;
}

function jsonString(content: Content, line: number): string {
  if (typeof content !== "string") throw new KeyFileError("a list is stored as JSON, which cannot hold !!binary", line);
  return JSON.stringify(content);
}
