/**
 * Reads a key file as a stream: decodes it, finds its format, and checks that an export is complete.
 *
 *   decodeKeyFile ─┬─ JsonReader
 *                  └─ LineSplitter ─ ExportFrame ─ YamlReader or EnvReader
 */

import {
  type FileEntry,
  type Format,
  formatOfName,
  HEADER_START,
  KeyFileError,
  TRAILER,
} from "@quorate/key-files/key-file";
import { JsonReader } from "./json-reader.ts";
import {
  decodeKeyFile,
  ENTRY_LENGTH_MAX,
  type LineReader,
  LineSplitter,
  parseBase64,
  parseJsonString,
  type TextReader,
} from "./text.ts";

export type { FileEntry };

/** The format is chosen from at least this many characters, if the file has them. */
const HEAD_LENGTH_MIN = 4096;
/** A blank line, a comment, or the start of a YAML document. */
const NO_CONTENT = /^\s*(#|$|---\s*$)/;
const HEADER = new RegExp(`^${HEADER_START}(yaml|env), prefix (?:(".*")|!!binary (\\S+))[ \\t]*$`, "m");
const FIRST_CONTENT = /^[ \t]*[^\s#]/m;

/**
 * Calls `visit` for each entry, in the file's order, also for a key that repeats. `format` is the user's choice, or
 * null to detect it, and `name` is the file's name or "". `exportedPrefix` is null unless the file has an export's header.
 *
 * Rejects with a `KeyFileError`, possibly after visits: act on the entries only when the promise has resolved.
 */
export async function readKeyFile(
  chunks: AsyncIterable<Uint8Array>,
  options: { format: Format | null; name: string },
  visit: (entry: FileEntry) => void,
): Promise<{ exportedPrefix: Uint8Array | null }> {
  const texts = decodeKeyFile(chunks);
  try {
    const head = await readHead(texts);
    const format = options.format ?? detectFormat(head, options.name);
    const frame = format === "json" ? null : new ExportFrame(format, await lineReaderOf(format, visit));
    const reader: TextReader = frame === null ? new JsonReader(visit) : new LineSplitter(frame);

    reader.write(head);
    for await (const text of texts) reader.write(text);
    reader.end();
    return { exportedPrefix: frame?.prefix ?? null };
  } finally {
    await texts.return(undefined);
  }
}

/** Loads a format's library on demand, so that other commands start without it. */
async function lineReaderOf(format: "yaml" | "env", visit: (entry: FileEntry) => void): Promise<LineReader> {
  if (format === "env") {
    const { EnvReader } = await import("./env-reader.ts");
    return new EnvReader(visit);
  }
  const { YamlReader } = await import("./yaml-reader.ts");
  return new YamlReader(visit);
}

/** Reads past the comments at the start of the file. */
async function readHead(texts: AsyncGenerator<string>): Promise<string> {
  let head = "";
  for (let length = HEAD_LENGTH_MIN; length <= ENTRY_LENGTH_MAX; length *= 2) {
    while (head.length < length) {
      const next = await texts.next();
      if (next.done) return head;
      head += next.value;
    }
    if (FIRST_CONTENT.test(head.slice(0, length / 2))) break;
  }
  return head;
}

/** Unmistakable content overrides the name, because a shell's redirection does not choose the format of an export. */
function detectFormat(head: string, name: string): Format {
  const header = HEADER.exec(head.trimStart());
  if (header !== null) return header[1] === "env" ? "env" : "yaml";
  if (/^\s*(?:\{\s*"|\[\s*[{\]]|\{\s*\}\s*$)/.test(head)) return "json";

  const contentAt = head.search(FIRST_CONTENT);
  if (contentAt < 0) return "yaml";

  const isAssignment = /^\s*(?:export\s+)?[\w.-]+[ \t]*=/.test(head.slice(contentAt));
  return formatOfName(name) ?? (isAssignment ? "env" : "yaml");
}

/** Passes lines on, and checks that each header has its trailer. */
class ExportFrame implements LineReader {
  prefix: Buffer | null = null;
  readonly #format: Format;
  readonly #reader: LineReader;
  #isOpen = false;
  /** The indentation of a header that precedes all content, or else empty. Null until either is read. */
  #indent: string | null = null;
  #lastText = "";
  #line = 0;

  constructor(format: Format, reader: LineReader) {
    this.#format = format;
    this.#reader = reader;
  }

  line(text: string, line: number): void {
    // An export that follows one that was cut off starts in the middle of a line.
    const hasHeader = text.includes(HEADER_START);
    this.#line = line;
    if (hasHeader && this.#isOpen) throw this.#cutOff();

    // The reader is a line behind, so that half a line is reported as a cut and not as a syntax error.
    if (line > 1) this.#reader.line(this.#lastText, line - 1);
    this.#lastText = text;

    // An export that was pasted into a script is indented as a whole.
    if (this.#indent === null && (hasHeader || !NO_CONTENT.test(text))) {
      this.#indent = hasHeader ? /^[ \t]*/.exec(text)![0] : "";
    }

    const indent = this.#indent ?? "";
    const comment = text.startsWith(indent) ? text.slice(indent.length) : text;
    if (!comment.startsWith("#")) return;
    if (hasHeader) this.#open(comment);
    else if (comment.trimEnd() === TRAILER) this.#close();
  }

  end(): void {
    const endsInNextHeader = this.prefix !== null && this.#lastText !== "" && HEADER_START.startsWith(this.#lastText);
    if (this.#isOpen || endsInNextHeader) throw this.#cutOff();

    this.#reader.line(this.#lastText, this.#line);
    this.#reader.end();
  }

  #open(text: string): void {
    const [, format, quoted = "", base64] = HEADER.exec(text) ?? [];
    const named = base64 === undefined ? parseJsonString(quoted) : parseBase64(base64, this.#line);
    if (named === null) throw new KeyFileError("the export's header is damaged or cut off", this.#line);
    if (format !== this.#format) throw new KeyFileError(`the export is ${format}, not ${this.#format}`, this.#line);

    const prefix = Buffer.from(named);
    const isOtherPrefix = this.prefix !== null && !this.prefix.equals(prefix);
    if (isOtherPrefix) throw new KeyFileError("an export of another prefix starts here", this.#line);
    this.prefix = prefix;
    this.#isOpen = true;
  }

  #close(): void {
    if (!this.#isOpen) {
      throw new KeyFileError("the export's header is missing (if no keys are, delete this line too)", this.#line);
    }
    this.#isOpen = false;
  }

  #cutOff(): KeyFileError {
    return new KeyFileError(`the export is cut off: the line "${TRAILER}" is missing`, this.#line);
  }
}
