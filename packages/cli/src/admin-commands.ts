/**
 * Runs the admin commands, such as `ls`, `import`, `history`, `top` and `exec`. They accept the same flags,
 * environment variables and client file (a kubeconfig-like credentials file) as `quorate ctl`. If none of these names a
 * cluster, all but `exec` connect to this machine's cluster, as `quorate cluster status` does.
 */
import { EXIT, runCommand } from "./command-line/command-tree.ts";
import { handleCommandCompletion } from "./completion/candidates.ts";
import { type CtlCommand, type CtlGroup, inSession } from "./ctl/command.ts";
import { GLOBAL_FLAGS } from "./ctl/global-flags.ts";
import { ctlFormatter } from "./ctl/help-and-errors.ts";
import { exactArguments } from "./ctl/input-parsing.ts";
import { type CommandIo, outputOf } from "./ctl/session.ts";
import type { AdminCommand } from "./subcommands.ts";

const COMMANDS: Readonly<Record<AdminCommand, () => Promise<CtlCommand | CtlGroup>>> = {
  ls: async () => (await import("./ls/command.ts")).ls,
  export: async () => (await import("./desired-state/export-command.ts")).exportCommand,
  import: async () => (await import("./desired-state/import-command.ts")).importCommand,
  revert: async () => (await import("./desired-state/revert-command.ts")).revert,
  history: async () => (await import("./history/history-command.ts")).history,
  diff: async () => (await import("./history/diff-command.ts")).diff,
  undelete: async () => (await import("./history/undelete-command.ts")).undelete,
  top: async () => (await import("./top/command.ts")).topCommand,
  backup: async () => (await import("./backup/command.ts")).backup,
  space: async () => (await import("./space/command.ts")).space,
  exec: async () => (await import("./exec/command.ts")).exec,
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
  return (await import("./cluster/connection/connection-options.ts")).defaultConnectionFlags(dataDirectory);
}
