/**
 * Runs the admin commands, such as `ls`, `import`, `history`, `top` and `exec`. They accept the same flags,
 * environment variables and client file (a kubeconfig-like credentials file) as `quorate ctl`. If none of these names a
 * cluster, all but `exec` connect to this machine's cluster, as `quorate cluster status` does.
 */
import { runCommand } from "../command/command-tree.ts";
import { handleCommandCompletion } from "../command/completion.ts";
import { EXIT } from "../command/errors.ts";
import { exactArguments } from "../command/input-parsing.ts";
import { GLOBAL_FLAGS } from "../session/global-flags.ts";
import { ctlFormatter } from "../session/help-and-errors.ts";
import { type CommandIo, outputOf } from "../session/session.ts";
import { type CtlCommand, type CtlGroup, inSession } from "../session/session-command.ts";
import type { AdminCommand } from "./table.ts";

const COMMANDS: Readonly<Record<AdminCommand, () => Promise<CtlCommand | CtlGroup>>> = {
  ls: async () => (await import("./keys/ls.ts")).ls,
  export: async () => (await import("./keys/export.ts")).exportCommand,
  import: async () => (await import("./keys/import.ts")).importCommand,
  revert: async () => (await import("./keys/revert.ts")).revert,
  history: async () => (await import("./keys/history.ts")).history,
  diff: async () => (await import("./keys/diff.ts")).diff,
  undelete: async () => (await import("./keys/undelete.ts")).undelete,
  top: async () => (await import("./top.ts")).topCommand,
  backup: async () => (await import("./backup/backup.ts")).backup,
  space: async () => (await import("./space/space.ts")).space,
  exec: async () => (await import("./exec.ts")).exec,
};

/**
 * Runs one admin command and resolves with the exit code. `args` are the last arguments of the process, after the
 * command's name.
 */
export async function runAdminCommand(name: AdminCommand, args: readonly string[], given: CommandIo): Promise<number> {
  const command = await COMMANDS[name]();
  const output = outputOf(given);
  // The operands of `exec` follow `--`, so before that only its flags are completed.
  const completable = name === "exec" ? { ...command, operands: "" } : command;
  if (handleCommandCompletion(completable, GLOBAL_FLAGS, args, output)) return EXIT.ok;
  const io: CommandIo = name === "exec" ? given : Object.assign(given, { localClusterFlags });
  const root = { name: "quorate", summary: "", commands: [inSession(command, io)] };
  const formatter = ctlFormatter([], "quorate ctl", GLOBAL_FLAGS, io.showsHints);
  const words = [name, ...(name === "exec" ? args : exactArguments(args))];
  return runCommand({ root, path: "quorate", globalFlags: GLOBAL_FLAGS, formatter }, words, output);
}

async function localClusterFlags(dataDirectory?: string): Promise<string[]> {
  return (await import("../connection/connection-options.ts")).defaultConnectionFlags(dataDirectory);
}
