/**
 * Tracks known corruption in a member's database. Storage detects it by checksums and throws to the reader. The
 * consequence depends on the reader:
 *
 *   a client's read, hash or snapshot   the call fails with DATA_LOSS (responses/respond.ts)
 *   a watcher                           all watch streams are closed, see {@link CorruptionTracker.guard}
 *   a compaction                        it drops the corrupt records if it keeps none of them, and is stuck otherwise (compactor.ts)
 *   an entry that is being applied      the member halts with {@link MemberHalted}, and stops writing to the database
 *
 * In each case the server is notified, and fetches an intact database from a peer if it can
 * (startup/database-repair.ts).
 */
import { StorageCorruptError, type Store, type WatchSource } from "@quorate/mvcc";
import type { Log } from "@quorate/platform";

/** The member cannot continue with this corrupt database. Its WAL is intact. */
export class MemberHalted extends Error {
  readonly kind = "MemberHalted";

  constructor(cause: StorageCorruptError) {
    super(`Raft log entries cannot be applied, because ${cause.message}`, { cause });
  }
}

/** A watch stream that must be closed when the history is corrupt. */
export interface HistoryReader {
  /**
   * Called when the history up to `revision` is partly unreadable. The reader must deliver no more events. It must not
   * call the watch hub (the event dispatcher) from this method, because the hub is in the middle of a read.
   */
  historyLost(error: StorageCorruptError, revision: number): void;
}

/** The maximum number of distinct corrupt locations to log. A failing disk has thousands of them. */
const LOGGED_MAX = 100;

export class CorruptionTracker {
  readonly readers: Set<HistoryReader> = new Set();
  readonly #log: Log;
  readonly #onFirstCorruption: (error: StorageCorruptError) => void;
  readonly #logged = new Set<string>();
  #text: string | null = null;

  /** `onFirstCorruption` is called synchronously, from within the operation that found the corruption. */
  constructor(log: Log, onFirstCorruption: (error: StorageCorruptError) => void) {
    this.#log = log;
    this.#onFirstCorruption = onFirstCorruption;
  }

  /** A human-readable description of the first corruption found; null if none is known. */
  get text(): string | null {
    return this.#text;
  }

  /** Marks the database as corrupt, with the description that was saved before the member restarted. */
  recall(text: string): void {
    this.#text ??= text;
  }

  /**
   * Clears the record of corruption. Call when the database was replaced or is intact again. Returns true if the
   * database was marked as corrupt before this call.
   */
  forget(): boolean {
    const wasKnown = this.#text !== null;
    this.#text = null;
    this.#logged.clear();
    return wasKnown;
  }

  /** Records a corruption. May be called repeatedly for the same location. */
  found(error: StorageCorruptError): void {
    if (this.#logged.has(error.message) || this.#logged.size === LOGGED_MAX) return;
    this.#logged.add(error.message);
    const { revisions } = error;
    const fields = revisions === null ? {} : { "first-revision": revisions.first, "last-revision": revisions.last };
    this.#log.error("the database is corrupt", { ...fields, error });
    if (this.#logged.size > 1) return;
    this.#text = corruptionMessage(error);
    this.#onFirstCorruption(error);
  }

  /**
   * Returns a wrapper around the store for the watch hub, which dispatches events to all watchers. The hub cannot
   * recover from an exception, so the wrapper reports corrupt records as missing instead of throwing. Before that, it
   * closes all watch streams in {@link readers}, so that no client receives events with a gap.
   */
  guard(store: Store): WatchSource {
    const lose = (error: unknown, revision: (corruption: StorageCorruptError) => number): void => {
      if (!(error instanceof StorageCorruptError)) throw error;
      for (const reader of [...this.readers]) reader.historyLost(error, revision(error));
    };
    return {
      get revision(): number {
        return store.revision;
      },
      get compactRevision(): number {
        return store.compactRevision;
      },
      pin: (revision) => store.pin(revision),
      unpin: (revision) => store.unpin(revision),
      // Newly committed records are in memory and cannot be corrupt.
      read: (node, span) => store.read(node, span),
      takeStepsBack: () => store.takeStepsBack(),
      changesFrom: (revision, visitor, sub) => {
        try {
          store.changesFrom(revision, visitor, sub);
        } catch (error) {
          lose(error, ({ revisions }) => Math.max(revision, revisions?.last ?? 0));
        }
      },
      previous: (key, keyStart, keyEnd, revision, span) => {
        try {
          return store.previous(key, keyStart, keyEnd, revision, span);
        } catch (error) {
          lose(error, () => revision);
          return false;
        }
      },
    };
  }
}

/**
 * Describes a corruption by revisions and without file paths, because clients see it too. The health package parses
 * this text.
 */
export function corruptionMessage({ revisions }: StorageCorruptError): string {
  const text = "this member's database is damaged";
  if (revisions === null) return text;
  const { first, last } = revisions;
  return first === last ? `${text} at revision ${first}` : `${text} at revisions ${first} to ${last}`;
}
