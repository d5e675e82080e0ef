/** What commands have in common that hold a lock or lead: waiting for it, being told to stop, and giving it back. */
import type { Ahead, Hold } from "@quorate/client/recipes";
import { CommandError, EXIT } from "../command-line/command-tree.ts";

/** How long somebody is waited for without a word. */
const REPORT_AFTER_MS = 5_000;

/**
 * Tells at once of what has no lease, and so never goes by itself. Another holder is told of once, if the wait takes long. To be ended
 * with the wait.
 */
export class WaitNotifier {
  readonly #report: (text: string) => void;
  readonly #timer: NodeJS.Timeout;
  #holder: Ahead | null = null;
  #isLate = false;
  #isReported: boolean;

  /** `isQuiet`: waits that will end by themselves are no news, however long they take. */
  constructor(report: (text: string) => void, isQuiet = false) {
    this.#report = report;
    this.#isReported = isQuiet;
    this.#timer = setTimeout(() => {
      this.#isLate = true;
      this.#reportHolder();
    }, REPORT_AFTER_MS);
  }

  /** For a recipe's option of this name. */
  readonly onWait = (ahead: Ahead): void => {
    this.#holder = ahead.hasLease ? ahead : null;
    if (ahead.hasLease) this.#reportHolder();
    else this.#report(`waiting: ${ahead.text}\n`);
  };

  end(): void {
    clearTimeout(this.#timer);
    this.#isReported = true;
  }

  #reportHolder(): void {
    if (!this.#isLate || this.#isReported || this.#holder === null) return;
    this.#isReported = true;
    this.#report(`waiting: ${this.#holder.text}\n`);
  }
}

/** How long a member is waited for. Without one, the others wait until the time of the lease is up. */
const RELEASE_TIMEOUT_MS = 3_000;

/** Ends what a command held, and lets the next one have its turn, at once if a member can be asked. */
export async function releaseHold(held: Hold): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, RELEASE_TIMEOUT_MS);
  });
  try {
    await Promise.race([held.close(), late]);
  } finally {
    clearTimeout(timer);
  }
}

/**
 * A signal that aborts, with the name as its reason, when the process is told to stop by Ctrl-C or SIGTERM. The process then has to
 * give back what it holds, and to end itself.
 */
export function stopSignal(signals: readonly NodeJS.Signals[] = ["SIGINT", "SIGTERM"]): AbortSignal {
  const controller = new AbortController();
  for (const signal of signals) process.on(signal, () => controller.abort(signal));
  return controller.signal;
}

/** Resolves when one of the signals aborts, with the first that has. */
export function firstOf(...signals: readonly AbortSignal[]): Promise<AbortSignal> {
  return new Promise((resolve) => {
    for (const signal of signals) {
      if (signal.aborted) resolve(signal);
      else signal.addEventListener("abort", () => resolve(signal), { once: true });
    }
  });
}

/** For `catch`: what was given up because of a signal is told as etcdctl tells it. */
export function canceled(stop: AbortSignal): (error: unknown) => never {
  return (error) => {
    throw stop.aborted ? new CommandError(EXIT.error, "context canceled", { cause: error }) : error;
  };
}

/** How long a session outlives its last renewal if nobody says: as with etcd's client. */
export const SESSION_TTL_SECONDS = 60;

/** In milliseconds. Go's client warns of what is no time, and takes its own. */
export function ttlOf(seconds: bigint): number {
  return 1000 * (seconds > 0n ? Number(seconds) : SESSION_TTL_SECONDS);
}
