/** Shell completion for `quorate cluster`, derived from the option tables of its subcommands. */

import { type Output, TERMINAL } from "../../command/command-tree.ts";
import { type CompletableCommand, handleCompletionRequest } from "../../command/completion.ts";
import { completionFlagsOf, type ListedSubcommand } from "../../command/option-parser.ts";
import { completeServeFlags } from "../serve-completion.ts";
import { COMPLETION_REQUEST } from "../table.ts";
import { RESERVED_FLAGS } from "./up.ts";

/** Prints the completion candidates. `words` are the arguments after `cluster`. */
export async function offerForCluster(
  words: readonly string[],
  listed: Readonly<Record<string, ListedSubcommand>>,
  output: Output = TERMINAL,
): Promise<void> {
  const dashes = words.slice(0, -1).indexOf("--");
  if (words[0] === "up" && dashes >= 0) return completeServeFlags(words.slice(dashes + 1), RESERVED_FLAGS, output);
  const commands: CompletableCommand[] = [];
  for (const [name, { does, load }] of Object.entries(listed))
    commands.push({ name, summary: does, flags: completionFlagsOf((await load()).options) });
  handleCompletionRequest({ name: "cluster", summary: "", commands }, [], [COMPLETION_REQUEST, ...words], output);
}
