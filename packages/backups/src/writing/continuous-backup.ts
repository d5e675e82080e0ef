/**
 * A member's part in --backup-continuous. The member that makes a full backup then stores what changes, as a chain of
 * increments (chain-writer.ts), until another member has made a newer backup.
 *
 *   no chain ─▶ a snapshot begins ─▶ its name is claimed: increments are stored ─▶ the backup is stored: writing
 *       ▲──────────── the first backup fails, the destination stays away, or another member has taken over
 *
 * A chain is never resumed, by another member or after a restart. If nobody writes one, a full backup is due at once.
 * So no member has to prove that its history is that of a chain in the destination.
 */
import type { BackupsReport, ContinuousReport, LastBackup } from "@quorate/health";
import type { MemberView } from "@quorate/member";
import { Backoff, type Log, throwIfBroken } from "@quorate/platform";
import type { ChainLink, Increment } from "../format/increment-names.ts";
import { CHAIN_LIMITS, type ChainLimits, ChainWriter } from "./chain-writer.ts";

export type Done = (error: Error | null) => void;

/** An increment whose body is complete in the spool. `isRetry` is true if an earlier attempt may have stored it. */
export interface SpooledIncrement {
  readonly increment: Omit<Increment, "name">;
  readonly sizeBytes: number;
  readonly isRetry: boolean;
}

/** The backup that a chain continues has been deleted, so further increments would be useless. */
export class BaseMissingError extends Error {
  readonly kind = "BaseMissing";
}

/** Takes one chain's increments to the destination. Calls do not overlap, and `done` is never called synchronously. */
export interface Uploader {
  /** Writes a part of a body into the spool, which holds one increment. `slice` is borrowed until `done`. */
  spool(slice: Uint8Array, position: number, done: Done): void;
  /**
   * Stores the spooled increment durably. After a failure the spool still has it. Now and then it checks that the full
   * backup `baseName` still exists, and fails with {@link BaseMissingError} if not.
   */
  store(spooled: SpooledIncrement, baseName: string | null, done: Done): void;
  /** May be called at any time. */
  close(): void;
}

export interface ContinuousDeps {
  /** The time between two increments, and that between two scheduled full backups. */
  readonly everyMs: number;
  readonly backupEveryMs: number;
  readonly member: Pick<MemberView, "options" | "state">;
  readonly log: Log;
  /** Default: {@link CHAIN_LIMITS}. */
  readonly limits?: ChainLimits;
  /** Returns 8 random hexadecimal digits. */
  newChainId(): string;
  openUploader(): Uploader;
}

/** A chain is given up after this many times `stalledMs`, even if the store still has its changes. */
const ABANDONED_FACTOR = 10;
/** The other members are asked this often whether one of them writes a chain, unless increments are more frequent. */
const WATCH_MS = 10_000;
const PROBLEM_LENGTH_MAX = 400;
const RETRY_BACKOFF = new Backoff({ minMs: 1000, maxMs: 10_000 });

type Stored = Omit<NonNullable<ContinuousReport["stored"]>, "ageMs">;

/** One chain. Its times are monotonic. */
interface Run {
  readonly writer: ChainWriter;
  /** Its latest full backup; null until the first is stored. */
  baseName: string | null;
  /** Null until a backup of the chain has its markers. */
  uploader: Uploader | null;
  isWorking: boolean;
  /** The newest stored increment. */
  stored: Stored | null;
  pending: SpooledIncrement | null;
  /** When the next increment is due. */
  dueMs: number;
  /** Since when the next increment is being cut and uploaded; null while none is. */
  busySinceMs: number | null;
  failureCount: number;
  /** Since when a change waits to be stored, at the latest, and when the increment in the spool was cut. */
  unstoredSinceMs: number | null;
  cutMs: number;
  /** The oldest compaction that waits for the chain. */
  waiting: { readonly revision: number; readonly sinceMs: number } | null;
}

export class ContinuousBackup {
  readonly #deps: ContinuousDeps;
  readonly #limits: ChainLimits;
  readonly #startedMs: number;
  /** How long this member leaves it to others to begin a chain, if its own chains end without a stored increment. */
  readonly #restartBackoff: Backoff;
  #run: Run | null = null;
  /** The newest write that any member is known to have stored. */
  #stored: Stored | null = null;
  #problem: string | null = null;
  #stalledCount = 0;
  #pausedUntilMs = 0;
  /** When the other members were last asked, and when one of them last said that it writes a chain. */
  #askedMs = Number.NEGATIVE_INFINITY;
  #coveredMs = Number.NEGATIVE_INFINITY;

  constructor(deps: ContinuousDeps) {
    this.#deps = deps;
    this.#limits = deps.limits ?? CHAIN_LIMITS;
    this.#startedMs = this.#nowMs;
    this.#restartBackoff = new Backoff({
      minMs: Math.min(1000, deps.backupEveryMs),
      maxMs: deps.backupEveryMs,
      factor: 4,
    });
  }

  /** True if the other members should be asked for their reports, which {@link observe} takes. */
  get wantsReports(): boolean {
    return this.needsChain || this.#nowMs - this.#askedMs >= this.#watchMs;
  }

  /** True if nobody writes a chain. One unanswered poll is not enough, because a new chain costs a full backup. */
  get needsChain(): boolean {
    return (
      this.#run === null && this.#nowMs - this.#coveredMs > 1.5 * this.#watchMs + Math.min(2000, 2 * this.#deps.everyMs)
    );
  }

  /** False while another member should make the next full backup. */
  get isReady(): boolean {
    return this.#nowMs >= this.#pausedUntilMs && !this.#isStalled;
  }

  /** `hasObstacle` is true if this member may lag behind its cluster. */
  report(hasObstacle: boolean): ContinuousReport {
    const { everyMs, member } = this.#deps;
    const [run, stored, problem] = [this.#run, this.#stored, this.#problem];
    const wallMs = member.options.clock.wallMs();
    let lagMs = this.#nowMs - this.#startedMs;
    if (stored !== null && stored.revision >= member.state.store.revision) lagMs = 0;
    else if (stored !== null) lagMs = wallMs - (this.#timeOf(stored.revision + 1) ?? stored.timeMs);
    // The writer also knows of changes that create no revision, and needs no other member's clock.
    if (run !== null && run.baseName !== null && (run.busySinceMs !== null || run.writer.hasChanges))
      lagMs = Math.max(1, this.#nowMs - (run.unstoredSinceMs ?? this.#nowMs));
    return {
      everyMs,
      isWriting: run !== null && run.baseName !== null && !hasObstacle && !this.#isStalled,
      lagMs: Math.round(Math.max(0, lagMs)),
      ...(stored === null ? {} : { stored: { ...stored, ageMs: Math.round(Math.max(0, wallMs - stored.timeMs)) } }),
      ...(problem === null ? {} : { problem }),
    };
  }

  /** Takes the reports of the other members with the flag. `last` is the cluster's latest full backup. */
  observe(others: readonly Pick<BackupsReport, "continuous">[], last: Omit<LastBackup, "ageMs"> | undefined): void {
    this.#askedMs = this.#nowMs;
    const reports = others.map(({ continuous }) => continuous!);
    for (const { stored } of reports) this.#learn(stored ?? null);
    if (last !== undefined) this.#learnBackup(last);
    if (!reports.some(({ isWriting }) => isWriting === true)) return;
    this.#coveredMs = this.#nowMs;
    const run = this.#run;
    if (run === null) this.#problem = null;
    if (run === null || last === undefined || last.name === run.baseName) return;
    // The chain goes on until it has reached the other member's backup, so that no moment is left out.
    const hasHandedOver =
      run.busySinceMs === null && (!run.writer.hasChanges || (run.stored?.revision ?? 0) >= last.revision);
    if (hasHandedOver || this.#isStalled) this.#end(run, "another member has taken over", this.#isStalled);
  }

  /** Call just before a backup's snapshot begins. Begins a chain if there is none. */
  link(): ChainLink {
    const { state, options } = this.#deps.member;
    this.tick();
    this.#run ??= {
      writer: new ChainWriter(this.#deps.newChainId(), state, options.clock, this.#limits),
      ...{ baseName: null, uploader: null, isWorking: false, stored: null, pending: null },
      ...{ dueMs: 0, busySinceMs: null, failureCount: 0, unstoredSinceMs: null, cutMs: 0, waiting: null },
    };
    return this.#run.writer.link();
  }

  /** Call when the backup of `link` has its markers, which lead retention to the increments. */
  claimed({ chain }: ChainLink): void {
    const run = this.#run;
    if (run?.writer.link().chain === chain) run.uploader ??= this.#deps.openUploader();
  }

  /** Call after each attempt at a full backup, with the backup if it was stored. */
  attempted(backup: (Omit<LastBackup, "ageMs"> & { readonly link?: ChainLink | undefined }) | null): void {
    const run = this.#run;
    if (backup !== null) this.#learnBackup(backup);
    if (backup !== null && run?.failureCount === 0) this.#problem = null;
    if (run === null) return;
    if (run.baseName === null) run.waiting = null;
    if (backup?.link?.chain === run.writer.link().chain) run.baseName = backup.name;
    if (run.baseName === null) this.#end(run, "its first full backup has failed", false);
    else this.#learn(run.stored);
  }

  /** Call at least every second. `obstacle` says why this member's data must not be stored, if that is so. */
  tick(obstacle: string | null = null): void {
    const run = this.#run;
    if (run === null) return;
    const { writer } = run;
    const { stalledMs } = this.#limits;
    if (writer.hasChanges) run.unstoredSinceMs ??= this.#nowMs;
    if (run.waiting !== null && writer.revision >= run.waiting.revision) run.waiting = null;
    if (writer.isDelayingCompaction)
      run.waiting ??= { revision: this.#deps.member.state.store.compactRevision, sinceMs: this.#nowMs };
    // Nothing can be stored while the first backup is verified, which takes minutes for a large database.
    const waitMsMax = stalledMs * (run.baseName === null ? ABANDONED_FACTOR : 1);
    const reason = writer.breakReason ?? obstacle;
    if (reason !== null) this.#end(run, reason, true);
    else if (run.waiting !== null && this.#nowMs - run.waiting.sinceMs >= waitMsMax)
      this.#end(run, "the increments have not kept up with the compactions", true);
    else if (this.#busyMs(run) >= stalledMs * ABANDONED_FACTOR) this.#end(run, "no increment could be stored", true);
    else this.#storeIfDue(run);
  }

  /** Does not wait for the destination. The next full backup has the changes that are left. */
  stop(): void {
    const run = this.#run;
    if (run === null) return;
    const isComplete = run.busySinceMs === null && !run.writer.hasChanges;
    this.#end(run, `the member is stopping${isComplete ? "" : ", and its last changes are not stored"}`, false);
  }

  #end(run: Run, reason: string, isFailure: boolean): void {
    run.writer.close(reason);
    run.uploader?.close();
    this.#run = null;
    // A destination that takes backups but no increments must not get one full backup after another.
    if (isFailure) this.#pausedUntilMs = this.#nowMs + this.#restartBackoff.delayMs(++this.#stalledCount);
    this.#deps.log[isFailure ? "warn" : "info"]("ended a chain of increments", { reason });
  }

  #storeIfDue(run: Run): void {
    const { writer, uploader } = run;
    const isUrgent = writer.isDelayingCompaction && run.failureCount === 0;
    if (uploader === null || run.isWorking || (run.pending === null && !writer.hasChanges)) return;
    if (!isUrgent && this.#nowMs < run.dueMs) return;
    run.isWorking = true;
    run.busySinceMs ??= this.#nowMs;
    run.dueMs = this.#nowMs + this.#deps.everyMs;
    if (run.pending === null) run.cutMs = this.#nowMs;
    const cutting = writer.cut();
    let sizeBytes = 0;
    const step: Done = (error) => {
      if (this.#run !== run) return;
      if (error !== null) return this.#finished(run, error);
      try {
        const next = run.pending === null ? cutting.next() : null;
        if (next !== null && next.done !== true) {
          uploader.spool(next.value, sizeBytes, step);
          sizeBytes += next.value.length;
          return;
        }
        run.pending =
          next === null ? { ...run.pending!, isRetry: true } : { increment: next.value, sizeBytes, isRetry: false };
      } catch (failure) {
        throwIfBroken(failure);
        return this.#finished(run, failure as Error);
      }
      uploader.store(run.pending, run.baseName, (failure) => this.#run === run && this.#finished(run, failure));
    };
    step(null);
  }

  #finished(run: Run, error: Error | null): void {
    const { log } = this.#deps;
    run.isWorking = false;
    this.#problem = error?.message.slice(0, PROBLEM_LENGTH_MAX) ?? null;
    if (error instanceof BaseMissingError) return this.#end(run, error.message, true);
    if (error !== null) {
      if (run.failureCount++ === 0) log.warn("failed to store an increment", { error: this.#problem });
      run.dueMs = this.#nowMs + Math.min(this.#deps.everyMs, RETRY_BACKOFF.delayMs(run.failureCount));
      return;
    }
    if (run.failureCount > 0) log.info("increments are stored again");
    const { increment, sizeBytes, isRetry } = run.pending!;
    run.stored = { revision: increment.revision, timeMs: increment.timeMs };
    [run.pending, run.busySinceMs, run.failureCount, this.#stalledCount] = [null, null, 0, 0];
    if (run.baseName !== null) this.#learn(run.stored);
    const isFull = sizeBytes >= this.#limits.incrementBytes;
    if (!isFull) run.unstoredSinceMs = run.writer.hasChanges ? run.cutMs : null;
    if (!isRetry && !isFull) return;
    run.dueMs = 0;
    this.tick();
  }

  #learnBackup({ revision, timeMs }: Omit<LastBackup, "ageMs">): void {
    if (revision > (this.#stored?.revision ?? 0)) this.#learn({ revision, timeMs: this.#timeOf(revision) ?? timeMs });
  }

  /** A report may come from another release, so its values are checked. */
  #learn(stored: Stored | null): void {
    if (stored === null || !Number.isSafeInteger(stored.revision) || !Number.isFinite(stored.timeMs)) return;
    const { revision, timeMs } = this.#stored ?? { revision: 0, timeMs: 0 };
    if ((stored.revision - revision || stored.timeMs - timeMs) > 0)
      this.#stored = { revision: stored.revision, timeMs: stored.timeMs };
  }

  #timeOf(revision: number): number | null {
    return this.#deps.member.state.backend.revisionMetadata.of([revision])[0]?.timeMs || null;
  }

  #busyMs({ busySinceMs }: Run): number {
    return busySinceMs === null ? 0 : this.#nowMs - busySinceMs;
  }

  get #isStalled(): boolean {
    return this.#run !== null && this.#busyMs(this.#run) >= this.#limits.stalledMs;
  }

  get #watchMs(): number {
    return Math.min(this.#deps.everyMs, WATCH_MS);
  }

  get #nowMs(): number {
    return this.#deps.member.options.clock.monotonicMs();
  }
}
