/**
 * Measures how long a connection's requests have waited before the server reads them. A client that sends faster than
 * the server reads fills both sockets' buffers and then its own queue, where the server cannot see a request's age.
 *
 * So a server that is behind sends pings. The client puts each acknowledgement behind the requests that it has sent so
 * far. Whatever the server reads before an acknowledgement is therefore at least as old as its ping:
 *
 *   server   ping 1 ····· ping 2 ····· ping 3 ····· now
 *   socket   read ◀── request │ ack 1 │ request │ request │ ack 2 │ …      the first request is older than ping 1
 *
 * A connection that the server keeps up with costs nothing.
 */

/** The payload of these pings. */
export const BACKLOG_PING: Buffer = Buffer.from("backlog\0", "latin1");

/** The resolution of the measurement. */
const PING_INTERVAL_MS = 100;
/** Ten seconds of pings, which is longer than any request may wait. */
const PINGS_MAX = 100;

export class BacklogMeter {
  /** When each unacknowledged ping was sent, oldest first. */
  readonly #sentMs: number[] = [];
  #lastSentMs: number = Number.NEGATIVE_INFINITY;
  #behindMs = 0;

  /**
   * The least time that the requests now being read have waited. It grows only while the server is behind, so a client
   * that is merely slow to acknowledge has none.
   */
  get waitMs(): number {
    return this.#sentMs.length === 0 ? 0 : this.#behindMs - this.#sentMs[0]!;
  }

  /** Call when the connection's input has to wait for a later event-loop turn. Returns true if a ping must be sent. */
  fellBehind(nowMs: number): boolean {
    this.#behindMs = nowMs;
    if (nowMs - this.#lastSentMs < PING_INTERVAL_MS || this.#sentMs.length >= PINGS_MAX) return false;

    this.#lastSentMs = nowMs;
    this.#sentMs.push(nowMs);
    return true;
  }

  acknowledged(): void {
    this.#sentMs.shift();
  }
}
