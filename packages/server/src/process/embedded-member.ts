/**
 * Takes a member in another program's process from its start to its end. It runs in a thread of its own (member-thread.ts), which
 * stands to it as the process does to `quorate serve`: the member may end it at any moment, and whatever was open is closed with
 * it. The program hears why.
 *
 *   starting ──▶ serving ──── the program's order, removal ──▶ stopping ──▶ the thread ends
 *       └──────── the same, at any moment ────────────▲
 */
import { resolve } from "node:path";
import { parentPort, workerData } from "node:worker_threads";
import { isTls, parseUrls, type ServiceUrl } from "@quorate/membership";
import { type Config, configOf } from "../config/config.ts";
import { defaultHost, isLoopback } from "../config/listen-urls.ts";
import { asConfigError, type Settings } from "../config/settings.ts";
import { openOutputs } from "../log/outputs.ts";
import { ZapLog } from "../log/zap-log.ts";
import { MachineClock } from "../system/clock.ts";
import { type Failure, failureOf, type MemberReport, type MemberThreadOptions } from "./member-thread.ts";
import type { SupervisedServer } from "./supervised-server.ts";
import { exitOnUncaught, withAdvice } from "./uncaught-errors.ts";

class EmbeddedMember {
  readonly #options: MemberThreadOptions;
  readonly #report: (report: MemberReport) => void;
  /** null until the member is open. */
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
      config = await withChosenDirectory(this.#options.settings);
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

  async #serve(config: Config, log: ZapLog): Promise<void> {
    // Loaded here, so that a refused configuration does not wait for it.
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
    // A member that leaves at its stop hears that it was removed.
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
    // The program is about to write, which a learner refuses.
    await server.current.untilVoter();
    if (this.#phase !== "serving") return;
    const { advertiseClientUrls: clientUrls, listenClientUrls, dataDirectory: dataDir } = server.current.config;
    const plain = listenClientUrls.find((url) => !isTls(url) && isLoopback(url));
    this.#report({
      kind: "serving",
      addresses: { clientUrls, peerUrls: server.current.peerUrls, localUrl: plain?.text ?? clientUrls[0]!, dataDir },
    });
  }

  /** Stops in order. A member that is not open yet has answered nobody, and ends at once. */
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

  /** Ends the thread before anything else is answered. */
  #fail(failure: Failure): never {
    this.#report(failure);
    process.exit(1);
  }

  async #openLog({ log: { level, format, outputs, rotation } }: Config): Promise<ZapLog> {
    const { forwardsLog, settings } = this.#options;
    const clock = new MachineClock();
    if (forwardsLog) {
      return new ZapLog({ level, format: "json", clock, write: (line) => this.#report({ kind: "logged", line }) });
    }
    // The program's standard error is its own: nothing is written to it, or even made, unless the program asks for it.
    if (!settings.has("log-outputs")) return new ZapLog({ level: "fatal", format, clock, write: () => {} });
    return new ZapLog({ level, format, clock, write: await openOutputs({ outputs, rotation }, clock) });
  }
}

/** Runs the member that this thread was started for. */
export async function runMemberThread(): Promise<void> {
  const port = parentPort!;
  const data = workerData as MemberThreadOptions;
  const member = new EmbeddedMember(data, (report) => port.postMessage(report));
  // There is one message: STOP.
  port.on("message", () => member.stop());
  await member.start();
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** As {@link embeddedConfig}, but a member without a directory or a name finds its data after a change of address, as `quorate serve` does. */
async function withChosenDirectory(given: Settings): Promise<Config> {
  const config = embeddedConfig(given);
  if (config.builtInCa === null || given.has("data-dir") || given.has("name")) return config;
  const choice = await import("./default-data-directory.ts");
  const found = { settings: given, file: null, fromVariables: new Set<string>() };
  const { dataDirectory, notices } = await choice.withChosenDirectory(configOf(given, false, defaultHost), found);
  return { ...embeddedConfig(new Map([...given, ["data-dir", dataDirectory]])), notices };
}

/** Another member on this machine, or another test, may have etcd's ports. */
const FREE_PORT = "http://127.0.0.1:0";

/**
 * The configuration of a member in another program's process. What is not given has the flag's default, except where that would
 * surprise a program: ports are free ones, and nothing is written to the program's standard error.
 *
 * Throws ConfigError.
 */
export function embeddedConfig(given: Settings): Config {
  // These stand for fixed ports, by which other machines find the member.
  if (given.has("address") || given.has("join")) {
    // The program may change its working directory later.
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

/** The URLs by which others reach a member that listens on `urls`: one that stands for all addresses names none of them. */
function reachable(urls: string): string {
  const hostOf = ({ host }: ServiceUrl): string | null =>
    ["", "0.0.0.0", "::"].includes(host) ? (defaultHost() ?? "127.0.0.1") : null;
  return asConfigError(() => parseUrls(urls))
    .map((url) => {
      const host = url.path === "" ? hostOf(url) : null;
      return host === null ? url.text : `${url.scheme}://${host}:${url.port}`;
    })
    .join(",");
}
