/**
 * The entry point of the `quorate` command: sets up the process, runs the command, and exits.
 *
 * Compiling the program takes longer than the rest of startup. So does stripping its types, when it runs from source.
 * With Node's compile cache, only the first start pays that cost. The cache is therefore enabled first: only Node's own
 * modules and a few small files are imported earlier. The cache is stored in the installation directory, because other
 * users could write to a shared directory.
 */

import { exitCommand, exitProcess } from "@quorate/host/system/process-exit";
import { ignoresHangup, restoreDroppedEnvironment } from "./command/launcher-environment.ts";
import { dispatch } from "./commands/dispatch.ts";

// An older Node must get this far, so this file and its static imports use no syntax that Node 20 lacks
// (tests/unsupported-platforms.test.ts). Importing `outdatedNodeReason` would load all of @quorate/platform.
const [MAJOR = 0, MINOR = 0] = process.versions.node.split(".").map(Number);
if (MAJOR < 26 || (MAJOR === 26 && MINOR < 9)) {
  process.stderr.write(`quorate: needs Node 26.9 or newer; this is ${process.version}\n`);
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
const { writeFileSync } = process.getBuiltinModule("node:fs");
const { basename, join } = process.getBuiltinModule("node:path");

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

// The script may be a symlink with another name, and so may Node's binary in the standalone archive.
const NAMES = [process.argv[1] ?? "", process.argv0].map((path) => basename(path));
const programName = (["etcdctl", "etcd"] as const).find((name) => NAMES.includes(name)) ?? "quorate";

// Exit explicitly: a worker thread or a closing socket left by a stopped server must not keep the process alive.
exitCommand(await dispatch(process.argv.slice(2), programName));
