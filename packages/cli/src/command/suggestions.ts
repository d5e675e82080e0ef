/** "Did you mean" suggestions for mistyped commands and flags. */
import { editDistance } from "@quorate/platform";

/** A command line, and the words that users may have typed for it. */
export type Guess = readonly [command: string, words: readonly string[]];

/** The maximum edit distance for words of four or more letters. For shorter words it is 1. */
const EDIT_DISTANCE_MAX = 2;

/** Returns the command that the user probably meant by `typed`, or null if none is similar. A tie goes to the first. */
export function closestCommand(typed: string, guesses: readonly Guess[]): string | null {
  let best: string | null = null;
  let fewest = typed.length < 4 ? 1 : EDIT_DISTANCE_MAX;
  for (const [command, words] of guesses) {
    for (const word of words) {
      // A prefix match ranks above a match with one edit, so "pu" suggests `put` and not `up`. The shortest command
      // with that prefix wins.
      const isPrefix = typed.length > 1 && word.startsWith(typed);
      const count = isPrefix ? (word.length - typed.length) / 100 : editDistance(typed, word);
      if (count > fewest || (count === fewest && best !== null)) continue;

      best = command;
      fewest = count;
    }
  }
  return best;
}

/**
 * True if `typed` is a prefix of `name` or within two edits of it, the rule of etcdctl's CLI library. A transposition
 * counts as two edits.
 */
export function isSimilar(typed: string, name: string): boolean {
  return name.startsWith(typed) || editDistance(typed, name, 2) <= 2;
}
