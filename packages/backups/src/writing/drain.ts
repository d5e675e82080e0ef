/**
 * Decides how long a stopping member waits for its last changes to be stored. ContinuousBackup begins a drain when the
 * member has acknowledged its last write.
 *
 * - A member that writes a chain, or is making the first backup of one, stores the changes itself.
 * - Any other member exits as soon as it knows that they are stored, or that one that keeps running will store them.
 * - If none will, it makes a full backup while it still has a quorum.
 *
 * When a whole cluster stops, the others may acknowledge writes for longer than the writer does. So they wait until it
 * reports those as stored, and it goes on storing until they have exited.
 *
 * A writer also waits until those that keep running know its timeline, which they learn by polling it. Otherwise they
 * would begin another one, and their backups would look like those of a re-initialized cluster.
 */
import type { BackupsReport } from "@quorate/health";
import { formatDuration, type Timer, type Timers } from "@quorate/platform";

/** The longest drain. Docker kills a container 10 s after SIGTERM, and the rest of the stop needs time too. */
const DRAIN_MS_MAX = 5000;
const STEP_MS = 25;

export interface PeerReport extends Pick<BackupsReport, "continuous" | "failure" | "obstacle"> {
  /** True if that member has yet to learn of the stopping member's open timeline (timelines.ts). */
  readonly lacksTimeline?: boolean;
}

/** Whether the members that have responded are a quorum, which a full backup needs. */
export interface PolledQuorum {
  readonly holdsNow: boolean;
  /** True if they are a quorum without those that are stopping. */
  readonly outlastsStop: boolean;
}

/** Asks the other members with --backup-continuous. Calls `onReport` for each that responds in time, and then `done`. */
export type AskOthers = (onReport: (report: PeerReport) => void, done: (quorum: PolledQuorum) => void) => void;

export interface DrainProgress {
  /** True if everything that the member has acknowledged is known to be stored. */
  readonly isStored: boolean;
  /** True if the member can store changes itself. */
  readonly isWriter: boolean;
}

export interface DrainDeps {
  readonly timers: Timers;
  readonly askOthers: AskOthers;
  /** Starts the next upload, if there is one. */
  advance(): DrainProgress;
  /** Begins a full backup, which makes the member a writer. Returns false if it is not worth trying. */
  beginBackup(): boolean;
  /** Called once, with why the drain was given up, or with null if the changes are stored or left to a running member. */
  ended(problem: string | null): void;
}

export class Drain {
  readonly #deps: DrainDeps;
  #deadline: Timer | null = null;
  #nextStep: Timer | null = null;
  #hasEnded = false;

  #isAsking = false;
  /** The responses to the latest complete poll; null until there is one. */
  #reports: readonly PeerReport[] | null = null;
  #hasSuccessor = false;
  #hasQuorum = false;

  constructor(deps: DrainDeps) {
    this.#deps = deps;
  }

  /** May end synchronously. */
  start(): void {
    const problem = `they were not stored within ${formatDuration(DRAIN_MS_MAX)}`;
    this.#deadline = this.#deps.timers.after(DRAIN_MS_MAX, () => this.end(problem));
    this.#step();
  }

  /** Only the first call counts. */
  end(problem: string | null): void {
    if (this.#hasEnded) return;

    this.#hasEnded = true;
    this.#deadline?.cancel();
    this.#nextStep?.cancel();
    this.#deps.ended(problem);
  }

  #step(): void {
    this.#nextStep = this.#deps.timers.after(STEP_MS, () => this.#step());

    const progress = this.#deps.advance();
    this.#endIfDecided(progress);

    const dependsOnOthers = progress.isStored || !progress.isWriter;
    if (dependsOnOthers && !this.#hasEnded) this.#ask();
  }

  #endIfDecided({ isStored, isWriter }: DrainProgress): void {
    if (isWriter) {
      const isNeeded = this.#mayAnotherBe("waiting") || this.#reports!.some(needsTimeline);
      if (isStored && !isNeeded) this.end(null);
    } else if (isStored || this.#hasSuccessor) {
      this.end(null);
    } else if (!this.#mayAnotherBe("storing")) {
      const hasBegun = this.#hasQuorum ? this.#deps.beginBackup() : false;
      if (!hasBegun) this.end("this member stores no increments, and no other member has confirmed that it does");
    }
  }

  #mayAnotherBe(role: "storing" | "waiting"): boolean {
    if (this.#reports === null) return true;
    return this.#reports.some(({ continuous }) => continuous?.stopping === role);
  }

  #ask(): void {
    if (this.#isAsking) return;
    this.#isAsking = true;

    const reports: PeerReport[] = [];
    const decide = (): void => {
      if (!this.#hasEnded) this.#endIfDecided(this.#deps.advance());
    };
    const onReport = (report: PeerReport): void => {
      reports.push(report);
      if (report.continuous?.isWriting) this.#hasSuccessor = true;
      decide();
    };
    this.#deps.askOthers(onReport, (quorum) => {
      this.#isAsking = false;
      this.#reports = reports;
      this.#hasQuorum = quorum.holdsNow;
      if (quorum.outlastsStop && reports.some(canBeginChain)) this.#hasSuccessor = true;
      decide();
    });
  }
}

function needsTimeline({ continuous, lacksTimeline }: PeerReport): boolean {
  return lacksTimeline === true && continuous?.stopping === undefined;
}

/** True if the member keeps running, and will begin a chain if it has a quorum. */
function canBeginChain({ continuous, failure, obstacle }: PeerReport): boolean {
  if (continuous === undefined || continuous.stopping !== undefined) return false;
  return failure === undefined && obstacle === undefined;
}
