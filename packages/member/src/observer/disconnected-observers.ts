/**
 * What a member remembers of observers whose lines have ended. No list says which observers there should be, so this is the only way
 * to tell that one is missing. Goodbyes are remembered too: a member that the observer did not reach at its end takes it for lost.
 */
import type { ObserverHello, ObserverProgress } from "@quorate/api/messages";

/** What an observer has said on one line. */
export interface LastObserverStatus {
  readonly hello: ObserverHello;
  readonly progress: ObserverProgress;
  /** The time since it last said anything, in steps of a heartbeat. */
  readonly silentMs: number;
}

const REMEMBERED_MS = 3_600_000;

export class DisconnectedObservers {
  readonly #countMax: number;
  /** By id, in the order in which their lines have ended. */
  readonly #disconnected = new Map<bigint, Omit<LastObserverStatus, "silentMs"> & { readonly heardMs: number }>();

  /** Beyond `countMax` observers the earliest are forgotten. */
  constructor(countMax: number) {
    this.#countMax = countMax;
  }

  /** Those that were heard within the last hour. `nowMs` is of the same clock in all calls. */
  list(nowMs: number): LastObserverStatus[] {
    return [...this.#disconnected.values()]
      .map(({ hello, progress, heardMs }) => ({ hello, progress, silentMs: nowMs - heardMs }))
      .filter(({ silentMs }) => silentMs < REMEMBERED_MS);
  }

  add({ hello, progress, silentMs }: LastObserverStatus, nowMs: number): void {
    const heardMs = nowMs - silentMs;
    // A line that has broken unnoticed may end after its successor.
    if (heardMs < (this.#disconnected.get(hello.id)?.heardMs ?? heardMs)) return;
    this.#disconnected.delete(hello.id);
    this.#disconnected.set(hello.id, { hello, progress, heardMs });
    if (this.#disconnected.size > this.#countMax) this.#disconnected.delete(this.#disconnected.keys().next().value!);
  }

  /** Forgets an observer that has come back. Without its data it has another id, but the same name and addresses. */
  reconnected({ id, name, clientUrls }: ObserverHello): void {
    for (const { hello } of this.#disconnected.values()) {
      const isSame = hello.id === id || (hello.name === name && hello.clientUrls.join() === clientUrls.join());
      if (isSame) this.#disconnected.delete(hello.id);
    }
  }
}
