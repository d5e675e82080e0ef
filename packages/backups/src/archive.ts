/**
 * Reads an *archive*: the full backups and the increments in one destination. past-store.ts and past-revisions.ts
 * build on it.
 *
 * Names and markers only suggest which files to fetch. What is combined is decided by the files' contents: a base names
 * its chain in its trailer, and an increment repeats its own name under its digest. A chain has a random ID and one
 * writing process, so the increments of a clone, or of a cluster after a restore or rescue, never follow another's base.
 */
import type { BboltSource } from "@quorate/bbolt";
import { BboltStorage, readTrailerSection, storedCompactions } from "@quorate/mvcc";
import { throwIfBroken } from "@quorate/platform";
import { type ChangeVisitor, readChanges } from "./format/increment-body.ts";
import { type ChainLink, chainPrefix, type Increment, linkOf } from "./format/increment-names.ts";

/** A full backup, as its name and its markers describe it. */
export interface ListedBackup {
  readonly name: string;
  /** The cluster ID in hexadecimal. */
  readonly clusterId: string;
  /**
   * A random ID that distinguishes clusters with the same cluster ID, such as clones. It is 8 hex digits, read from a
   * marker file next to the backup, or "" if unknown.
   */
  readonly series: string;
  /** The Unix time at which the backup began, by its member's clock, in ms, rounded down to a second. */
  readonly timeMs: number;
  readonly revision: number;
  /** The increments that continue it, according to its hold marker. Absent if there is none. */
  readonly link?: ChainLink | undefined;
}

export interface Archive {
  /** Oldest first. */
  readonly backups: readonly ListedBackup[];
  readonly increments: readonly Increment[];
}

/** Fetches, decrypts and verifies files. Both methods reject with an Error whose message is for the user. */
export interface ArchiveFiles {
  /** The result stays readable until the owner of this object closes it. */
  open(backup: ListedBackup): Promise<BboltSource>;
  /** Resolves with a function that returns the increment's body, as often as it is called. */
  load(increment: Increment): Promise<() => Buffer>;
}

/** A point in a cluster's past: a revision, a Unix time in ms, or with neither the newest stored write. */
export interface Moment {
  readonly revision?: number | undefined;
  readonly timeMs?: number | undefined;
}

/** An opened full backup. */
export interface Base {
  readonly backup: ListedBackup;
  readonly storage: BboltStorage;
  /** The index of the last Raft entry that it has applied. */
  readonly index: number;
  /** It has every change after this revision, and the keys as they were at it. */
  readonly compactRevision: number;
  readonly link: ChainLink | undefined;
  /** The encoded times and authors of its revisions, or null if it has none. */
  readonly stamps: Buffer | null;
}

/** Rejects like `files.open`, or with SnapshotCorruptError. */
export async function openBase(backup: ListedBackup, files: ArchiveFiles): Promise<Base> {
  const source = await files.open(backup);
  const storage = new BboltStorage(backup.name, source);
  const index = storage.get("meta", Buffer.from("consistent_index"));
  return {
    backup,
    storage,
    index: index === undefined ? 0 : Number(Buffer.from(index).readBigUInt64BE()),
    compactRevision: Math.max(1, storedCompactions(storage).scheduled),
    link: linkOf(readTrailerSection(backup.name, source, "chain")?.toString("latin1") ?? ""),
    stamps: readTrailerSection(backup.name, source, "stamps"),
  };
}

/** Returns the listed increments that follow a backup, in order. Some may be missing, and some may be there twice. */
export function incrementsAfter(
  { increments }: Archive,
  { clusterId, link }: Pick<ListedBackup, "clusterId" | "link">,
): Increment[] {
  if (link === undefined) return [];
  const isOfChain = (each: Increment): boolean => each.chain === link.chain && each.clusterId === clusterId;
  return increments
    .filter((each) => isOfChain(each) && each.sequence >= link.sequence)
    .sort((a, b) => a.sequence - b.sequence);
}

/** Returns the newest revision and time that the backups and their increments have, according to their names. */
export function endOf(archive: Archive, ...backups: readonly ListedBackup[]): { revision: number; timeMs: number } {
  const files = backups.flatMap((backup) => [backup, incrementsAfter(archive, backup).at(-1) ?? backup]);
  const newest = (measure: keyof Moment): number => Math.max(...files.map((file) => file[measure]));
  return { revision: newest("revision"), timeMs: newest("timeMs") };
}

/** How far the increments of a base were read. */
export interface Followed {
  /** The last revision that was visited, or else the base's. */
  readonly revision: number;
  /** The time of the last change that was visited; null if there was none. */
  readonly timeMs: number | null;
  /** True if the moment was reached for certain: its revision was visited, or a change after its time was seen. */
  readonly isReached: boolean;
  /** Why the next increment cannot be used; null if the moment was reached or no increment is left. */
  readonly problem: string | null;
  /** Visits the same changes again. */
  replay(visitor: Visitor): void;
}

/** Receives the changes after a base. Bytes are borrowed. */
export type Visitor = Pick<ChangeVisitor, "record" | "row"> & {
  revision?(stamp: Parameters<ChangeVisitor["revision"]>[0], increment: Increment): void;
};

/**
 * Visits the changes after `base`, up to `moment`. A revision is restored as it was when it was created, and a time up
 * to the first change after it. Rejects only with the visitor's errors, or with MalformedMessage.
 */
export async function follow(
  archive: Archive,
  base: Base,
  moment: Moment,
  files: ArchiveFiles,
  visitor: Visitor,
): Promise<Followed> {
  const { backup, link } = base;
  const increments = incrementsAfter(archive, { ...backup, link });
  const loaded: [Increment, () => Buffer][] = [];
  const cursor = new Cursor(base, moment, visitor);
  let problem: string | null = null;
  for (const [at, increment] of increments.entries()) {
    if (cursor.isReached) break;
    const { name, sequence, afterRevision } = increment;
    const next = increments[at + 1];
    const expected = link!.sequence + at;
    if (sequence !== expected && at === 0 && backup.series !== "" && backup.link === undefined) {
      problem = `the increments after ${backup.name} have expired`;
    } else if (sequence !== expected) {
      problem = `the increment ${chainPrefix(backup.clusterId, link!.chain)}${String(expected).padStart(8, "0")}-* is missing`;
    } else if (next?.sequence === sequence) {
      problem = `the increments ${name} and ${next.name} overlap: a clone of the member may have written one`;
    } else if (at === 0 ? afterRevision > backup.revision : afterRevision !== increments[at - 1]!.revision) {
      problem = `the increment ${name} does not continue at revision ${cursor.last}`;
    }
    if (problem !== null) break;
    const body = await files.load(increment).catch((error: Error) => {
      throwIfBroken(error);
      return error;
    });
    if (body instanceof Error) {
      problem = `the increment ${name} cannot be used: ${body.message}`;
      break;
    }
    loaded.push([increment, body]);
    cursor.read(increment, body());
  }
  const replay = (again: Visitor): void => {
    const repeating = new Cursor(base, moment, again);
    for (const [increment, body] of loaded) repeating.read(increment, body());
  };
  return { revision: cursor.last, timeMs: cursor.timeMs, isReached: cursor.isReached, problem, replay };
}

/** Passes on the changes that lie between a base and a moment. */
class Cursor {
  last: number;
  timeMs: number | null = null;
  readonly #base: Base;
  readonly #moment: Moment;
  readonly #visitor: Visitor;
  #hasStopped = false;

  constructor(base: Base, moment: Moment, visitor: Visitor) {
    this.last = base.backup.revision;
    this.#base = base;
    this.#moment = moment;
    this.#visitor = visitor;
  }

  get isReached(): boolean {
    return this.#hasStopped || this.last === this.#moment.revision;
  }

  read(increment: Increment, body: Buffer): void {
    const visitor = this.#visitor;
    const takes = (timeMs: number): boolean => {
      this.#hasStopped = this.isReached || timeMs > (this.#moment.timeMs ?? Number.POSITIVE_INFINITY);
      if (!this.#hasStopped) this.timeMs = timeMs;
      return !this.#hasStopped;
    };
    readChanges(body, {
      revision: (stamp, timeMs) => {
        if (stamp.revision <= this.#base.backup.revision) return "skip";
        if (stamp.revision !== this.last + 1)
          throw new Error(`the increment ${increment.name} lacks revision ${this.last + 1}`);
        if (!takes(timeMs)) return "stop";
        this.last = stamp.revision;
        visitor.revision?.(stamp, increment);
        return "visit";
      },
      request: (index, timeMs) => (index <= this.#base.index ? "skip" : takes(timeMs) ? "visit" : "stop"),
      record: visitor.record,
      row: visitor.row,
    });
  }
}
