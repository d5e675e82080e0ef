/**
 * Tells systemd, or another service manager with the protocol of sd_notify(3), how a member is doing: that clients may come,
 * what a start waits for, that it stops, and, if the manager has a watchdog, that the event loop still turns.
 *
 *   NOTIFY_SOCKET ................ the manager's socket; not set: there is no manager
 *   WATCHDOG_USEC, WATCHDOG_PID .. how often the watchdog wants to hear from which process before it ends that
 *
 * systemd takes messages from the member's own process only (NotifyAccess=main), so no other program can send them.
 */
import { Intervals, type Log, silentLog, type Timers } from "@quorate/platform";

type Send = (address: string, text: string) => void;

export type Environment = Readonly<Record<string, string | undefined>>;

export class ServiceManager {
  /** null: there is no manager, or it cannot be reached. */
  readonly #transport: ((text: string) => void) | null;
  readonly #log: Log;
  /** The manager did not take the last message, and the log has said so. */
  #isFailing = false;

  /** Connects to the manager that the environment names. If that fails, one warning says what to do, and calls have no effect. */
  static async find(environment: Environment, timers: Timers, log: Log): Promise<ServiceManager> {
    const address = environment.NOTIFY_SOCKET ?? "";
    if (address === "") return new ServiceManager(null, silentLog);
    let send: Send;
    try {
      if (!/^[/@]./.test(address))
        throw new Error(`NOTIFY_SOCKET is ${JSON.stringify(address)}, which is no Unix socket`);
      if (process.platform !== "linux") throw new Error("only Linux has service managers that listen to it");
      send = (await import("./libc.ts")).sendDatagram;
    } catch (error) {
      log.warn(
        "cannot tell systemd when the member is ready, so a unit with Type=notify would time out: " +
          "set Type=exec in it (Type=simple before systemd 240) and no WatchdogSec, or install quorate with its optional dependencies",
        { error: firstLine(error) },
      );
      return new ServiceManager(null, silentLog);
    }
    const manager = new ServiceManager((text) => send(address, text), log);
    const watchdogMs = watchdogMsOf(environment);
    // Half of what it allows, as sd_watchdog_enabled(3) advises.
    if (watchdogMs !== null) new Intervals(timers).every(watchdogMs / 2, () => manager.#send("WATCHDOG=1"));
    return manager;
  }

  private constructor(transport: ((text: string) => void) | null, log: Log) {
    this.#transport = transport;
    this.#log = log;
  }

  /** Clients may come. */
  ready(): void {
    if (this.#transport === null) return;
    this.#log.info("notifying init daemon");
    if (this.#send("READY=1\nSTATUS=ready to serve client requests"))
      this.#log.info("successfully notified init daemon");
  }

  /** One line, which `systemctl status` shows. */
  status(text: string): void {
    // The text may contain members' names with line breaks, and the manager would take each line for a message of its own.
    this.#send(`STATUS=${text.replaceAll(/\s/g, " ")}`);
  }

  /** As {@link status}, for a start that makes progress: a unit's TimeoutStartSec does not end it during the next minute. */
  working(text: string): void {
    this.status(text);
    this.#send("EXTEND_TIMEOUT_USEC=60000000");
  }

  stopping(): void {
    this.#send("STOPPING=1\nSTATUS=stopping");
  }

  /** A manager that does not listen costs the member nothing but a warning. Returns whether it took the message. */
  #send(text: string): boolean {
    try {
      this.#transport?.(text);
      this.#isFailing = false;
      return true;
    } catch (error) {
      if (!this.#isFailing) this.#log.warn("failed to notify systemd", { message: text.split("\n")[0], error });
      this.#isFailing = true;
      return false;
    }
  }
}

/** How often the manager wants to hear from this process; null: it does not. */
function watchdogMsOf({ WATCHDOG_USEC: interval = "", WATCHDOG_PID: pid = "" }: Environment): number | null {
  if (pid !== "" && pid !== String(process.pid)) return null;
  const intervalMs = /^\d{1,19}$/.test(interval) ? Number(interval) / 1000 : 0;
  return intervalMs > 0 ? intervalMs : null;
}

/** Node's error for a missing package names on further lines who asked for it. */
function firstLine(error: unknown): string {
  return (error as Error).message.split("\n")[0]!;
}
