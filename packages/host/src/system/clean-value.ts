/** Cleans a setting that was copied from a file or a Secret. */

/**
 * Strips what a Kubernetes Secret, an editor or an env file may leave around a value: a byte order mark, whitespace,
 * and one pair of quotes.
 */
export function cleanValue(text: string): string {
  const trimmed = text.trim();
  return /^(["']).*\1$/s.test(trimmed) ? trimmed.slice(1, -1).trim() : trimmed;
}
