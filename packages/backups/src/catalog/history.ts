/**
 * Traces a *history*: the backups that hold one sequence of writes, in which each revision means one write.
 *
 *   timeline A   ●───────●───────┬╌╌╌╌╌╌╌○╌╌╌╌╌    undone by a rollback, or written by the original of a clone
 *   timeline B                   └───●───────●──   its markers say: "has the writes of A up to this revision"
 *
 * The history of B has the backups ●, and A's increments up to the fork.
 *
 * What was recorded decides: the origin markers, and the members' own records (writing/timelines.ts). Clocks and
 * revisions are compared only for backups of which the records say nothing: those of earlier releases, those without
 * markers, and those whose connecting backups have expired. Such a backup is *assumed*, and a plan says so.
 */
import { assert } from "@quorate/platform";
import { type Ancestor, EMPTY_STORE } from "../format/backup-names.ts";
import { type Archive, furthestOf, type Position, type StoredBackup, TIME_SLACK_MS } from "./archive.ts";

/** A backup as a part of one history. Its `end` is that of the history's own writes. */
export interface HistoryBackup extends StoredBackup {
  /** Its increments are of this history up to this revision, which may be Infinity. */
  readonly sharedRevision: number;
  /** True if no record confirms that it is of this history. */
  readonly isAssumed: boolean;
}

export interface History {
  readonly clusterId: string;
  /** By revision, oldest first. */
  readonly backups: readonly HistoryBackup[];
  readonly byName: ReadonlyMap<string, HistoryBackup>;
  /** The newest stored write; zeros if there are no backups. */
  readonly end: Position;
}

/** What is known of a history before it is traced. */
export interface Evidence {
  readonly clusterId: string;
  /** The timelines whose writes it has, each up to a revision or Infinity. */
  readonly timelines: readonly Ancestor[];
  /** A backup that is of the history by definition. Default: none. */
  readonly head?: StoredBackup | undefined;
  /** The backups with the cluster's ID that may be of it. Of two that contradict each other, the first is assumed. */
  readonly candidates: readonly StoredBackup[];
  /** True if a backup of which the records say nothing may be of the history, which has `accepted` so far. */
  isPlausible(backup: StoredBackup, accepted: readonly HistoryBackup[], beganEmpty: boolean): boolean;
}

/** Revisions by the IDs of timelines. */
type SharedRevisions = Map<string, number>;

export function traceHistory(archive: Archive, evidence: Evidence): History {
  const { clusterId, head, candidates } = evidence;
  const tracer = new Tracer(archive, candidates);

  tracer.acceptTimelines(evidence.timelines, false);
  if (head !== undefined) tracer.accept(head, false);

  const fits = (backup: StoredBackup): boolean =>
    evidence.isPlausible(backup, tracer.accepted, tracer.beganEmpty) && !tracer.contradicts(backup);

  const judgedTimelines = new Set<string>();
  for (const backup of candidates) {
    const timeline = backup.origin?.timeline;
    if (timeline !== undefined && judgedTimelines.has(timeline)) continue;
    if (timeline !== undefined) judgedTimelines.add(timeline);
    if (tracer.isSettled(backup)) continue;

    // A backup brings its whole timeline along.
    const group = timeline === undefined ? [backup] : candidates.filter(({ origin }) => origin?.timeline === timeline);
    if (!group.every(fits)) continue;

    const isOnChainOfHead = head !== undefined && head.series !== "" && isSameChain(backup, head);
    tracer.accept(backup, !isOnChainOfHead);
  }

  const backups = tracer.accepted.toSorted(inOrderOfWrites);
  for (const backup of backups) {
    assert(backup.clusterId === clusterId, "a history is of one cluster");
    assert(backup.end.revision <= backup.sharedRevision, "a history has no write from after a fork");
  }

  const byName = new Map(backups.map((backup) => [backup.name, backup]));
  return { clusterId, backups, byName, end: furthestOf(backups.map(({ end }) => end)) };
}

/** Returns the newest backup of a history that has any. */
export function headOf({ backups }: History): HistoryBackup {
  assert(backups.length > 0, "a history with a head has backups");
  return backups.at(-1)!;
}

/** True if `history` has this backup, and all the writes up to the backup's `end`. */
export function hasAllOf(history: History, backup: StoredBackup): boolean {
  return (history.byName.get(backup.name)?.end.revision ?? 0) >= backup.end.revision;
}

class Tracer {
  readonly accepted: HistoryBackup[] = [];
  readonly #acceptedNames = new Set<string>();
  readonly #shared: SharedRevisions = new Map();
  readonly #archive: Archive;
  readonly #candidates: readonly StoredBackup[];
  /** For each timeline, the ancestors that its markers name. */
  readonly #ancestors = new Map<string, SharedRevisions>();
  /** The lowest revision and the earliest time of the accepted backups. */
  readonly #earliest = { revision: Infinity, timeMs: Infinity };

  constructor(archive: Archive, candidates: readonly StoredBackup[]) {
    this.#archive = archive;
    this.#candidates = candidates;

    for (const { origin } of candidates) {
      if (origin === undefined) continue;

      const known: SharedRevisions = this.#ancestors.get(origin.timeline) ?? new Map();
      for (const { id, revision } of origin.ancestors) raise(known, id, revision);
      this.#ancestors.set(origin.timeline, known);
    }
  }

  /** True if the records reach back to an empty store, so that no other history leads to this one. */
  get beganEmpty(): boolean {
    return this.#shared.has(EMPTY_STORE.id);
  }

  /** True if the backup is accepted, or if the records show that it lies beyond a fork. */
  isSettled({ name, origin }: StoredBackup): boolean {
    if (this.#acceptedNames.has(name)) return true;
    if (origin === undefined) return false;

    const past = this.#withAncestors([{ id: origin.timeline, revision: Infinity }]);
    past.delete(EMPTY_STORE.id);
    return [...past.keys()].some((id) => this.#shared.has(id));
  }

  /** True if the clocks say that the backup has undone an accepted one, or was undone by it. */
  contradicts(backup: StoredBackup): boolean {
    // Backups usually come newest first, which spares comparing each with all.
    const { revision, timeMs } = this.#earliest;
    if (backup.end.revision <= revision && backup.timeMs <= timeMs) return false;

    return this.accepted.some((other) => isUndoneBy(backup, other) || isUndoneBy(other, backup));
  }

  /** Accepts a backup, and all that its markers connect it with. */
  accept(backup: StoredBackup, isAssumed: boolean): void {
    if (backup.origin === undefined) this.#add(backup, Infinity, isAssumed);
    else this.acceptTimelines([{ id: backup.origin.timeline, revision: Infinity }], isAssumed);
  }

  acceptTimelines(timelines: readonly Ancestor[], isAssumed: boolean): void {
    for (const [id, revision] of this.#withAncestors(timelines)) raise(this.#shared, id, revision);

    // One process writes a chain, so what holds for one of its backups holds for all, even if it has changed timelines.
    const byChain: SharedRevisions = new Map();
    for (const backup of this.#candidates) {
      if (backup.link !== undefined) raise(byChain, backup.link.chain, this.#sharedRevisionOf(backup));
    }

    for (const backup of this.#candidates) {
      if (backup.origin === undefined) continue;

      const sharedRevision = byChain.get(backup.link?.chain ?? "") ?? this.#sharedRevisionOf(backup);
      if (backup.revision <= sharedRevision) this.#add(backup, sharedRevision, isAssumed);
    }
  }

  #sharedRevisionOf({ origin }: StoredBackup): number {
    return this.#shared.get(origin?.timeline ?? "") ?? 0;
  }

  #add(backup: StoredBackup, sharedRevision: number, isAssumed: boolean): void {
    if (this.#acceptedNames.has(backup.name)) return;

    this.#earliest.revision = Math.min(this.#earliest.revision, backup.revision);
    this.#earliest.timeMs = Math.min(this.#earliest.timeMs, backup.timeMs);
    this.#acceptedNames.add(backup.name);
    this.accepted.push({ ...backup, end: this.#endOf(backup, sharedRevision), sharedRevision, isAssumed });
  }

  #endOf(backup: StoredBackup, sharedRevision: number): Position {
    if (backup.end.revision <= sharedRevision) return backup.end;

    const last = this.#archive.incrementsAfter(backup).findLast(({ revision }) => revision <= sharedRevision);
    return { revision: sharedRevision, timeMs: Math.max(backup.timeMs, last?.timeMs ?? 0) };
  }

  /** Returns `timelines` and all their ancestors. An ancestor is shared no further than the timeline that leads to it. */
  #withAncestors(timelines: readonly Ancestor[]): SharedRevisions {
    const shared: SharedRevisions = new Map();
    const queue = [...timelines];

    for (const { id, revision } of queue) {
      if (revision <= (shared.get(id) ?? 0)) continue;

      shared.set(id, revision);
      for (const [ancestorId, forkRevision] of this.#ancestors.get(id) ?? []) {
        queue.push({ id: ancestorId, revision: Math.min(revision, forkRevision) });
      }
    }
    return shared;
  }
}

function raise(revisions: SharedRevisions, id: string, revision: number): void {
  revisions.set(id, Math.max(revision, revisions.get(id) ?? 0));
}

/** At one revision, a timeline comes after its ancestors, whatever the clocks say. */
function inOrderOfWrites(a: HistoryBackup, b: HistoryBackup): number {
  if (a.revision !== b.revision) return a.revision - b.revision;

  const areRecorded = !a.isAssumed && !b.isAssumed;
  if (areRecorded && a.sharedRevision !== b.sharedRevision) return a.sharedRevision - b.sharedRevision;

  return a.timeMs - b.timeMs;
}

function isSameChain(a: StoredBackup, b: StoredBackup): boolean {
  return a.link !== undefined && a.link.chain === b.link?.chain;
}

/**
 * True if `later` was made after a write of `backup` or its increments, but has a lower revision. Within one chain, only
 * a clock can have gone back.
 */
function isUndoneBy(backup: StoredBackup, later: StoredBackup): boolean {
  if (isSameChain(backup, later)) return false;

  const isUndone = ({ revision, timeMs }: Position): boolean =>
    revision > later.revision && timeMs + TIME_SLACK_MS < later.timeMs;
  return isUndone(backup) || isUndone(backup.end);
}
