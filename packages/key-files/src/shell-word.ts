/** Writes a prefix as the operand of a suggested command, for the commands and the console alike. */

/** Characters that are invisible, look like a space, or act on a terminal or on the text around them. */
const UNPRINTABLE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]|(?! )\p{Zs}/u;

/**
 * Returns `bytes` as one shell word. Printable UTF-8 goes through `quoteText`, which is `shellQuote` of the package
 * `health`. Anything else becomes `$'\x2d\x1b'`. No shell can pass a zero byte to a program.
 */
export function shellWordOf(bytes: Uint8Array, quoteText: (text: string) => string): string {
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  // The decoder puts U+FFFD in the place of invalid bytes.
  const isPrintable = !text.includes("\ufffd") && !UNPRINTABLE.test(text);
  if (isPrintable) return quoteText(text);

  // Every byte is escaped, because shells disagree about a hexadecimal digit that follows an escape.
  const escapes = Array.from(bytes, (byte) => `\\x${byte.toString(16).padStart(2, "0")}`);
  return `$'${escapes.join("")}'`;
}
