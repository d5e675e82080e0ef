/**
 * Runs the commands of `quorate` that have a session, such as `ls`, `import` and `exec`. They accept the same flags,
 * environment variables and client file (a kubeconfig-like credentials file) as `quorate ctl`. If none of these names a
 * cluster, they connect to this machine's cluster, as `quorate cluster status` does.
 */
import { exactArguments } from "../command/input-parsing.ts";
import { runCommand } from "../command/run.ts";
import { terminal } from "../command/terminal.ts";
import { ctlDialect } from "../session/ctl-dialect.ts";
import { GLOBAL_FLAGS } from "../session/global-flags.ts";
import { type CommandIo, outputOf } from "../session/session.ts";
import { type CtlCommand, type CtlGroup, inSession } from "../session/session-command.ts";

/** Runs the command on the process's terminal, and resolves with the exit code. `more` overrides parts of that terminal. */
export function startSessionCommand(
  command: CtlCommand | CtlGroup,
  args: readonly string[],
  more: Partial<CommandIo>,
): Promise<number> {
  const { runsProgram, ignoresLocalCluster, carriesKeyFile = false }: Partial<CtlCommand> = command;
  // These commands have no output of etcdctl to match, so they always show hints.
  const own = terminal({ showsHints: true, carriesKeyFile });
  const io: CommandIo = Object.assign(own, ignoresLocalCluster ? {} : { localClusterFlags }, more);

  const dialect = ctlDialect({ program: "quorate ctl", globalFlags: GLOBAL_FLAGS, showsHints: io.showsHints });
  const words = runsProgram ? args : exactArguments(args);
  return runCommand(inSession(command, io), { globalFlags: GLOBAL_FLAGS, dialect }, words, outputOf(io));
}

async function localClusterFlags(dataDirectory?: string): Promise<string[]> {
  return (await import("../connection/connection-options.ts")).defaultConnectionFlags(dataDirectory);
}
