/** The dialect of `quorate cluster` and `quorate console`: a failure exits with 1, and invalid arguments with 2. */
import type { CommandGroup, Dialect } from "./command.ts";
import { CommandError, UsageError } from "./errors.ts";
import type { Flag } from "./flags.ts";
import { printableLines } from "./lines.ts";
import { bothNames } from "./parser.ts";

const FAILED = 1;
const INVALID_ARGUMENTS = 2;
const COLUMNS = 120;

interface PlainWording {
  /** If true, an error in the arguments is followed by a line that names --help. */
  readonly namesHelp: boolean;
  /** What to say for a word that is no command, in place of "unknown command". */
  readonly advice?: ReadonlyMap<string, string>;
}

export function plainDialect({ namesHelp, advice }: PlainWording): Dialect {
  return {
    syntax: "strict",
    commandHelp: ({ description, flags = [], epilog }) =>
      `Usage:\n\n  ${description}\n\nFlags:\n${flags.map(formatFlag).join("")}\n${epilog}\n`,
    groupHelp,
    brief: (help) => help.split(/(?<=\.) /)[0]!,

    unknownCommand(word, root, path) {
      const message = advice?.get(word) ?? `unknown command ${JSON.stringify(word)}`;
      return { text: `${path}: ${printableLines(message)}\n\n${groupHelp(root, path)}`, code: INVALID_ARGUMENTS };
    },

    failure(error, { path }) {
      const text = `${path}: ${printableLines(error instanceof CommandError ? error.lines : error.message)}\n`;
      if (!(error instanceof UsageError)) return { text, code: FAILED };

      return { text: namesHelp ? `${text}${path} --help shows the flags\n` : text, code: INVALID_ARGUMENTS };
    },
  };
}

function groupHelp({ commands }: CommandGroup, path: string): string {
  const rows = commands.filter((each) => "load" in each);
  const list = rows.map(({ name, synopsis, summary }) => `  ${path} ${name} ${synopsis}\n    ${summary}\n\n`);
  return `Usage:\n\n${list.join("")}  ${path} <command> --help\n    Show the command's flags.\n`;
}

function formatFlag(flag: Flag): string {
  if (flag.help === undefined) return "";

  const lines = [""];
  for (const word of flag.help.split(" ")) {
    if (`    ${lines.at(-1)} ${word}`.length > COLUMNS) lines.push(word);
    else lines.push(`${lines.pop()} ${word}`.trim());
  }
  const head = flag.placeholder === undefined ? bothNames(flag) : `${bothNames(flag)} ${flag.placeholder}`;
  return `  ${head}\n${lines.map((line) => `    ${line}\n`).join("")}`;
}
