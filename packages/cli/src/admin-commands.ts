/**
 * The commands that tell what happens in a store and take it back. They have the flags, variables and client file of `quorate ctl`, and
 * where these say nothing they find the cluster of this machine, as `quorate cluster status` does.
 */
import { defaultConnectionFlags } from "./cluster/connection/connection-options.ts";
import { EXIT, runCommand } from "./command-line/command-tree.ts";
import { answersShell } from "./completion/candidates.ts";
import { type CtlCommand, type CtlGroup, groupInSession, inSession } from "./ctl/command.ts";
import { GLOBAL_FLAGS } from "./ctl/global-flags.ts";
import { ctlManner } from "./ctl/help-and-errors.ts";
import { exactArguments } from "./ctl/input-parsing.ts";
import { outputOf, type Surroundings } from "./ctl/session.ts";
import type { OperatingCommand } from "./subcommands.ts";

const COMMANDS: Readonly<Record<OperatingCommand, () => Promise<CtlCommand | CtlGroup>>> = {
  history: async () => (await import("./history/history-command.ts")).history,
  diff: async () => (await import("./history/diff-command.ts")).diff,
  undelete: async () => (await import("./history/undelete-command.ts")).undelete,
  top: async () => (await import("./top/command.ts")).topCommand,
  backup: async () => (await import("./backup/command.ts")).backup,
  space: async () => (await import("./space/command.ts")).space,
};

/** `args`: the process's last, those behind the command's name. Resolves with the exit code. */
export async function operate(name: OperatingCommand, args: readonly string[], given: Surroundings): Promise<number> {
  const command = await COMMANDS[name]();
  const output = outputOf(given);
  const [first = "", ...words] = args;
  const offered = { name: "quorate", summary: "", commands: [command] };
  if (answersShell(offered, GLOBAL_FLAGS, [first, name, ...words], output)) return EXIT.ok;
  const surroundings = { ...given, accessHere: defaultConnectionFlags };
  const runnable = "commands" in command ? groupInSession(command, surroundings) : inSession(command, surroundings);
  const root = { ...offered, commands: [runnable] };
  const manner = ctlManner([], "quorate ctl", GLOBAL_FLAGS, surroundings.isAdvised);
  return runCommand(
    { root, path: "quorate", globalFlags: GLOBAL_FLAGS, manner },
    [name, ...exactArguments(args)],
    output,
  );
}
