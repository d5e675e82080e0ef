/**
 * A member's part in --backup-continuous. The member that makes a full backup then stores what changes, as a chain of
 * increments (chain.ts), until another member has made a newer backup.
 *
 *   no chain ─▶ a snapshot begins ─▶ its name is claimed: increments are stored ─▶ the backup is stored: writing
 *       ▲──────────── the first backup fails, the destination stays away, or another member has taken over
 *
 * A chain is never resumed, by another member or after a restart. If nobody writes one, a full backup is due at once.
 * So no member has to prove that its data continues a chain in the destination.
 *
 * A graceful stop calls `prepareStop` and then `drain`, which stores the last increment (drain.ts).
 */
import type { BackupsReport, ContinuousReport, LastBackup } from "@quorate/health";
import { assert, Backoff } from "@quorate/platform";
import type { ChainLink } from "../format/increment-names.ts";
import { Chain, type ChainDeps, type StoredWrite } from "./chain.ts";
import { CHAIN_LIMITS, type ChainLimits } from "./chain-writer.ts";
import { type AskOthers, Drain, type DrainProgress, type PeerReport } from "./drain.ts";

export { BaseMissingError, type Done, type SpooledIncrement, type Uploader } from "./uploader.ts";

export interface ContinuousDeps extends ChainDeps {
  /** The time between two scheduled full backups. */
  readonly backupEveryMs: number;
  /** Default: {@link CHAIN_LIMITS}. */
  readonly limits?: ChainLimits;
  /** Returns 8 random hexadecimal digits. */
  newChainId(): string;
}

/** What a stopping member needs from its process. */
export interface StopDeps {
  readonly askOthers: AskOthers;
  /** Returns why this member's data must not be stored, or null. */
  obstacle(): string | null;
  /** True while this member makes a full backup. */
  isBackingUp(): boolean;
  /** Makes a full backup out of turn, if a quorum confirms it. Calls `done` whatever the outcome. */
  backUp(done: () => void): void;
}

/** The revision of a store that nobody has written to. */
const EMPTY_REVISION = 1;
/** The other members are asked this often whether one of them writes a chain, unless increments are more frequent. */
const WATCH_MS = 10_000;
/** The time that a poll of the other members may take, unless increments are very frequent. */
const POLL_MS = 2000;

type FullBackup = Omit<LastBackup, "ageMs">;

export class ContinuousBackup {
  readonly #deps: ContinuousDeps;
  readonly #limits: ChainLimits;
  readonly #startedMs: number;
  readonly #startRevision: number;
  /** How long this member leaves it to others to begin a chain, if its own chains end without a stored increment. */
  readonly #restartBackoff: Backoff;

  #chain: Chain | null = null;
  /** The newest write that any member is known to have stored. */
  #stored: StoredWrite | null = null;
  #problem: string | null = null;
  /** The number of chains that have failed since this member last stored an increment. */
  #failedChainCount = 0;
  #pausedUntilMs = 0;
  /** When the other members were last asked, and when one of them last said that it writes a chain. */
  #askedMs = Number.NEGATIVE_INFINITY;
  #coveredMs = Number.NEGATIVE_INFINITY;

  /** Null until the member begins to stop. */
  #stopping: StopDeps | null = null;
  #drain: Drain | null = null;
  /** A stop has one attempt at a full backup. */
  #finalBackup: "untried" | "running" | "tried" = "untried";

  constructor(deps: ContinuousDeps) {
    this.#deps = deps;
    this.#limits = deps.limits ?? CHAIN_LIMITS;
    this.#startedMs = this.#nowMs;
    this.#startRevision = this.#revision;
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
    if (this.#chain !== null) return false;
    if (this.#finalBackup === "running") return true;

    const silenceMsMax = 1.5 * this.#watchMs + Math.min(POLL_MS, 2 * this.#deps.everyMs);
    return this.#nowMs - this.#coveredMs > silenceMsMax;
  }

  /** False while another member should make the next full backup. */
  get isReady(): boolean {
    return this.#stopping === null && this.#nowMs >= this.#pausedUntilMs && !this.#isStalled;
  }

  /** `hasObstacle` is true if this member may lag behind its cluster. */
  report(hasObstacle: boolean): ContinuousReport {
    const hasBase = this.#chain?.hasBase ?? false;
    let report: ContinuousReport = {
      everyMs: this.#deps.everyMs,
      isWriting: hasBase && !hasObstacle && !this.#isStalled && this.#stopping === null,
      lagMs: Math.round(Math.max(0, this.#lagMs)),
    };

    if (this.#stored !== null) {
      const ageMs = Math.round(Math.max(0, this.#wallMs - this.#stored.timeMs));
      report = { ...report, stored: { ...this.#stored, ageMs } };
    }
    if (this.#problem !== null) report = { ...report, problem: this.#problem };
    if (this.#stopping !== null) report = { ...report, stopping: this.#canStore ? "storing" : "waiting" };
    return report;
  }

  /** Takes the reports of the other members with the flag. `last` is the cluster's latest full backup. */
  observe(others: readonly Pick<BackupsReport, "continuous">[], last: FullBackup | undefined): void {
    this.#askedMs = this.#nowMs;
    const reports = others.map(({ continuous }) => continuous!);
    for (const { stored } of reports) this.#learn(stored ?? null);
    if (last !== undefined) this.#learnBackup(last);

    const isAnotherWriting = reports.some(({ isWriting }) => isWriting === true);
    if (!isAnotherWriting) return;

    this.#coveredMs = this.#nowMs;
    if (this.#chain === null) this.#problem = null;
    else if (last !== undefined) this.#handOver(this.#chain, last);
  }

  /** Call just before a backup's snapshot begins. Begins a chain if there is none. */
  link(): ChainLink {
    this.tick();
    this.#chain ??= this.#begin();
    return this.#chain.writer.link();
  }

  /** Call when the backup of `link` has its markers, which lead retention to the increments. */
  claimed(link: ChainLink): void {
    if (this.#chain?.id === link.chain) this.#chain.allowUploads();
  }

  /** Call after each attempt at a full backup, with the backup if it was stored. */
  attempted(backup: (FullBackup & { readonly link?: ChainLink | undefined }) | null): void {
    if (backup !== null) this.#learnBackup(backup);

    const chain = this.#chain;
    if (chain === null) return;

    if (backup !== null && !chain.isFailing) this.#problem = null;
    if (backup?.link?.chain === chain.id) chain.baseStored(backup.name);

    if (chain.hasBase) this.#learn(chain.stored);
    else this.#end(chain, "its first full backup has failed");
  }

  /** Call at least every second. `obstacle` says why this member's data must not be stored, if that is so. */
  tick(obstacle: string | null = null): void {
    const chain = this.#chain;
    if (chain === null) return;

    chain.noteWaits();
    const breakReason = chain.writer.detectBreak();
    const reason = breakReason ?? obstacle ?? chain.timeoutReason;
    if (reason === null) chain.storeIfDue();
    else this.#abandon(chain, reason);
  }

  /** Call when a graceful stop begins. The member then begins no scheduled backup, and no other member relies on it. */
  prepareStop(deps: StopDeps): void {
    this.#stopping = deps;
  }

  /**
   * Waits a few seconds at most until all that is applied is stored, warns if it is not, and ends the chain. Call it once,
   * when the member acknowledges no more writes. `done` may be called synchronously.
   */
  drain(done: () => void): void {
    const stopping = this.#stopping;
    assert(stopping !== null, "a stop is prepared before its drain");
    const revision = this.#revision;

    const advance = (): DrainProgress => {
      this.#chain?.drain();
      this.tick(stopping.obstacle());
      return { isStored: this.#isStoredUpTo(revision), isWriter: this.#canStore };
    };
    const askOthers: AskOthers = (onReport, asked) => {
      const learnFrom = (report: PeerReport): void => {
        this.#learn(report.continuous?.stored ?? null);
        onReport(report);
      };
      stopping.askOthers(learnFrom, asked);
    };
    const beginBackup = (): boolean => {
      if (this.#finalBackup !== "untried" || !this.#hasNewChanges || stopping.obstacle() !== null) return false;

      this.#finalBackup = "running";
      stopping.backUp(() => {
        this.#finalBackup = "tried";
      });
      return true;
    };
    const ended = (problem: string | null): void => {
      if (problem !== null) this.#warnIfUnstored(revision, stopping.obstacle() ?? problem);
      if (this.#chain !== null) this.#end(this.#chain, "the member is stopping");
      done();
    };

    this.#drain = new Drain({ timers: this.#deps.member.options.timers, advance, askOthers, beginBackup, ended });
    this.#drain.start();
  }

  /** Stores nothing more, and cuts a {@link drain} short. */
  stop(): void {
    const reason = "the member had to stop at once";
    this.#drain?.end(reason);
    if (this.#chain === null) return;

    this.#warnIfUnstored(this.#revision, reason);
    this.#end(this.#chain, "the member is stopping");
  }

  #isStoredUpTo(revision: number): boolean {
    const chain = this.#chain;
    if (chain?.hasBase) return chain.isDrained;
    if (chain?.hasUnstoredChanges) return false;
    return this.#storedRevision >= revision;
  }

  #warnIfUnstored(revision: number, reason: string): void {
    if (this.#isStoredUpTo(revision)) return;

    // Only the writer knows where the increments end.
    const isWriter = this.#chain?.hasBase ?? false;
    const message = isWriter ? "the last changes are not backed up" : "the last changes may not be backed up";
    const first = this.#storedRevision + 1;
    const revisions = isWriter ? `revisions ${first} to ${revision}` : `revisions up to ${revision}`;
    const changes = first <= revision ? revisions : "leases, users or roles";
    const advice = "keep the data directory until a member has made the next backup";

    const fields: Record<string, string> = { changes, reason, advice };
    if (this.#problem !== null) fields.error = this.#problem;
    this.#deps.log.warn(message, fields);
  }

  #begin(): Chain {
    const chain: Chain = new Chain(this.#deps.newChainId(), this.#deps, this.#limits, {
      stored: (isBehind) => {
        this.#problem = null;
        this.#failedChainCount = 0;
        if (chain.hasBase) this.#learn(chain.stored);
        if (isBehind) this.tick();
      },
      failed: (problem, isPermanent) => {
        this.#problem = problem;
        if (isPermanent) this.#abandon(chain, problem);
      },
    });
    return chain;
  }

  /** Another member writes a chain too. The one that has made the cluster's `last` backup continues. */
  #handOver(chain: Chain, last: FullBackup): void {
    if (last.name === chain.baseName) return;

    const reason = "another member has taken over";
    if (chain.isStalled) return this.#abandon(chain, reason);
    if (chain.isBusy) return;

    // The chain goes on until it has reached the other member's backup, so that no moment is left out.
    const hasReachedBackup = (chain.stored?.revision ?? 0) >= last.revision;
    if (hasReachedBackup || !chain.hasUnstoredChanges) this.#end(chain, reason);
  }

  /** Ends a chain that has failed. */
  #abandon(chain: Chain, reason: string): void {
    this.#end(chain, reason, "warn");

    // A destination that takes backups but no increments must not get one full backup after another.
    this.#failedChainCount++;
    this.#pausedUntilMs = this.#nowMs + this.#restartBackoff.delayMs(this.#failedChainCount);
  }

  #end(chain: Chain, reason: string, level: "info" | "warn" = "info"): void {
    chain.close(reason);
    this.#chain = null;
    this.#deps.log[level]("ended a chain of increments", { reason });
  }

  #learnBackup({ revision, timeMs }: FullBackup): void {
    const isNewer = revision > (this.#stored?.revision ?? 0);
    if (isNewer) this.#learn({ revision, timeMs: this.#timeOf(revision) ?? timeMs });
  }

  #learn(stored: StoredWrite | null): void {
    if (stored === null) return;

    // A report may come from another release, so its values are checked.
    const { revision, timeMs } = stored;
    const isValid = Number.isSafeInteger(revision) && Number.isFinite(timeMs);
    if (!isValid) return;

    const known = this.#stored ?? { revision: 0, timeMs: 0 };
    const isNewer = revision === known.revision ? timeMs > known.timeMs : revision > known.revision;
    if (isNewer) this.#stored = { revision, timeMs };
  }

  /** Returns the Unix time of a revision, or null if the store does not know it. */
  #timeOf(revision: number): number | null {
    return this.#deps.member.state.backend.revisionMetadata.of([revision])[0]?.timeMs || null;
  }

  /** The age of the oldest change that is not known to be stored. Negative if clocks disagree. */
  get #lagMs(): number {
    // The writer also knows of changes that create no revision, and needs no other member's clock.
    const chain = this.#chain;
    if (chain?.hasBase && chain.hasUnstoredChanges) return Math.max(1, chain.lagMs);

    const stored = this.#stored;
    if (stored === null) return this.#nowMs - this.#startedMs;
    if (stored.revision >= this.#revision) return 0;

    const oldestUnstoredMs = this.#timeOf(stored.revision + 1) ?? stored.timeMs;
    return this.#wallMs - oldestUnstoredMs;
  }

  /** True if a stopping member has a chain to store its changes in, or a first backup that is worth waiting for. */
  get #canStore(): boolean {
    if (this.#chain?.hasBase || this.#finalBackup === "running") return true;
    return this.#hasNewChanges && this.#stopping?.isBackingUp() === true;
  }

  /** False if nothing has changed since the member started. Its stop then waits for no full backup. */
  get #hasNewChanges(): boolean {
    return this.#revision > this.#startRevision || this.#chain?.hasUnstoredChanges === true;
  }

  get #revision(): number {
    return this.#deps.member.state.store.revision;
  }

  get #storedRevision(): number {
    return this.#stored?.revision ?? EMPTY_REVISION;
  }

  get #isStalled(): boolean {
    return this.#chain?.isStalled ?? false;
  }

  get #wallMs(): number {
    return this.#deps.member.options.clock.wallMs();
  }

  get #watchMs(): number {
    return Math.min(this.#deps.everyMs, WATCH_MS);
  }

  get #nowMs(): number {
    return this.#deps.member.options.clock.monotonicMs();
  }
}
