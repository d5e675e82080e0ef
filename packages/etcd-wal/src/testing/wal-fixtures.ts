/** Helpers for the tests of etcd's log: logs on a simulated disk, and their contents as text. */
import { Buffer } from "node:buffer";
import type { Random } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import {
  type ConfState,
  Entry,
  EntryType,
  encodeHardState,
  entrySizeBytes,
  type HardState,
  index,
  term,
  writeEntry,
} from "@quorate/raft";
import { SimDisk } from "@quorate/wal/testing";
import { join, RecordType, segmentName } from "../format.ts";
import type { EtcdLog } from "../read-log.ts";
import { encodeIdentity, encodeMark, type LogIdentity, type SnapshotMark } from "../records.ts";
import { SegmentOutput } from "../write-log.ts";

export const DIRECTORY = "/member/wal";
export const IDENTITY: LogIdentity = { memberId: 0xfedc_ba98_7654_3210n, clusterId: 0x8000_0000_0000_0001n };
export const CONF_STATE: ConfState = {
  voters: [0x1122_3344_5566_7788n, IDENTITY.memberId],
  learners: [7n],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
};

export function newDisk(): SimDisk {
  const disk = new SimDisk({ random: new SeededRandom(1) });
  disk.makeDirectory("/member");
  disk.makeDirectory(DIRECTORY);
  return disk;
}

export function entry(at: number, inTerm: number, sizeBytes: number): Entry {
  const random = new SeededRandom(at * 1000 + inTerm);
  const data = Buffer.alloc(sizeBytes);
  for (let i = 0; i < sizeBytes; i++) data[i] = 1 + random.below(255);
  return new Entry(at % 9 === 0 ? EntryType.ConfChange : EntryType.Normal, term(inTerm), index(at), data);
}

/** Returns `count` random entries after index `from`, with rising terms and up to `sizeMax` bytes of data each. */
export function randomEntries(random: Random, from: number, count: number, sizeMax: number): Entry[] {
  let inTerm = 1 + random.below(3);
  return Array.from({ length: count }, (_, i) => {
    if (random.below(8) === 0) inTerm++;
    return entry(from + 1 + i, inTerm, 1 + random.below(random.below(4) === 0 ? sizeMax : 40));
  });
}

export function hardState(inTerm: number, commit: number, vote: bigint = IDENTITY.memberId): HardState {
  return { term: term(inTerm), vote, commit: index(commit) };
}

export function mark(at: number, inTerm: number): SnapshotMark {
  return { index: index(at), term: term(inTerm), confState: CONF_STATE };
}

export function contentsOf(disk: SimDisk, path: string): Buffer {
  const file = disk.open(path, "read");
  const bytes = Buffer.alloc(file.sizeBytes());
  file.read(bytes, bytes.length, 0);
  file.close();
  return bytes;
}

/** Replaces a file's contents. */
export function putContents(disk: SimDisk, path: string, bytes: Uint8Array): void {
  if (disk.exists(path)) disk.remove(path);
  const file = disk.open(path, "create");
  file.write(bytes, 0, bytes.length, 0);
  file.close();
}

/**
 * Returns a log's contents as text, so that tests can compare logs regardless of which array types hold their bytes.
 */
export function asText({ hardState, start, entries }: Pick<EtcdLog, "hardState" | "start" | "entries">): string {
  const lines = entries.map(
    ({ type, term, index, data }) => `${index}/${term} ${type} ${Buffer.from(data).toString("hex")}`,
  );
  const { voters, learners } = start.confState ?? { voters: [], learners: [] };
  const { term, vote, commit } = hardState;
  return [
    `start ${start.index}/${start.term} ${voters};${learners}`,
    ...lines,
    `term ${term} vote ${vote} commit ${commit}`,
  ].join("\n");
}

export interface ExpectedLog {
  readonly hardState: HardState;
  readonly start: SnapshotMark;
  readonly entries: readonly Entry[];
}

/**
 * Writes a random WAL record by record, as etcd would, and maintains a simple model of the expected contents to compare
 * with read-log.ts.
 */
export class RandomWalBuilder {
  readonly path: string[] = [];
  /**
   * For each record of the last segment: the record's end offset, and the contents expected from reading a WAL that is
   * truncated at that offset.
   */
  ends: { readonly offset: number; readonly account: ExpectedLog | null }[] = [];
  readonly #disk: SimDisk;
  readonly #random: Random;
  #output: SegmentOutput;
  #log: Entry[] = [];
  #marks: SnapshotMark[] = [];
  #state: HardState = hardState(0, 0, 0n);
  #term = 1;
  #isReplaced = false;

  constructor(disk: SimDisk, random: Random) {
    this.#disk = disk;
    this.#random = random;
    this.#output = this.#open(0, 0);
    this.#put(RecordType.Metadata, encodeIdentity(IDENTITY));
    this.#mark(mark(0, 0));
  }

  /**
   * The expected contents of the whole WAL; null if a crash at this point would leave a WAL that no member can start
   * from.
   */
  get account(): ExpectedLog | null {
    if (this.#isReplaced) return null;
    const start = this.#marks.findLast(({ index }) => index <= this.#state.commit);
    if (start === undefined) return null;
    return { hardState: this.#state, start, entries: this.#log.filter(({ index }) => index > start.index) };
  }

  step(): void {
    switch (this.#random.below(10)) {
      case 0:
        return this.#cut();
      case 1:
        return this.#takeSnapshot();
      case 2:
        return this.#receiveSnapshot();
      case 3:
        this.#term++;
        return this.#append(this.#random.below(this.#last - this.#state.commit + 1));
      case 4:
      case 5:
        return this.#commit();
      default:
        return this.#append(0);
    }
  }

  finish(): void {
    this.#output.finish();
  }

  get #last(): number {
    return this.#log[this.#log.length - 1]?.index ?? this.#marks[this.#marks.length - 1]!.index;
  }

  #append(overwrittenCount: number): void {
    this.#log.length -= Math.min(overwrittenCount, this.#log.length);
    for (let count = this.#random.below(4); count >= 0; count--) {
      const sizeBytes = this.#random.below(3) === 0 ? this.#random.below(1500) : this.#random.below(60);
      const next = entry(this.#last + 1, this.#term, Math.max(1, sizeBytes));
      this.#log.push(next);
      const bytes = new Uint8Array(entrySizeBytes(next));
      writeEntry(next, bytes, 0);
      this.#put(RecordType.Entry, bytes);
    }
  }

  #commit(): void {
    const { commit } = this.#state;
    this.#state = hardState(this.#term, commit + this.#random.below(this.#last - commit + 1));
    this.#put(RecordType.HardState, encodeHardState(this.#state));
  }

  #takeSnapshot(): void {
    const newest = this.#marks[this.#marks.length - 1]!.index;
    const entryThere = this.#log.find(({ index }) => index > newest && index <= this.#state.commit);
    if (entryThere !== undefined) this.#mark(mark(entryThere.index, entryThere.term));
  }

  /**
   * Adds a snapshot marker that replaces the log. The hard state that commits it follows, possibly after some entries.
   */
  #receiveSnapshot(): void {
    if (this.#random.below(3) > 0) return;
    const at = this.#last + 1 + this.#random.below(20);
    // The marker has no effect until a hard state commits it.
    this.#mark(mark(at, this.#term));
    this.#log = [];
    this.#isReplaced = true;
    if (this.#random.below(2) === 0) this.#append(0);
    this.#isReplaced = false;
    this.#state = hardState(this.#term, at);
    this.#put(RecordType.HardState, encodeHardState(this.#state));
  }

  #mark(taken: SnapshotMark): void {
    this.#marks.push(taken);
    this.#put(RecordType.Snapshot, encodeMark(taken));
  }

  #put(type: number, data: Uint8Array): void {
    this.#output.put(type, data);
    this.ends.push({ offset: this.#output.sizeBytes, account: this.account });
  }

  #cut(): void {
    this.#output.finish();
    this.#output = this.#open(this.#last + 1, this.#output.chain);
    this.#put(RecordType.Metadata, encodeIdentity(IDENTITY));
    this.#put(RecordType.HardState, encodeHardState(this.#state));
  }

  #open(firstIndex: number, chain: number): SegmentOutput {
    const path = join(DIRECTORY, segmentName(this.path.length, firstIndex));
    this.path.push(path);
    this.ends = [];
    return new SegmentOutput(this.#disk, path, chain);
  }
}
