/**
 * `quorate utl`: the commands of `etcdutl`, for the files of both Quorate and etcd. `quorate serve` does not load this
 * module.
 */
import { VERSIONS } from "@quorate/host/offline-tools";
import {
  type Command,
  type CommandGroup,
  commandList,
  HELP_COMMAND,
  type HelpFormatter,
  helpFlagOf,
  type Output,
  runCommand,
  TERMINAL,
} from "../../command/command-tree.ts";
import { handleCompletionRequest } from "../../command/completion.ts";
import { completion } from "../../command/completion-scripts.ts";
import { EXIT } from "../../command/errors.ts";
import { type Flag, flag, flagUsages, WRITE_OUT } from "../../command/flags.ts";
import {
  defrag,
  exportEtcdCommand,
  hashkv,
  importEtcdCommand,
  migrate,
  snapshotRestore,
  snapshotStatus,
} from "./offline-commands.ts";
import { dump, verify } from "./verify-and-dump.ts";
import { writeOut } from "../../command/output.ts";

const PATH = "quorate utl";

const GLOBAL_FLAGS: readonly Flag[] = [
  flag("timeout", "duration", "time to wait to obtain a file lock on db file, 0 to block indefinitely", "10s"),
  WRITE_OUT,
];

/** `quorate utl version`. It prints etcdutl's text, because scripts match on it. */
const version: Command = {
  name: "version",
  summary: "Prints the version of etcdutl",
  run() {
    const api = VERSIONS.cluster.split(".").slice(0, 2).join(".");
    writeOut(`etcdutl version: ${VERSIONS.etcd}\nAPI version: ${api}\n`);
  },
};

const ROOT: CommandGroup = {
  name: "utl",
  summary: "Work on files while no member runs",
  commands: [
    { name: "snapshot", summary: "Manages etcd node snapshots", commands: [snapshotRestore, snapshotStatus] },
    hashkv,
    defrag,
    verify,
    dump,
    migrate,
    importEtcdCommand,
    exportEtcdCommand,
    version,
    completion(PATH),
  ],
};

/**
 * Runs a `utl` command, and resolves with the exit code that etcdutl would return. Help pages and errors go to
 * `output`.
 */
export function utl(args: readonly string[], output: Output = TERMINAL): Promise<number> {
  if (handleCompletionRequest(ROOT, GLOBAL_FLAGS, args, output)) return Promise.resolve(EXIT.ok);
  return runCommand({ root: ROOT, path: PATH, globalFlags: GLOBAL_FLAGS, formatter: UTL_FORMATTER }, args, output);
}

/** Formats the help pages and usage errors of `quorate utl` like etcdutl. */
export const UTL_FORMATTER: HelpFormatter = {
  commandHelp(command, path, globalFlags) {
    const operands = command.operands === undefined ? "" : ` ${command.operands}`;
    const flags = command.hidesFlags === true ? "" : " [flags]";
    const own = flagUsages([...(command.flags ?? []), helpFlagOf(command.name)]);
    return `Usage:\n  ${path}${operands}${flags}\n\nFlags:\n${own}\nGlobal Flags:\n${flagUsages(globalFlags)}`;
  },

  groupHelp(group, path, globalFlags, isRoot) {
    const listed = commandList(isRoot ? [...group.commands, HELP_COMMAND] : group.commands);
    const flags = isRoot
      ? `Flags:\n${flagUsages([helpFlagOf(group.name), ...globalFlags])}`
      : `Flags:\n${flagUsages([helpFlagOf(group.name)])}\nGlobal Flags:\n${flagUsages(globalFlags)}`;
    const more = `Use "${path} [command] --help" for more information about a command.\n`;
    return `Usage:\n  ${path} [command]\n\nAvailable Commands:\n${listed}\n${flags}\n${more}`;
  },

  usage: (page) => page,

  // etcdutl prints the error twice, before and after the help page.
  usageError: (message, help) => `Error: ${message}\n${help}\nError: ${message}\n`,

  unknownCommand(word, _root, path) {
    const text = `Error: unknown command ${JSON.stringify(word)} for ${JSON.stringify(path)}\n`;
    return `${text}Run '${path} --help' for usage.\n${text}`;
  },
};
