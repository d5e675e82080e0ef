/** The time in which a process has no open member and waits for its cluster: probes are answered, and the log says what it waits for. */
import type { Platform } from "@quorate/member";

/** An unchanged reason is logged again after this time. */
const REPEAT_MS = 30_000;

type ClusterWaitDeps = Pick<Platform, "clock" | "log" | "timers">;
type AnsweringProbes = (work: () => Promise<void>) => Promise<void>;

export class ClusterWait {
  readonly #platform: ClusterWaitDeps;
  readonly #notify: (text: string) => void;
  readonly #answeringProbes: AnsweringProbes;
  /** Settles when the probes' listeners are closed; null outside of a wait. */
  #probes: Promise<void> | null = null;
  #stopProbes: () => void = () => {};
  #wake: () => void = () => {};
  #logged = { why: "", atMs: 0 };

  /** `notify` gets each line that is logged, for the service manager. */
  constructor(platform: ClusterWaitDeps, notify: (text: string) => void, answeringProbes: AnsweringProbes) {
    this.#platform = platform;
    this.#notify = notify;
    this.#answeringProbes = answeringProbes;
  }

  /** Answers probes until {@link end}. May be called again. Rejects with ListenError. */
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

  /** Resolves after the delay, or at {@link end}. Rejects as {@link begin} does. */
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

  /** Frees the probes' ports. */
  async end(): Promise<void> {
    const probes = this.#probes;
    this.#probes = null;
    this.#wake();
    this.#stopProbes();
    await probes;
  }
}
