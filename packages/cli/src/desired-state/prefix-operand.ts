/** The prefix of `export`, `import`, `revert` and `undelete`. */

import { UsageError } from "../command/errors.ts";
import type { Flag } from "../command/flags.ts";
import { type FlagValues, flag } from "../command/flags.ts";
import { bytesOf } from "../command/input-parsing.ts";
import { displayText } from "../session/output-format.ts";
import { onlyOperand } from "../session/session-command.ts";

export const ALL_KEYS_FLAG: Flag = flag("all-keys", "bool", "all keys of the store, in place of a prefix", "false");

/** Returns the only operand, or no bytes for --all-keys. Throws CommandError, with `usage` if the count is wrong. */
export function prefixOf(values: FlagValues, operands: readonly string[], usage: string): Uint8Array {
  if (values.isTrue("all-keys")) {
    if (operands.length > 0) throw new UsageError("--all-keys takes the place of the prefix");
    return bytesOf("");
  }

  const prefix = bytesOf(onlyOperand(operands, usage));
  // An empty prefix may come from a shell variable that is unset by mistake.
  if (prefix.length === 0)
    throw new UsageError("the prefix is empty", { hint: "--all-keys, in its place, means the whole store" });
  return prefix;
}

/** Like {@link prefixOf}, where a file may follow. `path` is null for "-", and if there is none. */
export function prefixAndPathOf(
  values: FlagValues,
  operands: readonly string[],
  usage: string,
): { readonly prefix: Uint8Array; readonly path: string | null } {
  const hasPath = operands.length > (values.isTrue("all-keys") ? 0 : 1);
  const path = hasPath ? operands.at(-1)! : "-";
  if (path === "") throw new UsageError("the file's name is empty");

  const prefix = prefixOf(values, hasPath ? operands.slice(0, -1) : operands, usage);
  return { prefix, path: path === "-" ? null : path };
}

/** Returns "under app/", or "in the store". */
export function placeText(prefix: Uint8Array): string {
  return prefix.length === 0 ? "in the store" : `under ${displayText(prefix)}`;
}

/** True if the prefix ends inside a name, so that `app` also matches `apple/pie`. */
export function isOpenEnded(prefix: Uint8Array): boolean {
  return /[\p{L}\p{M}\p{N}]$/u.test(Buffer.from(prefix).toString());
}
