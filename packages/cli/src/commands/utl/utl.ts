/**
 * `quorate utl`: the commands of `etcdutl`, for the files of both Quorate and etcd. `quorate serve` does not load this
 * module.
 */
import { VERSIONS } from "@quorate/host/offline-tools";
import type { Command, CommandGroup, Dialect, Program } from "../../command/command.ts";
import { HELP_COMMAND } from "../../command/command.ts";
import { completion } from "../../command/completion-scripts.ts";
import type { Flag } from "../../command/flags.ts";
import { flag, helpFlagOf, WRITE_OUT } from "../../command/flags.ts";
import { commandList, flagUsages, goDialect } from "../../command/go-dialect.ts";
import { writeOut } from "../../command/output.ts";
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

/** Formats the help pages and usage errors of `quorate utl` like etcdutl. */
export const UTL_DIALECT: Dialect = goDialect({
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

  // etcdutl prints the error twice, before and after the help page.
  syntaxError: (message, help) => `Error: ${message}\n${help}\nError: ${message}\n`,

  unknownCommand(word, _root, path) {
    const text = `Error: unknown command ${JSON.stringify(word)} for ${JSON.stringify(path)}\n`;
    return `${text}Run '${path} --help' for usage.\n${text}`;
  },
});

export const UTL: Program = { root: ROOT, path: PATH, globalFlags: GLOBAL_FLAGS, dialect: UTL_DIALECT };
