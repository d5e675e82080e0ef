/** Recognizes the keys in which a counter, a periodic job or a queue keeps its state (state-prefixes.ts). */

const STATE_KEY = /(?:^|\/)__[^/]*\/+(?:last$|last-run$|taken\/|held\/|waiting\/)/;

/** True if a key, whole or without a prefix that ends in a slash, is the state of a recipe. */
export function isStateKey(key: string): boolean {
  return STATE_KEY.test(key);
}
