/**
 * Reports the member's state to systemd, or another service manager that implements sd_notify(3): readiness, startup
 * progress, shutdown, and watchdog keepalives that show that the event loop is running.
 *
 *   NOTIFY_SOCKET ................ the manager's socket; unset if there is no manager
 *   WATCHDOG_USEC, WATCHDOG_PID .. the watchdog's timeout, and the process that it monitors
 *
 * systemd accepts messages only from the main process (NotifyAccess=main), so a helper program cannot send them.
 */
import { Intervals, type Log, silentLog, type Timers } from "@quorate/platform";
import { datagramSender } from "./unix-datagrams.ts";

type Send = (text: string) => void;

export type Environment = Readonly<Record<string, string | undefined>>;

export class ServiceManager {
  /** Sends a message to the service manager. Null if there is no manager or it is unreachable. */
  readonly #transport: ((text: string) => void) | null;
  readonly #log: Log;
  /** True if the last message could not be sent and a warning has been logged. */
  #isFailing = false;

  /**
   * Connects to the service manager named by the environment. On failure it logs one warning with advice, and all
   * methods do nothing.
   */
  static async find(environment: Environment, timers: Timers, log: Log): Promise<ServiceManager> {
    const address = environment.NOTIFY_SOCKET ?? "";
    if (address === "") return new ServiceManager(null, silentLog);
    let send: Send;
    try {
      if (!/^[/@]./.test(address))
        throw new Error(`NOTIFY_SOCKET is ${JSON.stringify(address)}, which is no Unix socket`);
      if (process.platform !== "linux") throw new Error("only Linux has service managers that listen to it");
      send = datagramSender(address);
    } catch (error) {
      log.warn(
        "cannot tell systemd when the member is ready, so a unit with Type=notify would time out: " +
          "set Type=exec in it (Type=simple before systemd 240) and no WatchdogSec",
        { error: firstLine(error) },
      );
      return new ServiceManager(null, silentLog);
    }
    const manager = new ServiceManager(send, log);
    const watchdogMs = watchdogMsOf(environment);
    // Send keepalives at half the timeout, as sd_watchdog_enabled(3) recommends.
    if (watchdogMs !== null) new Intervals(timers).every(watchdogMs / 2, () => manager.#send("WATCHDOG=1"));
    return manager;
  }

  private constructor(transport: ((text: string) => void) | null, log: Log) {
    this.#transport = transport;
    this.#log = log;
  }

  /** Reports that the member is ready to serve clients. */
  ready(): void {
    if (this.#transport === null) return;
    this.#log.info("notifying init daemon");
    if (this.#send("READY=1\nSTATUS=ready to serve client requests"))
      this.#log.info("successfully notified init daemon");
  }

  /** Sets the status line that `systemctl status` shows. */
  status(text: string): void {
    // The text may contain member names with line breaks, and the manager would parse each line as a separate message.
    this.#send(`STATUS=${text.replaceAll(/\s/g, " ")}`);
  }

  /**
   * Like {@link status}, but also extends the unit's TimeoutStartSec by one minute, for a startup that is making
   * progress.
   */
  working(text: string): void {
    this.status(text);
    this.#send("EXTEND_TIMEOUT_USEC=60000000");
  }

  stopping(): void {
    this.#send("STOPPING=1\nSTATUS=stopping");
  }

  /** Sends a message and returns true on success. A failure only logs a warning. */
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

/** Returns the watchdog timeout for this process, or null if the watchdog is disabled. */
function watchdogMsOf({ WATCHDOG_USEC: interval = "", WATCHDOG_PID: pid = "" }: Environment): number | null {
  if (pid !== "" && pid !== String(process.pid)) return null;
  const intervalMs = /^\d{1,19}$/.test(interval) ? Number(interval) / 1000 : 0;
  return intervalMs > 0 ? intervalMs : null;
}

/**
 * Returns the first line of an error message. Node's error for a missing package lists the importers on further lines.
 */
function firstLine(error: unknown): string {
  return (error as Error).message.split("\n")[0]!;
}
