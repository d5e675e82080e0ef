/**
 * Limits the lines of denied and failed requests, which anyone who reaches a port can cause. Without a limit, a flood of
 * them would fill the audit disk, and the lines of writes would be lost.
 *
 * It is a token bucket of bytes. Its lower half is reserved for hosts with few rejections, so that a flood from one host
 * does not hide those of another. Suppressed lines are counted by host, for a summary line.
 */

const BURST_BYTES = 4 * 1024 * 1024;
const BYTES_PER_MS = 64;
/** The bytes that one host may take from the reserved half between two summaries. */
const HOST_SHARE_BYTES = 2048;
const HOSTS_MAX = 256;
/** The key under which hosts beyond {@link HOSTS_MAX} are counted together. */
const OTHER_HOSTS = "other";

export class RejectionLimiter {
  #availableBytes = BURST_BYTES;
  #refilledMs: number;
  readonly #hosts = new Map<string, { reserveBytes: number; suppressed: number }>();

  constructor(nowMs: number) {
    this.#refilledMs = nowMs;
  }

  /** True if {@link takeSuppressed} has counts to reset. */
  get isLimiting(): boolean {
    return this.#hosts.size > 0;
  }

  /** True if a line of `sizeBytes` about `host` may be logged. Otherwise the line is counted as suppressed. */
  admits(host: string, sizeBytes: number, nowMs: number): boolean {
    this.#availableBytes = Math.min(BURST_BYTES, this.#availableBytes + (nowMs - this.#refilledMs) * BYTES_PER_MS);
    this.#refilledMs = nowMs;
    if (this.#availableBytes - sizeBytes < BURST_BYTES / 2) {
      const name = this.#hosts.has(host) || this.#hosts.size < HOSTS_MAX ? host : OTHER_HOSTS;
      const counts = this.#hosts.get(name) ?? { reserveBytes: 0, suppressed: 0 };
      this.#hosts.set(name, counts);
      if (counts.reserveBytes >= HOST_SHARE_BYTES || sizeBytes > this.#availableBytes) {
        counts.suppressed++;
        return false;
      }
      counts.reserveBytes += sizeBytes;
    }
    this.#availableBytes -= sizeBytes;
    return true;
  }

  /** Returns the number of lines suppressed for each host since the last call, and renews the hosts' shares. */
  takeSuppressed(): [host: string, count: number][] {
    const counts = [...this.#hosts].map(([host, { suppressed }]): [string, number] => [host, suppressed]);
    this.#hosts.clear();
    return counts.filter(([, count]) => count > 0);
  }
}
