/** Pause, step and speed. Turns the browser's animation frames into simulated time. */
import type { Connection } from "./connection.ts";
import { byId, setText } from "./elements.ts";

/** A slow machine or a hidden tab does not catch up on more real time than this. */
const FRAME_MS_MAX = 200;

export class TimeControls {
  readonly #connection: Connection;
  #animation = 0;
  #lastMs = 0;

  constructor(connection: Connection) {
    this.#connection = connection;
    byId("step").onclick = () => {
      this.setPaused(true);
      connection.send({ kind: "step" });
    };
    this.setPaused(matchMedia("(prefers-reduced-motion: reduce)").matches);
  }

  setPaused(isPaused: boolean): void {
    const pause = byId("pause");
    setText(pause, isPaused ? "Resume time" : "Pause time");
    pause.onclick = () => this.setPaused(!isPaused);
    pause.classList.toggle("primary", isPaused);
    document.body.classList.toggle("paused", isPaused);
    cancelAnimationFrame(this.#animation);
    this.#lastMs = performance.now();
    if (!isPaused) this.#animation = requestAnimationFrame(this.#tick);
  }

  readonly #tick = (): void => {
    this.#animation = requestAnimationFrame(this.#tick);
    if (!this.#connection.isIdle) return;
    const nowMs = performance.now();
    const speed = Number(byId<HTMLSelectElement>("speed").value);
    this.#connection.send({ kind: "advance", byMs: speed * Math.min(FRAME_MS_MAX, nowMs - this.#lastMs) });
    this.#lastMs = nowMs;
  };
}
