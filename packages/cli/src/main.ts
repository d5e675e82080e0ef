/**
 * The entry point of the `quorate` command: selects the subcommand and passes it the remaining arguments.
 *
 * Compiling the program takes longer than the rest of startup. So does stripping its types, when it runs from source.
 * With Node's compile cache, only the first start pays that cost. The cache is therefore enabled first: only Node's own
 * modules and three small files are imported earlier. The cache is stored in the installation directory, because other
 * users could write to a shared directory.
 */

import { basename, join } from "node:path";
import { exitCommand, exitProcess } from "@quorate/host/system/process-exit";
import type { Terminal } from "@quorate/server";
import { ignoresHangup, restoreDroppedEnvironment } from "./command/launcher-environment.ts";
import {
  ADMIN_COMMANDS,
  type AdminCommand,
  COMPLETION_REQUEST,
  SHORT_COMMANDS,
  SUBCOMMANDS,
} from "./commands/table.ts";
import type { LoopbackMember } from "./session/loopback-port.ts";

// An older Node must get this far, so this file and its static imports use no syntax that Node 20 lacks
// (tests/unsupported-platforms.test.ts). Importing `outdatedNodeReason` would load all of @quorate/platform.
if (Number.parseInt(process.versions.node, 10) < 26) {
  process.stderr.write(`quorate: needs Node 26 or newer; this is ${process.version}\n`);
  process.exit(1);
}

// The signals that this process ignores, because etcd survives them too. By default, Node opens its debugger on SIGUSR1
// and exits on the others, such as a `kill -USR2` that is meant to rotate a log file. They are ignored this early
// because they may arrive while the program is loading. SIGPROF is not listed, because Node's profiler needs it.
const IGNORED_SIGNALS = ["SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGIO", "SIGPWR", "SIGXCPU"] as const;
for (const signal of IGNORED_SIGNALS) process.on(signal, () => {});
if (ignoresHangup) process.on("SIGHUP", () => {});
restoreDroppedEnvironment();

// Importing node:fs would load all of its lazy exports, such as promises, streams and node:readline, which takes 6 ms.
const { existsSync, writeFileSync } = process.getBuiltinModule("node:fs");

// Set the process name that `top`, systemd, `pkill` and `killall` use on Linux. Node names every process "MainThread".
if (process.platform === "linux") {
  try {
    writeFileSync("/proc/self/comm", /(^|\/)etcd$/.test(process.argv0) ? "etcd" : "quorate");
  } catch {
    // A sandbox may forbid setting the process name, and nothing depends on that name.
  }
}

// As PID 1 in a container, the process would ignore signals that have no handler, so install handlers. A command that
// adds its own signal handler decides itself when to exit.
if (process.pid === 1) {
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) exitProcess(0);
    });
  }
}

// This file is either dist/quorate.js or packages/cli/src/main.ts.
const installation = join(import.meta.dirname, import.meta.filename.endsWith(".ts") ? "../../.." : "..");
process.getBuiltinModule("node:module").enableCompileCache(join(installation, "node_modules/.cache/quorate"));

const USAGE = `Quorate is a strongly consistent, replicated key-value store that speaks the API of etcd.

${SUBCOMMANDS.map(([words, does]) => `  quorate ${words.padEnd(17)} ${does}\n`).join("")}
These work without the word ctl:
  ${SHORT_COMMANDS.join(", ")}

Each command has more details under --help. Start with:  quorate serve
`;

const NO_GRPC_PROXY = `quorate: there is no gRPC proxy. Use one of these:
  an observer         serves reads and watches from its own copy, and forwards writes (docs/guides/read-replicas.md)
  etcd's own proxy    "etcd grpc-proxy start" of an etcd release works in front of Quorate
  the gateway         "quorate gateway start" forwards TCP connections, if clients only need one address
`;

/**
 * The two names under which the program might have been invoked. The first is the name of the script, which might be a
 * symlink to this file. The second is the name of the Node binary, which matters in the standalone archive.
 */
const NAMES = [process.argv[1] ?? "", process.argv0].map((path) => basename(path));
const IS_ETCDCTL = NAMES.includes("etcdctl");
const IS_ETCD = NAMES.includes("etcd");

async function commandLineArguments(): Promise<string[]> {
  const words = process.argv.slice(2);
  if (IS_ETCDCTL) return ["ctl", ...words];
  if (IS_ETCD && words[0] !== COMPLETION_REQUEST && (words[0] ?? "-").startsWith("-")) return ["serve", ...words];
  if (words[0] !== COMPLETION_REQUEST) return expandShortcuts(await commandFirst(words));

  // Each subcommand supplies its own completions. The last word is still being typed, so it stays last.
  const typed = words.slice(1);
  const finished = await commandFirst(typed.slice(0, -1));
  const [subcommand = "", ...rest] = expandShortcuts([...finished, ...typed.slice(-1)]);
  const isTopLevel = rest.length === 0 || subcommand.startsWith("-") || ["version", "help"].includes(subcommand);
  return isTopLevel ? words : [subcommand, COMPLETION_REQUEST, ...rest];
}

/** Moves the command before any global flags. The flag parser is loaded only if there may be some. */
async function commandFirst(words: string[]): Promise<string[]> {
  const commandWord = words[0] === "cluster" ? words[1] : words[0];
  if (!commandWord?.startsWith("-")) return words;
  return (await import("./commands/leading-flags.ts")).withCommandFirst(words);
}

function expandShortcuts(words: string[]): string[] {
  const [first = "", second = ""] = words;
  // The `etcd` wrapper runs `quorate serve` with its arguments, so `etcd gateway` arrives as `serve gateway`.
  if (first === "serve" && ["gateway", "grpc-proxy"].includes(second)) return words.slice(1);
  // Commands that operate on a snapshot file belong to `quorate utl`, not to `quorate ctl`.
  const isOffline = first === "snapshot" && ["restore", "status"].includes(second);
  return SHORT_COMMANDS.includes(first) && !isOffline ? ["ctl", ...words] : words;
}

/**
 * Returns the certificate flags of the member on this machine. The module is imported lazily, because it loads parts of
 * the server, which would slow down commands that do not need these certificates.
 */
async function certificatesFor(endpoints: readonly string[]): Promise<string[]> {
  return (await import("./connection/local-member-certificates.ts")).localMemberCertificateFlags(endpoints);
}

async function memberAtLoopback(endpoints: string, givenDirectory: string | undefined): Promise<LoopbackMember | null> {
  return (await import("./session/loopback-port.ts")).memberAtLoopback(endpoints, givenDirectory);
}

/** Returns the flags that reach kubeadm's member. Other machines load no code for that, and keep etcdctl's default. */
async function kubeadmFlags(): Promise<string[]> {
  if (!existsSync("/etc/kubernetes")) return [];

  return (await import("./connection/connection-options.ts")).kubeadmConnectionFlags();
}

/**
 * Returns standard error if a person reads it. The terminal of a container's main process is a log that programs read,
 * and under the name `etcd` the output is etcd's.
 */
async function terminalForServe(): Promise<Terminal | null> {
  if (IS_ETCD || process.pid === 1 || !process.getBuiltinModule("node:tty").isatty(2)) return null;
  const { ownCommand } = await import("./connection/suggested-commands.ts");
  // A terminal that has been closed must not end the member.
  const stderr = process.stderr.on("error", () => {});
  return { program: ownCommand(), columns: stderr.columns, write: (text) => stderr.write(text) };
}

const [command, ...args] = await commandLineArguments();
if (process.platform === "win32") {
  const reason = (await import("./commands/windows-restrictions.ts")).unsupportedOnWindowsReason(command, args);
  if (reason !== null) {
    writeFileSync(2, `quorate: ${reason}\n`);
    process.exit(1);
  }
}

// Every command spares the memory of a member beside it. These are servers themselves, or do no work.
const IS_UNWATCHED =
  ["serve", "gateway", "version", "--version", "help", COMPLETION_REQUEST].includes(command ?? "help") ||
  (command === "cluster" && ["up", "member"].includes(args[0] ?? ""));
const memory = IS_UNWATCHED ? undefined : (await import("./memory/own-process.ts")).watchOwnMemory();

switch (command) {
  case "serve": {
    if (args[0] === COMPLETION_REQUEST) {
      const { completeServeFlags } = await import("./commands/serve-completion.ts");
      completeServeFlags(args.slice(1));
      break;
    }
    const { FLAG_BY_NAME, serve } = await import("@quorate/server");
    // npm may have taken flags that were meant for this program. That can happen only in an npm script, so load the
    // code that checks for it only then.
    const npmFlags = process.env.npm_package_name === undefined ? null : await import("./command/flags.ts");
    const errorMessage = npmFlags?.flagConsumedByNpmError(FLAG_BY_NAME.keys()) ?? null;
    if (errorMessage !== null) process.stderr.write(`quorate serve: ${errorMessage}\n`);
    process.exitCode = errorMessage === null ? await serve(args, IS_ETCD, await terminalForServe()) : 2;
    break;
  }
  case "cluster": {
    const { cluster } = await import("./commands/cluster/cluster.ts");
    process.exitCode = await cluster(args);
    break;
  }
  case COMPLETION_REQUEST: {
    // Most top-level commands are `ctl` commands, so `ctl` provides the shell completions for the first word.
    const { startCtl } = await import("./commands/ctl/ctl.ts");
    process.exitCode = await startCtl([COMPLETION_REQUEST, ...args], "quorate");
    break;
  }
  case "ctl": {
    const { startCtl } = await import("./commands/ctl/ctl.ts");
    process.exitCode = await startCtl(args, IS_ETCDCTL ? "etcdctl" : "quorate ctl", {
      certificatesFor,
      memberAtLoopback,
      memory,
      rangeOfSnapshot: async (...given) => (await import("./history/snapshot-range.ts")).rangeOfSnapshot(...given),
      ...(!IS_ETCDCTL && {
        localClusterFlags: kubeadmFlags,
        compactedAdvice: async (...given) => (await import("./history/compacted-advice.ts")).compactedAdvice(...given),
      }),
      printYaml: async (...given) => (await import("./object-decoding/object-decoder.ts")).printYaml(...given),
    });
    break;
  }
  case "console": {
    const { consoleCommand } = await import("./commands/console.ts");
    process.exitCode = await consoleCommand(args);
    break;
  }
  case "utl": {
    const { utl } = await import("./commands/utl/utl.ts");
    process.exitCode = await utl(args);
    break;
  }
  case "gateway": {
    const { gateway } = await import("./commands/gateway.ts");
    process.exitCode = await gateway(args);
    break;
  }
  case "grpc-proxy":
    if (args[0] === COMPLETION_REQUEST) break;
    process.stderr.write(NO_GRPC_PROXY);
    process.exitCode = 1;
    break;
  case "version":
  case "--version": {
    const { COMMIT, VERSIONS } = await import("@quorate/membership/versions");
    const machine = `${process.platform}-${process.arch}`;
    process.stdout.write(
      `quorate ${VERSIONS.own}\nAPI of etcd ${VERSIONS.etcd}; Node ${process.version}, ${machine}\ncommit ${COMMIT ?? "unknown"}\n`,
    );
    break;
  }
  case undefined:
  case "help":
  case "-h":
  case "--help":
    process.stdout.write(USAGE);
    break;
  default: {
    if (ADMIN_COMMANDS.includes(command as AdminCommand)) {
      const { runAdminCommand } = await import("./commands/admin-commands.ts");
      const { terminal } = await import("./command/terminal.ts");
      const carriesKeyFile = ["export", "import"].includes(command);
      // After `| head`, the exit code must still say whether the keys were written.
      const outlivesReader = ["import", "revert", "undelete"].includes(command);
      // These commands have no etcdctl output to match, so they always show hints.
      const io = Object.assign(terminal({ showsHints: true, carriesKeyFile, outlivesReader }), {
        certificatesFor,
        memberAtLoopback,
        memory,
      });
      process.exitCode = await runAdminCommand(command as AdminCommand, args, io);
      break;
    }
    const { suggestionFor } = await import("./commands/typo-suggestions.ts");
    const meant = suggestionFor(command, args[0]);
    const typed = command === "snapshot" ? `snapshot ${args[0]}` : command;
    const advice = meant === null ? "quorate help shows the commands" : `did you mean "${meant}"?`;
    process.stderr.write(`quorate: unknown command ${JSON.stringify(typed)}; ${advice}\n`);
    process.exitCode = 2;
  }
}
// Exit explicitly: a worker thread or a closing socket left by a stopped server must not keep the process alive.
exitCommand(Number(process.exitCode ?? 0));
