/**
 * Runs the admin commands `history`, `diff`, `undelete`, `top`, `backup` and `space`. They accept the same flags,
 * environment variables and client file (a kubeconfig-like credentials file) as `quorate ctl`. If none of these names a
 * cluster, they connect to this machine's cluster, as `quorate cluster status` does.
 */
import { defaultConnectionFlags } from "./cluster/connection/connection-options.ts";
import { EXIT, runCommand } from "./command-line/command-tree.ts";
import { handleCompletionRequest } from "./completion/candidates.ts";
import { type CtlCommand, type CtlGroup, groupInSession, inSession } from "./ctl/command.ts";
import { GLOBAL_FLAGS } from "./ctl/global-flags.ts";
import { ctlFormatter } from "./ctl/help-and-errors.ts";
import { exactArguments } from "./ctl/input-parsing.ts";
import { type CommandIo, outputOf } from "./ctl/session.ts";
import type { AdminCommand } from "./subcommands.ts";

const COMMANDS: Readonly<Record<AdminCommand, () => Promise<CtlCommand | CtlGroup>>> = {
  history: async () => (await import("./history/history-command.ts")).history,
  diff: async () => (await import("./history/diff-command.ts")).diff,
  undelete: async () => (await import("./history/undelete-command.ts")).undelete,
  top: async () => (await import("./top/command.ts")).topCommand,
  backup: async () => (await import("./backup/command.ts")).backup,
  space: async () => (await import("./space/command.ts")).space,
};

/**
 * Runs one admin command and resolves with the exit code. `args` are the last arguments of the process, after the
 * command's name.
 */
export async function runAdminCommand(name: AdminCommand, args: readonly string[], given: CommandIo): Promise<number> {
  const command = await COMMANDS[name]();
  const output = outputOf(given);
  const [first = "", ...words] = args;
  const completable = { name: "quorate", summary: "", commands: [command] };
  if (handleCompletionRequest(completable, GLOBAL_FLAGS, [first, name, ...words], output)) return EXIT.ok;
  const io: CommandIo = { ...given, localClusterFlags: defaultConnectionFlags };
  const runnable = "commands" in command ? groupInSession(command, io) : inSession(command, io);
  const root = { ...completable, commands: [runnable] };
  const formatter = ctlFormatter([], "quorate ctl", GLOBAL_FLAGS, io.showsHints);
  return runCommand(
    { root, path: "quorate", globalFlags: GLOBAL_FLAGS, formatter },
    [name, ...exactArguments(args)],
    output,
  );
}
