/** Reads the increments that follow a base, up to a moment, and never beyond the point where its history leaves them. */
import type { RevisionMetadata } from "@quorate/mvcc";
import type { Archive, Moment, StoredIncrement } from "../catalog/archive.ts";
import { type ChangeVisitor, readChanges, type Verdict } from "../format/increment-body.ts";
import { type BackupFiles, UnusableFileError } from "./backup-files.ts";
import type { Base } from "./base.ts";

/** Receives the changes after a base. Bytes are borrowed. */
export interface Visitor extends Pick<ChangeVisitor, "record" | "row"> {
  revision?(stamp: RevisionMetadata, increment: StoredIncrement): void;
}

/** How far the increments of a base were read. */
export interface Followed {
  /** The last revision that was visited, or else the base's. */
  readonly revision: number;
  /** The time of the last change that was visited; null if there was none. */
  readonly timeMs: number | null;
  /** True if the moment was reached for certain: its revision was visited, or a change after its time was seen. */
  readonly isReached: boolean;
  /** True if the chain goes on before the moment, but with writes of another history. */
  readonly isAtFork: boolean;
  /** Why the reading has ended, as a clause; null if the moment was reached or no increment is left. */
  readonly problem: string | null;
  /** Visits the same changes again. */
  replay(visitor: Visitor): void;
}

/**
 * Visits the changes after `base`, up to `moment`. A revision is read as it was when it was created, and a time up to the
 * first change after it. A missing or corrupt increment ends the reading. Rejects with UnusableFileError if one is merely
 * unreadable, and with the visitor's errors or MalformedMessage.
 */
export async function follow(
  archive: Archive,
  base: Base,
  moment: Moment,
  files: BackupFiles,
  visitor: Visitor,
): Promise<Followed> {
  const continuation = archive.continuationOf(base.backup, base.link);
  const cursor = new Cursor(base, moment, visitor);
  const lastRevision = moment.revision ?? Infinity;
  const wanted = cursor.hasEnded ? [] : continuation.increments.filter((each) => each.afterRevision < lastRevision);

  const bodies: (() => Buffer)[] = [];
  let { problem } = continuation;
  try {
    for await (const body of files.load(wanted)) {
      cursor.read(wanted[bodies.length]!, body());
      bodies.push(body);
      if (cursor.hasEnded) break;
    }
  } catch (error) {
    if (!(error instanceof UnusableFileError) || error.fault === "unreadable") throw error;
    problem = `the increment ${error.file.name} cannot be used: ${error.reason}`;
  }

  const { revision, timeMs, isReached, isAtFork } = cursor;
  if (cursor.hasEnded) problem = null;
  if (isAtFork) {
    problem = `the cluster has no record of the writes that follow ${base.backup.name} after revision ${revision}, as after a rollback of its disks`;
  }

  const replay = (again: Visitor): void => {
    const repeating = new Cursor(base, moment, again);
    for (const [at, body] of bodies.entries()) repeating.read(wanted[at]!, body());
  };
  return { revision, timeMs, isReached, isAtFork, problem, replay };
}

/** Passes on the changes that lie between a base and a moment. */
class Cursor {
  /** The revision and the time of the last change that was passed on. */
  revision: number;
  timeMs: number | null = null;
  isAtFork = false;
  readonly #base: Base;
  readonly #moment: Moment;
  readonly #visitor: Visitor;
  #hasSeenLaterChange = false;
  /** True if the chain has ended for this history, before or after the moment. */
  #hasLeftHistory = false;

  constructor(base: Base, moment: Moment, visitor: Visitor) {
    this.revision = base.backup.revision;
    this.#base = base;
    this.#moment = moment;
    this.#visitor = visitor;
  }

  get isReached(): boolean {
    return this.#hasSeenLaterChange || this.revision === this.#moment.revision;
  }

  get hasEnded(): boolean {
    return this.isReached || this.#hasLeftHistory;
  }

  read(increment: StoredIncrement, body: Buffer): void {
    readChanges(body, {
      revision: (stamp, timeMs) => this.#beginRevision(increment, stamp, timeMs),
      request: (index, timeMs) => this.#beginRequest(index, timeMs),
      record: this.#visitor.record,
      row: this.#visitor.row,
    });
  }

  #beginRevision(increment: StoredIncrement, stamp: RevisionMetadata, timeMs: number): Verdict {
    const { backup } = this.#base;
    if (stamp.revision <= backup.revision) return "skip";
    if (stamp.revision !== this.revision + 1) {
      throw new Error(`the increment ${increment.name} lacks revision ${this.revision + 1}`);
    }

    this.#noteTime(timeMs);
    if (this.hasEnded) return "stop";

    if (stamp.revision > backup.sharedRevision) {
      this.isAtFork = true;
      this.#hasLeftHistory = true;
      return "stop";
    }

    this.revision = stamp.revision;
    this.timeMs = timeMs;
    this.#visitor.revision?.(stamp, increment);
    return "visit";
  }

  #beginRequest(index: number, timeMs: number): Verdict {
    if (index <= this.#base.index) return "skip";

    this.#noteTime(timeMs);
    if (this.hasEnded) return "stop";

    this.timeMs = timeMs;
    return "visit";
  }

  #noteTime(timeMs: number): void {
    if (timeMs <= (this.#moment.timeMs ?? Infinity)) return;

    // A change after the fork is another history's, and says nothing about when this one wrote next.
    if (this.revision < this.#base.backup.sharedRevision) this.#hasSeenLaterChange = true;
    else this.#hasLeftHistory = true;
  }
}
