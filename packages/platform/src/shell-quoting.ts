/** Commands that are printed as advice must work when they are pasted. */

/** Quoted as one word of a shell command, if it needs quotes. */
export function shellQuote(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
