/**
 * Parses JSON as a stream, and passes each top-level element on when it is complete. `JSON.parse` would round numbers,
 * drop duplicate names, and need the whole file.
 */

import { type FileEntry, KeyFileError } from "@quorate/key-files/key-file";
import { consulEntry, EtcdctlOutput } from "./json-dumps.ts";
import { checkEntryLength, parseJsonString, type TextReader } from "./text.ts";
import { checkDepth, Flattener, JSON_LITERAL, type List, type Mapping, type Tree, tooMuchNesting } from "./tree.ts";

/** The most values within one top-level element. */
const HELD_VALUES_MAX = 250_000;

/** Each state is worded for the message that reports another token. */
type Expected =
  "a value" | "a name in double quotes" | "a colon" | "a comma or closing bracket" | "the end of the file";

interface OpenCollection {
  readonly tree: Mapping | List;
  /** The name and line of the element that is being read. */
  name: string;
  line: number;
}

export class JsonReader implements TextReader {
  readonly #visit: (entry: FileEntry) => void;
  readonly #flattener: Flattener;
  readonly #etcdctl = new EtcdctlOutput();
  readonly #open: OpenCollection[] = [];
  readonly #wordEnd = /[^\w.+-]/g;
  #expected: Expected = "a value";
  #mayClose = false;
  #line = 1;
  #pending = "";
  /** An incomplete token is scanned again when its length has doubled, which keeps the time linear. */
  #rescanLength = 0;
  #heldValueCount = 0;
  #heldLength = 0;

  constructor(visit: (entry: FileEntry) => void) {
    this.#visit = visit;
    this.#flattener = new Flattener(visit);
  }

  write(text: string): void {
    this.#pending += text;
    if (this.#pending.length >= this.#rescanLength) this.#scan();
  }

  end(): void {
    this.#scan();
    if (this.#open.length > 0) throw new KeyFileError("the JSON is cut off, or a bracket is not closed", this.#line);
    for (const field of this.#etcdctl.end()) this.#flattener.add(field);
  }

  #scan(): void {
    const text = this.#pending;
    let at = 0;
    while (at < text.length) {
      const end = this.#token(text, at);
      if (end < 0) break;
      at = end;
    }

    this.#pending = text.slice(at);
    this.#rescanLength = this.#pending.length * 2;
    checkEntryLength(this.#pending.length, this.#line);
  }

  /** Takes the token that starts at `at`. Returns its end, or -1 if it is incomplete. */
  #token(text: string, at: number): number {
    const character = text[at];
    switch (character) {
      case " ":
      case "\t":
        break;
      case "\n":
        this.#line++;
        break;
      case "{":
        this.#begin({ kind: "mapping", fields: [] });
        break;
      case "[":
        this.#begin({ kind: "list", elements: [] });
        break;
      case "}":
      case "]":
        this.#close(character === "}" ? "mapping" : "list");
        break;
      case ":":
        this.#accept("a colon");
        this.#expected = "a value";
        break;
      case ",":
        this.#accept("a comma or closing bracket");
        this.#expectElement();
        break;
      default:
        if (this.#open.length === 0) throw new KeyFileError("the text is outside of a JSON object", this.#line);
        return character === '"' ? this.#string(text, at) : this.#literal(text, at);
    }
    return at + 1;
  }

  #string(text: string, at: number): number {
    let end = text.indexOf('"', at + 1);
    while (end >= 0 && isEscaped(text, end)) end = text.indexOf('"', end + 1);
    if (end < 0) return -1;

    const content = parseJsonString(text.slice(at, end + 1));
    if (content === null) {
      throw new KeyFileError("the string is not closed, or has an invalid escape or a control character", this.#line);
    }
    this.#heldLength += content.length;

    const parent = this.#open.at(-1);
    if (parent !== undefined && this.#expected === "a name in double quotes") {
      parent.name = content;
      parent.line = this.#line;
      this.#expected = "a colon";
      this.#mayClose = false;
    } else {
      this.#startValue();
      this.#complete({ kind: "scalar", content, isBare: false });
    }
    return end + 1;
  }

  #literal(text: string, at: number): number {
    this.#wordEnd.lastIndex = at;
    const end = this.#wordEnd.exec(text)?.index;
    if (end === undefined) return -1;

    const content = text.slice(at, end);
    if (!JSON_LITERAL.test(content)) throw this.#unexpected();
    this.#heldLength += content.length;
    this.#startValue();
    this.#complete({ kind: "scalar", content, isBare: true });
    return end;
  }

  #begin(tree: Mapping | List): void {
    this.#startValue();
    checkDepth(this.#open.length, this.#line);
    this.#open.push({ tree, name: "", line: this.#line });
    this.#expectElement();
    this.#mayClose = true;
  }

  #close(kind: Tree["kind"]): void {
    const closed = this.#open.pop();
    if (!this.#mayClose || closed?.tree.kind !== kind) throw this.#unexpected();
    this.#complete(closed.tree);
  }

  #startValue(): void {
    this.#accept("a value");
    const parent = this.#open.at(-1);
    if (parent?.tree.kind === "list") parent.line = this.#line;

    this.#heldValueCount++;
    if (this.#heldValueCount > HELD_VALUES_MAX) throw tooMuchNesting(this.#line);
    checkEntryLength(this.#heldLength, this.#line);
  }

  #complete(value: Tree): void {
    const parent = this.#open.at(-1);
    this.#expected = parent === undefined ? "the end of the file" : "a comma or closing bracket";
    this.#mayClose = true;
    if (parent === undefined) return;

    const { tree, name, line } = parent;
    const field = { name, value, line };
    const isInTopList = this.#open.length === 2 && tree.kind === "list";
    const isEtcdctlKey = isInTopList && this.#etcdctl.isRecognized && this.#open[0]?.name === "kvs";
    if (this.#open.length > 1 && !isEtcdctlKey) {
      if (tree.kind === "list") tree.elements.push(value);
      else tree.fields.push(field);
      return;
    }

    this.#heldValueCount = 0;
    this.#heldLength = 0;
    if (isEtcdctlKey) this.#visit(this.#etcdctl.entry(value, line));
    else if (tree.kind === "list") this.#visit(consulEntry(value, line));
    else for (const ordinary of this.#etcdctl.add(field)) this.#flattener.add(ordinary);
  }

  #expectElement(): void {
    this.#expected = this.#open.at(-1)?.tree.kind === "list" ? "a value" : "a name in double quotes";
  }

  #accept(token: Expected): void {
    if (this.#expected !== token) throw this.#unexpected();
    this.#mayClose = false;
  }

  #unexpected(): KeyFileError {
    return new KeyFileError(`the JSON is invalid: ${this.#expected} is expected`, this.#line);
  }
}

function isEscaped(text: string, at: number): boolean {
  let backslashCount = 0;
  while (text[at - backslashCount - 1] === "\\") backslashCount++;
  return backslashCount % 2 === 1;
}
