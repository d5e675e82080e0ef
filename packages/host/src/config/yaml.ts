/**
 * Parses YAML or JSON into a tree of values with line numbers. Scalars remain strings, because `on` can be a name or a
 * boolean, and only config-file.ts knows the flag's type. As in Go, the last of merged or repeated keys wins.
 *
 * This file is loaded only if there is a configuration file: the YAML library takes a seventh of an idle member's memory.
 */

import { decodeText } from "@quorate/platform/text-decoding";
import {
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  parseAllDocuments,
  type YAMLMap,
} from "yaml";
import { ConfigError } from "./settings.ts";

export type FileValue = FileScalar | FileList | FileMap;

export interface FileScalar {
  readonly kind: "scalar";
  readonly text: string;
  /** True if the scalar is unquoted, so it may be a number, a boolean or null. */
  readonly isPlain: boolean;
  readonly line: number;
}

interface FileList {
  readonly kind: "list";
  readonly items: readonly FileValue[];
  readonly line: number;
}

export interface FileMap {
  readonly kind: "map";
  readonly entries: ReadonlyMap<string, FileEntry>;
  readonly line: number;
}

interface FileEntry {
  /** The line of the key. */
  readonly line: number;
  readonly value: FileValue;
}

export interface FileDocument {
  /** The top-level value, or null if the document has only comments. */
  readonly root: FileValue | null;
  readonly warnings: readonly FileWarning[];
}

/** A warning about a likely mistake: the file may be interpreted differently than its author intended. */
export interface FileWarning {
  readonly line: number;
  readonly text: string;
}

/**
 * Parses the first YAML document only, as etcd does. Throws {@link ConfigError} with the line number for invalid YAML.
 */
export function parseYaml(given: string): FileDocument {
  const { documents, text, lineAt } = parseText(given);
  const [first, second] = documents;
  if (first === undefined) return { root: null, warnings: [] };
  const reader = new DocumentReader(first, text, lineAt);
  const root = first.contents === null ? null : reader.valueOf(first.contents);
  if (second !== undefined) {
    reader.warnings.push({
      line: lineAt(second.range[0]),
      text: "a second document begins here; only the first is read",
    });
  }
  return { root, warnings: reader.warnings };
}

/**
 * Parses a file that a Go program reads, such as one of Kubernetes', into objects, arrays and strings. Returns null if
 * it is empty. Throws like {@link parseYaml}.
 */
export function readYaml(bytes: Buffer): unknown {
  const { root } = parseYaml(decodeText(bytes));
  return root === null ? null : plainValueOf(root, new Map());
}

/** An alias gets the `converted` value of its anchor, because copies could grow exponentially. */
function plainValueOf(value: FileValue, converted: Map<FileValue, unknown>): unknown {
  if (value.kind === "scalar") return value.text;
  if (converted.has(value)) return converted.get(value);

  const plain =
    value.kind === "list"
      ? value.items.map((item) => plainValueOf(item, converted))
      : Object.fromEntries([...value.entries].map(([name, entry]) => [name, plainValueOf(entry.value, converted)]));
  converted.set(value, plain);
  return plain;
}

class DocumentReader {
  readonly warnings: FileWarning[] = [];
  readonly #document: Document;
  readonly #text: string;
  readonly #lineAt: (offset: number) => number;
  /**
   * Caches the value of each converted node, so that aliases do not repeat the work. Null marks a node whose conversion
   * is in progress.
   */
  readonly #read = new Map<Node, FileValue | null>();

  constructor(document: Document, text: string, lineAt: (offset: number) => number) {
    this.#document = document;
    this.#text = text;
    this.#lineAt = lineAt;
  }

  valueOf(node: Node): FileValue {
    const line = this.#lineOf(node);
    if (isAlias(node)) {
      const target = node.resolve(this.#document);
      if (target === undefined)
        throw new ConfigError(`line ${line}: there is no anchor ${JSON.stringify(node.source)}`);
      return this.valueOf(target);
    }
    const known = this.#read.get(node);
    if (known === null) throw new ConfigError(`line ${line}: an anchor contains itself`);
    if (known !== undefined) return known;
    this.#read.set(node, null);
    const value = this.#freshValueOf(node, line);
    this.#read.set(node, value);
    return value;
  }

  #freshValueOf(node: Node, line: number): FileValue {
    if (isMap(node)) return { kind: "map", entries: this.#entriesOf(node), line };
    if (isSeq(node)) return { kind: "list", items: node.items.map((each) => this.valueOf(each as Node)), line };
    if (!isScalar(node)) throw new ConfigError(`line ${line}: unexpected content`);
    const [start, end] = node.range!;
    rejectUnreadable(this.#text.slice(start, end), line);
    const isPlain = node.tag === undefined ? node.type === "PLAIN" : /:(?:int|float|bool|null)$/.test(node.tag);
    return { kind: "scalar", text: String(node.value), isPlain, line };
  }

  #entriesOf(map: YAMLMap): ReadonlyMap<string, FileEntry> {
    const entries = new Map<string, FileEntry>();
    const own = new Set<string>();
    for (const pair of map.items) {
      const key = this.valueOf(pair.key as Node);
      if (key.kind !== "scalar") throw new ConfigError(`line ${key.line}: a key has to be a word`);
      const value = pair.value === null ? nothingAt(key.line) : this.valueOf(pair.value as Node);
      if (key.text === "<<" && key.isPlain) {
        for (const [name, entry] of this.#merged(value)) entries.set(name, entry);
        continue;
      }
      if (own.has(key.text)) {
        this.warnings.push({ line: key.line, text: `${key.text} is given again; the last one counts` });
      }
      own.add(key.text);
      entries.set(key.text, { line: key.line, value });
    }
    return entries;
  }

  /** Returns the entries that the merge key `<<` adds. If several maps have the same key, the first map wins. */
  #merged(value: FileValue): ReadonlyMap<string, FileEntry> {
    if (value.kind === "map") return value.entries;
    if (value.kind !== "list" || value.items.some((each) => each.kind !== "map")) {
      throw new ConfigError(`line ${value.line}: map merge requires map or sequence of maps as the value`);
    }
    return new Map([...value.items].reverse().flatMap((each) => [...(each as FileMap).entries]));
  }

  #lineOf(node: Node): number {
    return this.#lineAt(node.range?.[0] ?? 0);
  }
}

function nothingAt(line: number): FileScalar {
  return { kind: "scalar", text: "", isPlain: true, line };
}

interface ParsedText {
  /** The parsed documents, with all scalars as strings. Empty if the text has only comments. */
  readonly documents: readonly Document.Parsed[];
  /** The text that the documents' offsets refer to. It has the same line numbers as the original text. */
  readonly text: string;
  lineAt(offset: number): number;
}

/**
 * The maximum number of under-indented lines inside YAML brackets that the parser re-indents. A file with more such
 * lines is rejected.
 */
const MOVED_LINES_MAX = 200;
const FAR_ENOUGH = " ".repeat(40);

/**
 * Calls the YAML library in a way that accepts everything Go's library accepts.
 *
 * @throws ConfigError with the line number if the first document is not valid YAML.
 */
function parseText(text: string): ParsedText {
  const given = parseOnce(text);
  let parsed = given;
  // Go's YAML library accepts any indentation inside brackets. Our library does not, so indent such lines further and
  // retry.
  for (let i = 0; i < MOVED_LINES_MAX; i++) {
    const error = parsed.documents[0]?.errors[0];
    if (error?.code !== "BAD_INDENT" || !error.message.startsWith("Flow ")) break;
    const start = parsed.text.lastIndexOf("\n", error.pos[0] - 1) + 1;
    parsed = parseOnce(parsed.text.slice(0, start) + FAR_ENOUGH + parsed.text.slice(start));
  }
  if (parsed.documents[0]?.errors.length === 0) return parsed;
  rejectErrors(given);
  return given;
}

function parseOnce(text: string): ParsedText {
  const lineCounter = new LineCounter();
  const documents = parseAllDocuments(text, {
    lineCounter,
    schema: "failsafe",
    merge: false,
    uniqueKeys: false,
    resolveKnownTags: false,
    strict: false,
    prettyErrors: false,
    logLevel: "silent",
  });
  return { documents, text, lineAt: (offset) => lineCounter.linePos(offset).line };
}

function rejectErrors({ documents, text, lineAt }: ParsedText): void {
  const error = documents[0]?.errors[0];
  if (error === undefined) return;
  const line = lineAt(error.pos[0]);
  const lines = text.split("\n");
  rejectUnreadable(lines[line - 1]!, line);
  const odd = lines.findIndex((each) => /^[^#]*[\u00a0\u200b\u202f\u3000]/.test(each)) + 1;
  const hint = odd === 0 ? "" : `; line ${odd} has a blank from a web page or a text that YAML takes for a letter`;
  throw new ConfigError(`line ${line}: ${error.message}${hint}`, { cause: error });
}

/**
 * Throws {@link ConfigError} if the text has control characters, or bytes that were invalid in the file's encoding (see
 * config-file.ts).
 */
function rejectUnreadable(text: string, line: number): void {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for.
  if (!/[\0-\x08\x0b-\x1f\x7f-\x9f\ufffd]/.test(text)) return;
  throw new ConfigError(`line ${line}: this is no text in UTF-8: save the file as UTF-8`);
}
