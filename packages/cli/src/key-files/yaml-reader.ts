/**
 * Reads YAML one section at a time: a top-level entry with its indented lines. A section in one of the forms that
 * exports use is decoded here, since the library is far too slow for a million. Every other one goes to the library.
 */
import { type FileEntry, KeyFileError } from "@quorate/key-files/key-file";
import { checkEntryLength, isBlankOrComment, type LineReader, parseBase64, parseJsonString } from "./text.ts";
import { type Content, type Field, Flattener } from "./tree.ts";
import { SectionParser } from "./yaml-sections.ts";

const DOCUMENT_MARKER = /^(?:---|\.\.\.)(?:[ \t]+|$)/;
/** Lists, the values of explicit keys, and closing brackets need no indentation. */
const CONTINUATION = /^(?:$|[ \t#\]}]|[-:](?:[ \t]|$))/;
const NOT_PLAIN = /^(?:$|[\s?:,[\]{}#&*!|>'"%@`]|-(?!\d)|<<$)|[\t\n]|: | #|[ :]$/;
const LINES_PER_BATCH = 4096;

export class YamlReader implements LineReader {
  readonly #flattener: Flattener;
  readonly #parser = new SectionParser();
  /** The section's text is `#section` and then `#batch`. Appending each short line would take many times its size. */
  #section = "";
  #batch: string[] = [];
  #sectionLength = 0;
  #sectionLine = 0;
  /** A document that is indented or in braces is a single section. */
  #document: "awaited" | "sections" | "whole" | "ended" = "awaited";

  constructor(visit: (entry: FileEntry) => void) {
    this.#flattener = new Flattener(visit);
  }

  line(text: string, line: number): void {
    if (DOCUMENT_MARKER.test(text)) {
      this.end();
      if (this.#document !== "awaited") this.#document = "ended";
      this.#start(text.replace(DOCUMENT_MARKER, ""), line);
    } else if (this.#section !== "" && (this.#document === "whole" || CONTINUATION.test(text))) {
      this.#append(text);
    } else {
      this.end();
      this.#start(text, line);
    }
  }

  /** Completes the current section. */
  end(): void {
    if (this.#section === "") return;
    this.#joinBatch();
    const section = this.#section;
    this.#section = "";

    const simple = parseSimpleSection(section, this.#sectionLine);
    const fields = simple === null ? this.#parser.parse(section, this.#sectionLine) : [simple];
    for (const field of fields) this.#flattener.add(field);
  }

  #start(text: string, line: number): void {
    if (isBlankOrComment(text)) return;
    if (this.#document === "ended") throw new KeyFileError("a second YAML document starts here", line);
    if (this.#document === "awaited") {
      if (text.startsWith("%YAML ")) return;
      this.#document = /^[ \t{[]/.test(text) ? "whole" : "sections";
    }

    this.#section = text;
    this.#sectionLength = text.length;
    this.#sectionLine = line;
  }

  #append(text: string): void {
    this.#sectionLength += text.length + 1;
    checkEntryLength(this.#sectionLength, this.#sectionLine);
    this.#batch.push(text);
    if (this.#batch.length === LINES_PER_BATCH) this.#joinBatch();
  }

  #joinBatch(): void {
    if (this.#batch.length === 0) return;
    this.#section += `\n${this.#batch.join("\n")}`;
    this.#batch = [];
  }
}

/** Returns what the library would make of a section with one scalar, or null to leave the section to it. */
export function parseSimpleSection(section: string, line: number): Field | null {
  const text = withoutFinalComments(section);
  const isExplicit = text.startsWith("? ");
  const separator = isExplicit ? "\n: " : ": ";
  const nameEnd = text.indexOf(separator, isExplicit ? 0 : closingQuoteOf(text));
  if (nameEnd < 0) return null;

  const name = inlineScalar(text.slice(isExplicit ? 2 : 0, nameEnd), line);
  if (name === null) return null;

  const source = text.slice(nameEnd + separator.length);
  const content = source.startsWith("|") ? literalBlock(source) : inlineScalar(source, line);
  if (content === null) return null;
  return { name, value: { kind: "scalar", content, isBare: content === source }, line };
}

/** Removes empty lines and unindented comments from the end. */
function withoutFinalComments(section: string): string {
  if (!section.includes("\n")) return section;

  let end = section.length;
  for (let at = section.lastIndexOf("\n"); at > 0; at = section.lastIndexOf("\n", at - 1)) {
    const isContent = at + 1 < end && section[at + 1] !== "#";
    if (isContent) break;
    end = at;
  }
  return section.slice(0, end);
}

/** Where the quoted name at the start of `text` ends, or 0. */
function closingQuoteOf(text: string): number {
  return /^(?:"(?:[^"\\]|\\.){0,1024}"|'[^']*')/.exec(text)?.[0].length ?? 0;
}

function inlineScalar(source: string, line: number): Content | null {
  if (!NOT_PLAIN.test(source)) return source;
  if (source.startsWith('"') && source.endsWith('"')) return parseJsonString(source);
  if (/^'[^'\n]*'$/.test(source)) return source.slice(1, -1);
  if (/^!!binary [A-Za-z0-9+/=]+$/.test(source)) return parseBase64(source.slice("!!binary ".length), line);
  return null;
}

function literalBlock(source: string): string | null {
  const header = /^\|-?\n {2}(?=\S)/.exec(source)?.[0];
  const isIrregular = /\n(?! {2}|\n)|[ \t]$/m.test(source);
  if (header === undefined || isIrregular) return null;

  const text = source.slice(header.length).replaceAll("\n  ", "\n");
  return header.startsWith("|-") ? text : `${text}\n`;
}
