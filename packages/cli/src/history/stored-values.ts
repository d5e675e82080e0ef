/** Keeps stored values, which may be secrets, out of logs. */

import type { Flag } from "../command/flags.ts";
import { flag } from "../command/flags.ts";
import type { Session } from "../session/session.ts";

export const VALUES_FLAG: Flag = flag(
  "values",
  "bool",
  "show values in the diff (default: only on a terminal)",
  "false",
);

/** True if a diff may have values: they are asked for, or a person reads it. Some CI systems log from a terminal. */
export function mayShowValues({ values, io }: Pick<Session, "values" | "io">): boolean {
  if (values.isSet("values")) return values.isTrue("values");

  return io.isOutShown === true && !io.environment.CI;
}
