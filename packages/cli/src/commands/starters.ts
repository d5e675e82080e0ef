/** The ways in which a row of table.ts starts its command. Every invocation loads this file, so it imports all else lazily. */

import type { Program } from "../command/command.ts";
import type { Guess } from "../command/suggestions.ts";
import type { MemoryWatch } from "../memory/memory-watch.ts";
import type { CommandIo } from "../session/session.ts";
import type { CtlCommand, CtlGroup } from "../session/session-command.ts";

export interface Context {
  /** True if the row's name was not typed, as in `quorate get` for `quorate ctl get`. */
  readonly isImplied?: boolean;
  /** The name under which the program was invoked. */
  readonly programName: "quorate" | "etcd" | "etcdctl";
  /** Absent for a command that is not watched. */
  readonly memory: MemoryWatch | undefined;
}

/** Runs a command, and resolves with its exit code. `args` are the last arguments of the process, after the command's name. */
export type Start = (args: readonly string[], context: Context) => Promise<number>;

/** For a group with a dialect of its own. */
export function startProgram(load: () => Promise<Program>): Start {
  return async (args) => (await import("../command/run.ts")).runProgram(await load(), args);
}

/** For a command that connects like `quorate ctl` (session-program.ts). */
export function startWithSession(load: () => Promise<CtlCommand | CtlGroup>): Start {
  return async (args, { memory }) => {
    const command = await load();
    const { startSessionCommand } = await import("./session-program.ts");
    return startSessionCommand(command, args, { ...LOCAL_MEMBER, memory });
  };
}

/** Starts `quorate cluster`, or its hidden command `member`, which is how `cluster up` and `TestCluster` run each member. */
export async function startCluster(args: readonly string[], context: Context): Promise<number> {
  if (args[0] === "member") return (await import("./serve-for-parent.ts")).serveWhileParentLives(args.slice(1));

  return startProgram(async () => (await import("./cluster/cluster.ts")).CLUSTER)(args, context);
}

/** Starts `quorate ctl`. The build puts it into a bundle of its own, so what it rarely needs is passed in from here. */
export async function startCtl(
  args: readonly string[],
  { programName, memory, isImplied }: Context,
  guesses: readonly Guess[],
): Promise<number> {
  const isEtcdctl = programName === "etcdctl";
  const io: Partial<CommandIo> = {
    ...LOCAL_MEMBER,
    memory,
    rangeOfSnapshot: async (...given) => (await import("../history/snapshot-range.ts")).rangeOfSnapshot(...given),
    printYaml: async (...given) => (await import("../object-decoding/object-decoder.ts")).printYaml(...given),
    ...(!isEtcdctl && {
      localClusterFlags: kubeadmFlags,
      compactedAdvice: async (...given) => (await import("../history/compacted-advice.ts")).compactedAdvice(...given),
    }),
  };
  const options = { path: isEtcdctl ? "etcdctl" : "quorate ctl", guesses, io, isShortCommand: isImplied && !isEtcdctl };
  return (await import("./ctl/ctl.ts")).startCtl(args, options);
}

/** How a session finds the certificates of a member on this machine. */
const LOCAL_MEMBER: Partial<CommandIo> = {
  certificatesFor: async (endpoints) =>
    (await import("../connection/local-member-certificates.ts")).localMemberCertificateFlags(endpoints),
  memberAtLoopback: async (...given) => (await import("../session/loopback-port.ts")).memberAtLoopback(...given),
};

/** Returns the flags that reach kubeadm's member. Other machines load no code for that, and keep etcdctl's default. */
async function kubeadmFlags(): Promise<string[]> {
  if (!process.getBuiltinModule("node:fs").existsSync("/etc/kubernetes")) return [];

  return (await import("../connection/connection-options.ts")).kubeadmConnectionFlags();
}
