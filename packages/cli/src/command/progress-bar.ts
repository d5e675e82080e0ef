/**
 * The progress bar of etcdctl's checks:
 *
 *     39 / 60 [----------------------------->_________________] 65.00% 150 p/s
 *
 * In a terminal, each frame overwrites the previous one. Otherwise frames are appended, as with etcdctl.
 */
import type { Clock, Timer, Timers } from "@quorate/platform";

export interface Screen {
  /** The terminal's width; 0 if it is unknown, and null if the output is not a terminal. */
  readonly columns: number | null;
  write(text: string): void;
}

const REFRESH_MS = 200;
const COLUMNS_DEFAULT = 100;
/**
 * The speed is a moving average: each sample covers at least SPEED_MS, and the newest sample has the weight
 * SPEED_SHARE.
 */
const SPEED_MS = 500;
const SPEED_SHARE = 2 / 31;

export class ProgressBar {
  readonly #total: number;
  readonly #done: () => number;
  readonly #screen: Screen;
  readonly #clock: Clock;
  readonly #timers: Timers;
  #timer: Timer;
  #start: Point | null = null;
  #last: Point | null = null;
  #speed = 0;

  /** Starts showing how much of `total` is `done`, and refreshes until `finish` is called. */
  constructor(total: number, done: () => number, screen: Screen, platform: { clock: Clock; timers: Timers }) {
    this.#total = total;
    this.#done = done;
    this.#screen = screen;
    this.#clock = platform.clock;
    this.#timers = platform.timers;
    this.#timer = this.#timers.after(REFRESH_MS, this.#refresh);
  }

  finish(): void {
    this.#timer.cancel();
    this.#show(true);
  }

  readonly #refresh = (): void => {
    this.#show(false);
    this.#timer = this.#timers.after(REFRESH_MS, this.#refresh);
  };

  #show(isFinished: boolean): void {
    const columns = this.#screen.columns === 0 ? COLUMNS_DEFAULT : this.#screen.columns;
    const now = { atMs: this.#clock.monotonicMs(), done: this.#done() };
    const speed = this.#speedAt(now, isFinished);
    const frame = renderProgress(now.done, this.#total, speed, columns ?? COLUMNS_DEFAULT, isFinished);
    this.#screen.write(columns === null ? frame : `\r${frame.padEnd(columns)}${isFinished ? "\n" : ""}`);
  }

  #speedAt(now: Point, isFinished: boolean): number {
    if (this.#start === null || this.#last === null) {
      this.#start = now;
      this.#last = now;
      return 0;
    }
    if (isFinished) return now.atMs > this.#start.atMs ? (now.done * 1000) / (now.atMs - this.#start.atMs) : 0;
    const tookMs = now.atMs - this.#last.atMs;
    if (tookMs < SPEED_MS) return this.#speed;
    const latest = ((now.done - this.#last.done) * 1000) / tookMs;
    this.#speed = this.#speed === 0 ? latest : latest * SPEED_SHARE + this.#speed * (1 - SPEED_SHARE);
    this.#last = now;
    return this.#speed;
  }
}

interface Point {
  readonly atMs: number;
  readonly done: number;
}

/** Renders one frame of the progress bar. `speed` is in units per second; 0 if it is unknown. */
export function renderProgress(
  done: number,
  total: number,
  speed: number,
  columns: number,
  isFinished: boolean,
): string {
  const before = `${done} / ${total} `;
  const after = ` ${((done * 100) / total).toFixed(2)}% ${speed === 0 ? "?" : Math.round(speed)} p/s`;
  const room = columns - before.length - after.length;
  if (room <= 0) return (before + after).slice(0, columns);
  return before + barOf(done / Math.max(done, total), room, isFinished) + after;
}

function barOf(share: number, columns: number, isFinished: boolean): string {
  if (columns < 3) return "[]".slice(2 - columns);
  const inside = columns - 2;
  const filled = Math.ceil(share * inside);
  const line = isFinished && share === 1 ? "-".repeat(filled) : `${"-".repeat(Math.max(filled - 1, 0))}>`;
  return `[${(filled === 0 ? "" : line).padEnd(inside, "_")}]`;
}
