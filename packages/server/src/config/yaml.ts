/**
 * Parses a YAML or JSON text into a tree of values with their line numbers. Words stay text here, because `on` may be a name as
 * well as a boolean; config-file.ts knows which of them a flag wants. Of merged and repeated keys the last one counts, as in Go.
 *
 * This file is loaded only if there is a configuration file: the YAML library takes a seventh of an idle member's memory.
 */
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
  /** The text has no quotes, so it may mean a number, a boolean or null. */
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
  /** null: the document has only comments. */
  readonly root: FileValue | null;
  readonly warnings: readonly FileWarning[];
}

/** A likely mistake: the text is read in another way than its author may have meant. */
export interface FileWarning {
  readonly line: number;
  readonly text: string;
}

/** Reads only the first document of several, as etcd does. Throws {@link ConfigError}, which names the line. */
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

class DocumentReader {
  readonly warnings: FileWarning[] = [];
  readonly #document: Document;
  readonly #text: string;
  readonly #lineAt: (offset: number) => number;
  /** Values of nodes that were read, so that aliases do not repeat the work; null while a node is being read. */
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

  /** The entries that `<<` merges in. If several maps have a key, the first of them counts. */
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
  /** Empty if the text has only comments. All scalars are text. */
  readonly documents: readonly Document.Parsed[];
  /** The text that the documents' offsets refer to. Its line numbers are those of the given text. */
  readonly text: string;
  lineAt(offset: number): number;
}

/** How many lines within brackets may be indented too little; a file with more of them is refused. */
const MOVED_LINES_MAX = 200;
const FAR_ENOUGH = " ".repeat(40);

/**
 * Calls the YAML library so that it takes all that Go's library takes, and explains why a text is not YAML.
 *
 * Throws {@link ConfigError} with the line if the first document is no YAML.
 */
function parseText(text: string): ParsedText {
  const given = parseOnce(text);
  let parsed = given;
  // Go takes any indentation within brackets. This library does not, so such lines are moved to the right.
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

/** Throws {@link ConfigError} for control characters, and for bytes that were no text in the file's encoding (config-file.ts). */
function rejectUnreadable(text: string, line: number): void {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for.
  if (!/[\0-\x08\x0b-\x1f\x7f-\x9f\ufffd]/.test(text)) return;
  throw new ConfigError(`line ${line}: this is no text in UTF-8: save the file as UTF-8`);
}
