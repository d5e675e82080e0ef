/**
 * `quorate cluster`: finds the command and passes it the other arguments. `quorate serve` starts without loading this file.
 */
import { OFFER } from "../parts.ts";
import type { ClusterCommand } from "./completion.ts";
import { UsageError } from "./usage.ts";

/** Each with its operands, and what it does. */
const COMMANDS: Readonly<Record<ClusterCommand, readonly [operands: string, does: string]>> = {
  up: [" [flags] [-- serve flags]", "Run a cluster on this machine, all members under this one command."],
  start: [" [NAME...] [flags]", "Bring members back that have ended in such a cluster."],
  stop: [" [NAME...] [flags]", "Stop members of such a cluster, or all of it."],
  invite: [" [flags]", "Print the command by which one new machine joins the cluster of this one."],
  client: [" NAME [flags]", "Write what a program on another machine needs to reach the cluster of this one."],
  roll: [" --run COMMAND [flags]", "Restart or upgrade all members, one after the other."],
  status: [" [flags]", "Show every member of a running cluster and say what is wrong with it."],
};

const USAGE = `Usage:

${Object.entries(COMMANDS)
  .map(([name, [operands, does]]) => `  quorate cluster ${name}${operands}\n    ${does}\n\n`)
  .join("")}  quorate cluster <command> --help
    Show the command's flags.
`;

/** Resolves with the exit code; the commands' own pages of help say what it means. */
export async function cluster(args: readonly string[]): Promise<number> {
  const [command, ...rest] = args;
  try {
    switch (command) {
      case "up": {
        const { upCommand } = await import("./up-command.ts");
        return await upCommand(rest);
      }
      case "start": {
        const { startCommand } = await import("./member-commands.ts");
        return await startCommand(rest);
      }
      case "stop": {
        const { stopCommand } = await import("./member-commands.ts");
        return await stopCommand(rest);
      }
      case "invite": {
        const { inviteCommand } = await import("./invite-command.ts");
        return await inviteCommand(rest);
      }
      case "client": {
        const { clientCommand } = await import("./client-command.ts");
        return await clientCommand(rest);
      }
      case "roll": {
        const { rollCommand } = await import("./roll-command.ts");
        return await rollCommand(rest);
      }
      case "status": {
        const { statusCommand } = await import("./status-command.ts");
        return await statusCommand(rest);
      }
      case "member": {
        // An internal command, by which `up` starts each of its members.
        const { serveWhileParentLives } = await import("@quorate/local-cluster/parent-watch");
        return await serveWhileParentLives(rest);
      }
      case OFFER: {
        const { offerForCluster } = await import("./completion.ts");
        offerForCluster(rest, (name) => COMMANDS[name][1]);
        return 0;
      }
      case undefined:
      case "help":
      case "-h":
      case "--help":
        process.stdout.write(USAGE);
        return 0;
      case "down":
        throw new UsageError("quorate cluster stop ends a cluster, and so does Ctrl-C where quorate cluster up runs");
      default:
        throw new UsageError(`unknown command ${JSON.stringify(command)}`);
    }
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    const isKnown = command !== undefined && Object.hasOwn(COMMANDS, command);
    process.stderr.write(`quorate cluster${isKnown ? ` ${command}` : ""}: ${error.message}\n`);
    process.stderr.write(isKnown ? `quorate cluster ${command} --help shows the flags\n` : `\n${USAGE}`);
    return 2;
  }
}
