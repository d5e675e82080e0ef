/**
 * A member's part in --backup-continuous. The member that makes a full backup then stores what changes, as a chain of
 * increments (backups/src/chain-writer.ts), until another member has made a newer backup.
 *
 *   no chain ─▶ a snapshot begins ─▶ its name is claimed: increments are stored ─▶ the backup is stored: writing
 *       ▲──────────── the first backup fails, the destination stays away, or another member has taken over
 *
 * A chain is never resumed, by another member or after a restart. If nobody writes one, a full backup is due at once.
 * So no member has to prove that its history is that of a chain in the destination.
 *
 * One increment at a time waits in an unlinked file, from which the worker process uploads it.
 */
import { randomBytes } from "node:crypto";
import { close, write } from "node:fs";
import { mkdir } from "node:fs/promises";
import { promisify } from "node:util";
import { CHAIN_LIMITS, ChainWriter } from "@quorate/backups/chain-writer";
import { type ChainLink, type Increment, incrementName } from "@quorate/backups/increment-names";
import type { ContinuousReport, LastBackup } from "@quorate/health";
import type { MemberView } from "@quorate/member";
import { Backoff, type Log, throwIfBroken } from "@quorate/platform";
import type { BackupConfig } from "../config/backups.ts";
import { openUnlinked } from "../system/unlinked-file.ts";
import { checkWritableInBackground } from "../system/write-fence.ts";
import { CAUSE_LENGTH_MAX, SHORT_TIMEOUT_MS } from "./backup-attempt.ts";
import type { Candidate } from "./schedule.ts";
import { truncate } from "./snapshot-capture.ts";
import type { CallWorker } from "./worker-process.ts";

export interface ContinuousDeps {
  readonly config: BackupConfig;
  /** The time between two increments. */
  readonly everyMs: number;
  readonly member: Pick<MemberView, "options" | "state">;
  readonly scratch: string;
  readonly log: Log;
  /** Runs `work` with a worker process that has inherited `descriptor`. */
  withWorker(work: (callWorker: CallWorker) => Promise<void>, descriptor: number): Promise<void>;
  checkVolume(callWorker: CallWorker): Promise<void>;
}

/** After this long without a successful upload, another member may take over, and a compaction waits no longer. */
const STALLED_MS = 60_000;
/** After this long, the chain is given up even if the store still has its changes. */
const ABANDONED_MS = 10 * 60_000;
/** The other members are asked this often whether one of them writes a chain, unless increments are more frequent. */
const WATCH_MS = 10_000;
const RETRY_BACKOFF = new Backoff({ minMs: 1000, maxMs: 10_000 });

type Stored = Omit<NonNullable<ContinuousReport["stored"]>, "ageMs">;

/** One chain. Its times are monotonic. */
interface Run {
  readonly writer: ChainWriter;
  /** Its latest full backup; null until the first is stored. */
  baseName: string | null;
  isUploading: boolean;
  /** The newest stored increment. */
  stored: Stored | null;
  /** The increment in the unlinked file. */
  pending: { readonly increment: Omit<Increment, "name">; readonly sizeBytes: number; isRetry: boolean } | null;
  /** When the next increment is due. */
  dueMs: number;
  /** Since when the next increment is being cut and uploaded; null while none is. */
  busySinceMs: number | null;
  failureCount: number;
}

export class ContinuousBackup {
  readonly #deps: ContinuousDeps;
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
  #wake = (): void => {};

  constructor(deps: ContinuousDeps) {
    this.#deps = deps;
    this.#startedMs = this.#nowMs;
    this.#restartBackoff = new Backoff({ minMs: 1000, maxMs: deps.config.everyMs, factor: 4 });
  }

  /** True if the other members should be asked for their reports, which {@link observe} takes. */
  get wantsReports(): boolean {
    return this.needsChain || this.#nowMs - this.#askedMs >= this.#watchMs;
  }

  /** True if nobody writes a chain. One unanswered poll is not enough, because a new chain costs a full backup. */
  get needsChain(): boolean {
    return this.#run === null && this.#nowMs - this.#coveredMs > 1.5 * this.#watchMs + 2000;
  }

  /** False while this member should not begin a chain. */
  get isReady(): boolean {
    return this.#nowMs >= this.#pausedUntilMs;
  }

  /** `hasObstacle` is true if this member may lag behind its cluster. */
  report(hasObstacle: boolean): ContinuousReport {
    const { everyMs, member } = this.#deps;
    const [run, stored, problem] = [this.#run, this.#stored, this.#problem];
    const wallMs = member.options.clock.wallMs();
    let lagMs = this.#nowMs - this.#startedMs;
    if (stored !== null && stored.revision >= member.state.store.revision) lagMs = 0;
    else if (stored !== null) lagMs = wallMs - (this.#timeOf(stored.revision + 1) ?? stored.timeMs);
    return {
      everyMs,
      isWriting: run !== null && run.baseName !== null && !hasObstacle && this.#busyMs(run) < STALLED_MS,
      lagMs: Math.round(Math.max(0, lagMs)),
      ...(stored === null ? {} : { stored: { ...stored, ageMs: Math.round(Math.max(0, wallMs - stored.timeMs)) } }),
      ...(problem === null ? {} : { problem }),
    };
  }

  /** Takes the reports of the other members with the flag. `last` is the cluster's latest full backup. */
  observe(others: readonly Candidate[], last: Omit<LastBackup, "ageMs"> | undefined): void {
    this.#askedMs = this.#nowMs;
    const reports = others.map(({ backups }) => backups.continuous!);
    for (const { stored } of reports) this.#learn(stored ?? null);
    if (last !== undefined) this.#learnBackup(last);
    if (!reports.some(({ isWriting }) => isWriting === true)) return;
    this.#coveredMs = this.#nowMs;
    const run = this.#run;
    if (run === null) this.#problem = null;
    if (run === null || last === undefined || last.name === run.baseName) return;
    // The chain goes on until it has reached the other member's backup, so that no moment is left out.
    const hasHandedOver = run.pending === null && (!run.writer.hasChanges || (run.stored?.revision ?? 0) >= last.revision);
    if (hasHandedOver || this.#busyMs(run) >= STALLED_MS) this.#end(run, "another member has taken over");
  }

  /** Call just before a backup's snapshot begins. Begins a chain if there is none. */
  link(): ChainLink {
    const { state, options } = this.#deps.member;
    this.tick();
    this.#run ??= {
      writer: new ChainWriter(randomBytes(4).toString("hex"), state, options.clock),
      ...{ baseName: null, isUploading: false, stored: null, pending: null },
      ...{ dueMs: 0, busySinceMs: null, failureCount: 0 },
    };
    return this.#run.writer.link();
  }

  /** Call when the backup of `link` has its markers, which lead retention to the increments. */
  claimed({ chain }: ChainLink): void {
    const run = this.#run;
    if (run?.writer.link().chain !== chain || run.isUploading) return;
    run.isUploading = true;
    void this.#upload(run);
  }

  /** Call after each attempt at a full backup, with the backup if it was stored. */
  attempted(backup: (Omit<LastBackup, "ageMs"> & { readonly link?: ChainLink | undefined }) | null): void {
    const run = this.#run;
    if (backup !== null) this.#learnBackup(backup);
    if (run === null) return;
    if (backup?.link?.chain === run.writer.link().chain) run.baseName = backup.name;
    if (run.baseName === null) this.#end(run, "its first full backup has failed");
    else this.#learn(run.stored);
  }

  /** Call at least every second. */
  tick(): void {
    const run = this.#run;
    if (run === null) return;
    const { breakReason, isDelayingCompaction } = run.writer;
    if (breakReason !== null) this.#end(run, breakReason);
    else if (this.#busyMs(run) >= (isDelayingCompaction ? STALLED_MS : ABANDONED_MS))
      this.#end(run, `no increment could be stored${isDelayingCompaction ? " before the history was compacted" : ""}`);
    this.#wake();
  }

  stop(): void {
    this.#run?.writer.close("the member is stopping");
    this.#run = null;
    this.#wake();
  }

  #end(run: Run, reason: string): void {
    const { breakReason } = run.writer;
    run.writer.close(reason);
    this.#run = null;
    this.#wake();
    // A destination that takes backups but no increments must not get one full backup after another.
    const isFailure = breakReason !== null || this.#busyMs(run) >= STALLED_MS;
    if (isFailure) this.#pausedUntilMs = this.#nowMs + this.#restartBackoff.delayMs(++this.#stalledCount);
    this.#deps.log[isFailure ? "warn" : "info"]("ended a chain of increments", { reason });
  }

  /** Uploads until the chain ends. Rejects only for a broken invariant. */
  async #upload(run: Run): Promise<void> {
    const { config, scratch, log } = this.#deps;
    let descriptor: number | null = null;
    while (await this.#untilDue(run)) {
      try {
        await checkWritableInBackground(scratch);
        await mkdir(scratch, { recursive: true, mode: 0o700 });
        const file = (descriptor ??= openUnlinked(scratch));
        await this.#deps.withWorker(async (callWorker) => {
          do await this.#storeNext(run, file, callWorker);
          while (await this.#untilDue(run));
        }, file);
      } catch (error) {
        throwIfBroken(error);
        if (this.#run !== run) break;
        const problem = (error as Error).message.slice(0, CAUSE_LENGTH_MAX);
        if (run.failureCount++ === 0) log.warn("failed to store an increment", { place: config.destination, error: problem });
        this.#problem = problem;
        run.dueMs = this.#nowMs + RETRY_BACKOFF.delayMs(run.failureCount);
      }
    }
    if (descriptor === null) return;
    // Truncating frees the space even if a hung worker still has the file open.
    await truncate({ descriptor }).catch(() => {});
    close(descriptor, () => {});
  }

  /** Resolves with true when an increment is to be stored, or with false when the chain has ended. */
  async #untilDue(run: Run): Promise<boolean> {
    const { writer } = run;
    while (this.#run === run) {
      const isUrgent = writer.isDelayingCompaction && run.failureCount === 0;
      if ((run.pending !== null || writer.hasChanges) && (isUrgent || this.#nowMs >= run.dueMs)) {
        run.busySinceMs ??= this.#nowMs;
        return true;
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    return false;
  }

  async #storeNext(run: Run, descriptor: number, callWorker: CallWorker): Promise<void> {
    const { config, scratch, everyMs, log } = this.#deps;
    const beganMs = this.#nowMs;
    if (run.pending === null) {
      let sizeBytes = 0;
      const increment = await run.writer.cut(async (slice) => {
        for (let at = 0; at < slice.length; )
          at += (await promisify(write)(descriptor, slice, at, slice.length - at, sizeBytes + at)).bytesWritten;
        sizeBytes += slice.length;
      });
      run.pending = { increment, sizeBytes, isRetry: false };
    }
    const { increment, sizeBytes, isRetry } = run.pending;
    run.pending.isRetry = true;
    const { destination, encryption, serverSideEncryption } = config;
    const name = incrementName(increment, encryption !== null);
    await this.#deps.checkVolume(callWorker);
    const request = { name, sizeBytes, isRetry, scratch, recipients: encryption?.recipients ?? null };
    await callWorker(SHORT_TIMEOUT_MS, "putIncrement", destination, request, serverSideEncryption);
    await truncate({ descriptor });
    if (run.failureCount > 0) log.info("increments are stored again", { place: destination });
    const isBehind = isRetry || sizeBytes >= CHAIN_LIMITS.incrementBytes;
    const stored = { revision: increment.revision, timeMs: increment.timeMs };
    Object.assign(run, { stored, pending: null, busySinceMs: null, failureCount: 0, dueMs: isBehind ? 0 : beganMs + everyMs });
    [this.#problem, this.#stalledCount] = [null, 0];
    if (run.baseName !== null) this.#learn(stored);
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

  get #watchMs(): number {
    return Math.min(this.#deps.everyMs, WATCH_MS);
  }

  get #nowMs(): number {
    return this.#deps.member.options.clock.monotonicMs();
  }
}
