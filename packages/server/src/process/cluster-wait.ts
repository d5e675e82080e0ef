/**
 * Manages the time during which the process has no open member and waits for its cluster: it responds to health probes
 * and logs the reason for the wait.
 */
import type { Platform } from "@quorate/member";

/** If the reason for waiting for the cluster has not changed, it is logged again after this time. */
const REPEAT_MS = 30_000;

type ClusterWaitDeps = Pick<Platform, "clock" | "log" | "timers">;
type AnsweringProbes = (work: () => Promise<void>) => Promise<void>;

export class ClusterWait {
  readonly #platform: ClusterWaitDeps;
  readonly #notify: (text: string) => void;
  readonly #answeringProbes: AnsweringProbes;
  /** Settles when the probe listeners have closed. Null while no wait is in progress. */
  #probes: Promise<void> | null = null;
  #stopProbes: () => void = () => {};
  #wake: () => void = () => {};
  #logged = { why: "", atMs: 0 };

  /** `notify` receives each logged message, to forward it to systemd. */
  constructor(platform: ClusterWaitDeps, notify: (text: string) => void, answeringProbes: AnsweringProbes) {
    this.#platform = platform;
    this.#notify = notify;
    this.#answeringProbes = answeringProbes;
  }

  /**
   * Starts responding to health probes until {@link end}. Idempotent. Rejects with ListenError if a port cannot be
   * bound.
   */
  begin(): Promise<void> {
    if (this.#probes !== null) return Promise.resolve();
    const stopped = new Promise<void>((resolve) => {
      this.#stopProbes = resolve;
    });
    return new Promise((listening, failed) => {
      const work = (): Promise<void> => {
        listening();
        return stopped;
      };
      this.#probes = this.#answeringProbes(work).catch(failed);
    });
  }

  /** Logs the reason for the wait, and resolves after the delay or at {@link end}. Rejects like {@link begin}. */
  async pause({ delayMs, why }: { readonly delayMs: number; readonly why: string }): Promise<void> {
    const { clock, log, timers } = this.#platform;
    await this.begin();
    if (this.#probes === null) return;
    const nowMs = clock.monotonicMs();
    if (why !== this.#logged.why || nowMs - this.#logged.atMs >= REPEAT_MS) {
      this.#logged = { why, atMs: nowMs };
      log.warn(why);
      this.#notify(why);
    }
    await new Promise<void>((resolve) => {
      const timer = timers.after(delayMs, resolve);
      this.#wake = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  /** Ends the wait and closes the probe listeners. */
  async end(): Promise<void> {
    const probes = this.#probes;
    this.#probes = null;
    this.#wake();
    this.#stopProbes();
    await probes;
  }
}
