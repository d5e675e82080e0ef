/** The parts of the dialects of etcdctl, etcdutl and etcd's gateway that are the same in all three. */
import { columnWidths, tableLines } from "@quorate/platform/table";
import type { Dialect, Place } from "./command.ts";
import { CommandError, EXIT, UsageError } from "./errors.ts";
import type { Flag } from "./flags.ts";

const COMMAND_WIDTH_MIN = 11;

interface GoWording extends Pick<Dialect, "commandHelp" | "groupHelp"> {
  /** Returns the part of a help page that is printed for an unknown help topic. Default: all of it. */
  usage?(page: string): string;
  /** Formats the error for arguments that the parser rejects. `help` is the command's help page. */
  syntaxError(message: string, help: string): string;
  unknownCommand(...given: Parameters<Dialect["unknownCommand"]>): string;
  /** Returns the lines that follow an error. Default: none. */
  hint?(error: Error, place: Place): string;
}

/** Returns a dialect with the syntax and the exit codes of etcd's tools, so that scripts behave identically. */
export function goDialect(wording: GoWording): Dialect {
  const { commandHelp, groupHelp, usage = (page) => page, syntaxError, unknownCommand, hint } = wording;
  return {
    syntax: "go",
    commandHelp,
    groupHelp,
    unknownCommand: (...given) => ({ text: unknownCommand(...given), code: EXIT.error }),

    unknownTopic(words, page) {
      const topics = words.map((word) => `\`${word}\``).join(" ");
      return { text: `Unknown help topic [${topics}]\n${usage(page)}`, code: EXIT.ok };
    },

    failure(error, place) {
      const isOfSyntax = error instanceof UsageError && error.isOfSyntax;
      // The message is empty if the command has already reported why it failed.
      const line = error.message === "" ? "" : `Error: ${error.message}\n`;
      const text = isOfSyntax ? syntaxError(error.message, place.help()) : line;
      return {
        text: text + (hint?.(error, place) ?? ""),
        code: error instanceof CommandError ? error.code : EXIT.error,
      };
    },
  };
}

/** Formats the command list of a help page: one line per command, sorted by name. */
export function commandList(commands: readonly { readonly name: string; readonly summary: string }[]): string {
  const rows = commands.toSorted(byName).map(({ name, summary }) => [name, summary]);
  return `${tableLines(rows, { widths: columnWidths(rows, [COMMAND_WIDTH_MIN]), gap: " ", left: "  " }).join("\n")}\n`;
}

/** Formats flags for a help page: one line per flag, sorted by name, in aligned columns. */
export function flagUsages(flags: readonly Flag[]): string {
  const rows = flags.toSorted(byName).map((flag) => {
    const short = flag.short === undefined ? "    " : `-${flag.short}, `;
    return [`${short}--${flag.name}${flag.type === "bool" ? "" : ` ${flag.type}`}`, `${flag.help}${defaultText(flag)}`];
  });
  return `${tableLines(rows, { gap: "   ", left: "  " }).join("\n")}\n`;
}

function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  return a.name < b.name ? -1 : 1;
}

function defaultText({ type, default: value = "" }: Flag): string {
  if (value === "" || value === "false" || (value === "0" && type !== "string")) return "";
  if (type === "string") return ` (default "${value}")`;
  return type === "strings" ? ` (default [${value}])` : ` (default ${value})`;
}
