/** The --format flag of `export` and `import`. */

import { FORMATS, type Format } from "@quorate/key-files/key-file";
import { type Flag, type FlagValues, flag } from "../command/flags.ts";
import { badArguments } from "../session/session-command.ts";

export const FORMAT_FLAG: Flag = {
  ...flag("format", "string", `the file's format, if its name does not tell: ${FORMATS.join(", ")}`),
  choices: FORMATS,
};

/** Returns null if the flag is not given. Throws CommandError. */
export function typedFormat(values: FlagValues): Format | null {
  if (!values.isSet("format")) return null;

  const typed = values.text("format").toLowerCase().replace(/^\./, "").replace(/^yml$/, "yaml");
  const format = FORMATS.find((each) => each === typed);
  if (format === undefined) throw badArguments(`--format takes ${FORMATS.join(", ")}`);
  return format;
}
