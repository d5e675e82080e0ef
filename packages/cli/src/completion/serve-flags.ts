/** Completes `quorate serve`, by the server's own table of flags. Those that have no effect here are accepted, but not offered. */
import { FLAG_BY_NAME } from "@quorate/server";
import { type Output, TERMINAL } from "../command-line/command-tree.ts";
import type { Flag } from "../command-line/flags.ts";
import { COMPLETION_REQUEST } from "../subcommands.ts";
import { type CompletableCommand, handleCompletionRequest } from "./candidates.ts";

/** `words`: what is typed behind `serve`. `hidden`: flags that are not offered either. */
export function completeServeFlags(
  words: readonly string[],
  hidden: readonly string[] = [],
  output: Output = TERMINAL,
): void {
  const flags = [...FLAG_BY_NAME.values()]
    .filter(({ name, reason }) => reason === null && !hidden.includes(name))
    .map(({ name, kind, help }): Flag => ({ name, type: kind === "boolean" ? "bool" : "string", default: "", help }));
  const serve: CompletableCommand = { name: "serve", summary: "", flags };
  const root = { name: "quorate", summary: "", commands: [serve] };
  handleCompletionRequest(root, [], [COMPLETION_REQUEST, serve.name, ...words], output);
}
