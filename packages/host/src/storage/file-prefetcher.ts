/**
 * Prefetches file ranges into the page cache, using libuv's thread pool. That pool has four threads and also writes the
 * WAL, so only two prefetches run at a time. The rest are queued, at most one for each open client call.
 */
import { close, open, read } from "node:fs";

const RUNNING_MAX = 2;
/** The maximum size of one prefetch. After a long read, the kernel's readahead continues on its own. */
const FETCHED_BYTES_MAX = 2 * 1024 * 1024;

export class FilePrefetcher {
  readonly #waiting = new Set<() => void>();
  #runningCount = 0;

  /** Implements StoragePlatform.fetch. Errors are ignored, because the actual read that follows reports them. */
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
