/** Formats the header values of non-gRPC responses, for HTTP/1.1 and HTTP/2. */
import type { Clock } from "@quorate/platform";

/** The value of the Date header, formatted at most once per second. */
export class HttpDate {
  readonly #clock: Pick<Clock, "wallMs">;
  #second: number = Number.NaN;
  #text = "";

  constructor(clock: Pick<Clock, "wallMs">) {
    this.#clock = clock;
  }

  now(): string {
    const second = Math.floor(this.#clock.wallMs() / 1000);
    if (second !== this.#second) {
      this.#second = second;
      // biome-ignore lint/style/noRestrictedGlobals: Date only formats the injected clock's time.
      this.#text = new Date(second * 1000).toUTCString();
    }
    return this.#text;
  }
}

/** Matches characters that could terminate a header line or do not fit in one byte. */
const UNSAFE = /[^\t\x20-\x7e\x80-\xff]/g;

/** Replaces unsafe characters in a header value with question marks, to prevent header injection. */
export function fieldValue(value: string): string {
  return value.replace(UNSAFE, "?");
}
