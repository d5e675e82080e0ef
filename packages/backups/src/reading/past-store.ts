/**
 * Executes a restore plan (catalog/restore-plan.ts): reconstructs the store at a past moment.
 *
 *   the best base before the moment ─▶ its increments ─▶ the moment
 *                                          └─ they end too early ─▶ the MVCC history in the next full backup
 *
 * Invariants:
 * - the result has the requested revision, or no listed write lies between it and the requested time;
 * - an earlier moment is offered only for a file that is missing or corrupt, and never for one that could not be fetched.
 */
import type { BboltSink } from "@quorate/bbolt";
import { assert } from "@quorate/platform";
import { isAfter, type Position, TIME_SLACK_MS } from "../catalog/archive.ts";
import type { HistoryBackup } from "../catalog/history.ts";
import { caveatsOfUsing } from "../catalog/history-choice.ts";
import type { Caveat, Refusal } from "../catalog/outcomes.ts";
import { judgeEnd, type RestorePlan, unreachable } from "../catalog/restore-plan.ts";
import { type BackupFiles, UnusableFileError } from "./backup-files.ts";
import { type Base, hasWriteAfter, openBase, revisionAt, timeOf } from "./base.ts";
import { type Followed, follow } from "./chain-reader.ts";
import { StoreBuilder } from "./store-builder.ts";

/** `timeMs` is the time of its newest change; if that is unknown, the time of its full backup. */
export interface PastStore extends Position {
  readonly kind: "store";
  /** The full backup that it is based on. */
  readonly backup: HistoryBackup;
  /** What the user must read: where the result may differ from what was asked for. */
  readonly caveats: readonly Caveat[];
  /** Writes the database, without a digest, and returns its size in bytes. The files must still be open. */
  write(sink: BboltSink): number;
}

/** A base with the changes that were added to it. */
interface Built extends Pick<Followed, "replay" | "revision" | "timeMs"> {
  readonly base: Base;
  readonly builder: StoreBuilder;
}

type Reading = Built & Followed;

/** A wrong identity fails for every backup, and each costs a download. */
const FAILURES_MAX = 2;

/** Rejects with UnusableFileError if a needed file is unreadable, or if no backup can be opened. */
export function storeAt(plan: RestorePlan, files: BackupFiles): Promise<PastStore | Refusal> {
  return new Restore(plan, files).run();
}

class Restore {
  readonly #plan: RestorePlan;
  readonly #files: BackupFiles;
  /** The reading that has got furthest. */
  #best: Reading | null = null;
  /** The bases that have turned out to have writes after the moment. */
  readonly #tooNew = new Map<HistoryBackup, Base>();
  /** The backups that could not be opened, the best first. */
  readonly #failures = new Map<HistoryBackup, UnusableFileError>();

  constructor(plan: RestorePlan, files: BackupFiles) {
    this.#plan = plan;
    this.#files = files;
  }

  async run(): Promise<PastStore | Refusal> {
    for (const backup of this.#plan.bases) {
      if (this.#best?.isReached || this.#failures.size === FAILURES_MAX) break;
      if (this.#mayReachFurther(backup)) await this.#readFrom(backup);
    }
    if (this.#best?.isReached) return this.#storeOf(this.#best);

    const unreadable = this.#costlyFailures().find(({ fault }) => fault === "unreadable");
    if (unreadable !== undefined) throw unreadable;

    const next = this.#nextBackup();
    return next === undefined ? this.#atEnd() : this.#fromLaterBackup(next);
  }

  #mayReachFurther(backup: HistoryBackup): boolean {
    const best = this.#best;
    if (best === null) return true;

    const isOnSameChain = backup.link?.chain === best.base.link?.chain;
    const wasAlreadyPassed = isOnSameChain && backup.revision <= best.revision;
    return !wasAlreadyPassed && backup.end.revision > best.revision;
  }

  async #readFrom(backup: HistoryBackup): Promise<void> {
    const { archive, moment } = this.#plan;
    const base = await this.#open(backup);
    if (base === null) return;

    if (moment.timeMs !== undefined && hasWriteAfter(base, moment.timeMs)) {
      this.#tooNew.set(backup, base);
      return;
    }

    const builder = new StoreBuilder(base, backup.revision);
    const followed = await follow(archive, base, moment, this.#files, builder);
    const earlier = this.#best;
    if (earlier !== null && followed.revision <= earlier.revision) return;

    // A backup without increments must not hide that a chain beside it has broken before its end.
    const isShortOfEarlier = earlier !== null && followed.revision < earlier.base.backup.end.revision;
    const problem = followed.problem ?? (isShortOfEarlier ? earlier.problem : null);
    this.#best = { ...followed, base, builder, problem };
  }

  async #open(backup: HistoryBackup): Promise<Base | null> {
    try {
      return await openBase(backup, this.#files);
    } catch (error) {
      if (!(error instanceof UnusableFileError)) throw error;
      this.#failures.set(backup, error);
      return null;
    }
  }

  /** Returns the errors of the backups that would have got further than the best reading. */
  #costlyFailures(): UnusableFileError[] {
    const costly = [...this.#failures].filter(([backup]) => backup.end.revision > (this.#best?.revision ?? 0));
    return costly.map(([, error]) => error);
  }

  /** Returns the first backup after the moment that has more writes than were read. */
  #nextBackup(): HistoryBackup | undefined {
    const { choice, moment } = this.#plan;
    const readRevision = this.#best?.revision ?? 0;
    const later = choice.history.backups.filter((backup) => this.#tooNew.has(backup) || isAfter(backup, moment));

    // After a restart in a quiet moment, only the increments of the next backup have more.
    return (
      later.find(({ revision }) => revision > readRevision) ??
      later.find(({ revision, end }) => revision === readRevision && end.revision > readRevision)
    );
  }

  #atEnd(): PastStore | Refusal {
    const best = this.#best;
    if (best === null) return this.#refuse("no backup has that moment");

    const [failure] = this.#costlyFailures();
    const verdict = judgeEnd(this.#plan, best.base.backup, positionOf(best), best.problem ?? failure?.message ?? null);
    return Array.isArray(verdict) ? this.#storeOf(best, verdict) : verdict;
  }

  async #fromLaterBackup(backup: HistoryBackup): Promise<PastStore | Refusal> {
    const { choice, moment } = this.#plan;
    const best = this.#best;
    const readRevision = best?.revision ?? 0;
    const base = this.#tooNew.get(backup) ?? (await openBase(backup, this.#files));

    // A quiet original may have made this backup long after its clone had written more.
    const endsAtFork = backup.revision === backup.sharedRevision;
    if (endsAtFork && moment.timeMs !== undefined && !hasWriteAfter(base, moment.timeMs)) {
      const afterFork = choice.history.backups.find(
        (each) => each.revision >= backup.revision && each.sharedRevision > backup.sharedRevision,
      );
      if (afterFork !== undefined) return this.#fromLaterBackup(afterFork);
    }

    const revision = moment.revision ?? revisionAt(base, moment.timeMs!, readRevision);
    const timeMs = timeOf(base, revision ?? 0);
    if (best !== null && revision === readRevision) {
      // The user may mean the writes that the cluster had at that time, and has lost since.
      if (best.isAtFork) return this.#refuse("the history has forked");

      // After a rollback that nothing has recorded, the same revision was written again later.
      const isSameWrite = (timeMs ?? 0) <= (best.timeMs ?? Infinity) + TIME_SLACK_MS;
      if (isSameWrite && best.problem === null) return this.#storeOf(best, this.#otherMachines());
    }

    if (revision === null || revision < base.compactRevision) {
      const isCompactedLater = base.compactRevision > Math.max(1, readRevision);
      const nextRevision = isCompactedLater ? base.compactRevision : backup.revision;
      return this.#refuse("the increments end before it", { revision: nextRevision, name: backup.name });
    }
    if (revision < readRevision) return this.#refuse(`the cluster was set back before it made ${backup.name}`);

    const built = { base, builder: new StoreBuilder(base, revision), revision, timeMs, replay: () => {} };
    const bridged: Caveat = { kind: "bridged", backup, problem: best?.problem ?? null };
    return this.#storeOf(built, [bridged, ...this.#otherMachines()]);
  }

  /** Returns where the increments may be that lie between two backups here. They have the exact leases and users. */
  #otherMachines(): Caveat[] {
    return this.#plan.unseen.filter(({ kind }) => kind === "elsewhere" || kind === "unreadable");
  }

  /** `otherwise` is the reason, unless a file is at fault. */
  #refuse(otherwise: string, next?: { revision: number; name: string }): Refusal {
    const best = this.#best;
    const [failure] = this.#costlyFailures();
    if (best === null && failure !== undefined) throw failure;

    const problem = best?.problem ?? failure?.message ?? otherwise;
    return unreachable(this.#plan, { problem, last: best && positionOf(best), ...(next && { next }) });
  }

  #storeOf(built: Built, more: readonly Caveat[] = []): PastStore {
    const { choice, moment } = this.#plan;
    const { base, builder, revision, replay } = built;
    assert(revision === (moment.revision ?? revision), "a restored store has the requested revision");
    assert(revision <= base.backup.sharedRevision, "a restored store has no write of another history");

    const skipped = [...this.#failures.values()].map(({ message }): Caveat => ({ kind: "skipped", problem: message }));
    return {
      kind: "store",
      ...positionOf(built),
      backup: base.backup,
      caveats: [...skipped, ...more, ...caveatsOfUsing(choice, base.backup)],
      write: (sink) => builder.write(sink, revision, replay),
    };
  }
}

function positionOf({ base, revision, timeMs }: Built): Position {
  return { revision, timeMs: timeMs ?? base.backup.timeMs };
}
