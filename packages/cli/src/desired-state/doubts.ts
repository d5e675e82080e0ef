/**
 * The one rule of `import`, `revert` and `undelete`, with and without --kubectl: a plan writes only what it can show to be
 * right. A *doubt* is a clause that says what it cannot show. What a doubt concerns is held back, and the command fails.
 * --allow-incomplete accepts all doubts: the command then writes whatever it can, and succeeds.
 */

import { CommandError } from "../command/errors.ts";
import type { Flag } from "../command/flags.ts";
import { type FlagValues, flag } from "../command/flags.ts";

export const ALLOW_INCOMPLETE_FLAG: Flag = flag(
  "allow-incomplete",
  "bool",
  "accept a plan that lacks something, or that cannot be shown to be right",
  "false",
);

const ACCEPTANCE = "--allow-incomplete accepts that";

export function acceptsDoubts(values: FlagValues): boolean {
  return values.isTrue(ALLOW_INCOMPLETE_FLAG.name);
}

/** Call before writing a plan that is held back as a whole. Throws CommandError unless there is no doubt, or it is accepted. */
export function refuseIfInDoubt(values: FlagValues, doubts: readonly string[]): void {
  throwUnlessAccepted(values, doubts, "nothing was changed, because the plan is incomplete");
}

/** Like {@link refuseIfInDoubt}, for the end of a command that has done the rest. */
export function failIfInDoubt(values: FlagValues, doubts: readonly string[]): void {
  throwUnlessAccepted(values, doubts, "the plan is incomplete");
}

function throwUnlessAccepted(values: FlagValues, doubts: readonly string[], headline: string): void {
  if (doubts.length === 0 || acceptsDoubts(values)) return;

  throw new CommandError(`${headline}: ${doubts.join("; ")}`, { cause: new Error(ACCEPTANCE) });
}
