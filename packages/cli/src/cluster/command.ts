/**
 * `quorate cluster`: finds the command and passes it the other arguments. `quorate serve` starts without loading this file.
 */
import { COMPLETION_REQUEST } from "../subcommands.ts";
import { CommandFailure, flushOutput } from "./confirmation-prompt.ts";
import { UsageError } from "./option-parser.ts";
import type { ClusterCommand } from "./shell-completion.ts";

interface Command {
  readonly operands: string;
  readonly does: string;
  /** Loads the function that takes the arguments and resolves with the exit code. */
  load(): Promise<(args: readonly string[]) => Promise<number>>;
}

const COMMANDS: Readonly<Record<ClusterCommand, Command>> = {
  up: {
    operands: " [flags] [-- serve flags]",
    does: "Run a cluster on this machine, all members under this one command.",
    load: async () => (await import("./local/up-command.ts")).upCommand,
  },
  start: {
    operands: " [NAME...] [flags]",
    does: "Bring members back that have ended in such a cluster.",
    load: async () => (await import("./local/member-commands.ts")).startCommand,
  },
  stop: {
    operands: " [NAME...] [flags]",
    does: "Stop members of such a cluster, or all of it.",
    load: async () => (await import("./local/member-commands.ts")).stopCommand,
  },
  add: {
    operands: " [NAME] [flags]",
    does: "Add a member to such a cluster.",
    load: async () => (await import("./local/member-commands.ts")).addCommand,
  },
  remove: {
    operands: " MEMBER [flags]",
    does: "Remove a member from any cluster, unless that would cost the quorum.",
    load: async () => (await import("./membership/membership-commands.ts")).removeCommand,
  },
  status: {
    operands: " [flags]",
    does: "Show every member of a running cluster and say what is wrong with it.",
    load: async () => (await import("./status/status-command.ts")).statusCommand,
  },
  invite: {
    operands: " [flags]",
    does: "Print the command by which one new machine joins the cluster of this one.",
    load: async () => (await import("./membership/join-token-command.ts")).inviteCommand,
  },
  client: {
    operands: " NAME [flags]",
    does: "Write what a program on another machine needs to reach the cluster of this one.",
    load: async () => (await import("./certificates/client-credentials-command.ts")).clientCommand,
  },
  certificates: {
    operands: " [--renew] [FILE...] [flags]",
    does: "Show until when the certificates of members and clients are good, or renew them.",
    load: async () => (await import("./certificates/certificates-command.ts")).certificatesCommand,
  },
  replace: {
    operands: " MEMBER [--with ADDRESS] [flags]",
    does: "Replace a member whose machine or disk is gone.",
    load: async () => (await import("./membership/membership-commands.ts")).replaceCommand,
  },
  resize: {
    operands: " ADDRESS... [flags]",
    does: "Add and remove members until the cluster has those that are named.",
    load: async () => (await import("./membership/membership-commands.ts")).resizeCommand,
  },
  rescue: {
    operands: " [COPY...] [flags]",
    does: "Go on with the best data that is left, when most members are gone for good.",
    load: async () => (await import("./recovery/recovery-commands.ts")).rescueCommand,
  },
  restore: {
    operands: " BACKUP [flags]",
    does: "Go back to a backup, on all members.",
    load: async () => (await import("./recovery/recovery-commands.ts")).restoreCommand,
  },
  merge: {
    operands: " [COPY] [flags]",
    does: "Apply the acknowledged writes that a data directory holds and the cluster lacks.",
    load: async () => (await import("./recovery/merge-command.ts")).mergeCommand,
  },
  rejoin: {
    operands: " TOKEN|PEER-URLS [flags]",
    does: "End a split: move the only member of a cluster to the cluster that claims its address.",
    load: async () => (await import("./recovery/rejoin-command.ts")).rejoinCommand,
  },
  roll: {
    operands: " --run COMMAND [flags]",
    does: "Restart or upgrade all members, one after the other.",
    load: async () => (await import("./membership/rolling-restart-command.ts")).rollCommand,
  },
};

const USAGE = `Usage:

${Object.entries(COMMANDS)
  .map(([name, { operands, does }]) => `  quorate cluster ${name}${operands}\n    ${does}\n\n`)
  .join("")}  quorate cluster <command> --help
    Show the command's flags.
`;

/** Resolves with the exit code; the commands' own pages of help say what it means. */
export async function cluster(args: readonly string[]): Promise<number> {
  const [command, ...rest] = args;
  const isKnown = command !== undefined && Object.hasOwn(COMMANDS, command);
  try {
    if (isKnown) return await (await COMMANDS[command as ClusterCommand].load())(rest);
    switch (command) {
      case "member": {
        // An internal command, by which `up` starts each of its members.
        const { serveWhileParentLives } = await import("@quorate/local-cluster/exit-with-parent");
        return await serveWhileParentLives(rest);
      }
      case COMPLETION_REQUEST: {
        const { offerForCluster } = await import("./shell-completion.ts");
        offerForCluster(rest, (name) => COMMANDS[name].does);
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
    if (!(error instanceof UsageError || error instanceof CommandFailure)) throw error;
    process.stderr.write(`quorate cluster${isKnown ? ` ${command}` : ""}: ${error.message}\n`);
    if (error instanceof CommandFailure) return 1;
    process.stderr.write(isKnown ? `quorate cluster ${command} --help shows the flags\n` : `\n${USAGE}`);
    return 2;
  } finally {
    // A cluster that has stopped must not wait for a reader of its log.
    if (isKnown && command !== "up") await flushOutput();
  }
}
