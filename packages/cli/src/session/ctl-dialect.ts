/**
 * The dialect of `quorate ctl`: help pages, usage errors and hints in etcdctl's wording.
 *
 * In a terminal, an error is followed by a hint on what to do. Scripts get etcdctl's error text. If that text hides the
 * cause, as "context deadline exceeded" does, an extra line states the cause.
 */

import type { ErrorKind } from "@quorate/api";
import { deniedKeysText, isUnfit } from "@quorate/client/cluster";
import type { Command, CommandGroup, Dialect } from "../command/command.ts";
import { HELP_COMMAND } from "../command/command.ts";
import { CommandError, EXIT, UsageError } from "../command/errors.ts";
import type { Flag } from "../command/flags.ts";
import { helpFlagOf } from "../command/flags.ts";
import { commandList, flagUsages, goDialect } from "../command/go-dialect.ts";
import { closestCommand, type Guess, isSimilar } from "../command/suggestions.ts";
import { withFlagNames } from "./connection-options.ts";
import { DEADLINE_EXCEEDED, errorKindOf } from "./session-command.ts";

/** A titled group of top-level commands, in the order of the help page. */
export interface Section {
  readonly title: string;
  readonly commands: readonly (Command | CommandGroup)[];
}

const ADDED = "\nFlags that etcdctl does not have:\n";

interface CtlDialectOptions {
  /** The words that invoke `ctl`, such as "etcdctl". */
  readonly program: string;
  readonly globalFlags: readonly Flag[];
  /** If true, errors are followed by hints on how to fix them, and not only by their causes. */
  readonly showsHints: boolean;
  /** If true, a denial is followed by its keys, which etcdctl does not print. Default: `showsHints`. */
  readonly namesDeniedKeys?: boolean;
  /** The list on the first help page. Default: none. */
  readonly sections?: readonly Section[];
  /** The commands outside `ctl` that a hint may suggest. Default: none. */
  readonly guesses?: readonly Guess[] | undefined;
}

export function ctlDialect({
  program,
  globalFlags,
  showsHints,
  namesDeniedKeys = showsHints,
  sections = [],
  guesses = [],
}: CtlDialectOptions): Dialect {
  const closing = `Use "${program} options" for a list of global command-line options (applies to all commands).\n`;
  const own = (flags: readonly Flag[]): readonly Flag[] => flags.filter((flag) => !globalFlags.includes(flag));
  const inherited = (flags: readonly Flag[]): string => {
    const shown = own(flags);
    return shown.length === 0 ? "" : `\nGlobal Flags:\n${flagUsages(shown)}`;
  };
  /** Help texts are written with "quorate ctl". This substitutes the name under which the program was invoked. */
  const inOwnName = (page: string): string => page.replaceAll("quorate ctl", program);
  const describe = ({ description, summary }: Command | CommandGroup): string => `${description ?? summary}\n\n`;
  const examplesOf = ({ examples }: Command | CommandGroup): string =>
    examples === undefined ? "" : `\nExamples:\n${examples.replace(/^/gm, "  ")}\n`;

  /**
   * Extracts the usage section of a help page. Quorate's extra flags are omitted, so that scripts get etcdctl's exact
   * text.
   */
  const usage = (page: string): string => page.slice(page.indexOf("Usage:\n")).split(ADDED)[0]!.replace(closing, "");

  return goDialect({
    commandHelp(command, path, flags) {
      const operands = command.operands === undefined ? "" : ` ${command.operands}`;
      const more = command.hidesFlags === true ? "" : " [flags]";
      const added = command.flags?.filter(({ isAdded }) => isAdded) ?? [];
      const alike = command.flags?.filter(({ isAdded }) => !isAdded) ?? [];
      const listed = flagUsages([...alike, helpFlagOf(command.name)]);
      const usage = `Usage:\n  ${path}${operands}${more}\n${examplesOf(command)}\nFlags:\n${listed}${inherited(flags)}`;
      return inOwnName(`${describe(command)}${usage}${added.length === 0 ? "" : ADDED + flagUsages(added)}${closing}`);
    },

    groupHelp(group, path, flags, isRoot) {
      const more = `\nUse "${path} [command] --help" for more information about a command.\n`;
      if (isRoot) {
        const lists = sections.map(({ title, commands }, i) => {
          const isLast = i === sections.length - 1;
          return `${title}\n${commandList(isLast ? [...commands, HELP_COMMAND] : commands)}`;
        });
        return inOwnName(`${describe(group)}Usage:\n  ${path} [command]\n\n${lists.join("\n")}${more}${closing}`);
      }
      const listed = flagUsages([...(group.flags ?? []), helpFlagOf(group.name)]);
      const commands = `Available Commands:\n${commandList(group.commands)}`;
      const above = inherited(flags.filter((flag) => !group.flags?.includes(flag)));
      const usage = `Usage:\n  ${path} [command]\n${examplesOf(group)}\n${commands}\nFlags:\n${listed}${above}`;
      return inOwnName(`${describe(group)}${usage}${more}${closing}`);
    },

    usage,

    syntaxError: (message, help) => `Error: ${message}\n${usage(help)}\n`,

    hint(error, { path, flags }) {
      const keys = namesDeniedKeys ? deniedKeysLine(error) : "";
      return keys + (showsHints ? hintFor(error, path, flags) : causeOf(error));
    },

    unknownCommand(word, root, path) {
      const meant = root.commands.map(({ name }) => name).filter((name) => isSimilar(word, name));
      const hint = meant.length === 0 ? "" : `\nDid you mean this?\n${meant.map((name) => `\t${name}\n`).join("")}\n`;
      const other = showsHints && meant.length === 0 ? closestCommand(word, guesses) : null;
      const more = other === null ? "" : `did you mean "${other}"?\n`;
      return `Error: unknown command ${JSON.stringify(word)} for ${JSON.stringify(path)}\n${hint}Run '${path} --help' for usage.\n${more}`;
    },
  });
}

/** Hints for server errors, whose messages say what is wrong but not how to fix it. */
const HINTS: Partial<Record<ErrorKind, string>> = {
  UserEmpty: "authentication is enabled on this cluster: log in with --user NAME",
  AuthFailed: "the user or the password is wrong: --user NAME prompts for the password, --user NAME:PASSWORD passes it",
  NoPasswordUser: "this user has no password: present its client certificate with --cert and --key",
  PermissionDenied:
    "log in with --user NAME if you have not; `quorate ctl user get NAME --detail` shows what a user may do; root can change it with `quorate ctl role grant-permission`",
  NoSpace:
    "`quorate space` shows what fills the database to a user who may observe the cluster, and root frees space with `quorate space free`",
  LeaseNotFound:
    "`quorate ctl lease grant SECONDS` creates a lease, and `quorate ctl lease list` shows the active leases",
  MemberNotFound: "`quorate ctl member list` shows the members and their IDs",
  RequestTooLarge: "members accept requests up to their --max-request-bytes (default 1.5 MiB)",
  UnhealthyCluster: "`quorate cluster status` shows which member is missing",
  NoLeader: "the cluster needs a quorum: `quorate cluster status` shows which members are running",
  UserNotFound: "`quorate ctl user list` shows the users",
  RoleNotFound: "`quorate ctl role list` shows the roles",
  RootUserNotExist: "create it with `quorate ctl user add root`",
};

/** Returns the line that names the keys of a denied request, or "" if there is none or the message has them. */
function deniedKeysLine({ message, cause }: Error): string {
  const text = cause instanceof Error ? deniedKeysText(cause) : "";
  return message.includes(text) ? "" : `${text}\n`;
}

/** Returns one line for each underlying cause that the error's message does not mention, or "" if there is none. */
function causeOf({ message, cause }: Error): string {
  if (cause instanceof AggregateError) return [...new Set(cause.errors.map(causeOf))].join("");
  // Ignore a closing parenthesis, because some error messages end with "(context deadline exceeded)".
  const isHidden =
    message.replace(/\)$/, "").endsWith(DEADLINE_EXCEEDED) &&
    cause instanceof Error &&
    !message.includes(cause.message);
  return isHidden ? `cause: ${withFlagNames(cause.message)}\n` : "";
}

const ENDPOINTS_HINT =
  "if it listens elsewhere: set --endpoints HOST:PORT or the environment variable ETCDCTL_ENDPOINTS\n";

/** Hints that apply only to commands with an optional --rev flag. */
const REVISION_HINTS: Partial<Record<ErrorKind, string>> = {
  Compacted: "that revision has been compacted: use a later one, or leave --rev out",
  FutureRevision: "there is no such revision yet: leave --rev out for the newest",
};

/** The exit codes that mean invalid arguments. */
const USAGE_EXIT_CODES: readonly number[] = [EXIT.badArguments, EXIT.badFeature];

/**
 * Returns one hint line per problem, or "" if there is nothing to add. `path` is the command as typed, and `flags` are
 * the flags that it accepts.
 */
export function hintFor(error: unknown, path: string, flags: readonly Flag[]): string {
  if (error instanceof UsageError && error.isOfSyntax) return hintForFlag(error.message, flags);
  const reason = error instanceof CommandError ? error.cause : error;
  if (reason instanceof AggregateError) {
    return [...new Set(reason.errors.map((each) => hintFor(each, path, flags)))].join("");
  }
  if (reason === undefined) {
    return USAGE_EXIT_CODES.includes((error as CommandError).code) ? `\`${path} --help\` shows the usage\n` : "";
  }
  // A system call error needs no hint, because the error message already describes it.
  if (!(reason instanceof Error) || "syscall" in reason) return "";
  // For an unfit member, the error message is the hint.
  if (isUnfit(reason.cause)) return "";
  const kind = errorKindOf(reason);
  const hints = flags.some(({ name }) => name === "rev") ? { ...HINTS, ...REVISION_HINTS } : HINTS;
  const hint = kind === undefined ? withFlagNames(reason.message) : (hints[kind] ?? "");
  // Skip the hint if the error message already ends with the same text, after gRPC's prefix.
  if (hint === "" || (error !== reason && (error as Error).message.endsWith(hint))) return "";
  return `${hint}\n${hint.includes("is the server running?") ? ENDPOINTS_HINT : ""}`;
}

/** Maps flag names of other tools to the equivalent flags of `quorate ctl`. */
const FLAG_SYNONYMS: Readonly<Record<string, string>> = {
  recurse: "prefix",
  recursive: "prefix",
  keys: "keys-only",
  server: "endpoints",
  host: "endpoints",
  "http-addr": "endpoints",
};

/** Returns a hint for an unknown flag or an invalid flag value. */
function hintForFlag(message: string, flags: readonly Flag[]): string {
  const [, number] = /missing unit in duration "(.*)"$/.exec(message) ?? [];
  if (number !== undefined) return `a duration needs a unit: ${number}s\n`;
  const [, shorthand, long] = /^unknown (?:shorthand flag: '.' in -(.+)|flag: --(.+))$/s.exec(message) ?? [];
  const typed = long ?? shorthand;
  if (typed === undefined) return "";
  const names = flags.map(({ name }) => name);
  const other = FLAG_SYNONYMS[typed];
  // Suggest no flags for a single letter, because too many flag names start with it.
  const near = typed.length === 1 ? [] : names.filter((name) => isSimilar(typed, name));
  const meant = other !== undefined && names.includes(other) ? [other] : near;
  if (meant.length > 0) return `did you mean ${meant.map((name) => `--${name}`).join(" or ")}?\n`;
  return shorthand === undefined
    ? ""
    : `if -${shorthand} is not a flag, write two dashes before it: -- -${shorthand}\n`;
}
