/**
 * Sends periodic progress notifications, which report the revision up to which a watcher has received all events. A
 * client requests them when it creates a watcher. After a lost connection it can then resume from a recent revision,
 * even if the watched keys have not changed for a long time.
 *
 *   each interval ─▶ each watcher with progress_notify ─▶ no events in the last interval? synced? ─▶ notify
 */
import type { Watcher, WatchStream } from "@quorate/mvcc";
import type { Timer } from "@quorate/platform";
import type { MemberView } from "../../member-view.ts";

// Per-watcher flags of a watch stream, stored as bits on each Watcher.

/** The client requested progress notifications. */
export const WANTS_PROGRESS = 1;
/** The client requested that large responses be fragmented. */
export const WANTS_FRAGMENTS = 2;
/** The watcher received events in the current interval, so it needs no progress notification. */
export const HAD_EVENTS = 4;

/** Each stream's interval is up to 10% longer, as in etcd, so that streams do not all notify at the same time. */
const JITTER = 0.1;
/** The number of watchers notified per event-loop turn, which takes about a millisecond. */
const WATCHERS_PER_SLICE = 1000;

/** The stream that sends the notifications. */
export interface ProgressSender {
  /** False while the stream's send queue is so long that a progress notification would be useless. */
  readonly canSendProgress: boolean;
  sendProgress(watcher: Watcher, revision: number): void;
}

export class ProgressNotifications {
  readonly #member: MemberView;
  readonly #stream: WatchStream;
  readonly #sender: ProgressSender;
  #timer: Timer;

  /** Starts the notification timer. */
  constructor(member: MemberView, stream: WatchStream, sender: ProgressSender) {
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

  /** Stops the timer. Call this when the stream is closed. */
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

  /** Notifies the next batch of watchers. Returns false if some are left for a later event-loop turn. */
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
