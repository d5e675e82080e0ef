/**
 * `quorate cluster up`: parses the flags, and loads or creates the local cluster's configuration. cluster-supervisor.ts
 * then runs the cluster.
 */

import { newDirectoryProblem } from "@quorate/host/config/unexpanded-paths";
import { limitDebugger } from "@quorate/host/system/process-hardening";
import { freePort, portProblem } from "@quorate/local-cluster/free-ports";
import { flagAmong, PER_MEMBER_FLAGS } from "@quorate/local-cluster/member-flags";
import { type LogFields, silentLog } from "@quorate/platform";
import type { Definition } from "../../command/command.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import type { FlagValues } from "../../command/flags.ts";
import { printWarning } from "../../command/lines.ts";
import { localMemberList } from "../../connection/cached-members.ts";
import {
  type ClusterConfig,
  checkAgainst,
  MEMBERS_DEFAULT,
  MEMBERS_MAX,
  newClusterConfig,
  newClusterConfigOnPorts,
  OBSERVERS_MAX,
  readClusterConfig,
  writeClusterConfig,
} from "../../connection/cluster-config.ts";
import { connectToSupervisor } from "../../connection/control-api.ts";
import {
  DIRECTORY_DEFAULT,
  directoryFlag,
  directoryOf,
  ownCommand,
  shownDirectory,
} from "../../connection/suggested-commands.ts";
import { ClusterSupervisor } from "../../local-cluster/cluster-supervisor.ts";
import { withObservers } from "../../local-cluster/member-slots.ts";
import { serveFlags } from "../serve-flags.ts";

export const UP_COMMAND: Definition = {
  description: `quorate cluster up [flags] [-- serve flags]
    Run a cluster on this machine, all members under this one command, until Ctrl-C. The data stays; the same command
    brings the same cluster back. To restart a single member that has exited: quorate cluster start
    While it runs, quorate cluster add, remove and replace change its members.`,
  flags: [
    {
      name: "members",
      type: "string",
      placeholder: String(MEMBERS_DEFAULT),
      help: `How many members, 1 to ${MEMBERS_MAX}. An odd number: a fourth member makes three no safer.`,
    },
    {
      name: "observers",
      type: "string",
      placeholder: "0",
      help: `How many observers, 0 to ${OBSERVERS_MAX}. Their number is kept, and may be changed at any start.`,
    },
    {
      name: "base-port",
      type: "string",
      placeholder: "PORT",
      help:
        "The members take pairs of ports (clients, peers) from here on: PORT and PORT+1, PORT+2 and PORT+3, ...; 0 takes any " +
        "free ones. Without it they are those of etcd's examples: 2379 and 2380, 22379 and 22380, 32379 and 32380, ...",
    },
    {
      name: "data-dir",
      type: "string",
      placeholder: `./${DIRECTORY_DEFAULT}`,
      help: "The cluster's directory, with a data directory for each member.",
    },
    {
      name: "restart",
      type: "bool",
      help: "Restart a member that exits or is killed. Without this flag the exit is reported, and the other members keep running.",
    },
    {
      name: "verbose",
      type: "bool",
      help: "Show the members' log output unfiltered, not only warnings and elections.",
    },
    {
      name: "server",
      type: "string",
      placeholder: "PROGRAM",
      help:
        "Run PROGRAM, which understands etcd's flags, as the members; to see what etcd does. Members of another program " +
        "survive if this command is killed with SIGKILL.",
    },
  ],
  epilog: `  What follows -- goes to every member: quorate cluster up -- --heartbeat-interval=50 --election-timeout=500

Exit codes: 0 stopped by SIGINT, SIGTERM or SIGHUP, and every running member shut down gracefully; 1 a start that failed, a
member that had to be killed, or no member left; 2 invalid arguments.`,
  operandPlace: "after-dashes",
  get flagsAfterDashes() {
    return serveFlags(RESERVED_FLAGS);
  },
  run,
};

/** Resolves with the exit code when all members have exited. Throws {@link UsageError}. */
async function run(values: FlagValues, serveFlags: readonly string[]): Promise<number> {
  limitDebugger({ ...silentLog, warn: logDebuggerWarning, error: logDebuggerWarning });
  rejectReservedFlags(serveFlags);
  const memberCount = values.wholeNumber("members", 1, MEMBERS_MAX);
  const basePort = values.wholeNumber("base-port", 0, 65536 - 2 * (memberCount ?? MEMBERS_DEFAULT));
  const server = values.optional("server");
  const observerCount = values.wholeNumber("observers", 0, OBSERVERS_MAX);
  if (server !== undefined && (observerCount ?? 0) > 0) {
    throw new UsageError("--observers follow members of Quorate, so they cannot go with --server");
  }
  const problem = newDirectoryProblem("data-dir", values.optional("data-dir") ?? "");
  if (problem !== null) throw new UsageError(problem);
  const directory = directoryOf(values);
  const config = await loadOrCreateConfig(directory, { memberCount, observerCount, basePort });
  const own = [process.execPath, ...process.execArgv, process.argv[1]!, "cluster", "member"];
  const options = {
    config,
    directory,
    serveFlags,
    restarts: values.isTrue("restart"),
    isVerbose: values.isTrue("verbose"),
  };
  return new ClusterSupervisor(server === undefined ? own : [server], options).run();
}

function logDebuggerWarning(message: string, fields?: LogFields): void {
  printWarning(`quorate cluster up: ${message} (${fields?.address})`);
}

/**
 * Returns the configuration of the cluster in the directory, or creates a configuration if there is none. Throws
 * {@link CommandError}, for example if one of the cluster's ports is in use.
 */
async function loadOrCreateConfig(
  directory: string,
  asked: Readonly<Record<"memberCount" | "observerCount" | "basePort", number | undefined>>,
): Promise<ClusterConfig> {
  const { memberCount = MEMBERS_DEFAULT, observerCount, basePort } = asked;
  const found = readClusterConfig(directory);
  if (found !== null) {
    await rejectIfRunning(directory);
    const hasWitness = localMemberList(directory, found.members)?.witness !== undefined;
    const warning = checkAgainst(found, directory, asked, hasWitness);
    if (warning !== null) printWarning(`quorate cluster up: ${warning}`);
  }
  let config = found ?? (await newConfig(memberCount, basePort));
  if (observerCount !== undefined) config = await withObservers(config, observerCount);
  const why = `they are the ports of the cluster in ${shownDirectory(directory)}; is it running already? `;
  await rejectPortsInUse(config, found === null ? "" : why);
  // `cluster.json` is written last, so that a failed start leaves no files behind.
  if (config !== found) writeClusterConfig(directory, config);
  return config;
}

async function newConfig(memberCount: number, basePort: number | undefined): Promise<ClusterConfig> {
  if (basePort !== 0) return newClusterConfig(memberCount, basePort);
  return newClusterConfigOnPorts(await Promise.all(Array.from({ length: 2 * memberCount }, freePort)));
}

/** The flags of `quorate serve` that need https:// client URLs, which a local cluster does not have. */
const TLS_FLAGS: readonly string[] = [
  "cert-file",
  "key-file",
  "client-cert-auth",
  "trusted-ca-file",
  "client-crl-file",
  "auto-tls",
];

/**
 * Throws {@link CommandError} if another `quorate cluster up` runs this cluster. The message says how to restart
 * exited members.
 */
async function rejectIfRunning(directory: string): Promise<void> {
  const control = await connectToSupervisor(directory);
  if (control === null) return;
  const ended = await control.exitedMembers();
  const command = `${ownCommand()} cluster start${directoryFlag(directory)}`;
  const advice =
    ended.length === 0
      ? "Ctrl-C there stops it"
      : `${ended.join(" and ")} ${ended.length === 1 ? "has" : "have"} exited; to restart the missing members: ${command}`;
  throw new CommandError(
    `the cluster in ${shownDirectory(directory)} is already running in another terminal. ${advice}`,
  );
}

async function rejectPortsInUse(config: ClusterConfig, why: string): Promise<void> {
  const taken: string[] = [];
  for (const { name, clientPort, peerPort } of [...config.members, ...(config.observers ?? [])]) {
    for (const [port, use] of [
      [clientPort, "clients"],
      [peerPort, "peers"],
    ] as const) {
      const problem = await portProblem(port);
      if (problem === null) continue;
      taken.push(`  port ${port} (${name}, for ${use}) ${problem === "EADDRINUSE" ? "is taken" : `fails: ${problem}`}`);
    }
  }
  if (taken.length === 0) return;
  throw new CommandError([
    "cannot listen:",
    ...taken,
    `${why}--base-port PORT with another --data-dir starts a cluster elsewhere, --base-port 0 on any free ports`,
  ]);
}

/** The flags of `quorate serve` that the user cannot pass after `--`. */
const RESERVED_FLAGS: readonly string[] = [...PER_MEMBER_FLAGS, ...TLS_FLAGS];

/**
 * Throws {@link UsageError} for flags that must differ between members, or that would have no effect in a local
 * cluster.
 */
function rejectReservedFlags(serveFlags: readonly string[]): void {
  const own = flagAmong(PER_MEMBER_FLAGS, serveFlags);
  if (own !== undefined) {
    throw new UsageError(`--${own} differs from member to member; this command sets it, so it cannot follow --`);
  }
  const ofTls = flagAmong(TLS_FLAGS, serveFlags);
  if (ofTls !== undefined) {
    throw new UsageError(`--${ofTls} would be of no effect: the members of this command serve http:// on 127.0.0.1`);
  }
}
