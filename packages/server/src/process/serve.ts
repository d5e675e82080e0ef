/**
 * Implements `quorate serve`: reads the configuration, opens the member, and serves until a signal arrives. The exit
 * codes are etcd's: 0 for help and version, 1 for a failed start, 2 for a syntax error or a broken invariant. After
 * SIGINT or SIGTERM the process exits by that signal.
 *
 * Only this file exits the process or writes to its standard streams. Signals that must not terminate the process are
 * already ignored by cli/src/main.ts, before this file is loaded.
 */

import type { Config } from "@quorate/host/config/config";
import { environmentName } from "@quorate/host/config/flags";
import { flagList, USAGE, versionText } from "@quorate/host/config/help";
import { isBesideService, isTyped, serviceAdvice } from "@quorate/host/config/installed-service";
import { configFrom, findSettings, parseArguments, rootPasswordIn } from "@quorate/host/config/read-config";
import { redactedArguments } from "@quorate/host/config/secret-redaction";
import { ConfigError, HelpRequested, isTrue, UsageError } from "@quorate/host/config/settings";
import { openLog } from "@quorate/host/log/outputs";
import { ZapLog } from "@quorate/host/log/zap-log";
import { conserveAddressSpace } from "@quorate/host/system/address-space";
import { MachineClock, MachineTimers } from "@quorate/host/system/clock";
import { paceGarbageCollection, V8Heap } from "@quorate/host/system/garbage-collection";
import { exitProcess } from "@quorate/host/system/process-exit";
import { hardenProcess } from "@quorate/host/system/process-hardening";
import { ServiceManager } from "@quorate/host/system/systemd-notify";
import { disableV8HelperThreads } from "@quorate/host/system/v8-thread-flags";
import { removeUnpackedScripts } from "@quorate/host/system/worker-scripts";
import { returnAdvice } from "@quorate/lifecycle/bootstrap/operator-advice";
import { BrokenInvariant } from "@quorate/platform";
import type { ServerHooks } from "./server-hooks.ts";
import type { ServerExit, ServerListener, SupervisedServer } from "./supervised-server.ts";
import { type Terminal, TerminalOutput } from "./terminal-output.ts";
import { exitOnUncaught, withAdvice } from "./uncaught-errors.ts";

/** etcd's message for a removed member. */
const REMOVED = "the member has been permanently removed from the cluster";

/** True if these settings ask for the log as it is, even on a terminal. A level that only hides lines does not. */
function asksForLog(settingOf: (name: string) => string | undefined): boolean {
  const isShaped = ["log-format", "log-outputs", "logger"].some((name) => settingOf(name) !== undefined);
  return isShaped || /^(info|debug)$/i.test(settingOf("log-level") ?? "");
}

/**
 * Runs a member, and then exits the process. Resolves with the exit code if no member is started, as for --help or an
 * invalid flag. `isNamedEtcd` is true if the program was invoked as `etcd`, which enables --import-etcd by default.
 * `terminal` is standard error, if a person reads it.
 */
export async function serve(
  args: readonly string[],
  isNamedEtcd = false,
  terminal: Terminal | null = null,
): Promise<number> {
  const clock = new MachineClock();
  // As in etcd, log to standard error until the configuration is known.
  const earlyLog = (level: "info" | "warn"): ZapLog =>
    new ZapLog({ level, format: "json", clock, write: (line) => process.stderr.write(line) });
  let log = earlyLog("info");
  let config: Config;
  let output: TerminalOutput | null = null;
  try {
    const settings = parseArguments(args);
    if (isTrue(settings.get("version") ?? "false")) {
      process.stdout.write(versionText());
      return 0;
    }
    const isPrinting = isTrue(settings.get("print-config") ?? "false");
    if (isPrinting) log = earlyLog("warn");
    if (terminal !== null && !asksForLog((name) => settings.get(name) ?? process.env[environmentName(name)]))
      log = new TerminalOutput(terminal, clock, "info").log;
    const found = await findSettings(settings, log);
    if (found === null) return 1;
    // --import-etcd also applies with a configuration file that does not set it, so that etcd and Quorate can share one
    // file.
    const importsEtcd =
      found.settings.get("import-etcd") ?? settings.get("import-etcd") ?? (isNamedEtcd ? "true" : null);
    if (importsEtcd !== null) found.settings.set("import-etcd", importsEtcd);
    config = configFrom(found);
    if (config.builtInCa !== null && !found.settings.get("data-dir") && !found.settings.has("name"))
      config = await (await import("./default-data-directory.ts")).withChosenDirectory(config, found);
    config = { ...config, rootPassword: rootPasswordIn(process.env, log) };
    if (isPrinting) {
      const { printedConfig } = await import("@quorate/host/config/print-config");
      process.stdout.write(printedConfig(config, found));
      return 0;
    }
    const isOutside = !isNamedEtcd && isBesideService();
    const advice = isOutside && isTyped() ? serviceAdvice(found, config.dataDirectory) : null;
    if (advice !== null) {
      process.stderr.write(advice);
      return 1;
    }
    if (terminal !== null && !asksForLog((name) => found.settings.get(name)))
      output = new TerminalOutput(terminal, clock, config.log.level);
    log = output?.log ?? (await openLog(config.log, clock));
    if (isOutside) log.warn("this member runs outside quorate.service, so systemd will not start it after a reboot");
  } catch (error) {
    return rejectedArguments(error, log);
  }
  return run(config, args, log, output);
}

async function run(
  config: Config,
  args: readonly string[],
  log: ZapLog,
  output: TerminalOutput | null,
): Promise<never> {
  disableV8HelperThreads();
  conserveAddressSpace();
  const heap = new V8Heap();
  const timers = new MachineTimers();
  log.for("main").info("Running: ", { args: ["quorate", "serve", ...redactedArguments(args)] });
  if (config.name === "default") {
    log.warn(
      "it isn't recommended to use default name, please set a value for --name. " +
        "Note that etcd might run into issue when multiple members have the same default name",
    );
  }
  for (const notice of config.notices) log.warn(notice);
  exitOnUncaught(log);
  hardenProcess(log.for("main"));
  const manager = await ServiceManager.find(process.env, timers, log.for("main"));
  // Imported lazily, so that --help and an invalid configuration do not wait for the server's code to load.
  const { SupervisedServer } = await import("./supervised-server.ts");
  const hooks: ServerHooks = {
    timers,
    heap,
    resting: () => void heap.releaseMemory(),
    converting: (text) => manager.working(text),
    waiting: (text) => manager.status(text),
  };
  const serverFor = (listener: ServerListener): SupervisedServer => new SupervisedServer(config, log, hooks, listener);

  paceGarbageCollection(heap, timers);
  const code = await new Promise<number>(
    (exit) => new ProcessLifecycle(serverFor, { config, log, output, manager, exit }),
  );
  exitProcess(code);
}

function rejectedArguments(error: unknown, log: ZapLog): number {
  if (error instanceof HelpRequested) {
    process.stderr.write(USAGE);
    process.stdout.write(flagList());
    return 0;
  }
  if (error instanceof UsageError) {
    process.stderr.write(`${error.message}\n${USAGE}`);
    return 2;
  }
  if (error instanceof ConfigError) {
    log.warn("failed to verify flags", { error });
    return 1;
  }
  throw error;
}

type StopSignal = "SIGINT" | "SIGTERM";

interface ProcessLifecycleOptions {
  readonly config: Config;
  readonly log: ZapLog;
  readonly output: TerminalOutput | null;
  readonly manager: ServiceManager;
  /** Receives the exit code. Never called if a signal terminates the process. */
  exit(code: number): void;
}

/**
 * Drives a member from startup to the process's exit code:
 *
 *   opening ──▶ starting ──▶ serving ──── SIGTERM, SIGINT, removal ──▶ stopping ──▶ exited: by the signal, or with 0
 *                  └──────────── the same, at any moment ─────────────────▲
 *
 * Before the member is open it has served no request and has nothing to flush. No signal handler is installed yet, so a
 * signal terminates the process immediately, however busy it is (cli/src/main.ts ensures that for PID 1). As in etcd,
 * further signals during shutdown are ignored, except that SIGINT aborts the wait of --keep-quorum.
 */
class ProcessLifecycle implements ServerListener {
  readonly #server: SupervisedServer;
  readonly #options: ProcessLifecycleOptions;
  #phase: "opening" | "starting" | "serving" | "stopping" = "opening";
  #isInterrupted = false;

  /** Starts the member. */
  constructor(serverFor: (listener: ServerListener) => SupervisedServer, options: ProcessLifecycleOptions) {
    this.#server = serverFor(this);
    this.#options = options;
    void this.#server.run().then(
      (exit) => this.#exited(exit),
      (error: unknown) => this.#startFailed(error),
    );
  }

  opened(): void {
    if (this.#phase !== "opening") return;
    this.#phase = "starting";
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => this.#signalled(signal));
  }

  serving(): void {
    if (this.#phase !== "starting") return;
    this.#phase = "serving";
    this.#options.manager.ready();
    this.#options.output?.greet(this.#server.current);
    flushCompileCache();
  }

  failed(error: Error): never {
    this.#options.log.fatal("server failed", { error });
    exitProcess(1);
  }

  async #startFailed(error: unknown): Promise<void> {
    if (error instanceof BrokenInvariant) throw error;
    if (this.#phase === "serving") this.failed(withAdvice(error as Error));
    if ((error as { hasDeletedKeys?: boolean }).hasDeletedKeys === true) {
      // A removed member exits with 0, so that its service manager does not restart it.
      this.#options.log.warn("server error", { error: REMOVED });
      this.#options.log.warn((error as Error).message);
      return this.#stop(() => this.#options.exit(0));
    }
    const { logStartupError } = await import("./startup-errors.ts");
    logStartupError(error, this.#options.config, this.#options.log);
    this.#options.exit(1);
  }

  #exited(exit: ServerExit): void {
    if (this.#phase === "stopping" || exit.kind === "stopped") return;
    if (exit.kind === "removed") this.#logRemoval();
    else this.#options.log.warn(`this member exits: ${exit.text}`);
    this.#stop(() => this.#options.exit(0));
  }

  #signalled(signal: StopSignal): void {
    // With --keep-quorum, the shutdown can involve a wait, which only SIGINT aborts. A second SIGTERM does not abort
    // it, because a container runtime repeats SIGTERM when the runtime itself restarts.
    this.#isInterrupted ||= signal === "SIGINT";
    if (this.#phase === "stopping") return;
    this.#options.log.info("received signal; shutting down", {
      signal: signal === "SIGINT" ? "interrupt" : "terminated",
    });
    this.#stop(() => this.#exitBySignal(signal));
  }

  #logRemoval(): void {
    const { config, log } = this.#options;
    log.warn("server error", { error: REMOVED });
    const { otherMembers, isRemoved, hasCaKey, config: bound } = this.#server.current;
    if (isRemoved && !hasCaKey)
      log.warn("data-dir used by this member must be removed", { "data-dir": config.dataDirectory });
    const own = { name: config.name, peerUrls: bound.advertisePeerUrls, isInvited: config.builtInCa !== null };
    log.warn(returnAdvice(own, otherMembers, isRemoved ? "its log" : "others"));
  }

  #stop(stopped: () => void): void {
    this.#phase = "stopping";
    this.#options.manager.stopping();
    this.#server
      .stop(() => this.#isInterrupted)
      .then(stopped, (error: unknown) => {
        this.#options.log.fatal("failed to stop cleanly", { error });
        this.#options.exit(1);
      });
  }

  /**
   * Terminates the process by re-raising the signal, as etcd does, so that the parent process sees the signal. If this
   * process is PID 1 of a container, it has no parent and exits with 0 instead.
   */
  #exitBySignal(signal: StopSignal): void {
    if (process.pid === 1) return this.#options.exit(0);
    removeUnpackedScripts();
    process.removeAllListeners(signal);
    process.kill(process.pid, signal);
  }
}

/**
 * Writes Node's compile cache. Node does so only at a normal exit, but a member exits by a signal. Has no effect if
 * nothing new was compiled, or if the cache is disabled.
 */
function flushCompileCache(): void {
  process.getBuiltinModule("node:module").flushCompileCache();
}
