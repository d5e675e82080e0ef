/** Says that the first word is no command, and what the user may have meant. */

import { writeErr } from "../command/output.ts";
import { flagNamed } from "../command/parser.ts";
import { closestCommand, type Guess } from "../command/suggestions.ts";
import { GLOBAL_FLAGS } from "../session/global-flags.ts";

/** Returns the exit code. `next` is the argument after `word`. */
export function refuseUnknownCommand(guesses: readonly Guess[], word: string, next = ""): number {
  const meant = suggestionFor(guesses, word, next);
  const typed = word === "snapshot" ? `snapshot ${next}` : word;
  const advice = meant === null ? "quorate help shows the commands" : `did you mean "${meant}"?`;
  writeErr(`quorate: unknown command ${JSON.stringify(typed)}; ${advice}\n`);
  return 2;
}

/** Returns the command that the user probably meant, or null if none is similar. `next` is the argument after `word`. */
export function suggestionFor(guesses: readonly Guess[], word: string, next = ""): string | null {
  // Consul users type `kv put` and `kv get`.
  if (word === "kv" && next !== "") return suggestionFor(guesses, next);
  if (word === "snapshot") return `quorate utl snapshot ${next}`;
  if (!word.startsWith("-")) return closestCommand(word, guesses);

  const isOfCtl = flagNamed(GLOBAL_FLAGS, word.split("=")[0]!) !== undefined;
  return `quorate ${isOfCtl ? "ctl" : "serve"} ${word}`;
}
