/**
 * Manages the life cycle of a member that is embedded in another program. The member runs in its own worker thread
 * (member-thread.ts), which plays the role that the process has for `quorate serve`: the member can exit the thread at
 * any time, which closes all of its resources. The host program is notified of the reason.
 *
 *   starting ──▶ serving ──── stop request, removal ──▶ stopping ──▶ the thread exits
 *       └──────── the same, at any moment ────────────────▲
 */
import { mkdirSync } from "node:fs";
import { resolve } from "node:path";
import { parentPort, workerData } from "node:worker_threads";
import { type Config, configOf } from "@quorate/host/config/config";
import { defaultHost, isLoopback, isWildcard } from "@quorate/host/config/listen-urls";
import { asConfigError, type Settings } from "@quorate/host/config/settings";
import { openLog } from "@quorate/host/log/outputs";
import { ZapLog } from "@quorate/host/log/zap-log";
import { MachineClock } from "@quorate/host/system/clock";
import { isTls, parseUrl, parseUrls, type ServiceUrl } from "@quorate/membership";
import { type Failure, failureOf, type MemberReport, type MemberThreadOptions } from "./member-thread.ts";
import type { SupervisedServer } from "./supervised-server.ts";
import { exitOnUncaught, withAdvice } from "./uncaught-errors.ts";

class EmbeddedMember {
  readonly #options: MemberThreadOptions;
  readonly #report: (report: MemberReport) => void;
  /** The supervised server, or null until the member is open. */
  #server: SupervisedServer | null = null;
  #phase: "starting" | "serving" | "stopping" = "starting";

  constructor(options: MemberThreadOptions, report: (report: MemberReport) => void) {
    this.#options = options;
    this.#report = report;
  }

  async start(): Promise<void> {
    let config: Config;
    let log: ZapLog;
    try {
      config = this.#withLocalSocket(await withChosenDirectory(this.#options.settings));
      log = await this.#openLog(config);
    } catch (error) {
      return this.#fail(failureOf((error as Error).message, error));
    }
    const fatalFailure = (error: unknown): Failure =>
      failureOf(`the member ${config.name} cannot go on: ${messageOf(error)}`, error);
    exitOnUncaught(log, (error) => this.#report(fatalFailure(error)));
    for (const notice of config.notices) log.warn(notice);
    try {
      await this.#serve(this.#options.isTemporary ? { ...config, isSynced: false } : config, log);
    } catch (error) {
      const { explain } = await import("./startup-errors.ts");
      const reason = explain(error, config);
      log.error(`cannot start: ${reason}`);
      this.#fail(failureOf(reason, error));
    }
  }

  /**
   * Gives the host program a way in if the built-in CA's ports all need a certificate: a Unix socket, in a directory that
   * only its user can enter. The data directory's path may be too long for one.
   */
  #withLocalSocket(config: Config): Config {
    const { builtInCa, listenClientUrls } = config;
    if (builtInCa === null || !listenClientUrls.every(isTls)) return config;

    const { socketDirectory } = this.#options;
    mkdirSync(socketDirectory, { mode: 0o700 });
    return { ...config, listenClientUrls: [...listenClientUrls, parseUrl(`unix://${socketDirectory}/client`)] };
  }

  async #serve(config: Config, log: ZapLog): Promise<void> {
    // Imported lazily, so that an invalid configuration fails without loading the server.
    const { SupervisedServer } = await import("./supervised-server.ts");
    const failed = (error: Error): never => {
      log.fatal("server failed", { error });
      this.#fail(failureOf(`the member ${config.name} cannot go on: ${error.message}`, error));
    };
    const opened = (): void => {
      this.#server = server;
    };
    const server: SupervisedServer = new SupervisedServer(
      config,
      log,
      {},
      { opened, serving: () => void this.#serving(server), failed },
    );
    const exit = await server.run().catch((error: Error) => {
      if (this.#phase === "serving") failed(withAdvice(error));
      throw error;
    });
    // A member that leaves the cluster during a requested shutdown exits with the reason "removed", which is not a
    // failure.
    if (this.#phase === "stopping" || exit.kind === "stopped") return;
    const reason =
      exit.kind === "superseded"
        ? `the member ${config.name} ends: ${exit.text}`
        : server.current.isRemoved
          ? `the member ${config.name} was removed from its cluster, and its data directory is of no more use`
          : `the member ${config.name} was removed from its cluster, as other members say; if one of them was started with ` +
            "--force-new-cluster, keep this one's data directory: it may have writes that they lack";
    log.warn(reason);
    this.#stop(() => this.#fail(failureOf(reason, new Error(reason))));
  }

  async #serving(server: SupervisedServer): Promise<void> {
    if (this.#phase !== "starting") return;
    this.#phase = "serving";
    // Wait until the member is promoted to voter: the host program is about to write, and a learner rejects writes.
    await server.current.untilVoter();
    if (this.#phase !== "serving") return;
    const { advertiseClientUrls: clientUrls, listenClientUrls, dataDirectory: dataDir } = server.current.config;
    const plain = listenClientUrls.find(
      (url) => !isTls(url) && (isLoopback(url) || url.path.startsWith(this.#options.socketDirectory)),
    );
    this.#report({
      kind: "serving",
      addresses: { clientUrls, peerUrls: server.current.peerUrls, localUrl: plain?.text ?? clientUrls[0]!, dataDir },
    });
  }

  /** Shuts down gracefully. A member that is not open yet has served no request, so it exits immediately. */
  stop(): void {
    if (this.#server === null) process.exit(0);
    this.#stop(() => process.exit(0));
  }

  #stop(stopped: () => void): void {
    if (this.#phase === "stopping") return;
    this.#phase = "stopping";
    this.#server!.stop().then(stopped, (error: unknown) =>
      this.#fail(failureOf(`the member did not stop cleanly: ${messageOf(error)}`, error)),
    );
  }

  /** Reports the failure and exits the thread before any further response is sent. */
  #fail(failure: Failure): never {
    this.#report(failure);
    process.exit(1);
  }

  async #openLog({ log }: Config): Promise<ZapLog> {
    const { level, format } = log;
    const { forwardsLog, settings } = this.#options;
    const clock = new MachineClock();
    if (forwardsLog) {
      return new ZapLog({ level, format: "json", clock, write: (line) => this.#report({ kind: "logged", line }) });
    }
    // Standard error belongs to the host program, so nothing is logged, or even formatted, unless the program asks for
    // it.
    if (!settings.has("log-outputs")) return new ZapLog({ level: "fatal", format, clock, write: () => {} });
    return openLog(log, clock);
  }
}

/** Runs the member that this thread was started for. */
export async function runMemberThread(): Promise<void> {
  const port = parentPort!;
  const data = workerData as MemberThreadOptions;
  const member = new EmbeddedMember(data, (report) => port.postMessage(report));
  // The host program sends only one message: STOP.
  port.on("message", () => member.stop());
  await member.start();
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/**
 * Like {@link embeddedConfig}, but also chooses the data directory as `quorate serve` does. A member without a
 * configured directory or name thus finds its data after an address change.
 */
async function withChosenDirectory(given: Settings): Promise<Config> {
  const config = embeddedConfig(given);
  if (config.builtInCa === null || given.has("data-dir") || given.has("name")) return config;
  const choice = await import("./default-data-directory.ts");
  const found = { settings: given, file: null, origins: new Map<string, string>() };
  const { dataDirectory, notices } = await choice.withChosenDirectory(configOf(given, false, defaultHost), found);
  return { ...embeddedConfig(new Map([...given, ["data-dir", dataDirectory]])), notices };
}

/** The default listen URL. It uses a free port, because another member or test on this host may have etcd's ports. */
const FREE_PORT = "http://127.0.0.1:0";

/**
 * Returns the configuration of an embedded member. Unset flags have their usual defaults, with two exceptions: the
 * member listens on free ports, and it does not log to the host program's standard error.
 *
 * Throws ConfigError.
 */
export function embeddedConfig(given: Settings): Config {
  // With --address or --join, do not default to free ports. These flags imply fixed ports, at which other hosts reach
  // the member.
  if (given.has("address") || given.has("join")) {
    // Resolve the path now, because the host program may change its working directory later.
    const directory = resolve(configOf(given, false, defaultHost).dataDirectory);
    return configOf(new Map([...given, ["data-dir", directory]]), false, defaultHost);
  }
  const settings: Settings = new Map([["listen-client-urls", FREE_PORT], ["listen-peer-urls", FREE_PORT], ...given]);
  for (const [listened, advertised] of [
    ["listen-client-urls", "advertise-client-urls"],
    ["listen-peer-urls", "initial-advertise-peer-urls"],
  ] as const) {
    if (!settings.has(advertised)) settings.set(advertised, reachable(settings.get(listened)!));
  }
  return configOf(settings, false, defaultHost);
}

/**
 * Returns the advertise URLs for a member that listens on `urls`, replacing wildcard addresses with this host's
 * address.
 */
function reachable(urls: string): string {
  const textOf = (url: ServiceUrl): string =>
    url.path === "" && isWildcard(url) ? `${url.scheme}://${defaultHost() ?? "127.0.0.1"}:${url.port}` : url.text;
  const listened = asConfigError(() => parseUrls(urls));
  return listened.map(textOf).join(",");
}
