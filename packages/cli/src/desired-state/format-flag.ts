/** The --format flag of `export` and `import`. */

import { FORMATS, type Format } from "@quorate/key-files/key-file";
import { UsageError } from "../command/errors.ts";
import type { Flag } from "../command/flags.ts";
import { type FlagValues, flag } from "../command/flags.ts";

export const FORMAT_FLAG: Flag = {
  ...flag("format", "string", `the file's format, if its name does not tell: ${FORMATS.join(", ")}`),
  choices: FORMATS,
};

/** Returns null if the flag is not given. Throws CommandError. */
export function typedFormat(values: FlagValues): Format | null {
  if (!values.isSet("format")) return null;

  const typed = values.text("format").toLowerCase().replace(/^\./, "").replace(/^yml$/, "yaml");
  const format = FORMATS.find((each) => each === typed);
  if (format === undefined) throw new UsageError(`--format takes ${FORMATS.join(", ")}`);
  return format;
}
