/** Splits a line of the prompt into arguments. The line may be pasted from a manual, or have a phone's punctuation. */
import { losslessText } from "@quorate/platform";
import { latin1Bytes, wordsOf } from "../../../packages/cli/src/command/input-parsing.ts";

const PROGRAM_PREFIX = /^(\$\s+)?(ETCDCTL_API=3\s+)?((etcdctl|quorate(\s+ctl)?)(\s+|$))?/;
/** After an optional `--flag=`, a word has straight quotes, typographic quotes, or none. */
const WORD = /([-–—][\w-]+=)?(?:("(?:[^"\\]|\\.)*"|'[^']*')|([“”„].*?[“”]|[‘’‚].*?[‘’])(?!\S)|(\S+))/g;

export function argumentsOf(line: string): string[] {
  const words = line.replace(PROGRAM_PREFIX, "").matchAll(WORD);
  return Array.from(words, ([word, flag = "", straight, typographic, bare]) => {
    if (straight !== undefined) return withHyphens(flag) + unquoted(straight);
    if (typographic !== undefined) return withHyphens(flag) + typographic.slice(1, -1);
    if (/^["'“„‘]/.test(bare!)) throw new Error(`a quote is not closed: ${word}`);
    return withHyphens(word);
  });
}

/** Phones and blogs turn the two hyphens of a flag into a dash. */
function withHyphens(word: string): string {
  return word.replace(/^[–—](?=[a-z])/, "--");
}

/** Resolves escape sequences as the lines of `txn` do. */
function unquoted(word: string): string {
  return losslessText(latin1Bytes(wordsOf(Buffer.from(word).toString("latin1"))[0]!));
}
