/** Lets global flags precede the command, as etcdctl does: `quorate --endpoints=X get KEY`. */
import { nullOnError } from "@quorate/platform";
import type { Flag } from "../command/flags.ts";
import { firstWord, readFlags } from "../command/parser.ts";
import { GLOBAL_FLAGS } from "../session/global-flags.ts";

/** The commands that are dispatched by their second word, before any flag is parsed. */
const TWO_WORD_COMMANDS: readonly string[] = ["cluster", "snapshot"];

/** The global flags, accepting any value. The command reports an invalid one. */
const UNCHECKED_FLAGS: readonly Flag[] = GLOBAL_FLAGS.map((flag) =>
  flag.type === "bool" ? flag : { ...flag, type: "string" },
);

/**
 * Moves the command's name before the global flags that precede it. All other arguments keep their order. Nothing moves
 * past any other flag, because the word after that flag may or may not be its value.
 */
export function withCommandFirst(words: readonly string[]): string[] {
  const [command, ...rest] = withWordFirst(words);
  if (command === undefined) return [];
  return [command, ...(TWO_WORD_COMMANDS.includes(command) ? withWordFirst(rest) : rest)];
}

function withWordFirst(words: readonly string[]): readonly string[] {
  const at = firstWord(words, GLOBAL_FLAGS);
  if (at === words.length) return words;

  const followsGlobalFlags = nullOnError(() => readFlags(UNCHECKED_FLAGS, words.slice(0, at))) !== null;
  return followsGlobalFlags ? [words[at]!, ...words.toSpliced(at, 1)] : words;
}
