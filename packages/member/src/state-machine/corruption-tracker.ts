/**
 * What a member knows of rot in its database. Storage finds it by checksums, and throws at whoever reads there. What follows depends on
 * the reader:
 *
 *   a client's read, hash or snapshot   the call ends with DATA_LOSS (responses/respond.ts)
 *   a watcher                           all watch streams end, see {@link Damage.guard}
 *   a compaction                        it drops the corrupt records if it keeps none of them, and is stuck otherwise (compactor.ts)
 *   an entry that is being applied      the member halts with {@link MemberHalted}, and writes nothing more into the database
 *
 * In each case the owner is told, and gets a whole database from another member if it can (startup/database-repair.ts).
 */
import { StorageCorruptError, type Store, type WatchSource } from "@quorate/mvcc";
import type { Log } from "@quorate/platform";

/** The member cannot go on with this database. Its log is whole. */
export class MemberHalted extends Error {
  readonly kind = "MemberHalted";

  constructor(cause: StorageCorruptError) {
    super(`Raft log entries cannot be applied, because ${cause.message}`, { cause });
  }
}

/** A watch stream. */
export interface HistoryReader {
  /** The history up to `revision` cannot be read in full. The reader must pass on nothing more, and must not call the hub yet. */
  historyLost(error: StorageCorruptError, revision: number): void;
}

/** So many different places are logged: a dying disk has thousands. */
const LOGGED_MAX = 100;

export class CorruptionTracker {
  readonly readers: Set<HistoryReader> = new Set();
  readonly #log: Log;
  readonly #onFirstCorruption: (error: StorageCorruptError) => void;
  readonly #logged = new Set<string>();
  #text: string | null = null;

  /** `onFirstCorruption` is called for the first damage, in the middle of whatever has found it. */
  constructor(log: Log, onFirstCorruption: (error: StorageCorruptError) => void) {
    this.#log = log;
    this.#onFirstCorruption = onFirstCorruption;
  }

  /** Says for people where the first damage is; null while none is known. */
  get text(): string | null {
    return this.#text;
  }

  /** An earlier run has found damage in this database, and `text` was its {@link text}. */
  recall(text: string): void {
    this.#text ??= text;
  }

  /** Another database has taken this one's place, or this one is intact again. Returns whether damage was known. */
  forget(): boolean {
    const wasKnown = this.#text !== null;
    this.#text = null;
    this.#logged.clear();
    return wasKnown;
  }

  /** May be called again and again for the same place. */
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
   * The store as the watch hub reads it. The hub reads once for many watchers and cannot go on after an exception, so it is shown
   * nothing in place of what is damaged. All {@link readers} are ended first, so that none of them gets events with a gap.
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
      // What was committed just now is in memory.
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

/** Names the revisions, and no file: it is for clients too. Health's `damageIn` reads it. */
export function corruptionMessage({ revisions }: StorageCorruptError): string {
  const text = "this member's database is damaged";
  if (revisions === null) return text;
  const { first, last } = revisions;
  return first === last ? `${text} at revision ${first}` : `${text} at revisions ${first} to ${last}`;
}
