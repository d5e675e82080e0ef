/** Shell quoting, so that suggested commands work when they are pasted. */

/** Quotes the text as a single shell word, if it needs quoting. */
export function shellQuote(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
