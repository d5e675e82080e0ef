/**
 * Reads an archive as one stream of revisions, for `history`, `diff` and `undelete`.
 *
 *   a full backup ─▶ its increments ─▶ they end ─▶ the next backup's own history ─▶ its increments ─▶ …
 */
import { KeyValue } from "@quorate/api/messages";
import { metadataLookup, RecordView, type RevisionMetadata } from "@quorate/mvcc";
import { latin1Text, NO_BYTES } from "@quorate/platform/bytes";
import { type Archive, type ArchiveFiles, endOf, follow, type ListedBackup, openBase } from "../archive.ts";

export interface RevisionsRequest {
  /** The backups of the wanted cluster, oldest first, where the reading begins. Never empty. Revision 0 means "unknown". */
  readonly backups: readonly ListedBackup[];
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
  readonly files: readonly ListedBackup[];
}

/**
 * Visits all records of the first backup, and then every later change, each once and in ascending order. A deletion has
 * only its key and `modRevision`. Of a gap, the records that survive in the next backup are visited, and then a deletion
 * at its end, without a stamp, for each key that has vanished. Rejects like `files.open`, with `visit`'s error, or if a
 * backup contradicts what was visited.
 */
export async function visitRevisions(
  archive: Archive,
  { backups, lastRevision = Number.POSITIVE_INFINITY, range, gap }: RevisionsRequest,
  files: ArchiveFiles,
  visit: RevisionVisitor,
): Promise<RevisionsRead> {
  const read = { compactRevision: 0, revision: 0, gaps: [] as Gap[], files: [] as ListedBackup[] };
  const view = new RecordView();
  const live = new Set<string>();
  let [stamp, name] = [undefined as RevisionMetadata | undefined, ""];
  /** Returns the key of a wanted record, and otherwise null. */
  const keyOf = (main: number, sub: number, bytes: Uint8Array, start: number, end: number): string | null => {
    if (start === end) return null;
    view.parse(bytes, start, end, main, sub);
    const key = bytes.subarray(view.keyStart, view.keyEnd);
    return range === undefined || isInRange(key, range) ? latin1Text(key) : null;
  };
  const take = (key: string, main: number, isTombstone: boolean, record: KeyValue): void => {
    if (isTombstone) live.delete(key);
    else live.add(key);
    visit({ ...record, modRevision: main }, stamp?.timeMs ? stamp : undefined, name);
  };

  let backup = backups[0];
  let problem: string | null = null;
  while (backup !== undefined) {
    const base = await openBase(backup, files);
    const [after, until] = [read.revision, base.compactRevision];
    const hasGap = read.files.push(backup) > 1 && until > after;
    const stampOf = base.stamps === null ? null : metadataLookup(backup.name, base.stamps);
    // Names do not show a rollback if the cluster had passed its former revision again when it made this backup, or
    // if its clock was set back too.
    const [last, conflict] = [stamp, `the backup ${backup.name} has another revision ${stamp?.revision} than ${name}`];
    const check = (again: RevisionMetadata | undefined): void => {
      if (last?.timeMs && again?.timeMs && again.revision === last.revision && again.timeMs !== last.timeMs)
        throw new Error(`${conflict}: the cluster's disks were rolled back between the two`);
    };
    check(last && stampOf?.(last.revision));
    if (read.files.length === 1) read.compactRevision = until;
    if (hasGap)
      read.gaps.push({ after, until, why: problem ?? `no increment has them, and ${backup.name} is compacted` });
    if (hasGap && until > lastRevision) return read;
    if (hasGap || read.files.length === 1) gap?.(read.gaps.at(-1) ?? { after, until, why: "" });
    let reached = until;
    let vanished = new Set(hasGap ? live : []);
    name = backup.name;
    const endGap = (): void => {
      for (const key of vanished) {
        const deletion = { ...KeyValue.decode(NO_BYTES, 0, 0), key: Buffer.from(key, "latin1"), modRevision: until };
        if (live.delete(key)) visit(deletion, undefined, name);
      }
      vanished = new Set();
    };
    base.storage.scanRecords(0, 0, {
      visit(main, sub, isTombstone, bytes, start, end) {
        reached = Math.max(reached, main);
        if (main > until && vanished.size > 0) endGap();
        const key = main > lastRevision ? null : keyOf(main, sub, bytes, start, end);
        if (key === null) return main <= lastRevision;
        vanished.delete(key);
        if (main <= after) return true;
        stamp = stampOf?.(main);
        take(key, main, isTombstone, KeyValue.decode(bytes, start, end));
        return true;
      },
    });
    endGap();
    read.revision = Math.max(after, Math.min(backup.revision || reached, lastRevision));
    if (read.revision >= lastRevision) return read;
    const followed = await follow(archive, base, { revision: lastRevision }, files, {
      revision(begun, increment) {
        check(begun);
        [stamp, name] = [begun, increment.name];
      },
      record(main, sub, isTombstone, bytes, start, end) {
        const key = main > after ? keyOf(main, sub, bytes, start, end) : null;
        if (key !== null) take(key, main, isTombstone, KeyValue.decode(bytes, start, end));
      },
      row() {},
    });
    read.revision = Math.max(read.revision, followed.revision);
    if (followed.isReached) return read;
    problem = followed.problem;
    const chain = base.link?.chain;
    const hasOtherIncrements = (each: ListedBackup): boolean =>
      !read.files.includes(each) && (each.link?.chain !== chain || each.revision === read.revision);
    const goesFarther = (each: ListedBackup): boolean =>
      (hasOtherIncrements(each) ? endOf(archive, each) : each).revision > read.revision;
    backup = backups.find(goesFarther);
  }
  if (problem !== null) {
    const until = Math.min(lastRevision, endOf(archive, read.files.at(-1)!).revision);
    read.gaps.push({ after: read.revision, until: Math.max(until, read.revision), why: problem });
  }
  return read;
}

/** True if `key` is in a range of etcd's API. */
export function isInRange(key: Uint8Array, range: NonNullable<RevisionsRequest["range"]>): boolean {
  const { key: first, rangeEnd: end } = range;
  const order = Buffer.compare(key, first);
  if (end.length === 0) return order === 0;
  return order >= 0 && ((end.length === 1 && end[0] === 0) || Buffer.compare(key, end) < 0);
}
