/**
 * Executes a reading plan (catalog/reading-plan.ts): reads backups and increments as one stream of revisions.
 *
 *   a full backup ─▶ its increments ─▶ they end ─▶ the next backup's MVCC history ─▶ its increments ─▶ …
 */
import { KeyValue } from "@quorate/api/messages";
import { metadataLookup, RecordView, type RevisionMetadata } from "@quorate/mvcc";
import { latin1Text, NO_BYTES } from "@quorate/platform/bytes";
import type { HistoryBackup } from "../catalog/history.ts";
import type { ReadingPlan } from "../catalog/reading-plan.ts";
import type { BackupFiles } from "./backup-files.ts";
import { type Base, openBase } from "./base.ts";
import { follow } from "./chain-reader.ts";

export interface RevisionsRequest {
  /** The reading ends with this revision. Default: the newest that is stored. */
  readonly lastRevision?: number;
  /** The wanted keys, as in etcd's API. Default: all. */
  readonly range?: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array };
  /** Called before the records that follow a gap. The first call, after 0, is for what the first backup has compacted. */
  gap?(gap: Gap): void;
}

/** The changes after the revision `after`, up to `until`, are not all stored. `why` is a clause. */
export interface Gap {
  readonly after: number;
  readonly until: number;
  readonly why: string;
}

/** Receives a record, its time and author if they are known, and the name of its file. The bytes are borrowed. */
export type RevisionVisitor = (record: KeyValue, stamp: RevisionMetadata | undefined, name: string) => void;

export interface RevisionsRead {
  /** The first backup has the keys at this revision, and every change after it. */
  readonly compactRevision: number;
  /** The last revision that was read. */
  readonly revision: number;
  readonly gaps: readonly Gap[];
  /** The full backups that were read. */
  readonly files: readonly HistoryBackup[];
  /** True if the trailer of the last of them names a chain, whether or not its increments were found. */
  readonly hasChain: boolean;
}

/** Two files that were assumed to be of one history have different writes at one revision. */
export class ContradictionError extends Error {
  readonly kind = "Contradiction";
}

type Files = Pick<ReadingPlan, "archive" | "backups">;
type StampLookup = (revision: number) => RevisionMetadata | undefined;

/**
 * Visits all records of the plan's first backup, and then every later change, each once and in ascending order. A
 * deletion has only its key and `modRevision`. Of a gap, the records that survive in the next backup are visited, and then
 * a deletion at its end, without a stamp, for each key that has vanished. Rejects with UnusableFileError,
 * {@link ContradictionError}, or `visit`'s error.
 */
export function visitRevisions(
  plan: Files,
  request: RevisionsRequest,
  files: BackupFiles,
  visit: RevisionVisitor,
): Promise<RevisionsRead> {
  return new RevisionReader(plan, request, files, visit).run();
}

/** True if `key` is in a range of etcd's API. */
export function isInRange(key: Uint8Array, range: NonNullable<RevisionsRequest["range"]>): boolean {
  const { key: first, rangeEnd: end } = range;
  const order = Buffer.compare(key, first);
  if (end.length === 0) return order === 0;

  const isOpenEnded = end.length === 1 && end[0] === 0;
  return order >= 0 && (isOpenEnded || Buffer.compare(key, end) < 0);
}

class RevisionReader {
  readonly #plan: Files;
  readonly #request: RevisionsRequest;
  readonly #lastRevision: number;
  readonly #files: BackupFiles;
  readonly #visit: RevisionVisitor;
  readonly #view = new RecordView();
  /** The wanted keys that exist after what was visited, as latin1 strings. */
  readonly #live = new Set<string>();
  readonly #gaps: Gap[] = [];
  readonly #opened: HistoryBackup[] = [];
  #compactRevision = 0;
  /** Everything up to this revision has been visited. */
  #revision = 0;
  /** The stamp and the file of the latest revision that was seen. */
  #stamp: RevisionMetadata | undefined;
  #fileName = "";
  /** Why the increments of the latest backup have ended early, if they have. */
  #problem: string | null = null;

  constructor(plan: Files, request: RevisionsRequest, files: BackupFiles, visit: RevisionVisitor) {
    this.#plan = plan;
    this.#request = request;
    this.#lastRevision = request.lastRevision ?? Infinity;
    this.#files = files;
    this.#visit = visit;
  }

  async run(): Promise<RevisionsRead> {
    let backup = this.#plan.backups[0];
    let hasChain = false;
    while (backup !== undefined) {
      const base = await openBase(backup, this.#files);
      const wantsMore = await this.#read(base);
      hasChain = base.link !== undefined;
      backup = wantsMore ? this.#backupAfter(base) : undefined;
    }

    if (this.#problem !== null) {
      const until = Math.min(this.#lastRevision, this.#opened.at(-1)!.end.revision);
      this.#gaps.push({ after: this.#revision, until: Math.max(until, this.#revision), why: this.#problem });
    }
    return {
      compactRevision: this.#compactRevision,
      revision: this.#revision,
      gaps: this.#gaps,
      files: this.#opened,
      hasChain,
    };
  }

  /** Visits what a base and its increments add. Resolves with false if no later backup can add a wanted revision. */
  async #read(base: Base): Promise<boolean> {
    const { backup, compactRevision } = base;
    const stampOf: StampLookup = base.stamps === null ? () => undefined : metadataLookup(backup.name, base.stamps);
    const checkStamp = this.#stampCheckFor(backup);
    if (this.#stamp !== undefined) checkStamp(stampOf(this.#stamp.revision));

    const isFirstBackup = this.#opened.length === 0;
    const hasGap = !isFirstBackup && compactRevision > this.#revision;
    const why = this.#problem ?? `no increment was found for them, and ${backup.name} is compacted`;
    const gap = { after: this.#revision, until: compactRevision, why };
    this.#opened.push(backup);
    this.#problem = null;

    if (isFirstBackup) this.#compactRevision = compactRevision;
    if (hasGap) this.#gaps.push(gap);
    if (hasGap && compactRevision > this.#lastRevision) return false;
    if (hasGap || isFirstBackup) this.#request.gap?.(gap);

    this.#readRecords(base, stampOf, hasGap);
    if (this.#revision < this.#lastRevision) await this.#readIncrements(base, checkStamp);
    return this.#revision < this.#lastRevision;
  }

  /** Returns a function that throws if a file of `backup` dates the latest revision differently than it was seen. */
  #stampCheckFor(backup: HistoryBackup): (again: RevisionMetadata | undefined) => void {
    const seen = this.#stamp;
    const seenIn = this.#fileName;

    return (again) => {
      if (!seen?.timeMs || !again?.timeMs) return;
      if (again.revision !== seen.revision || again.timeMs === seen.timeMs) return;

      throw new ContradictionError(
        `the backup ${backup.name} has another revision ${seen.revision} than ${seenIn}: the cluster's disks were rolled back between the two`,
      );
    };
  }

  #readRecords({ backup, storage, compactRevision }: Base, stampOf: StampLookup, hasGap: boolean): void {
    const vanished = new Set(hasGap ? this.#live : []);
    let scannedRevision = compactRevision;
    this.#fileName = backup.name;

    storage.scanRecords(0, 0, {
      visit: (main, sub, isTombstone, bytes, start, end) => {
        scannedRevision = Math.max(scannedRevision, main);
        if (main > this.#lastRevision) return false;
        if (main > compactRevision && vanished.size > 0) this.#deleteAll(vanished, compactRevision);

        const key = this.#wantedKey(main, sub, bytes, start, end);
        if (key === null) return true;

        vanished.delete(key);
        if (main <= this.#revision) return true;

        this.#stamp = stampOf(main);
        this.#take(key, main, isTombstone, KeyValue.decode(bytes, start, end));
        return true;
      },
    });
    this.#deleteAll(vanished, compactRevision);

    const revision = Math.min(backup.revision || scannedRevision, this.#lastRevision);
    this.#revision = Math.max(this.#revision, revision);
  }

  async #readIncrements(base: Base, checkStamp: (stamp: RevisionMetadata) => void): Promise<void> {
    const followed = await follow(this.#plan.archive, base, { revision: this.#lastRevision }, this.#files, {
      revision: (stamp, increment) => {
        checkStamp(stamp);
        this.#stamp = stamp;
        this.#fileName = increment.name;
      },
      record: (main, sub, isTombstone, bytes, start, end) => {
        if (main <= this.#revision) return;

        const key = this.#wantedKey(main, sub, bytes, start, end);
        if (key !== null) this.#take(key, main, isTombstone, KeyValue.decode(bytes, start, end));
      },
      row: () => {},
    });

    this.#revision = Math.max(this.#revision, followed.revision);
    this.#problem = followed.problem;
  }

  /** Returns the oldest backup that goes further than the reading of `base` has got. */
  #backupAfter(base: Base): HistoryBackup | undefined {
    return this.#plan.backups.find((backup) => {
      // The increments of an earlier backup on the same chain would break where these have.
      const isPastBreak = backup.link?.chain !== base.link?.chain || backup.revision === this.#revision;
      const hasOtherIncrements = isPastBreak && !this.#opened.includes(backup);
      const reach = hasOtherIncrements ? backup.end.revision : backup.revision;
      return reach > this.#revision;
    });
  }

  /** Returns the key of a wanted record, and otherwise null. */
  #wantedKey(main: number, sub: number, bytes: Uint8Array, start: number, end: number): string | null {
    // An empty record only raises the revision after a restore.
    if (start === end) return null;

    this.#view.parse(bytes, start, end, main, sub);
    const key = bytes.subarray(this.#view.keyStart, this.#view.keyEnd);
    const { range } = this.#request;
    return range === undefined || isInRange(key, range) ? latin1Text(key) : null;
  }

  #take(key: string, revision: number, isTombstone: boolean, record: KeyValue): void {
    if (isTombstone) this.#live.delete(key);
    else this.#live.add(key);

    const stamp = this.#stamp?.timeMs ? this.#stamp : undefined;
    this.#visit({ ...record, modRevision: revision }, stamp, this.#fileName);
  }

  /** Visits a deletion of each of `keys`, and empties that set. */
  #deleteAll(keys: Set<string>, modRevision: number): void {
    for (const key of keys) {
      const deletion = { ...KeyValue.decode(NO_BYTES, 0, 0), key: Buffer.from(key, "latin1"), modRevision };
      this.#live.delete(key);
      this.#visit(deletion, undefined, this.#fileName);
    }
    keys.clear();
  }
}
