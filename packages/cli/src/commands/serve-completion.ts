/**
 * Shell completion for `quorate serve`, based on the server's flag table. Flags that Quorate accepts but ignores are
 * not suggested.
 */
import { FLAG_BY_NAME } from "@quorate/server";
import { type Output, TERMINAL } from "../command/command-tree.ts";
import { handleCommandCompletion } from "../command/completion.ts";
import type { Flag } from "../command/flags.ts";
import { COMPLETION_REQUEST } from "./table.ts";

/** Prints the candidates for `words`, the arguments after `serve`. Flags in `hidden` are not suggested. */
export function completeServeFlags(
  words: readonly string[],
  hidden: readonly string[] = [],
  output: Output = TERMINAL,
): void {
  const flags = [...FLAG_BY_NAME.values()]
    .filter(({ name, reason }) => reason === null && !hidden.includes(name))
    .map(({ name, kind, help }): Flag => ({ name, type: kind === "boolean" ? "bool" : "string", default: "", help }));
  handleCommandCompletion({ name: "serve", summary: "", flags }, [], [COMPLETION_REQUEST, ...words], output);
}
