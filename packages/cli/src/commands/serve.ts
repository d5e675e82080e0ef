/** `quorate serve`. The server parses the flags itself, because etcd's also come from variables and from a file. */
import { FLAG_BY_NAME, serve, type Terminal } from "@quorate/server";
import { COMPLETION_REQUEST } from "../command/command.ts";
import { flagConsumedByNpmError } from "../command/npm-flags.ts";

/** Runs a member, and resolves with the exit code. With `isEtcd`, the program was invoked as `etcd`, and prints what etcd does. */
export async function startServe(args: readonly string[], isEtcd: boolean): Promise<number> {
  if (args[0] === COMPLETION_REQUEST) return (await import("./serve-flags.ts")).completeServe(args);

  const consumed = flagConsumedByNpmError(FLAG_BY_NAME.keys());
  if (consumed === null) return serve(args, isEtcd, isEtcd ? null : await terminalForServe());

  process.stderr.write(`quorate serve: ${consumed}\n`);
  return 2;
}

/**
 * Returns standard error if a person reads it. The terminal of a container's main process is a log that programs read.
 */
async function terminalForServe(): Promise<Terminal | null> {
  if (process.pid === 1 || !process.getBuiltinModule("node:tty").isatty(2)) return null;
  const { ownCommand } = await import("../connection/suggested-commands.ts");
  // A terminal that has been closed must not end the member.
  const stderr = process.stderr.on("error", () => {});
  return { program: ownCommand(), columns: stderr.columns, write: (text) => stderr.write(text) };
}
