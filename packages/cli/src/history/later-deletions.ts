/**
 * Finds the keys that are deleted after a plan was made, for `undelete` and `cluster merge`. A put's own condition, that its
 * key is absent, also holds if a client has created and deleted the key meanwhile.
 */
import { latin1Text } from "@quorate/platform/bytes";
import { changesOf, type RevisionRange } from "./change-stream.ts";
import type { HistoryReader } from "./history-reader.ts";

type OpenRange = RevisionRange & { lastRevision: number };

export class LaterDeletions {
  readonly #reader: HistoryReader;
  readonly #isPlanned: (key: string) => boolean;
  readonly #keys = new Set<string>();
  #unread: OpenRange;
  #watching: Promise<void> | null = null;

  /** Looks at the deletions after `revision`, and keeps the keys that `isPlanned` accepts. Keys are Latin-1 text. */
  constructor(reader: HistoryReader, revision: number, isPlanned: (key: string) => boolean = () => true) {
    this.#reader = reader;
    this.#isPlanned = isPlanned;
    this.#unread = deletionsAfter(revision);
  }

  /**
   * Reads deletions as they happen, so that a compaction before `untilNow` does no harm. Resolves when it has caught up.
   * Rejects like `changesOf`. Call `close` afterwards.
   */
  watch(): Promise<void> {
    const { promise: hasCaughtUp, resolve: caughtUp } = Promise.withResolvers<void>();
    this.#unread.caughtUp = caughtUp;
    this.#watching = this.#read();
    return Promise.race([hasCaughtUp, this.#watching]);
  }

  /** Resolves with the keys that were deleted so far. May be called again. Rejects like `changesOf`. */
  async untilNow(): Promise<ReadonlySet<string>> {
    const { revision } = await this.#reader.header();
    this.#unread.lastRevision = revision;
    if (revision >= this.#unread.firstRevision) await (this.#watching ?? this.#read());

    this.#unread = deletionsAfter(revision);
    this.#watching = null;
    return this.#keys;
  }

  close(): void {
    this.#unread.lastRevision = 0;
  }

  async #read(): Promise<void> {
    for await (const deletions of changesOf(this.#reader, this.#unread)) {
      for (const key of deletions.map((deletion) => latin1Text(deletion.key))) {
        if (this.#isPlanned(key)) this.#keys.add(key);
      }
    }
  }
}

function deletionsAfter(revision: number): OpenRange {
  return { firstRevision: revision + 1, lastRevision: Infinity, isDeletionsOnly: true };
}
