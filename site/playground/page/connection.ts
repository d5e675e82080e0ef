/** The page's end of a worker, which runs one cluster. */
import type { Frame, Request } from "../protocol.ts";

export type Send = (request: Request) => void;

export class Connection {
  readonly #worker = new Worker("worker.js", { type: "module" });
  #pendingCount = 0;

  constructor(onFrame: (frame: Frame) => void, onError: (message: string) => void) {
    this.#worker.onmessage = ({ data }: MessageEvent<Frame>) => {
      this.#pendingCount--;
      onFrame(data);
    };
    this.#worker.onerror = ({ message }) => onError(message ?? "its worker could not be loaded");
  }

  get isIdle(): boolean {
    return this.#pendingCount === 0;
  }

  send(request: Request): void {
    this.#pendingCount++;
    this.#worker.postMessage(request);
  }

  close(): void {
    this.#worker.onmessage = null;
    this.#worker.terminate();
  }
}
