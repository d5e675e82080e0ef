/**
 * Reads .env one assignment at a time. `dotenv` decodes each value. This module refuses what that library would skip
 * or cut short in silence, and what other parsers read differently.
 */

import { type FileEntry, KeyFileError } from "@quorate/key-files/key-file";
import { parse } from "dotenv";
import { checkEntryLength, isBlankOrComment, type LineReader } from "./text.ts";

const ASSIGNMENT = /^\s*(?:export\s+)?([\w.-]+)\s*=(\s*)/;

export class EnvReader implements LineReader {
  readonly #visit: (entry: FileEntry) => void;
  #name = "";
  #line = 0;
  /** The quote that is open, or "". */
  #quote = "";
  #quotedLines: string[] = [];
  #quotedLength = 0;

  constructor(visit: (entry: FileEntry) => void) {
    this.#visit = visit;
  }

  line(text: string, line: number): void {
    if (this.#quote !== "") this.#continueQuoted(text);
    else if (!isBlankOrComment(text)) this.#start(text, line);
  }

  end(): void {
    if (this.#quote !== "") throw new KeyFileError("the quote is not closed", this.#line);
  }

  #start(text: string, line: number): void {
    const [start, name = "", space = ""] = ASSIGNMENT.exec(text) ?? [];
    if (start === undefined) {
      throw new KeyFileError('NAME=value is expected, with a name of letters, digits, "_", "." and "-"', line);
    }
    this.#name = name;
    this.#line = line;

    const source = text.slice(start.length);
    if (/^['"`]/.test(source)) {
      this.#quote = source.charAt(0);
      this.#quotedLines = [];
      this.#quotedLength = 0;
      this.#continueQuoted(source.slice(1));
      return;
    }

    // A shell keeps such a "#" in the value, and dotenv starts a comment.
    const hasAttachedHash = source.includes("#") && /^[^#]*(?<!\s)#/.test(space + source);
    if (hasAttachedHash) throw new KeyFileError('a value with "#" needs quotes, and a comment a space before it', line);
    this.#emit(source);
  }

  #continueQuoted(text: string): void {
    const quote = this.#quote;
    const end = text.indexOf(quote);
    this.#quotedLines.push(end < 0 ? text : text.slice(0, end));
    // The constant stands for the line's place in the array.
    this.#quotedLength += text.length + 8;
    checkEntryLength(this.#quotedLength, this.#line);
    if (end < 0) return;

    const rest = text.slice(end + 1);
    const isEscaped = text[end - 1] === "\\" && rest.includes(quote);
    // In `COLOR="#fff"`, the opening quote would otherwise close an earlier one.
    if (isEscaped || rest.startsWith("#") || !isBlankOrComment(rest)) {
      throw new KeyFileError(
        "the quote is not closed, or occurs in the value (use the other kind around it)",
        this.#line,
      );
    }
    this.#quote = "";
    this.#emit(quote + this.#quotedLines.join("\n") + quote);
  }

  #emit(source: string): void {
    // The library would lose the name __proto__. Its default parser overflows the stack on long values.
    const { value = "" } = parse(`value=${source}`, { fast: true });
    const key = Buffer.from(this.#name);
    this.#visit({ key, value: Buffer.from(value), line: this.#line, isAbsolute: false, isLeased: false });
  }
}
