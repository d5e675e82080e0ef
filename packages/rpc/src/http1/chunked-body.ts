/**
 * Decodes the body of a stream between members (decision 0007), in chunked transfer encoding (RFC 9112, section 7.1):
 *
 *   5 ; extension CR LF │ hello CR LF │ 0 CR LF │ trailers, which are ignored │ CR LF
 *
 * Rejects line endings other than CR LF, and chunk sizes that another parser might interpret differently.
 */
const [LF, CR, SEMICOLON] = [10, 13, 59] as const;
/**
 * The limit on input that the decoder ignores (chunk extensions and trailers). The number of ignored bytes in a body
 * may exceed the number of data bytes by at most this amount.
 */
const IGNORED_BYTES_MAX = 16 * 1024;
/**
 * The maximum number of hexadecimal digits in a chunk size. It allows chunks of up to 2^48 bytes, far larger than any
 * body.
 */
const SIZE_DIGITS_MAX = 12;

type Step = "size" | "extension" | "sizeEnd" | "data" | "dataEnd" | "dataEndLf" | "trailer" | "trailerEnd" | "lastLf";

export class ChunkedBody {
  /**
   * `pieceStart` and `pieceEnd` are the offsets of the most recently decoded body data, within the buffer passed to
   * `read`.
   */
  pieceStart = 0;
  pieceEnd = 0;
  isDone = false;
  #step: Step = "size";
  #digits = 0;
  #leftBytes = 0;
  #ignoredBytes = 0;
  /** True if no byte of the current trailer line has been read yet. */
  #isLineEmpty = true;

  /**
   * Reads until the end of the next run of body data, the end of the body, or the end of `bytes`, whichever comes
   * first. Returns the offset reached, or -1 if the encoding is malformed.
   */
  read(bytes: Buffer, start: number): number {
    this.pieceStart = start;
    this.pieceEnd = start;
    let at = start;
    while (at < bytes.length && !this.isDone) {
      if (this.#step === "data") {
        this.pieceStart = at;
        at = Math.min(bytes.length, at + this.#leftBytes);
        this.pieceEnd = at;
        this.#leftBytes -= at - this.pieceStart;
        // Each data byte permits one more byte of ignored input, such as chunk extensions. A fixed limit would
        // eventually be exceeded: HTTP streams between members never end, and a proxy might add an extension to every
        // chunk.
        this.#ignoredBytes = Math.max(0, this.#ignoredBytes - (at - this.pieceStart));
        if (this.#leftBytes === 0) this.#step = "dataEnd";
        return at;
      }
      if (!this.#take(bytes[at++]!)) return -1;
    }
    return at;
  }

  /** Consumes one framing byte. Returns false if the byte is invalid here. */
  #take(byte: number): boolean {
    switch (this.#step) {
      case "size":
        return this.#takeDigit(byte);
      case "extension":
        if (byte === CR) this.#step = "sizeEnd";
        return byte !== LF && this.#ignore();
      case "sizeEnd":
        this.#step = this.#leftBytes === 0 ? "trailer" : "data";
        this.#digits = 0;
        return byte === LF;
      case "dataEnd":
        this.#step = "dataEndLf";
        return byte === CR;
      case "dataEndLf":
        this.#step = "size";
        return byte === LF;
      case "trailer":
        if (byte === CR) this.#step = this.#isLineEmpty ? "lastLf" : "trailerEnd";
        this.#isLineEmpty = false;
        return byte !== LF && this.#ignore();
      case "trailerEnd":
        this.#step = "trailer";
        this.#isLineEmpty = true;
        return byte === LF;
      case "lastLf":
        this.isDone = true;
        return byte === LF;
      default:
        return false;
    }
  }

  #takeDigit(byte: number): boolean {
    const digit = digitOf(byte);
    if (digit >= 0) {
      this.#leftBytes = this.#leftBytes * 16 + digit;
      return ++this.#digits <= SIZE_DIGITS_MAX;
    }
    this.#step = byte === CR ? "sizeEnd" : "extension";
    return this.#digits > 0 && (byte === CR || byte === SEMICOLON);
  }

  #ignore(): boolean {
    return ++this.#ignoredBytes <= IGNORED_BYTES_MAX;
  }
}

/** The value of a hexadecimal digit, or -1. */
function digitOf(byte: number): number {
  if (byte >= 48 && byte <= 57) return byte - 48;
  const lower = byte | 32;
  return lower >= 97 && lower <= 102 ? lower - 87 : -1;
}
