/** What the commands of `quorate ctl` have in common: each gets a session, and its errors are told as etcdctl tells them. */
import { StoreError, TimeoutError, UnavailableError } from "@quorate/client";
import { isBehind, kindOf } from "@quorate/client/cluster";
import { RpcError } from "@quorate/rpc";
import { type Command, CommandError, type CommandGroup, EXIT } from "../command-line/command-tree.ts";
import { type CommandIo, Session } from "./session.ts";

export interface CtlCommand extends Omit<Command, "run" | "operandCount"> {
  /** Variables that the command reads itself. */
  readonly variables?: readonly string[];
  /** `dashAt`: how many operands come before `--`; null without it. May throw CommandError or StoreError. */
  run(session: Session, operands: readonly string[], dashAt: number | null): Promise<void>;
}

export interface CtlGroup extends Omit<CommandGroup, "commands"> {
  readonly commands: readonly CtlCommand[];
}

/** The command for the tree of commands. `words` are those that name it, behind "quorate". */
export function inSession(command: CtlCommand, io: CommandIo, words: string = command.name): Command {
  return {
    ...command,
    async run(values, operands, dashAt) {
      const session = new Session(values, io, command.variables, words);
      try {
        await command.run(session, operands, dashAt);
      } catch (error) {
        throw error instanceof StoreError
          ? new CommandError(exitCodeOf(error), textOf(error), { cause: error })
          : error;
      } finally {
        session.close();
      }
    },
  };
}

export function groupInSession(group: CtlGroup, io: CommandIo): CommandGroup {
  return {
    ...group,
    commands: group.commands.map((command) => inSession(command, io, `${group.name} ${command.name}`)),
  };
}

/** What etcdctl says if there was no answer in time, whatever the cause. */
export const DEADLINE_EXCEEDED = "context deadline exceeded";

/** etcdctl logs in before it runs a command, and takes a refusal for a bad connection. */
export function exitCodeOf({ cause }: StoreError): number {
  const kind = cause instanceof RpcError ? kindOf(cause) : undefined;
  return kind === "AuthFailed" || kind === "NoPasswordUser" ? EXIT.badConnection : EXIT.error;
}

/**
 * etcdctl's words: a known error's own text, and gRPC's line for others. `needsLeader`: etcdctl asks members to refuse the call if
 * they have no leader, as it does for some streams. For others it waits in vain.
 */
export function textOf(error: StoreError, needsLeader = false): string {
  const { cause } = error;
  const kind = cause instanceof RpcError ? kindOf(cause) : undefined;
  if (kind !== undefined && (needsLeader || kind !== "NoLeader")) return (cause as RpcError).message;
  // etcdctl has no bounds, and so no words of its own for a member that is behind one.
  if (isBehind(cause)) return (cause as RpcError).message;
  if (error instanceof TimeoutError || error instanceof UnavailableError || error.code === "DEADLINE_EXCEEDED") {
    return DEADLINE_EXCEEDED;
  }
  return cause instanceof RpcError && kind === undefined ? statusText(error, cause) : error.message;
}

/** Describes an error of a stream, which Go's client passes on as gRPC has them. */
export function streamText(error: StoreError): string {
  const { cause } = error;
  return cause instanceof RpcError ? statusText(error, cause) : textOf(error);
}

function statusText({ code }: StoreError, cause: RpcError): string {
  const name =
    code === "CANCELLED" ? "Canceled" : code.toLowerCase().replace(/(?:^|_)(.)/g, (_, c: string) => c.toUpperCase());
  return `rpc error: code = ${name} desc = ${cause.message}`;
}

/** For commands with one operand. Throws CommandError if there is none, or another. */
export function onlyOperand(operands: readonly string[], errorMessage: string): string {
  if (operands.length !== 1) throw badArguments(errorMessage);
  return operands[0]!;
}

/** `hint`: what to do about it, for people. Default: to look into the command's help. */
export function badArguments(message: string, hint?: string): CommandError {
  return new CommandError(EXIT.badArguments, message, hint === undefined ? {} : { cause: new Error(hint) });
}
