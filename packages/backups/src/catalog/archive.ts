/**
 * The *archive*: the full backups and increments in all sources that could be listed, as their names and markers
 * describe them.
 *
 * Names only suggest which files to fetch. What is combined is decided by the files' contents: a backup names its chain
 * in its trailer, and an increment repeats its own name under its digest.
 */
import { type Backup, backupOf, byTime } from "../format/backup-names.ts";
import { type ChainLink, chainPrefix, type Increment, incrementOf } from "../format/increment-names.ts";
import { markerLookup, markerOf } from "../format/markers.ts";

export interface ListedSource {
  /** The destination: an absolute path, or s3://BUCKET/PREFIX. */
  readonly place: string;
  /** Empty if the destination was listed, and has nothing. */
  readonly files: readonly { readonly name: string; readonly sizeBytes: number }[];
}

export interface UnreadableSource {
  readonly place: string;
  /** Two clauses for the user: why it cannot be listed, and what to do about that. */
  readonly problem: string;
  readonly remedy: string;
}

/** What a destination has answered. */
export type Source = ListedSource | UnreadableSource;

/** A revision, and the Unix time (ms) in the name of the file that ends with it. */
export interface Position {
  readonly revision: number;
  readonly timeMs: number;
}

/** A point in a cluster's past: a revision, a Unix time in ms, or with neither the newest stored write. */
export interface Moment {
  readonly revision?: number | undefined;
  readonly timeMs?: number | undefined;
}

export interface StoredBackup extends Backup {
  readonly place: string;
  /** The newest write that the backup or its increments have. Some of those increments may be missing. */
  readonly end: Position;
}

export interface StoredIncrement extends Increment {
  readonly place: string;
  readonly sizeBytes: number;
}

/** The increments that follow a backup without a break. */
export interface Continuation {
  readonly increments: readonly StoredIncrement[];
  /** Why the chain's later increments cannot be used, as a clause; null if there are none. */
  readonly problem: string | null;
}

/** A name's time is rounded down, and the members' clocks differ a little. */
export const TIME_SLACK_MS = 2000;

export class Archive {
  /** By the times in their names, oldest first. A file that several sources have is taken from the first. */
  readonly backups: readonly StoredBackup[];
  readonly #byName: ReadonlyMap<string, StoredBackup>;
  /** The increments of each chain in order, by the prefix of their names. */
  readonly #chains = new Map<string, StoredIncrement[]>();

  constructor(sources: readonly ListedSource[]) {
    const files = distinctFiles(sources);

    for (const file of files) {
      const increment = incrementOf(file.name);
      if (increment !== null) this.#addIncrement({ ...increment, ...file });
    }
    for (const increments of this.#chains.values()) increments.sort((a, b) => a.sequence - b.sequence);

    const withMarkers = markerLookup(files.flatMap(({ name }) => markerOf(name) ?? []));
    const backups = files.flatMap((file) => {
      const backup = backupOf(file.name);
      return backup === null ? [] : this.#withEnd(withMarkers({ ...backup, ...file }));
    });
    this.backups = withoutContestedOrigins(backups.sort(byTime));
    this.#byName = new Map(this.backups.map((backup) => [backup.name, backup]));
  }

  find(name: string): StoredBackup | undefined {
    return this.#byName.get(name);
  }

  /** Returns the listed increments that follow a backup, in order. Some may be missing, and some may be there twice. */
  incrementsAfter({ clusterId, link }: Pick<Backup, "clusterId" | "link">): StoredIncrement[] {
    if (link === undefined) return [];

    const increments = this.#chains.get(chainPrefix(clusterId, link.chain)) ?? [];
    return increments.filter(({ sequence }) => sequence >= link.sequence);
  }

  /** `link` is the one in the backup's trailer, which is right even if the markers are not. */
  continuationOf(backup: Backup, link: ChainLink | undefined): Continuation {
    const listed = this.incrementsAfter({ clusterId: backup.clusterId, link });

    for (let at = 0; at < listed.length; at++) {
      const problem = breakBefore(at, listed, backup, link!);
      if (problem !== null) return { increments: listed.slice(0, at), problem };
    }
    return { increments: listed, problem: null };
  }

  /** Returns the last increment of each chain of a cluster that no listed backup leads to. */
  orphansOf(clusterId: string): StoredIncrement[] {
    const linked = new Set(this.backups.map(({ link }) => link?.chain));
    const lasts = [...this.#chains.values()].map((increments) => increments.at(-1)!);
    return lasts.filter((last) => last.clusterId === clusterId && !linked.has(last.chain));
  }

  #addIncrement(increment: StoredIncrement): void {
    const prefix = chainPrefix(increment.clusterId, increment.chain);
    if (!this.#chains.has(prefix)) this.#chains.set(prefix, []);
    this.#chains.get(prefix)!.push(increment);
  }

  #withEnd(backup: Omit<StoredBackup, "end">): StoredBackup {
    const hasMarkers = backup.series !== "" || backup.link !== undefined;
    const link = hasMarkers ? backup.link : this.#guessLink(backup);
    const last = link && this.#chains.get(chainPrefix(backup.clusterId, link.chain))?.at(-1);
    const isFollowed = last !== undefined && last.sequence >= link!.sequence;
    return { ...backup, link, end: furthestOf(isFollowed ? [backup, last] : [backup]) };
  }

  /** A copy of a destination may lack the markers. The guess only leads to the backup, whose trailer then decides. */
  #guessLink(backup: Backup): ChainLink | undefined {
    const mayFollow = (increment: Increment): boolean =>
      increment.clusterId === backup.clusterId &&
      increment.afterRevision <= backup.revision &&
      increment.revision >= backup.revision &&
      increment.timeMs >= backup.timeMs;

    const candidates = [...this.#chains.values()].flatMap((increments) => increments.find(mayFollow) ?? []);
    const [next] = candidates.sort(byTime);
    return next && { chain: next.chain, sequence: next.sequence };
  }
}

/** Returns the highest revision and the latest time among `positions`; zeros if there are none. */
export function furthestOf(positions: readonly Position[]): Position {
  return {
    revision: positions.reduce((highest, { revision }) => Math.max(highest, revision), 0),
    timeMs: positions.reduce((latest, { timeMs }) => Math.max(latest, timeMs), 0),
  };
}

/** True if `position` lies after `moment`. Nothing lies after the newest stored write. */
export function isAfter(position: Position, moment: Moment): boolean {
  return position.revision > (moment.revision ?? Infinity) || position.timeMs > (moment.timeMs ?? Infinity);
}

type PlacedFile = Pick<StoredIncrement, "name" | "place" | "sizeBytes">;

function distinctFiles(sources: readonly ListedSource[]): PlacedFile[] {
  const byName = new Map<string, PlacedFile>();
  for (const { place, files } of sources) {
    for (const { name, sizeBytes } of files) {
      if (!byName.has(name)) byName.set(name, { name, sizeBytes, place });
    }
  }
  return [...byName.values()];
}

/** A timeline that two writers may have used proves nothing (ownership.ts). */
function withoutContestedOrigins(backups: readonly StoredBackup[]): StoredBackup[] {
  const contested = new Set(backups.flatMap(({ origin }) => (origin?.isContested ? origin.timeline : [])));
  const isContested = ({ origin }: StoredBackup): boolean => origin !== undefined && contested.has(origin.timeline);
  return backups.map((backup) => (isContested(backup) ? { ...backup, origin: undefined } : backup));
}

/** Returns why `listed[at]` does not continue what comes before it, or null if it does. */
function breakBefore(at: number, listed: readonly Increment[], backup: Backup, link: ChainLink): string | null {
  const increment = listed[at]!;
  const previous = listed[at - 1];
  const next = listed[at + 1];

  const expectedSequence = link.sequence + at;
  if (increment.sequence !== expectedSequence) {
    const hasLostHoldMarker = backup.series !== "" && backup.link === undefined;
    if (previous === undefined && hasLostHoldMarker) return `the increments after ${backup.name} have expired`;

    const pattern = `${chainPrefix(backup.clusterId, link.chain)}${String(expectedSequence).padStart(8, "0")}-*`;
    return `the increment ${pattern} is missing`;
  }

  if (next?.sequence === increment.sequence) {
    return `the increments ${increment.name} and ${next.name} overlap: a clone of the member may have written one`;
  }

  // The first increment may begin before the backup's snapshot.
  const revision = (previous ?? backup).revision;
  const continues = previous === undefined ? increment.afterRevision <= revision : increment.afterRevision === revision;
  return continues ? null : `the increment ${increment.name} does not continue at revision ${revision}`;
}
