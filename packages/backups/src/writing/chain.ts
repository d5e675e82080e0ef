/**
 * One chain on its way to the destination: when its next increment is due, the retries, and how far it lags.
 * continuous-backup.ts begins and ends it.
 *
 *   idle ──due──▶ cutting into the spool ──▶ uploading ──stored──▶ idle
 *
 * A step that fails is repeated after a backoff. An increment is cut only when the previous one is stored, so the
 * destination never has a gap.
 */
import type { MemberView } from "@quorate/member";
import { Backoff, type Log, throwIfBroken } from "@quorate/platform";
import { type ChainLimits, type ChainPosition, ChainWriter } from "./chain-writer.ts";
import { BaseMissingError, type Done, type SpooledIncrement, type Uploader } from "./uploader.ts";

/** The newest write in an increment or a full backup, with its Unix time. */
export interface StoredWrite {
  readonly revision: number;
  readonly timeMs: number;
}

export interface ChainDeps {
  /** The time between two increments. */
  readonly everyMs: number;
  readonly member: Pick<MemberView, "options" | "state">;
  readonly log: Log;
  openUploader(): Uploader;
}

/** None is called after {@link Chain.close}. */
export interface ChainCallbacks {
  /** An increment is stored. If `isBehind`, the next one is due at once. */
  stored(isBehind: boolean): void;
  /** An attempt has failed. If `isPermanent`, the chain must be closed. */
  failed(problem: string, isPermanent: boolean): void;
}

/** A chain is given up after this many times `stalledMs`, even if the store still has its changes. */
const ABANDONED_FACTOR = 10;
const PROBLEM_LENGTH_MAX = 400;
const RETRY_BACKOFF = new Backoff({ minMs: 1000, maxMs: 10_000 });
/** Replaces the backoff while the member stops. */
const DRAIN_RETRY_MS = 500;

/** The times in its fields are monotonic. */
export class Chain {
  readonly id: string;
  readonly writer: ChainWriter;
  readonly #deps: ChainDeps;
  readonly #limits: ChainLimits;
  readonly #callbacks: ChainCallbacks;
  /** Null until a backup of the chain has its markers. */
  #uploader: Uploader | null = null;
  #baseName: string | null = null;
  #stored: StoredWrite | null = null;
  #storedPosition: ChainPosition;
  /** What must be stored before the member exits; null until {@link drain}. */
  #drainTarget: ChainPosition | null = null;
  #isClosed = false;

  // The next increment.
  #dueMs = 0;
  #cutMs = 0;
  #spooled: SpooledIncrement | null = null;
  #isAttempting = false;
  #failureCount = 0;
  /** When the first attempt at it began; null before that. */
  #busySinceMs: number | null = null;

  /** Since when a change waits to be stored, at the latest. */
  #unstoredSinceMs: number | null = null;
  /** The oldest compaction that waits for the chain. */
  #delayedCompaction: { readonly revision: number; readonly sinceMs: number } | null = null;

  /** Begins at what the member has applied. The caller must {@link close} it. */
  constructor(id: string, deps: ChainDeps, limits: ChainLimits, callbacks: ChainCallbacks) {
    this.id = id;
    this.writer = new ChainWriter(id, deps.member.state, deps.member.options.clock, limits);
    this.#storedPosition = this.writer.cutPosition;
    this.#deps = deps;
    this.#limits = limits;
    this.#callbacks = callbacks;
  }

  /** The name of its latest full backup; null until the first is stored. */
  get baseName(): string | null {
    return this.#baseName;
  }

  /** False until its first full backup is stored, without which no increment can be restored. */
  get hasBase(): boolean {
    return this.#baseName !== null;
  }

  /** The end of its newest stored increment. */
  get stored(): StoredWrite | null {
    return this.#stored;
  }

  /** True from the first attempt at an increment until it is stored. */
  get isBusy(): boolean {
    return this.#busySinceMs !== null;
  }

  get isFailing(): boolean {
    return this.#failureCount > 0;
  }

  /** True if an increment has taken so long that another member may take over. */
  get isStalled(): boolean {
    return this.#busyMs >= this.#limits.stalledMs;
  }

  get hasUnstoredChanges(): boolean {
    return this.isBusy || this.writer.hasChanges;
  }

  /** How long the oldest change that is not stored has waited. */
  get lagMs(): number {
    return this.#unstoredSinceMs === null ? 0 : this.#nowMs - this.#unstoredSinceMs;
  }

  /** Why the chain is too slow to be kept, as a clause, or null. */
  get timeoutReason(): string | null {
    const { stalledMs } = this.#limits;
    const abandonedMs = stalledMs * ABANDONED_FACTOR;

    if (this.#delayedCompaction !== null) {
      // Nothing can be stored while the first backup is verified, which takes minutes for a large database.
      const delayMsMax = this.hasBase ? stalledMs : abandonedMs;
      const delayMs = this.#nowMs - this.#delayedCompaction.sinceMs;
      if (delayMs >= delayMsMax) return "the increments have not kept up with the compactions";
    }

    return this.#busyMs >= abandonedMs ? "no increment could be stored" : null;
  }

  /** True if all that was applied at {@link drain} can be restored. Other members may have written more since. */
  get isDrained(): boolean {
    const target = this.#drainTarget ?? this.writer.appliedPosition;
    const stored = this.#storedPosition;
    return this.hasBase && stored.revision >= target.revision && stored.journalCount >= target.journalCount;
  }

  /** Ends a backoff, and makes every further change due at once. Only the first call counts. */
  drain(): void {
    if (this.#drainTarget !== null) return;

    this.#drainTarget = this.writer.appliedPosition;
    this.#dueMs = 0;
  }

  allowUploads(): void {
    this.#uploader ??= this.#deps.openUploader();
  }

  baseStored(name: string): void {
    // The time that the first backup took does not count against the increments.
    if (!this.hasBase) this.#delayedCompaction = null;
    this.#baseName = name;
  }

  /** Notes since when changes and compactions wait, for {@link lagMs} and {@link timeoutReason}. */
  noteWaits(): void {
    const { writer } = this;
    if (writer.hasChanges) this.#unstoredSinceMs ??= this.#nowMs;

    const hasPassedCompaction = this.#delayedCompaction !== null && writer.revision >= this.#delayedCompaction.revision;
    if (hasPassedCompaction) this.#delayedCompaction = null;

    if (writer.isDelayingCompaction) {
      const revision = this.#deps.member.state.store.compactRevision;
      this.#delayedCompaction ??= { revision, sinceMs: this.#nowMs };
    }
  }

  storeIfDue(): void {
    const uploader = this.#uploader;
    if (uploader === null || this.#isAttempting) return;

    const hasWork = this.#spooled !== null || this.writer.hasChanges;
    const isAwaited = this.writer.isDelayingCompaction || this.#drainTarget !== null;
    const isUrgent = isAwaited && !this.isFailing;
    const isDue = isUrgent || this.#nowMs >= this.#dueMs;
    if (!hasWork || !isDue) return;

    this.#isAttempting = true;
    this.#busySinceMs ??= this.#nowMs;
    this.#dueMs = this.#nowMs + this.#deps.everyMs;
    if (this.#spooled === null) this.#cut(uploader);
    else this.#upload(uploader, { ...this.#spooled, isRetry: true });
  }

  /** Does not wait for an upload in flight. */
  close(reason: string): void {
    this.#isClosed = true;
    this.writer.close(reason);
    this.#uploader?.close();
  }

  #cut(uploader: Uploader): void {
    this.#cutMs = this.#nowMs;
    const slices = this.writer.cut();
    let sizeBytes = 0;

    const spoolNextSlice = (): void => {
      let next: ReturnType<typeof slices.next>;
      try {
        next = slices.next();
      } catch (error) {
        throwIfBroken(error);
        return this.#failed(error as Error);
      }
      if (next.done) return this.#upload(uploader, { increment: next.value, sizeBytes, isRetry: false });

      uploader.spool(next.value, sizeBytes, this.#onSuccess(spoolNextSlice));
      sizeBytes += next.value.length;
    };
    spoolNextSlice();
  }

  #upload(uploader: Uploader, spooled: SpooledIncrement): void {
    this.#spooled = spooled;
    const done = this.#onSuccess(() => this.#uploaded(spooled));
    uploader.store(spooled, this.#baseName, done);
  }

  /** Returns a callback for the uploader, which continues with `next` unless the call has failed. */
  #onSuccess(next: () => void): Done {
    return (error) => {
      if (this.#isClosed) return;
      if (error === null) next();
      else this.#failed(error);
    };
  }

  #uploaded({ increment, sizeBytes, isRetry }: SpooledIncrement): void {
    if (this.isFailing) this.#deps.log.info("increments are stored again");

    this.#stored = { revision: increment.revision, timeMs: increment.timeMs };
    this.#storedPosition = this.writer.cutPosition;
    this.#spooled = null;
    this.#isAttempting = false;
    this.#failureCount = 0;
    this.#busySinceMs = null;

    // A full increment may have left out changes from before its cut.
    const isFull = sizeBytes >= this.#limits.incrementBytes;
    if (!isFull) this.#unstoredSinceMs = this.writer.hasChanges ? this.#cutMs : null;

    const isBehind = isRetry || isFull;
    if (isBehind) this.#dueMs = 0;
    this.#callbacks.stored(isBehind);
  }

  #failed(error: Error): void {
    const problem = error.message.slice(0, PROBLEM_LENGTH_MAX);
    const isPermanent = error instanceof BaseMissingError;
    if (!isPermanent && !this.isFailing) this.#deps.log.warn("failed to store an increment", { error: problem });

    this.#isAttempting = false;
    this.#failureCount++;
    const delayMs = this.#drainTarget === null ? RETRY_BACKOFF.delayMs(this.#failureCount) : DRAIN_RETRY_MS;
    this.#dueMs = this.#nowMs + Math.min(this.#deps.everyMs, delayMs);
    this.#callbacks.failed(problem, isPermanent);
  }

  get #busyMs(): number {
    return this.#busySinceMs === null ? 0 : this.#nowMs - this.#busySinceMs;
  }

  get #nowMs(): number {
    return this.#deps.member.options.clock.monotonicMs();
  }
}
