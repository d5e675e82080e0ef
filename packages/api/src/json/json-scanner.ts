/**
 * An incremental JSON scanner for text that arrives in chunks. It validates syntax and finds where each value ends.
 * Text after a value is not examined.
 *
 * The scanner has two uses. It splits a stream into separate requests. It also produces the error message after
 * {@link JsonReader} has failed to parse a request. Those messages match Go's encoding/json, as etcd sends them.
 *
 * The functions at the end of this file create the errors for valid JSON that does not match the message type. Their
 * `start` parameter is the offset of the outermost value, from which lines and columns are counted.
 */
import { BACKSLASH, CLOSE_BRACE, CLOSE_BRACKET, COLON, COMMA, OPEN_BRACE, OPEN_BRACKET, QUOTE } from "./json-bytes.ts";

/** The text is not valid JSON, or does not match the expected message. The error text matches etcd's. */
export class MalformedJson extends Error {
  readonly kind = "MalformedJson";
  constructor(text: string) {
    super(text);
    this.name = "MalformedJson";
  }
}

/**
 * The states of the JSON scanner. Most are named after the token that is expected next. The states inside numbers and
 * strings are named after the character that was read last.
 */
const State = {
  Value: 0,
  ValueOrEnd: 1,
  Key: 2,
  KeyOrEnd: 3,
  AfterKey: 4,
  AfterValue: 5,
  InString: 6,
  Backslash: 7,
  HexDigits: 8,
  InWord: 9,
  Minus: 10,
  Zero: 11,
  Digits: 12,
  Point: 13,
  Fraction: 14,
  Exponent: 15,
  ExponentSign: 16,
  ExponentDigits: 17,
} as const;
type State = (typeof State)[keyof typeof State];

/** The maximum nesting depth, as in Go. */
const DEPTH_MAX = 10_000;

const WORDS: ReadonlyMap<number, string> = new Map(["true", "false", "null"].map((word) => [word.charCodeAt(0), word]));

export class JsonScanner {
  #state: State = State.Value;
  /** The stack of expected closing brackets, innermost last. */
  readonly #closing: number[] = [];
  #isKey = false;
  /**
   * `#word` is the literal being read (true, false or null), and `#count` is how many of its characters have been read.
   * Inside a string's Unicode escape, `#count` is instead the number of hex digits still to be read.
   */
  #word = "";
  #count = 0;

  /** Whether a value has begun and is not complete. */
  get isInside(): boolean {
    return this.#state !== State.Value || this.#closing.length > 0;
  }

  /**
   * Continues scanning in `bytes[start, end)`. If the value ends there, returns the position after it, and the next
   * call starts a new value. Returns -1 if the value may continue. Throws {@link MalformedJson}.
   */
  scan(bytes: Uint8Array, start: number, end: number): number {
    for (let at = start; at < end; at++) {
      const byte = bytes[at]!;
      if (this.#state === State.InString && byte !== QUOTE && byte !== BACKSLASH && byte >= 0x20) continue;
      if (this.#isNumberOver(byte)) {
        if (this.#endValue()) return at;
      }
      if (this.#take(byte)) return at + 1;
    }
    return -1;
  }

  /**
   * Signals the end of the input. This completes a top-level number; any other unfinished value throws
   * {@link MalformedJson}.
   */
  finish(): void {
    const isNumber = this.#isNumberOver(0x20) && this.#closing.length === 0;
    if (this.isInside && !isNumber) throw new MalformedJson("unexpected EOF");
    this.#state = State.Value;
  }

  /** Consumes one byte. Returns true if it completes a top-level value. */
  #take(byte: number): boolean {
    const isSpace = byte === 0x20 || byte === 0x0a || byte === 0x0d || byte === 0x09;
    switch (this.#state) {
      case State.ValueOrEnd:
        if (isSpace) return false;
        if (byte === CLOSE_BRACKET) return this.#close();
        return this.#beginValue(byte);
      case State.Value:
        return isSpace ? false : this.#beginValue(byte);
      case State.KeyOrEnd:
      case State.Key:
        if (isSpace) return false;
        if (byte === CLOSE_BRACE && this.#state === State.KeyOrEnd) return this.#close();
        if (byte !== QUOTE) throw unexpected(byte, "looking for beginning of object key string");
        this.#isKey = true;
        return this.#goTo(State.InString);
      case State.AfterKey:
        if (isSpace) return false;
        if (byte !== COLON) throw unexpected(byte, "after object key");
        return this.#goTo(State.Value);
      case State.AfterValue:
        return isSpace ? false : this.#afterValue(byte);
      case State.InString:
        if (byte === BACKSLASH) return this.#goTo(State.Backslash);
        if (byte !== QUOTE) throw unexpected(byte, "in string literal");
        if (!this.#isKey) return this.#endValue();
        this.#isKey = false;
        return this.#goTo(State.AfterKey);
      case State.Backslash:
        this.#count = 4;
        if (byte === 0x75) return this.#goTo(State.HexDigits);
        if (!'"\\/bfnrt'.includes(String.fromCharCode(byte))) throw unexpected(byte, "in string escape code");
        return this.#goTo(State.InString);
      case State.HexDigits:
        if (!isHexDigit(byte)) throw unexpected(byte, "in \\u hexadecimal character escape");
        return --this.#count === 0 ? this.#goTo(State.InString) : false;
      case State.InWord: {
        const expected = this.#word[this.#count]!;
        if (byte !== expected.charCodeAt(0)) {
          throw unexpected(byte, `in literal ${this.#word} (expecting '${expected}')`);
        }
        return ++this.#count === this.#word.length ? this.#endValue() : false;
      }
      default:
        return this.#inNumber(byte);
    }
  }

  #goTo(state: State): false {
    this.#state = state;
    return false;
  }

  #beginValue(byte: number): boolean {
    if (byte === OPEN_BRACE) return this.#open(byte, CLOSE_BRACE, State.KeyOrEnd);
    if (byte === OPEN_BRACKET) return this.#open(byte, CLOSE_BRACKET, State.ValueOrEnd);
    if (byte === QUOTE) return this.#goTo(State.InString);
    if (byte === 0x2d) return this.#goTo(State.Minus);
    if (byte === 0x30) return this.#goTo(State.Zero);
    if (isDigit(byte)) return this.#goTo(State.Digits);
    const word = WORDS.get(byte);
    if (word === undefined) throw unexpected(byte, "looking for beginning of value");
    this.#word = word;
    this.#count = 1;
    return this.#goTo(State.InWord);
  }

  #open(byte: number, closing: number, state: State): false {
    this.#closing.push(closing);
    if (this.#closing.length > DEPTH_MAX) throw unexpected(byte, "exceeded max depth");
    return this.#goTo(state);
  }

  #close(): boolean {
    this.#closing.pop();
    return this.#endValue();
  }

  /** Completes the current value. Returns true if it is a top-level value. */
  #endValue(): boolean {
    const isOutermost = this.#closing.length === 0;
    this.#state = isOutermost ? State.Value : State.AfterValue;
    return isOutermost;
  }

  #afterValue(byte: number): boolean {
    const closing = this.#closing[this.#closing.length - 1];
    if (byte === closing) return this.#close();
    if (byte === COMMA) return this.#goTo(closing === CLOSE_BRACE ? State.Key : State.Value);
    throw unexpected(byte, closing === CLOSE_BRACE ? "after object key:value pair" : "after array element");
  }

  /** True if the scanner is inside a number that is complete so far, and `byte` does not continue that number. */
  #isNumberOver(byte: number): boolean {
    switch (this.#state) {
      case State.Zero:
        return byte !== 0x2e && !isExponentSign(byte);
      case State.Digits:
        return !isDigit(byte) && byte !== 0x2e && !isExponentSign(byte);
      case State.Fraction:
        return !isDigit(byte) && !isExponentSign(byte);
      case State.ExponentDigits:
        return !isDigit(byte);
      default:
        return false;
    }
  }

  #inNumber(byte: number): false {
    switch (this.#state) {
      case State.Minus:
        if (!isDigit(byte)) throw unexpected(byte, "in numeric literal");
        return this.#goTo(byte === 0x30 ? State.Zero : State.Digits);
      case State.Point:
        if (!isDigit(byte)) throw unexpected(byte, "after decimal point in numeric literal");
        return this.#goTo(State.Fraction);
      case State.Exponent:
        if (byte === 0x2b || byte === 0x2d) return this.#goTo(State.ExponentSign);
        break;
      case State.ExponentSign:
        break;
      default:
        if (byte === 0x2e) return this.#goTo(State.Point);
        return isExponentSign(byte) ? this.#goTo(State.Exponent) : false;
    }
    if (!isDigit(byte)) throw unexpected(byte, "in exponent of numeric literal");
    return this.#goTo(State.ExponentDigits);
  }
}

function isDigit(byte: number): boolean {
  return byte >= 0x30 && byte <= 0x39;
}

function isHexDigit(byte: number): boolean {
  const lower = byte | 0x20;
  return isDigit(byte) || (lower >= 0x61 && lower <= 0x66);
}

/** True for "e" or "E", which start a number's exponent. */
function isExponentSign(byte: number): boolean {
  return (byte | 0x20) === 0x65;
}

function unexpected(byte: number, where: string): MalformedJson {
  const shown = byte === 0x27 ? "\\'" : byte === QUOTE ? '"' : quoted(String.fromCharCode(byte)).slice(1, -1);
  return new MalformedJson(`invalid character '${shown}' ${where}`);
}

/** Characters that Go writes as a backslash and a letter. */
const SHORT_ESCAPES: Readonly<Record<string, string>> = {
  '"': '"',
  "\\": "\\",
  "\x07": "a",
  "\b": "b",
  "\f": "f",
  "\n": "n",
  "\r": "r",
  "\t": "t",
  "\v": "v",
};

/** Returns the text in quotes, escaped as Go does. */
export function quoted(text: string): string {
  let shown = "";
  for (const character of text) {
    const code = character.charCodeAt(0);
    const short = SHORT_ESCAPES[character];
    if (short !== undefined) shown += `\\${short}`;
    else if (code < 0x20 || code === 0x7f) shown += `\\x${code.toString(16).padStart(2, "0")}`;
    else if ((code >= 0x80 && code <= 0xa0) || code === 0xad) shown += `\\u${code.toString(16).padStart(4, "0")}`;
    else shown += character;
  }
  return `"${shown}"`;
}

/** The maximum length of a value quoted in an error. etcd quotes the whole value. */
const SHOWN_BYTES_MAX = 1000;

/** The length of an escape such as \ud800. */
const ESCAPE_BYTES = 6;

/**
 * Formats a position in the JSON text for an error message, such as "(line 1:12)". Columns count characters, not bytes.
 */
export function positionOf(text: Buffer, start: number, at: number): string {
  let line = 1;
  let column = 1;
  for (let i = start; i < at; i++) {
    const byte = text[i]!;
    if (byte === 0x0a) {
      line++;
      column = 1;
    } else if ((byte & 0xc0) !== 0x80) column++;
  }
  return `(line ${line}:${column})`;
}

export function unexpectedToken(text: Buffer, start: number, at: number): MalformedJson {
  return new MalformedJson(
    `proto: syntax error ${positionOf(text, start, at)}: unexpected token ${shownValue(text, at)}`,
  );
}

export function malformedString(text: Buffer, start: number, at: number, reason: string): MalformedJson {
  return new MalformedJson(`proto: syntax error ${positionOf(text, start, at)}: ${reason} in string`);
}

/**
 * Creates the error for a string that starts at `at` and contains an unpaired surrogate escape. The error quotes the
 * text that stands where the second surrogate should be.
 */
export function loneSurrogate(text: Buffer, start: number, at: number): MalformedJson {
  const end = new JsonScanner().scan(text, start, text.length);
  for (let next = at + 1; ;) {
    if (text[next] !== BACKSLASH || text[next + 1] !== 0x75) {
      next += text[next] === BACKSLASH ? 2 : 1;
      continue;
    }
    const unit = codeUnitOf(text, next);
    next += ESCAPE_BYTES;
    if (unit < 0xd800 || unit > 0xdfff) continue;
    const other = codeUnitOf(text, next);
    if (unit < 0xdc00 && other >= 0xdc00 && other <= 0xdfff) {
      next += ESCAPE_BYTES;
      continue;
    }
    if (end - next < ESCAPE_BYTES) return new MalformedJson("proto: unexpected EOF");
    const behind = text.toString("utf8", next, next + ESCAPE_BYTES);
    return malformedString(text, start, at, `invalid escape code ${quoted(behind)}`);
  }
}

/** Returns the UTF-16 code unit of an escape such as \ud800 at `at`, or 0 if there is no such escape. */
function codeUnitOf(text: Buffer, at: number): number {
  const digits = /^\\u(....)/.exec(text.toString("latin1", at, at + ESCAPE_BYTES))?.[1];
  return Number.parseInt(digits ?? "0", 16);
}

/**
 * Formats a value for an error message: strings, numbers and literals as written, and only the first character of
 * objects and arrays.
 */
export function shownValue(text: Buffer, at: number): string {
  const written = text.toString("latin1", at, at + SHOWN_BYTES_MAX);
  if (text[at] !== QUOTE) return /^(?:[-+.eE\d]+|true|false|null)/.exec(written)?.[0] ?? written.slice(0, 1);
  let end = at + 1;
  while (end < text.length && text[end] !== QUOTE) end += text[end] === BACKSLASH ? 2 : 1;
  end++;
  const isWhole = end - at <= SHOWN_BYTES_MAX;
  return `${text.toString("utf8", at, isWhole ? end : at + SHOWN_BYTES_MAX)}${isWhole ? "" : "..."}`;
}
