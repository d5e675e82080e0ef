/**
 * Reads what is still readable in a possibly corrupt database directory (storage/database-directory.ts), without
 * modifying it.
 *
 * Terms:
 * - The data files hold the records (key changes), grouped in blocks.
 * - The manifest is the database's journal of commits. Replaying it yields the catalog: the list of data files and
 *   their blocks.
 * - A hole is a range of unreadable records.
 *
 * Steps:
 * 1. Replay the manifest up to its first unreadable commit, and read the records in the resulting catalog
 *    ({@link DatabaseFiles.state}). Of any later commits, only the metadata table rows are usable.
 * 2. If the manifest is incomplete, scan the data files for records that the catalog does not list
 *    ({@link DatabaseFiles.foundRecords}).
 *
 * What the caller gets:
 * - Every record returned has passed its checksum, so it is a genuine part of the history.
 * - Every live record that is not returned is in one of {@link DatabaseFiles.holes}. The exception: if the end of the
 *   manifest is lost, there is no way to know whether the newest records are present.
 */
import { type Corruption, type Disk, NO_BYTES } from "@quorate/platform";
import { comparePositions, type RecordPosition, type RecordRange, StorageVersionError } from "../backend/storage.ts";
import { DICTIONARY_BYTES_MAX } from "../storage/compression.ts";
import { ANY_FORMAT, FORMAT, formatOf } from "../storage/database-directory.ts";
import { Catalog } from "../storage/file-catalog.ts";
import { Tables } from "../storage/metadata-tables.ts";
import { isRevisionFileName, RevisionFile } from "../storage/revision-file.ts";
import { storedCompactions } from "../store/compactor.ts";
import { FIRST_REVISION } from "../store/state.ts";
import { type Commit, readManifestCommits } from "./manifest-reader.ts";
import { joined, type StoredRecord } from "./record-streams.ts";
import { type Report, RevisionFileReader } from "./revision-file-reader.ts";

/** The state of a database at one commit. */
export interface DatabaseState {
  /** The index and term of the last applied Raft entry; both 0 if there is none. */
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly revision: number;
  readonly tables: Tables;
  /** Returns the readable records in ascending order. Each call reads the files again. */
  records(): Iterable<StoredRecord>;
}

/** A range of unreadable records. */
export interface Hole extends RecordRange {
  /**
   * The number of uncompacted records in the range. Null if the manifest (the database's journal of commits) does not
   * provide the number.
   */
  readonly recordCount: number | null;
  /** The keys that could be parsed from the corrupt bytes. The list may contain wrong keys and may be incomplete. */
  readonly likelyKeys: readonly Uint8Array[];
}

interface FoundFile {
  readonly id: number;
  readonly blocks: readonly (readonly [offset: number, end: number])[];
}

export class DatabaseFiles {
  readonly directory: string;
  readonly corruptions: Corruption[] = [];
  /** The readable commits of the manifest (the database's journal), oldest first. */
  readonly commits: readonly Commit[];
  readonly isManifestComplete: boolean;
  /**
   * The database state that results from replaying the manifest (the database's journal of commits) up to its first
   * unreadable commit.
   */
  readonly state: DatabaseState;
  /** The unreadable record ranges, in ascending order. */
  readonly holes: Hole[] = [];
  /** The newest revision that the files are known to have contained. */
  readonly revision: number;
  /** The number of readable records in {@link state}. */
  recordCount = 0;
  readonly #disk: Disk;
  readonly #catalog: Catalog;
  readonly #found: FoundFile[] = [];
  /**
   * The value of `recordCount` when the last range of unreadable records was found. If the count has not changed when
   * the next range is found, no readable record lies between the two, and they are merged.
   */
  #countAtLastHole = -1;

  /**
   * Reads all files once. Throws StorageVersionError for another release's format, and rethrows disk errors that do not
   * indicate data loss.
   */
  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.directory = directory;
    this.#checkFormat();
    const manifest = readManifestCommits(disk, directory);
    this.corruptions.push(...manifest.corruptions);
    this.commits = manifest.commits;
    this.isManifestComplete = manifest.isComplete;
    const applicable = this.commits.filter(({ isAfterGap }) => !isAfterGap);
    this.#catalog = Catalog.of(applicable.map(({ edit }) => edit));
    this.state = this.#stateOf(this.#catalog);
    for (const each of this.#read(this.#catalog, (corruption) => this.corruptions.push(corruption))) {
      if ("bytes" in each) this.recordCount++;
      else this.#addHole(each);
    }
    this.revision = manifest.isComplete ? this.state.revision : this.#findRecords();
  }

  /**
   * Returns the last committed database state that is older than `revision`. Returns null if the manifest (the
   * database's journal of commits) lacks that state, or if any of the state's records is unreadable.
   */
  completeStateBefore(revision: number): DatabaseState | null {
    const end = this.commits.findIndex(
      ({ isAfterGap, files }) => isAfterGap || files.some(({ lastMain }) => lastMain >= revision),
    );
    const commits = end < 0 ? this.commits : this.commits.slice(0, end);
    if (commits.length === 0) return null;
    const catalog = Catalog.of(commits.map(({ edit }) => edit));
    for (const each of this.#read(catalog, ignore)) if (!("bytes" in each)) return null;
    return this.#stateOf(catalog);
  }

  /**
   * Returns the metadata tables (such as leases and users) of `state`, plus the changes from every newer commit that is
   * still readable in this database's journal. `state` may come from another database, such as a backup.
   */
  tablesAfter(state: DatabaseState): Tables {
    const tables = new Tables(state.tables.toSection());
    let appliedIndex = 0;
    for (const { section } of this.commits) {
      appliedIndex = Math.max(appliedIndex, appliedOf(new Tables(section)).appliedIndex);
      if (appliedIndex > state.appliedIndex) tables.apply(section);
    }
    return tables;
  }

  /** The index of the last Raft entry that is known to have been applied to these files. */
  get appliedIndex(): number {
    return appliedOf(this.tablesAfter(this.state)).appliedIndex;
  }

  /**
   * Returns the records that were found only by scanning the data files, in ascending order. The scan is needed when
   * corruption has destroyed the commits that listed those records, so the result is empty if the database's journal of
   * commits (the manifest) is complete. It may include records that a compaction had dropped.
   */
  foundRecords(): Iterable<StoredRecord> {
    return joined(this.#found.map((file) => readable(this.#readFound(file))));
  }

  #checkFormat(): void {
    const format = formatOf(this.#disk, this.directory);
    if (format === FORMAT) return;
    if (format !== null && ANY_FORMAT.test(format)) throw new StorageVersionError(this.directory, format, FORMAT);
    const detail = format === null ? "the file is missing" : "it does not name a known storage format";
    this.corruptions.push({ path: `${this.directory}/version`, offset: 0, detail, severity: "recoverable" });
  }

  #stateOf(catalog: Catalog): DatabaseState {
    const { tables } = catalog;
    const { scheduled, finished } = storedCompactions(tables);
    const revision = Math.max(FIRST_REVISION, catalog.files.at(-1)?.lastMain ?? 0, scheduled, finished);
    return { ...appliedOf(tables), revision, tables, records: () => readable(this.#read(catalog, ignore)) };
  }

  #pathOf(id: number): string {
    return `${this.directory}/${new RevisionFile(id).name}`;
  }

  #open(id: number, report: Report): RevisionFileReader {
    const states = this.commits.flatMap(({ files }) => files.filter((file) => file.id === id));
    return new RevisionFileReader(this.#disk, this.#pathOf(id), id, states, report);
  }

  *#read(catalog: Catalog, report: Report): Generator<StoredRecord | Hole> {
    for (const file of catalog.files) {
      const path = this.#pathOf(file.id);
      const fileReader = this.#disk.exists(path) ? this.#open(file.id, report) : null;
      // Report a missing file only if the manifest (the database's journal of commits) is complete. Otherwise a lost
      // commit may have deleted the file on purpose.
      if (fileReader === null && this.isManifestComplete)
        report({ path, offset: 0, detail: "the file is missing", severity: "unreadable" });
      if (fileReader !== null && fileReader.sizeBytes < file.endOffset) {
        const detail = `the file has ${fileReader.sizeBytes} of ${file.endOffset} bytes`;
        report({ path, offset: fileReader.sizeBytes, detail, severity: "unreadable" });
      }
      try {
        for (let block = 0; block < file.blockCount; block++) {
          if (!file.isDead(block)) yield* readBlock(fileReader, file, block, report);
        }
      } finally {
        fileReader?.close();
      }
    }
  }

  /**
   * Yields the records in the blocks that a scan found in one data file. The commits that listed those blocks are lost,
   * so it is unknown what lay between them. Each gap between blocks is therefore yielded as a `Hole` (a range of lost
   * records). So are any bytes after the last block, although they may only be a torn write.
   */
  *#readFound({ id, blocks }: FoundFile): Generator<StoredRecord | Hole> {
    const fileReader = this.#open(id, ignore);
    const holeOf = (from: RecordPosition, until: RecordPosition): Hole => ({ from, until, ...UNKNOWN });
    try {
      let last: RecordPosition | null = null;
      let lastEnd = blocks[0]?.[0] ?? 0;
      for (const [offset, end] of blocks) {
        const records = fileReader.blockAt(offset, end) ?? [];
        if (last !== null && offset > lastEnd && records[0] !== undefined)
          yield holeOf(positionAfter(last), records[0]);
        for (const { main, sub, isTombstone, bytes } of records) {
          last = { main, sub };
          yield bytes === null ? holeOf(last, positionAfter(last)) : { main, sub, isTombstone, bytes };
        }
        lastEnd = end;
      }
      if (last !== null && lastEnd < fileReader.sizeBytes)
        yield holeOf(positionAfter(last), { main: last.main + 1, sub: 0 });
    } finally {
      fileReader.close();
    }
  }

  /**
   * Scans the data files for records whose commits were lost from the database's journal (the manifest), and returns
   * the newest revision. If some of those records may be missing, adds a single range that covers them all to `holes`.
   */
  #findRecords(): number {
    const names = this.#disk.exists(this.directory) ? this.#disk.readDirectory(this.directory) : [];
    const ids = names.filter(isRevisionFileName).map((name) => Number.parseInt(name, 16));
    for (const id of ids) {
      const known = this.#catalog.files.find((file) => file.id === id);
      const fileReader = this.#open(
        id,
        known === undefined ? (corruption) => this.corruptions.push(corruption) : ignore,
      );
      try {
        this.#found.push({ id, blocks: fileReader.findBlocks(known?.endOffset ?? DICTIONARY_BYTES_MAX) });
      } finally {
        fileReader.close();
      }
    }
    const start = { main: this.state.revision + 1, sub: 0 };
    let missing: RecordRange | null = null;
    const miss = (from: RecordPosition, until: RecordPosition): void => {
      if (comparePositions(until, start) <= 0) return;
      const positions = [from, until, ...(missing === null ? [] : [missing.from, missing.until])].sort(
        comparePositions,
      );
      missing = { from: comparePositions(positions[0]!, start) < 0 ? start : positions[0]!, until: positions.at(-1)! };
    };
    for (const file of this.#found)
      for (const each of this.#readFound(file)) if (!("bytes" in each)) miss(each.from, each.until);
    let last: RecordPosition = { main: this.state.revision, sub: Number.POSITIVE_INFINITY };
    for (const { main, sub, bytes } of this.foundRecords()) {
      if (main < start.main) continue;
      const follows = main === last.main ? sub === last.sub + 1 : main === last.main + 1 && sub === 0;
      // A gap in the revisions means lost records, unless the record after the gap is empty: a snapshot restore writes
      // an empty record to bump the revision.
      if (!follows && bytes.length > 0) miss(last.main < start.main ? start : positionAfter(last), { main, sub });
      last = { main, sub };
    }
    const revision = this.commits.reduce(
      (most, { files }) => Math.max(most, ...files.map(({ lastMain }) => lastMain)),
      last.main,
    );
    const end = { main: revision + 1, sub: 0 };
    if (revision > last.main) miss(last.main < start.main ? start : positionAfter(last), end);
    // If a data file is missing, treat every revision after the last usable commit as possibly lost. The file may have
    // been replaced by a copy without its compacted records, and the scan cannot always see which records that copy
    // omits: dropping the last change of a transaction leaves no gap in the revision numbers.
    const { files, nextFileId } = this.#catalog;
    const newIds = ids.filter((id) => id >= nextFileId);
    const isAnyRemoved = files.some(({ id }) => !ids.includes(id)) || newIds.some((id, i) => id !== nextFileId + i);
    if (isAnyRemoved) miss(start, end);
    if (missing !== null) this.holes.push({ ...(missing as RecordRange), ...UNKNOWN });
    return revision;
  }

  /**
   * Records a hole (a range of unreadable records). Adjacent holes are merged, so that a missing file becomes a single
   * hole.
   */
  #addHole(hole: Hole): void {
    const last = this.holes.at(-1);
    const follows = last !== undefined && this.#countAtLastHole === this.recordCount;
    this.#countAtLastHole = this.recordCount;
    if (!follows) return void this.holes.push({ ...hole, likelyKeys: [...hole.likelyKeys] });
    (last.likelyKeys as Uint8Array[]).push(...hole.likelyKeys);
    this.holes[this.holes.length - 1] = {
      ...last,
      until: hole.until,
      recordCount: last.recordCount! + hole.recordCount!,
    };
  }
}

const UNKNOWN: Omit<Hole, "from" | "until"> = { recordCount: null, likelyKeys: [] };

/**
 * Yields a block's live records, and a `Hole` for each range of unreadable records. `fileReader` is null if the file is
 * missing.
 */
function* readBlock(
  fileReader: RevisionFileReader | null,
  file: RevisionFile,
  block: number,
  report: Report,
): Generator<StoredRecord | Hole> {
  const [offset, end] = [file.offsetOf(block), file.offsetOf(block + 1)];
  const first = file.firstOrdinalOf(block);
  const isLive = (_: unknown, i: number): boolean => !file.isDropped(first + i);
  const records = fileReader?.blockAt(offset, end) ?? null;
  if (records !== null) {
    for (const { main, sub, isTombstone, bytes, likelyKey } of records.filter(isLive)) {
      const from = { main, sub };
      if (bytes !== null) yield { main, sub, isTombstone, bytes };
      else
        yield { from, until: positionAfter(from), recordCount: 1, likelyKeys: likelyKey === null ? [] : [likelyKey] };
    }
    return;
  }
  const isPresent = fileReader !== null && end <= fileReader.sizeBytes;
  if (isPresent)
    report({ path: fileReader.path, offset, detail: "a block fails its checksum", severity: "unreadable" });
  const likelyKeys = isPresent
    ? fileReader
        .likelyKeysAt(offset, end)
        .filter(isLive)
        .filter((key) => key !== null)
    : [];
  const recordCount = Array.from({ length: file.firstOrdinalOf(block + 1) - first }).filter(isLive).length;
  yield { ...file.rangeOf(block), recordCount, likelyKeys };
}

function* readable(all: Iterable<StoredRecord | Hole>): Generator<StoredRecord> {
  for (const each of all) if ("bytes" in each) yield each;
}

function positionAfter({ main, sub }: RecordPosition): RecordPosition {
  return { main, sub: sub + 1 };
}

function appliedOf(tables: Tables): Pick<DatabaseState, "appliedIndex" | "appliedTerm"> {
  const numberAt = (key: string): number => {
    const value = Buffer.from(tables.get("meta", Buffer.from(key)) ?? NO_BYTES);
    return value.length === 8 ? Number(value.readBigUInt64BE()) : 0;
  };
  return { appliedIndex: numberAt("consistent_index"), appliedTerm: numberAt("term") };
}

function ignore(): void {}
