/**
 * Tells the watchers of one stream from time to time up to which revision they have got all events. Clients ask for that when
 * they create a watcher, and can then continue from a recent revision after a lost connection although nothing has changed for
 * long.
 *
 *   each interval ─▶ each watcher that asked for it ─▶ no events since the last interval? up to date? ─▶ notified
 */
import type { Watcher, WatchStream } from "@quorate/mvcc";
import type { Timer } from "@quorate/platform";
import type { MemberView } from "../../member-view.ts";

// What a watch stream notes about each of its watchers, as bits of `Watcher.notes`.

/** The client asked for progress notifications. */
export const WANTS_PROGRESS = 1;
/** The client asked for large revisions in fragments. */
export const WANTS_FRAGMENTS = 2;
/** The watcher has got events since the last progress notification was due, so it needs none. */
export const HAD_EVENTS = 4;

/** Each stream's interval is up to a tenth longer, as in etcd, so that they don't all notify at once. */
const JITTER = 0.1;
/** Watchers notified in one turn, which takes about a millisecond. */
const WATCHERS_PER_SLICE = 1000;

/** The stream that sends the notifications. */
export interface ProgressSender {
  /** False while so much waits for the client that a notification would be of no use. */
  readonly canSendProgress: boolean;
  sendProgress(watcher: Watcher, revision: number): void;
}

export class ProgressNotifications {
  readonly #member: Pick<MemberView, "counters" | "options" | "state">;
  readonly #stream: WatchStream;
  readonly #sender: ProgressSender;
  #timer: Timer;

  /** Begins to notify. */
  constructor(member: Pick<MemberView, "counters" | "options" | "state">, stream: WatchStream, sender: ProgressSender) {
    this.#member = member;
    this.#stream = stream;
    this.#sender = sender;
    const { timers, progressNotifyMs, random } = member.options;
    const intervalMs = progressNotifyMs * (1 + (JITTER * random.below(1000)) / 1000);
    const fire = (): void => {
      this.#notify(stream.watchers.values());
      this.#timer = timers.after(intervalMs, fire);
    };
    this.#timer = timers.after(intervalMs, fire);
  }

  /** Call when the stream is closed. */
  end(): void {
    this.#timer.cancel();
  }

  #notify(watchers: Iterator<Watcher>): void {
    const { counters, options } = this.#member;
    const startedMs = options.clock.monotonicMs();
    const isDone = this.#notifySome(watchers);
    counters.watchProgressSeconds.observe((options.clock.monotonicMs() - startedMs) / 1000);
    if (!isDone) options.timers.nextTurn(() => this.#notify(watchers));
  }

  /** Notifies the next watchers. Returns false if some are left for a later turn. */
  #notifySome(watchers: Iterator<Watcher>): boolean {
    for (let i = 0; i < WATCHERS_PER_SLICE; i++) {
      const { done, value: watcher } = watchers.next();
      if (done === true || this.#stream.isClosed) return true;
      const isDue = (watcher.sinkFlags & (WANTS_PROGRESS | HAD_EVENTS)) === WANTS_PROGRESS;
      const revision = isDue && this.#sender.canSendProgress ? this.#member.state.hub.watcherProgress(watcher) : 0;
      if (revision > 0) this.#sender.sendProgress(watcher, revision);
      watcher.sinkFlags &= ~HAD_EVENTS;
    }
    return false;
  }
}
