/**
 * Shared code for the commands of `quorate ctl`. It gives each command a session (its flags, connection and output),
 * and words the command's errors like etcdctl's.
 */
import { type ErrorKind, UNFIT_EXPLANATION } from "@quorate/api";
import { StoreError, TimeoutError, UnavailableError } from "@quorate/client";
import { type Cluster, isBehind, isUnfit, kindOf } from "@quorate/client/cluster";
import { RpcError } from "@quorate/rpc";
import type { Command, CommandGroup } from "../command/command.ts";
import { CommandError, EXIT, UsageError } from "../command/errors.ts";
import { type CommandIo, Session } from "./session.ts";

export interface CtlCommand extends Omit<Command, "run" | "operandCount"> {
  /** ETCDCTL_ environment variables that the command reads itself, and that must not be reported as unrecognized. */
  readonly variables?: readonly string[];
  /** True if the command accepts `--write-out=yaml`. */
  readonly writesYaml?: boolean;
  /** If true, the default endpoint is etcdctl's, as for `quorate lock`, and not this machine's cluster. */
  readonly ignoresLocalCluster?: boolean;
  /** True if stdin or stdout may be a key file, which a password prompt must stay out of. */
  readonly carriesKeyFile?: boolean;
  /**
   * Runs the command. `dashAt` is the number of operands before `--`, or null if there is no `--`. May throw
   * CommandError or StoreError.
   */
  run(session: Session, operands: readonly string[], dashAt: number | null): Promise<void>;
}

export interface CtlGroup extends Omit<CommandGroup, "commands">, Pick<CtlCommand, "carriesKeyFile"> {
  readonly commands: readonly CtlCommand[];
}

/**
 * Wraps a `ctl` command, or each command of a group, so that it runs with a session. `words` is its name as typed after
 * "quorate".
 */
export function inSession(
  command: CtlCommand | CtlGroup,
  io: CommandIo,
  words: string = command.name,
): Command | CommandGroup {
  if ("commands" in command)
    return { ...command, commands: command.commands.map((each) => inSession(each, io, `${words} ${each.name}`)) };
  return {
    ...command,
    async run(values, operands, dashAt) {
      const session = new Session(values, io, command.variables, words, command.writesYaml);
      try {
        await command.run(session, operands, dashAt);
      } catch (error) {
        throw failureOf(error, exitCodeOf(error));
      } finally {
        session.close();
      }
    },
  };
}

/** etcdctl's error text for any request that timed out, whatever the cause. */
export const DEADLINE_EXCEEDED = "context deadline exceeded";

/** Returns the kind of an etcd server error, or undefined for any other error. */
export function errorKindOf(error: unknown): ErrorKind | undefined {
  return error instanceof StoreError && error.cause instanceof RpcError ? kindOf(error.cause) : undefined;
}

/** Converts a StoreError to a CommandError with the text of {@link textOf}. Rethrows any other error. */
export function failureOf(error: unknown, code: number = EXIT.error, needsLeader = false): CommandError {
  if (!(error instanceof StoreError)) throw error;
  return new CommandError(textOf(error, needsLeader), { code, cause: error });
}

/** Returns a `catch` handler that throws like {@link failureOf} returns, with the error's text put into `wording`. */
export function explained(wording: (text: string) => string): (error: unknown) => never {
  return (cause) => {
    throw new CommandError(wording(failureOf(cause).message), { cause });
  };
}

/**
 * Returns etcdctl's exit code for an error. etcdctl logs in before it runs a command, and treats a failed login as a
 * bad connection.
 */
export function exitCodeOf(error: unknown): number {
  const kind = errorKindOf(error);
  return kind === "AuthFailed" || kind === "NoPasswordUser" ? EXIT.badConnection : EXIT.error;
}

/**
 * Returns etcdctl's text for an error: the message of a known etcd error, or gRPC's status line for other errors.
 * `needsLeader` is true where etcdctl sets the require-leader flag, as it does for some streams. Without that flag,
 * etcdctl times out if there is no leader.
 */
export function textOf(error: StoreError, needsLeader = false): string {
  const { cause } = error;
  if (isUnfit(cause)) return UNFIT_EXPLANATION;

  const kind = errorKindOf(error);
  if (kind !== undefined && (needsLeader || kind !== "NoLeader")) return (cause as RpcError).message;
  // If the member's data is staler than the user allows (--max-age or --min-revision), keep Quorate's own message.
  // etcdctl has no such limits, and so no text for that error.
  if (isBehind(cause)) return (cause as RpcError).message;
  if (error instanceof TimeoutError || error instanceof UnavailableError || error.code === "DEADLINE_EXCEEDED") {
    return DEADLINE_EXCEEDED;
  }
  return cause instanceof RpcError && kind === undefined ? statusText(error, cause) : error.message;
}

/** Returns the text of a stream error. etcd's Go client does not translate these, so they keep gRPC's format. */
export function streamText(error: StoreError): string {
  const { cause } = error;
  return cause instanceof RpcError ? statusText(error, cause) : textOf(error);
}

function statusText({ code }: StoreError, cause: RpcError): string {
  const name =
    code === "CANCELLED" ? "Canceled" : code.toLowerCase().replace(/(?:^|_)(.)/g, (_, c: string) => c.toUpperCase());
  return `rpc error: code = ${name} desc = ${cause.message}`;
}

/** Runs a streaming `call`, and again after each refusal by an unfit member, until every address has had its turn. */
export async function atFitMember<Result>(cluster: Cluster, call: () => Promise<Result>): Promise<Result> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await call();
    } catch (error) {
      if (!isUnfit((error as Error).cause) || attempt >= cluster.addressCount) throw error;
    }
  }
}

/** Returns the only operand. Throws CommandError with `errorMessage` unless there is exactly one. */
export function onlyOperand(operands: readonly string[], errorMessage: string): string {
  if (operands.length !== 1) throw new UsageError(errorMessage);
  return operands[0]!;
}
