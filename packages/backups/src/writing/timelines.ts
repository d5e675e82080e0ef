/**
 * A member's knowledge of the timelines whose writes its data has (decision 0020).
 *
 * A disk can be rolled back or copied only while its member is stopped. So as long as one member keeps running, each
 * revision means one write. That period is a *timeline*. It has a random ID, which the members tell each other.
 *
 *   the first backup ─▶ open: the data has all of its writes ─▶ the member starts again ─▶ closed at the saved revision
 *                         ▲────────────────── a member that has kept running reports it as open ──────────┘
 *
 * The records are saved beside the data, so a rollback or a copy takes them along, and they stay true of that data.
 *
 * Invariants:
 * - a saved record never names a revision that the member has not applied;
 * - a member saves its records before it stores a backup or an increment, so a plain restart disowns no stored write.
 */
import type { TimelineRecord } from "@quorate/health";
import { assert } from "@quorate/platform";
import { type Ancestor, EMPTY_STORE, type Origin } from "../format/backup-names.ts";

/** Every status report has the records. The markers of earlier backups name the timelines that are forgotten. */
const RECORDS_MAX = 32;

export interface TimelinesStart {
  /** The records that the member has saved last. */
  readonly saved: readonly TimelineRecord[];
  /** The member's revision, once it has caught up with its cluster. */
  readonly revision: number;
  /** True if the cluster has begun with an empty store at this start. */
  readonly beganEmpty: boolean;
}

export class Timelines {
  /** The newest first. The revision of an open record is not kept current. */
  #records: readonly TimelineRecord[];

  constructor({ saved, revision, beganEmpty }: TimelinesStart) {
    const known = beganEmpty ? [EMPTY_STORE] : saved;
    // A copy that was made file by file may have newer records than data.
    this.#records = known.map((each) => ({ id: each.id, revision: Math.min(each.revision, revision), isOpen: false }));
  }

  /** Takes the records in the report of another member of this cluster. Ignores malformed ones. */
  learn(reported: unknown): void {
    this.#records = mergedTimelines(this.#records, timelinesIn(reported));
  }

  /** Returns the records to report and to save, when the member has applied `revision`. */
  recordsAt(revision: number): TimelineRecord[] {
    return this.#records.map((each) => ({
      ...each,
      revision: each.isOpen ? revision : Math.min(each.revision, revision),
    }));
  }

  /**
   * Returns the origin of a backup that is about to be stored, and begins a timeline if none is open. `newId` returns 8
   * random hexadecimal digits. The caller must save the records before it stores the backup.
   */
  originAt(revision: number, replaces: readonly string[], newId: () => string): Origin {
    const hasOpen = this.#records.some(({ isOpen }) => isOpen);
    if (!hasOpen) this.#records = mergedTimelines([{ id: newId(), revision, isOpen: true }], this.#records);

    const [current, ...others] = this.recordsAt(revision);
    assert(current?.isOpen === true, "a backup is of an open timeline");

    const ancestors = others.map(ancestorOf);
    return { timeline: current.id, ancestors, replaces };
  }
}

/**
 * True if another member's `reported` records lack a timeline that is open in `own`. False if it reports no records.
 */
export function lacksOpenTimeline(own: readonly TimelineRecord[], reported: unknown): boolean {
  if (!Array.isArray(reported)) return false;

  const known = timelinesIn(reported).filter(({ isOpen }) => isOpen);
  return own.some(({ id, isOpen }) => isOpen && !known.some((each) => each.id === id));
}

/** Returns which writes of a timeline a history has. Of one that is open, it gets all later ones too. */
export function ancestorOf({ id, revision, isOpen }: TimelineRecord): Ancestor {
  return { id, revision: isOpen ? Infinity : revision };
}

/** Combines the records of two members of one cluster. The newest timeline comes first. */
export function mergedTimelines(a: readonly TimelineRecord[], b: readonly TimelineRecord[]): TimelineRecord[] {
  const byId = new Map<string, TimelineRecord>();
  for (const record of [...a, ...b]) {
    const known = byId.get(record.id) ?? record;
    const revision = Math.max(record.revision, known.revision);
    byId.set(record.id, { id: record.id, revision, isOpen: record.isOpen || known.isOpen });
  }

  // Two members may begin a timeline at once. Both then go on with the one that has the lower ID.
  const all = [...byId.values()];
  const open = all.filter(({ isOpen }) => isOpen).sort((x, y) => (x.id < y.id ? -1 : 1));
  const closed = all.filter(({ isOpen }) => !isOpen).sort((x, y) => y.revision - x.revision);
  return [...open, ...closed].slice(0, RECORDS_MAX);
}

/** Extracts the well-formed records from parsed JSON, which comes from a file or from another member. Never throws. */
export function timelinesIn(value: unknown): TimelineRecord[] {
  if (!Array.isArray(value)) return [];

  const records = value.slice(0, RECORDS_MAX).filter(isRecord);
  return records.map(({ id, revision, isOpen }) => ({ id, revision, isOpen }));
}

function isRecord(value: Partial<TimelineRecord> | null): value is TimelineRecord {
  const hasId = typeof value?.id === "string" && /^[0-9a-f]{8}$/.test(value.id);
  const hasRevision = Number.isSafeInteger(value?.revision) && value!.revision! > 0;
  return hasId && hasRevision && typeof value.isOpen === "boolean";
}
