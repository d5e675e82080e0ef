/**
 * Remembers the observers that have disconnected from this member. These observers are not in the cluster's member
 * list, so nothing else would show that one is missing.
 *
 * Clean shutdowns are remembered too. If another member missed an observer's shutdown notice and reports the observer
 * as lost, this member's record corrects that report.
 */
import type { ObserverHello, ObserverProgress } from "@quorate/api/messages";

/**
 * The last information that an observer sent on one replication stream: its Hello message and its replication progress.
 */
export interface LastObserverStatus {
  readonly hello: ObserverHello;
  readonly progress: ObserverProgress;
  /** The time since the observer's last message, with the resolution of a heartbeat interval. */
  readonly silentMs: number;
}

const REMEMBERED_MS = 3_600_000;

export class DisconnectedObservers {
  readonly #countMax: number;
  /** The disconnected observers by ID, in order of disconnection. */
  readonly #disconnected = new Map<bigint, Omit<LastObserverStatus, "silentMs"> & { readonly heardMs: number }>();

  /** Beyond `countMax` observers, the oldest records are dropped. */
  constructor(countMax: number) {
    this.#countMax = countMax;
  }

  /**
   * Returns the disconnected observers that were last seen within the past hour. `nowMs` must come from the same clock
   * in all calls.
   */
  list(nowMs: number): LastObserverStatus[] {
    return [...this.#disconnected.values()]
      .map(({ hello, progress, heardMs }) => ({ hello, progress, silentMs: nowMs - heardMs }))
      .filter(({ silentMs }) => silentMs < REMEMBERED_MS);
  }

  add({ hello, progress, silentMs }: LastObserverStatus, nowMs: number): void {
    const heardMs = nowMs - silentMs;
    // Ignore this stream if there is a newer record of the same observer. An observer can reconnect while its old
    // stream is still half-open here, so the old stream may be the last to close.
    if (heardMs < (this.#disconnected.get(hello.id)?.heardMs ?? heardMs)) return;
    this.#disconnected.delete(hello.id);
    this.#disconnected.set(hello.id, { hello, progress, heardMs });
    if (this.#disconnected.size > this.#countMax) this.#disconnected.delete(this.#disconnected.keys().next().value!);
  }

  /**
   * Removes the record of a disconnected observer that has reconnected. An observer that lost its data returns with a
   * new ID, so records are also matched by name and client URLs.
   */
  reconnected({ id, name, clientUrls }: ObserverHello): void {
    for (const { hello } of this.#disconnected.values()) {
      const isSame = hello.id === id || (hello.name === name && hello.clientUrls.join() === clientUrls.join());
      if (isSame) this.#disconnected.delete(hello.id);
    }
  }
}
