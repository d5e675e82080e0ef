/** Shell completion for the flags of `quorate serve`. Those that Quorate accepts but ignores are not suggested. */
import { FLAG_BY_NAME } from "@quorate/host/config/flags";
import type { Listed, Output } from "../command/command.ts";
import type { Flag } from "../command/flags.ts";
import { plainDialect } from "../command/plain-dialect.ts";
import { runCommand } from "../command/run.ts";

/** Returns `serve` as completion sees it, without the flags in `hidden`. */
export function serveFlags(hidden: readonly string[] = []): Listed & { readonly flags: readonly Flag[] } {
  const flags = [...FLAG_BY_NAME.values()]
    .filter(({ name, reason }) => reason === null && !hidden.includes(name))
    .map(({ name, kind, help }): Flag => ({ name, type: kind === "boolean" ? "bool" : "string", help }));
  return { name: "serve", summary: "", flags };
}

/** Answers the completion request `args`, and resolves with the exit code. */
export function completeServe(args: readonly string[], output?: Output): Promise<number> {
  const dialect = { ...plainDialect({ namesHelp: false }), brief: (help: string) => help };
  return runCommand({ ...serveFlags(), run() {} }, { dialect }, args, output);
}
