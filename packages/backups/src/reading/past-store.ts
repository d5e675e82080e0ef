/**
 * Reconstructs the store at a past moment, as a database that etcd and Quorate restore like any snapshot.
 *
 *   the last base before the moment ─▶ its increments ─▶ the moment
 *                                          └─ they end too early ─▶ the history in the next full backup
 *
 * A first pass finds each key's last record, and a second copies those, so memory grows with the number of keys and not
 * with the values or the writes. The result is compacted at its revision.
 *
 * Invariant: the result has the requested revision, or no stored write lies between it and the requested time. Anything
 * else is refused with its cause and the last moment that can be reached.
 */
import type { BboltSink } from "@quorate/bbolt";
import {
  compactionRows,
  RecordView,
  type RecordVisitor,
  RevisionMetadataTable,
  rowKeyOfName,
  TABLES,
  type Table,
  type TableChange,
  visitMetadataRows,
  writeDatabase,
} from "@quorate/mvcc";
import { assert, throwIfBroken } from "@quorate/platform";
import { latin1Text } from "@quorate/platform/bytes";
import { localTimeText } from "@quorate/platform/formats";
import { Writer } from "@quorate/protobuf";
import {
  type Archive,
  type ArchiveFiles,
  type Base,
  endOf,
  type Followed,
  follow,
  type ListedBackup,
  type Moment,
  openBase,
  type Visitor,
} from "../archive.ts";
import { basesFor, lineAt, TIME_SLACK_MS, UnreachableError } from "../backup-choice.ts";
import type { Increment } from "../format/increment-names.ts";

export interface PastStore {
  /** The full backup that it is based on. */
  readonly base: Base;
  readonly revision: number;
  /** The Unix time of its newest change, in ms; if that is unknown, the time of its full backup. */
  readonly timeMs: number;
  /** Sentences that the user must read: where the result may differ from what was asked for. */
  readonly remarks: readonly string[];
  /** Writes the database, without a digest, and returns its size in bytes. The archive's files must still be open. */
  write(sink: BboltSink): number;
}

/** A time this long after a backup's own is from a wrong clock. */
const CREDIBLE_MS = 10 * 60_000;
/** The TTL of a lease of which only the ID is known. */
const UNKNOWN_TTL_SECONDS = 60;
/** A wrong identity fails for every backup, and each costs a download. */
const UNREAD_MAX = 2;

/**
 * Finds the store at `moment`. `named` is any backup of the wanted cluster, for a destination with several. Rejects with
 * {@link UnreachableError}, or like `files.open`.
 */
export async function storeAt(
  archive: Archive,
  moment: Moment,
  files: ArchiveFiles,
  named?: ListedBackup,
): Promise<PastStore> {
  const line = lineAt(archive, moment, named);
  const { reached, tooNew, unread } = await followBest(archive, line, moment, files);
  const skipped = unread.map(({ message }) => `Another backup is used, because ${message}.`);
  if (reached?.isReached) return storeOf(reached, skipped);

  const { clusterId, timeMs: sinceMs } = reached?.base.backup ?? { ...line[0]!, timeMs: 0 };
  const isLater = (each: Omit<ListedBackup, "series">): boolean =>
    each.clusterId === clusterId && each.timeMs >= sinceMs && each.revision > (reached?.revision ?? 0);
  const isAfter = (each: ListedBackup): boolean =>
    tooNew.has(each) || each.revision > (moment.revision ?? Infinity) || each.timeMs > (moment.timeMs ?? Infinity);
  // After a reboot of all machines, the next backup is of another series.
  const next = [...line, ...(named === undefined ? archive.backups : [])].find(
    (each) => isLater(each) && isAfter(each),
  );
  if (next === undefined) {
    if (reached === null) throw unread[0] ?? new UnreachableError("no backup has that moment");
    const isOthers = ({ chain }: Increment): boolean =>
      archive.backups.some((each) => each.link?.chain === chain && !line.includes(each));
    const stray = archive.increments.find((each) => isLater(each) && !isOthers(each));
    const problem = reached.problem ?? (line.some(isLater) || stray !== undefined ? unread[0]?.message : undefined);
    if (problem !== undefined) throw unreachable(reached, problem);
    if (stray !== undefined) throw unreachable(reached, `the full backup that ${stray.name} follows is missing`);
    if (line.some(isLater)) throw unreachable(reached, "no later increment is stored");
    const other = archive.backups.findLast(
      (each) => !line.includes(each) && isLater({ ...each, ...endOf(archive, each) }),
    );
    const hint = other && `${other.name} has later writes, of a clone or from after a restart of all members.`;
    if (moment.revision !== undefined) throw unreachable(reached, hint ?? "no later increment is stored");
    const lost = "Nothing later is stored. Any write between then and the requested time is lost.";
    return storeOf(reached, hint === undefined && moment.timeMs === undefined ? skipped : [...skipped, hint ?? lost]);
  }
  const base = tooNew.get(next) ?? (await openBase(next, files));
  const revision = moment.revision ?? revisionAt(base, moment.timeMs!, reached?.revision ?? 0);
  const timeMs = stampsOf(base).of([revision ?? 0])[0]?.timeMs || null;
  // After a rollback of all disks, the same revision was written again later.
  const isSame = revision === reached?.revision && (timeMs ?? 0) <= (reached.timeMs ?? Infinity) + TIME_SLACK_MS;
  if (isSame && reached.problem === null) return storeOf(reached, skipped);
  if (revision === null || revision < base.compactRevision) {
    const after = `The next moment is revision ${base.compactRevision}, which ${next.name} has in its history.`;
    throw unreachable(reached, "the increments end before it", after);
  }
  if (revision < (reached?.revision ?? 0))
    throw unreachable(reached, `the cluster was set back before it made ${next.name}`);
  const contents = new Contents(base, revision);
  const remarks = [
    `${reached?.problem ? `No increment can be used for that moment, because ${reached.problem}` : "No increment has that moment"}, so it is taken from the history in ${next.name}.`,
    `The keys are exact, but users, roles and leases are as of that backup. Keys whose lease had ended by then expire after ${UNKNOWN_TTL_SECONDS} s.`,
  ];
  return storeOf({ base, contents, revision, timeMs, replay: () => {} }, remarks);
}

type Reached = Followed & { readonly base: Base; readonly contents: Contents };

/**
 * Follows the increments of the best backup before `moment`, and those of others as long as their names promise more.
 * `tooNew` are the backups that turned out to have later writes, and `unread` the errors of those that cannot be opened.
 */
async function followBest(
  archive: Archive,
  line: readonly ListedBackup[],
  moment: Moment,
  files: ArchiveFiles,
): Promise<{ reached: Reached | null; tooNew: Map<ListedBackup, Base>; unread: Error[] }> {
  let reached: Reached | null = null;
  const [tooNew, unread] = [new Map<ListedBackup, Base>(), [] as Error[]];
  for (const backup of basesFor(archive, line, moment)) {
    if (reached?.isReached || unread.length === UNREAD_MAX) break;
    const isOnSameChain =
      backup.link?.chain === reached?.base.link?.chain && backup.revision <= (reached?.revision ?? 0);
    if (reached !== null && (isOnSameChain || endOf(archive, backup).revision <= reached.revision)) continue;
    const base = await openBase(backup, files).catch((error: Error) => {
      throwIfBroken(error);
      unread.push(error);
    });
    if (base === undefined) continue;
    // A snapshot is taken a moment after the time in its name.
    if (moment.timeMs !== undefined && timesOf(base, moment.timeMs).revisionAfter !== 0) {
      tooNew.set(backup, base);
      continue;
    }
    const contents = new Contents(base, backup.revision);
    const followed = await follow(archive, base, moment, files, contents);
    const earlier = reached as Reached | null;
    if (earlier !== null && followed.revision <= earlier.revision) continue;
    const isShort = earlier !== null && followed.revision < endOf(archive, earlier.base.backup).revision;
    reached = { base, contents, ...followed, problem: followed.problem ?? (isShort ? earlier.problem : null) };
  }
  return { reached, tooNew, unread };
}

function storeOf(found: Omit<Reached, "isReached" | "problem">, remarks: string[]): PastStore {
  const { base, contents, revision, timeMs, replay } = found;
  const write = (sink: BboltSink): number => contents.write(sink, revision, replay);
  return { base, revision, timeMs: timeMs ?? base.backup.timeMs, remarks, write };
}

function unreachable(reached: Reached | null, otherwise: string, ...more: string[]): UnreachableError {
  if (reached === null) return new UnreachableError("that moment is before the first backup", ...more);
  const { problem, revision, timeMs, base } = reached;
  const last = `revision ${revision} of ${localTimeText(timeMs ?? base.backup.timeMs)}`;
  return new UnreachableError(
    `that moment cannot be reached: ${problem ?? otherwise}`,
    `The last moment that can be reached before it is ${last}:  --to ${revision}`,
    ...more,
  );
}

function stampsOf({ backup, stamps }: Base): RevisionMetadataTable {
  return new RevisionMetadataTable({
    scan: (_table, visit) => stamps && visitMetadataRows(backup.name, stamps, visit),
  });
}

function timesOf(base: Base, timeMs: number): ReturnType<RevisionMetadataTable["revisionsAtTime"]> {
  return stampsOf(base).revisionsAtTime(timeMs + 1, base.backup.timeMs + CREDIBLE_MS);
}

/**
 * Returns the revision at `timeMs` according to a backup's own history, or null if that does not tell. The revision
 * `known` is not later than that time.
 */
function revisionAt(base: Base, timeMs: number, known: number): number | null {
  const { revisionBefore, revisionAfter } = timesOf(base, timeMs);
  const revision = revisionAfter === 0 ? base.backup.revision : revisionAfter - 1;
  return revision <= revisionBefore || revision === known ? revision : null;
}

/** The records and rows of a base up to a revision, to which the changes of its increments are added. */
class Contents {
  readonly #base: Base;
  readonly #baseRevision: number;
  readonly #view = new RecordView();
  /** For each existing key, the position of its last record among all records. Keys are latin1 strings. */
  readonly #live = new Map<string, number>();
  readonly #tables = new Map<Table, Map<string, Uint8Array>>(TABLES.map((table) => [table, new Map()]));
  #count = 0;

  constructor(base: Base, revision: number) {
    this.#base = base;
    this.#baseRevision = revision;
    for (const table of TABLES) {
      const isNamed = table === "authUsers" || table === "authRoles";
      base.storage.scan(table, (key, value) => this.row({ table, key: isNamed ? rowKeyOfName(key) : key, value }));
    }
    const { name, revision: named } = base.backup;
    const found = Math.max(base.compactRevision, this.#scanBase(this.record));
    if (found !== named) throw new UnreachableError(`the backup ${name} has revision ${found}, unlike its name`);
  }

  readonly record: Visitor["record"] = (main, sub, isTombstone, bytes, start, end) => {
    const position = this.#count++;
    // An empty record only raises the revision after a restore.
    if (start === end) return;
    this.#view.parse(bytes, start, end, main, sub);
    const key = latin1Text(bytes.subarray(this.#view.keyStart, this.#view.keyEnd));
    if (isTombstone) this.#live.delete(key);
    else this.#live.set(key, position);
  };

  readonly row = ({ table, key, value }: TableChange): void => {
    if (value === null) this.#tables.get(table)!.delete(latin1Text(key));
    else this.#tables.get(table)!.set(latin1Text(key), Uint8Array.from(value));
  };

  /** Writes the store at `revision`. `replay` repeats the changes that were added. */
  write(sink: BboltSink, revision: number, replay: Followed["replay"]): number {
    for (const row of compactionRows(revision)) this.row(row);
    const positions = Float64Array.from(this.#live.values()).sort();
    const scanRecords = (_main: number, _sub: number, to: RecordVisitor): void => {
      let [position, keptCount] = [0, 0];
      const record: Visitor["record"] = (main, sub, isTombstone, bytes, start, end) => {
        const isLive = positions[keptCount] === position++;
        if (isLive) keptCount++;
        // As in a compaction, all records of the last revision stay.
        if (isLive || main === revision) to.visit(main, sub, isTombstone, bytes, start, end);
        if (!isLive || revision >= this.#base.backup.revision) return;
        // The leases are written after the records, so a missing one can still be added.
        this.#view.parse(bytes, start, end, main, sub);
        if (this.#view.lease !== 0n) this.#addLease(this.#view.lease);
      };
      this.#scanBase(record);
      replay({ record, row: () => {} });
      assert(position === this.#count && keptCount === positions.length, "both passes read the same records");
    };
    const scan = (table: Table, visit: (key: Uint8Array, value: Uint8Array) => void): void => {
      const rows = this.#tables.get(table)!;
      for (const key of [...rows.keys()].sort()) visit(Buffer.from(key, "latin1"), rows.get(key)!);
    };
    const written = writeDatabase({ scan, scanRecords }, sink, () => {});
    assert(written.revision === revision, "the database has the revision that was planned");
    return written.sizeBytes;
  }

  /** Visits the base's records up to the wanted revision, and returns the revision of its last record. */
  #scanBase(record: Visitor["record"]): number {
    let last = 0;
    this.#base.storage.scanRecords(0, 0, {
      visit: (main, sub, isTombstone, bytes, start, end) => {
        if (main <= this.#baseRevision) record(main, sub, isTombstone, bytes, start, end);
        last = main;
        return true;
      },
    });
    return last;
  }

  /** Without its lease, a restored key would never expire. */
  #addLease(id: bigint): void {
    const key = Buffer.alloc(8);
    key.writeBigInt64BE(id);
    if (this.#tables.get("lease")!.has(latin1Text(key))) return;
    const value = new Writer();
    value.byte(0x08);
    value.varintBig(id);
    value.raw(Uint8Array.of(0x10, UNKNOWN_TTL_SECONDS), 0, 2);
    this.row({ table: "lease", key, value: value.bytes() });
  }
}
