/**
 * Finds the keys that are written and deleted again while `undelete` waits for its answer. A put's own condition, that its
 * key is absent, cannot see that. It watches from the start, because a compaction during the question must do no harm: the
 * plan may then have the only copy of the values.
 */
import { latin1Text } from "@quorate/platform/bytes";
import { changesOf, type RevisionRange } from "./change-stream.ts";
import type { HistoryReader } from "./history-reader.ts";

export class LaterDeletions {
  /** Resolves when the watch has caught up. Rejects like `changesOf`. */
  readonly started: Promise<void>;
  readonly #reader: HistoryReader;
  readonly #revisions: RevisionRange & { lastRevision: number };
  readonly #keys = new Set<string>();
  readonly #reading: Promise<void>;

  /** Begins to watch the deletions after `revision`. Call `close` after use. */
  constructor(reader: HistoryReader, revision: number) {
    this.#reader = reader;

    const { promise: hasCaughtUp, resolve: caughtUp } = Promise.withResolvers<void>();
    this.#revisions = { firstRevision: revision + 1, lastRevision: Infinity, isDeletionsOnly: true, caughtUp };
    this.#reading = this.#read();
    this.started = Promise.race([hasCaughtUp, this.#reading]);
  }

  /** Resolves with the keys that were deleted so far, as Latin-1 text. Rejects like `changesOf`. */
  async untilNow(): Promise<ReadonlySet<string>> {
    this.#revisions.lastRevision = (await this.#reader.header()).revision;
    if (this.#revisions.lastRevision >= this.#revisions.firstRevision) await this.#reading;
    return this.#keys;
  }

  close(): void {
    this.#revisions.lastRevision = 0;
  }

  async #read(): Promise<void> {
    for await (const deletions of changesOf(this.#reader, this.#revisions)) {
      for (const { key } of deletions) this.#keys.add(latin1Text(key));
    }
  }
}
