/** Decodes and cleans text as common editors and Windows PowerShell write it. */

/**
 * Decodes UTF-16 if the bytes begin with its byte order mark, in either byte order, and otherwise UTF-8. A byte order
 * mark stays in the text as U+FEFF. Invalid bytes become U+FFFD. Does not modify `bytes`.
 */
export function decodeText(bytes: Buffer): string {
  const mark = bytes.length < 2 ? 0 : bytes.readUInt16BE(0);
  if (mark !== 0xfffe && mark !== 0xfeff) return bytes.toString("utf8");
  const whole = bytes.subarray(0, bytes.length & ~1);
  const text = (mark === 0xfffe ? whole : Buffer.from(whole).swap16()).toString("utf16le").toWellFormed();
  return whole.length === bytes.length ? text : `${text}\ufffd`;
}

/**
 * Strips what a Kubernetes Secret, an editor or an env file may leave around a value: a byte order mark, whitespace,
 * and one pair of quotes.
 */
export function cleanValue(text: string): string {
  const trimmed = text.trim();
  return /^(["']).*\1$/s.test(trimmed) ? trimmed.slice(1, -1).trim() : trimmed;
}
