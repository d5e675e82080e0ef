/**
 * Remembers observers (read replicas) whose replication streams have closed. Observers are in no member list, so this
 * is the only way to detect that an observer is missing. Clean shutdowns are remembered too, so that this member can
 * correct other members that missed the shutdown notice and report the observer as lost.
 */
import type { ObserverHello, ObserverProgress } from "@quorate/api/messages";

/**
 * The last information that an observer (a read replica) sent on one replication stream: its Hello message and its
 * replication progress.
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
  /** The disconnected observers (read replicas) by ID, in order of disconnection. */
  readonly #disconnected = new Map<bigint, Omit<LastObserverStatus, "silentMs"> & { readonly heardMs: number }>();

  /** Beyond `countMax` observers, the oldest records are dropped. */
  constructor(countMax: number) {
    this.#countMax = countMax;
  }

  /**
   * Returns the disconnected observers (read replicas) that were last seen within the past hour. `nowMs` must come from
   * the same clock in all calls.
   */
  list(nowMs: number): LastObserverStatus[] {
    return [...this.#disconnected.values()]
      .map(({ hello, progress, heardMs }) => ({ hello, progress, silentMs: nowMs - heardMs }))
      .filter(({ silentMs }) => silentMs < REMEMBERED_MS);
  }

  add({ hello, progress, silentMs }: LastObserverStatus, nowMs: number): void {
    const heardMs = nowMs - silentMs;
    // Keep the newer record: a half-open stream may be closed later than the stream that replaced it.
    if (heardMs < (this.#disconnected.get(hello.id)?.heardMs ?? heardMs)) return;
    this.#disconnected.delete(hello.id);
    this.#disconnected.set(hello.id, { hello, progress, heardMs });
    if (this.#disconnected.size > this.#countMax) this.#disconnected.delete(this.#disconnected.keys().next().value!);
  }

  /**
   * Removes the record of a disconnected observer (a read replica) that has reconnected. An observer that lost its data
   * returns with a new ID, so records are also matched by name and client URLs.
   */
  reconnected({ id, name, clientUrls }: ObserverHello): void {
    for (const { hello } of this.#disconnected.values()) {
      const isSame = hello.id === id || (hello.name === name && hello.clientUrls.join() === clientUrls.join());
      if (isSame) this.#disconnected.delete(hello.id);
    }
  }
}
