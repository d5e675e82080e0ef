/**
 * Dispatches `quorate cluster` to its subcommands, which are loaded lazily. `quorate serve` starts without loading this
 * file.
 */

import { isSystemError } from "@quorate/host/system/file-lookup";
import { outliveOutput } from "../../command/confirmation.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import { printableLines } from "../../command/lines.ts";
import { type ListedSubcommand, runSubcommand } from "../../command/option-parser.ts";
import { COMPLETION_REQUEST } from "../table.ts";
import { printWarning } from "../../command/output.ts";
import { writeOut } from "../../command/output.ts";
import { writeErr } from "../../command/output.ts";

export const COMMANDS: Readonly<Record<string, ListedSubcommand>> = {
  up: {
    operands: " [flags] [-- serve flags]",
    does: "Run a local cluster on this machine, with all members supervised by this command.",
    load: async () => (await import("./up.ts")).UP_COMMAND,
  },
  start: {
    operands: " [NAME...] [flags]",
    does: "Restart members of a local cluster that have exited.",
    load: async () => (await import("./local-members.ts")).START_COMMAND,
  },
  stop: {
    operands: " [NAME...] [flags]",
    does: "Stop members of a local cluster, or the whole cluster.",
    load: async () => (await import("./local-members.ts")).STOP_COMMAND,
  },
  add: {
    operands: " [NAME] [flags]",
    does: "Add a member to a local cluster. For other clusters, see invite and resize.",
    load: async () => (await import("./local-members.ts")).ADD_COMMAND,
  },
  remove: {
    operands: " MEMBER [flags]",
    does: "Remove a member from any cluster, unless that would cost the quorum.",
    load: async () => (await import("./membership.ts")).REMOVE_COMMAND,
  },
  status: {
    operands: " [flags]",
    does: "Show the members and the health of a running cluster, and diagnose problems.",
    load: async () => (await import("./status.ts")).STATUS_COMMAND,
  },
  invite: {
    operands: " [flags]",
    does: "Create a join token, and print the command with which a new machine joins this machine's cluster.",
    load: async () => (await import("./invite.ts")).INVITE_COMMAND,
  },
  client: {
    operands: " NAME [flags]",
    does: "Issue client credentials: one file with endpoints, CA certificate, client certificate and key.",
    load: async () => (await import("./client.ts")).CLIENT_COMMAND,
  },
  certificates: {
    operands: " [--renew] [FILE...] [flags]",
    does: "Show when certificates expire and which are revoked, renew them, or rotate the CA.",
    load: async () => (await import("./certificates.ts")).CERTIFICATES_COMMAND,
  },
  revoke: {
    operands: " NAME [flags]",
    does: "Revoke a client's or an observer's certificate, or a join token, on all members and observers.",
    load: async () => (await import("./revoke.ts")).REVOKE_COMMAND,
  },
  replace: {
    operands: " MEMBER [--with ADDRESS] [flags]",
    does: "Replace a member whose machine or disk is gone.",
    load: async () => (await import("./membership.ts")).REPLACE_COMMAND,
  },
  resize: {
    operands: " ADDRESS... [flags]",
    does: "Scale or move a cluster: add and remove members until it has exactly the named ones.",
    load: async () => (await import("./membership.ts")).RESIZE_COMMAND,
  },
  witness: {
    operands: " DIRECTORY|s3://BUCKET/PREFIX|--remove [flags]",
    does: "Add, move or remove a witness, with which two machines survive the failure of either.",
    load: async () => (await import("./witness.ts")).WITNESS_COMMAND,
  },
  rescue: {
    operands: " [COPY...] [flags]",
    does: "Recover from quorum loss (disaster recovery), using the newest surviving data.",
    load: async () => (await import("./rescue-and-restore.ts")).RESCUE_COMMAND,
  },
  restore: {
    operands: " BACKUP [flags]",
    does: "Restore the whole cluster from a backup.",
    load: async () => (await import("./rescue-and-restore.ts")).RESTORE_COMMAND,
  },
  merge: {
    operands: " [COPY] [flags]",
    does: "Apply the acknowledged writes that a data directory holds and the cluster lacks.",
    load: async () => (await import("./merge.ts")).MERGE_COMMAND,
  },
  rejoin: {
    operands: " TOKEN|PEER-URLS [flags]",
    does: "Resolve a split brain: move the only member of a cluster to the cluster that claims its address.",
    load: async () => (await import("./rejoin.ts")).REJOIN_COMMAND,
  },
  roll: {
    operands: " --run COMMAND [flags]",
    does: "Do a rolling restart or a rolling upgrade: restart all members, one at a time.",
    load: async () => (await import("./roll.ts")).ROLL_COMMAND,
  },
};

const USAGE = `Usage:

${Object.entries(COMMANDS)
  .map(([name, { operands, does }]) => `  quorate cluster ${name}${operands}\n    ${does}\n\n`)
  .join("")}  quorate cluster <command> --help
    Show the command's flags.
`;

/** Runs a subcommand, and resolves with its exit code. Each subcommand's help explains its codes. */
export async function cluster(args: readonly string[]): Promise<number> {
  const [command] = args;
  const finishOutput = outliveOutput();
  // These two commands must exit once their members have stopped, even if nothing reads their output.
  if (command === "up" || command === "member") return run(args);
  let failure = null as Error | null;
  const code = await run(args).finally(async () => {
    failure = await finishOutput();
  });
  if (failure === null) return code;
  printWarning(`quorate cluster: the command has run, but its output cannot be written: ${failure.message}`);
  return code || 1;
}

async function run([command, ...rest]: readonly string[]): Promise<number> {
  const isKnown = command !== undefined && Object.hasOwn(COMMANDS, command);
  try {
    if (isKnown) return await runSubcommand(await COMMANDS[command]!.load(), rest);
    switch (command) {
      case "member": {
        // An internal subcommand, with which `cluster up` starts each member process.
        const { serveWhileParentLives } = await import("@quorate/local-cluster/exit-with-parent");
        return await serveWhileParentLives(rest);
      }
      case COMPLETION_REQUEST: {
        const { offerForCluster } = await import("./shell-completion.ts");
        await offerForCluster(rest, COMMANDS);
        return 0;
      }
      case undefined:
      case "help":
      case "-h":
      case "--help":
        writeOut(USAGE);
        return 0;
      case "down":
        throw new UsageError(
          "quorate cluster stop stops a local cluster, and so does Ctrl-C in the terminal of quorate cluster up",
        );
      default:
        throw new UsageError(`unknown command ${JSON.stringify(command)}`);
    }
  } catch (cause) {
    const error = isSystemError(cause) ? new CommandError(cause.message, { cause }) : cause;
    if (!(error instanceof CommandError)) throw error;
    const message = printableLines(error.lines);
    printWarning(`quorate cluster${isKnown ? ` ${command}` : ""}: ${message}`);
    if (!(error instanceof UsageError)) return 1;
    writeErr(isKnown ? `quorate cluster ${command} --help shows the flags\n` : `\n${USAGE}`);
    return 2;
  }
}
