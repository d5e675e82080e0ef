/**
 * Decides how long a stopping member waits for its last changes to be stored. ContinuousBackup begins a drain when the
 * member has acknowledged its last write.
 *
 * - A member with nothing to store exits at once.
 * - A member that writes a chain, or is making the first backup of one, stores the changes itself.
 * - Any other member asks the others, and exits as soon as one that keeps running will store them.
 *
 * When a whole cluster stops, the others may acknowledge writes for longer than the writer does. So they wait until it
 * reports those as stored, and it goes on storing until they have exited.
 */
import type { BackupsReport } from "@quorate/health";
import { formatDuration, type Timer, type Timers } from "@quorate/platform";

/** The longest drain. Docker kills a container 10 s after SIGTERM, and the rest of the stop needs time too. */
export const DRAIN_MS_MAX = 5000;
const STEP_MS = 25;

export type PeerReport = Pick<BackupsReport, "continuous" | "failure" | "obstacle">;

/** Asks the other members with --backup-continuous. Calls `onReport` for each that responds in time, and then `done`. */
export type AskOthers = (onReport: (report: PeerReport) => void, done: () => void) => void;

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

  constructor(deps: DrainDeps) {
    this.#deps = deps;
  }

  /** May end synchronously. */
  start(): void {
    if (this.#deps.advance().isStored) return this.end(null);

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
      if (isStored && !this.#mayAnotherBe("waiting")) this.end(null);
    } else if (isStored || this.#hasSuccessor) {
      this.end(null);
    } else if (!this.#mayAnotherBe("storing")) {
      this.end("this member stores no increments, and no other member has confirmed that it does");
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
      if (isSuccessor(report)) this.#hasSuccessor = true;
      decide();
    };
    this.#deps.askOthers(onReport, () => {
      this.#isAsking = false;
      this.#reports = reports;
      decide();
    });
  }
}

/** True if the member keeps running, and writes a chain or will begin one. */
function isSuccessor({ continuous, failure, obstacle }: PeerReport): boolean {
  if (continuous === undefined || continuous.stopping !== undefined) return false;

  const canBeginChain = failure === undefined && obstacle === undefined;
  return continuous.isWriting || canBeginChain;
}
