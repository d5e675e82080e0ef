/**
 * Brings parts of files into the system's cache, in threads of libuv's pool. The log is written in that pool too, which has four
 * threads, so only two fetches run at once. The others wait: there is at most one for each call that a client has open.
 */
import { close, open, read } from "node:fs";

const RUNNING_MAX = 2;
/** The system reads ahead by itself behind a long read. */
const FETCHED_BYTES_MAX = 2 * 1024 * 1024;

export class FilePrefetcher {
  readonly #waiting = new Set<() => void>();
  #runningCount = 0;

  /** As StoragePlatform.fetch. Errors are left to the read that follows. */
  add(path: string, offset: number, sizeBytes: number, done: () => void): void {
    const ended = (): void => {
      this.#runningCount--;
      this.#beginNext();
      done();
    };
    this.#waiting.add(() => {
      open(path, "r", (error, descriptor) => {
        if (error !== null) return ended();
        const into = Buffer.allocUnsafe(Math.min(sizeBytes, FETCHED_BYTES_MAX));
        read(descriptor, into, 0, into.length, offset, () => close(descriptor, ended));
      });
    });
    this.#beginNext();
  }

  #beginNext(): void {
    const [next] = this.#waiting;
    if (next === undefined || this.#runningCount === RUNNING_MAX) return;
    this.#waiting.delete(next);
    this.#runningCount++;
    next();
  }
}
