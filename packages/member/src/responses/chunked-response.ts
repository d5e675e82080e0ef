/**
 * Sends an answer with very many records without ever having all its bytes in memory. Its other fields are written first, by a
 * {@link ChunkedWriter}, which only notes where the records belong. They are copied from the store piece by piece, as fast as the
 * client takes them. Meanwhile a {@link ReadPin} keeps compactions from removing them.
 *
 * gRPC and protobuf put lengths first. That works because the size of all records is known before the first is copied.
 */
import { type RecordList, StorageCorruptError, type Store } from "@quorate/mvcc";
import type { Timer } from "@quorate/platform";
import { MESSAGE_SIZE_MAX, varintSize, Writer, writeVarint } from "@quorate/protobuf";
import type { BodySource, ServerCall } from "@quorate/rpc";
import type { MemberView } from "../member-view.ts";
import type { LongRead } from "./long-reads.ts";
import { failTooLarge, respondWith } from "./respond.ts";

/** Tag and length in front of a record take at most this. */
const RECORD_HEAD_BYTES_MAX = 6;
/** Shorter lists are written at once, also by a {@link ChunkedWriter}. */
const DEFERRED_MIN_BYTES = 256;

/** A list of records that is only noted. Each record becomes a field with this tag of one byte. */
interface DeferredRecords {
  /** Its place: the position in the written bytes before which the records belong. */
  at: number;
  readonly tag: number;
  readonly records: RecordList;
  readonly sizeBytes: number;
}

/** Writes all records as fields with a tag of one byte. A {@link ChunkedWriter} may only note them. */
export function writeRecords(writer: Writer, tag: number, records: RecordList): void {
  if (writer instanceof ChunkedWriter && records.framedBytes() >= DEFERRED_MIN_BYTES) writer.list(tag, records);
  else writeSomeRecords(writer, tag, records, 0, records.length);
}

/** Writes the bytes of the records [from, to). */
export function writeSomeRecords(writer: Writer, tag: number, records: RecordList, from: number, to: number): void {
  for (let i = from; i < to; i++) writeRecord(writer, tag, records, i);
}

function writeRecord(writer: Writer, tag: number, records: RecordList, i: number): void {
  const sizeBytes = records.sizeBytes(i);
  writer.ensure(RECORD_HEAD_BYTES_MAX + sizeBytes);
  writer.buffer[writer.position] = tag;
  const at = writeVarint(writer.buffer, writer.position + 1, sizeBytes);
  writer.position = records.copy(i, writer.buffer, at);
}

/**
 * Notes long lists of records instead of copying them: where they belong, and how long they are. The lengths of embedded messages
 * that it writes include the noted records.
 *
 *     written bytes       header, tag, length … │ more, count │ …       a few bytes around each list
 *     lists                                     ▲             ▲
 *                                               the records of one range, noted with their size
 */
export class ChunkedWriter extends Writer {
  readonly lists: DeferredRecords[] = [];
  #deferredBytes = 0;

  /** Size of the whole answer, the noted records included. */
  get totalBytes(): number {
    return this.position + this.#deferredBytes;
  }

  list(tag: number, records: RecordList): void {
    const sizeBytes = records.framedBytes();
    this.lists.push({ at: this.position, tag, records, sizeBytes });
    this.#deferredBytes += sizeBytes;
  }

  override finish(start: number): void {
    let sizeBytes = this.position - start;
    let first = this.lists.length;
    while (first > 0 && this.lists[first - 1]!.at >= start) sizeBytes += this.lists[--first]!.sizeBytes;
    const more = varintSize(sizeBytes) - 1;
    this.ensure(more);
    this.buffer.copyWithin(start + more, start, this.position);
    writeVarint(this.buffer, start - 1, sizeBytes);
    this.position += more;
    for (; first < this.lists.length; first++) this.lists[first]!.at += more;
  }
}

/** The parts of a member that this file uses. */
type ServedMember = Pick<MemberView, "longReads" | "options" | "state">;

/** Larger answers are sent in pieces. */
export const UNCHUNKED_BYTES_MAX: number = 256 * 1024;
/** Records copied for one answer in one turn. Each may have to be fetched from the disk's cache, which takes up to 20 µs. */
export const TURN_RECORDS = 1000;
/** Copying and sending this much takes as long as finding a record. */
const BYTES_PER_RECORD = 4096;
const CHUNK_BYTES = 64 * 1024;

/** How much of {@link TURN_RECORDS} is used up by copying `count` records of `sizeBytes` in all. */
export function copyingCost(count: number, sizeBytes: number): number {
  return count + Math.floor(sizeBytes / BYTES_PER_RECORD);
}

/** Sends the answer in `writer`. All its records must be readable at `revision` now. */
export function respondChunked(member: ServedMember, call: ServerCall, writer: ChunkedWriter, revision: number): void {
  const { totalBytes } = writer;
  if (totalBytes > MESSAGE_SIZE_MAX) failTooLarge(call, totalBytes);
  else if (writer.lists.length === 0) respondWith(call, writer);
  else if (call.isOpen) call.respondFrom(totalBytes, new ChunkedBody(member, call, writer, revision));
}

/**
 * The answer's bytes, produced as the connection asks for them. The revision is pinned against compaction until everything is
 * copied or the call has ended. One turn copies at most {@link TURN_RECORDS}; for more the answer waits for its next slice among
 * all long reads.
 */
class ChunkedBody implements BodySource {
  /** Memory that the lists of records take. */
  readonly heldBytes: number;
  readonly #member: ServedMember;
  readonly #call: ServerCall;
  readonly #written: ChunkedWriter;
  readonly #pin: ReadPin;
  readonly #beganMs: number;
  readonly #chunk = new Writer(CHUNK_BYTES);
  /** How many bytes of the piece were handed to the connection. */
  #sent = 0;
  /** How many of the written bytes have been copied into pieces. */
  #copied = 0;
  #nextList = 0;
  #nextRecord = 0;
  /** How many more records may be copied in this turn; see {@link copyingCost}. */
  #recordsLeft = TURN_RECORDS;
  isReleased = false;

  constructor(member: ServedMember, call: ServerCall, written: ChunkedWriter, revision: number) {
    this.#member = member;
    this.#call = call;
    this.#written = written;
    this.#beganMs = member.options.clock.monotonicMs();
    this.heldBytes = written.lists.reduce((sum, { records }) => sum + records.heldBytes, 0);
    // The answer's length has been announced, so an error can't take the place of the rest.
    this.#pin = new ReadPin(member, revision, () => call.cutOff());
  }

  get caller(): ServerCall {
    return this.#call;
  }

  /** Returns the next bytes, borrowed until the next read; null if they come later. A record may take several reads. */
  read(maxBytes: number): Uint8Array | null {
    this.#pin.read();
    const chunk = this.#chunk;
    if (this.#sent === chunk.position) {
      if (this.#pin.isReplaced) {
        // The rest was in a database that is closed, and the announced length can't be kept.
        this.#call.cutOff();
        return null;
      }
      if (this.#recordsLeft <= 0) {
        this.#member.longReads.resume(new NextRecords(this));
        return null;
      }
      try {
        this.#fill(Math.min(maxBytes, CHUNK_BYTES));
      } catch (error) {
        if (!(error instanceof StorageCorruptError)) throw error;
        // The client asks again, and is told the reason then (large-response.ts).
        this.#call.cutOff();
        return null;
      }
    }
    const start = this.#sent;
    this.#sent = Math.min(chunk.position, start + maxBytes);
    return chunk.buffer.subarray(start, this.#sent);
  }

  /** Called when everything was read, the client has gone, or the answer was cut off. */
  released(): void {
    this.isReleased = true;
    // The call counts as ended when its answer begins, but copying the records is most of the work.
    const { clock, traffic } = this.#member.options;
    traffic?.charge(this.#call, "timeMicros", (clock.monotonicMs() - this.#beganMs) * 1000);
    this.#pin.release();
  }

  /** Call when the answer's next slice has come. */
  resume(): void {
    this.#recordsLeft = TURN_RECORDS;
    this.#call.resume();
  }

  cutOff(): void {
    this.#call.cutOff();
  }

  /** Copies written bytes and records into the piece, until it has `goalBytes` or this turn's share is used up. */
  #fill(goalBytes: number): void {
    const chunk = this.#chunk;
    const { buffer, lists, position: end } = this.#written;
    chunk.reset();
    this.#sent = 0;
    while (chunk.position < goalBytes && this.#recordsLeft > 0) {
      const list = lists[this.#nextList];
      const stop = Math.min(list?.at ?? end, this.#copied + CHUNK_BYTES);
      if (this.#copied < stop) {
        chunk.raw(buffer, this.#copied, stop);
        this.#copied = stop;
      } else if (list === undefined) {
        this.#pin.release();
        return;
      } else if (this.#nextRecord < list.records.length) {
        const before = chunk.position;
        writeRecord(chunk, list.tag, list.records, this.#nextRecord++);
        this.#recordsLeft -= copyingCost(1, chunk.position - before);
      } else {
        this.#nextList++;
        this.#nextRecord = 0;
      }
    }
  }
}

/** An answer's wait for its next slice. */
class NextRecords implements LongRead {
  /** The connection counts the answer's memory already. */
  readonly heldBytes = 0;
  readonly #body: ChunkedBody;

  constructor(body: ChunkedBody) {
    this.#body = body;
  }

  get caller(): ServerCall {
    return this.#body.caller;
  }

  get isWanted(): boolean {
    return !this.#body.isReleased;
  }

  step(): boolean {
    this.#body.resume();
    return false;
  }

  abandon(reason: "gone" | "tooMuch" | "stopped"): void {
    if (reason !== "gone") this.#body.cutOff();
  }
}

/** Time between two checks. A client is given up if it was in a compaction's way at the last one and has read nothing since. */
const CHECK_INTERVAL_MS = 30_000;

/**
 * Pins a revision against compaction while an answer is sent that reads it, as fast as the client takes it. A client may be as
 * slow as it likes, until a compaction waits for it: if it then takes nothing for a while, the answer is given up, in a way that
 * makes clients ask again. Otherwise the database would grow for as long as a client sleeps.
 */
export class ReadPin {
  readonly #member: Pick<MemberView, "options" | "state">;
  /** The store that was pinned. A snapshot from the leader may replace it. */
  readonly #store: Store;
  readonly #revision: number;
  readonly #giveUp: () => void;
  #timer: Timer | null;
  #hasRead = false;
  #wasBlockingCompaction = false;

  /** `giveUp` ends the call and releases the pin. */
  constructor(member: Pick<MemberView, "options" | "state">, revision: number, giveUp: () => void) {
    this.#member = member;
    this.#store = member.state.store;
    this.#revision = revision;
    this.#giveUp = giveUp;
    this.#store.pin(revision);
    this.#timer = member.options.timers.after(CHECK_INTERVAL_MS, this.#check);
  }

  /** True if the database with the revision has been replaced: nothing can be read from it any more. */
  get isReplaced(): boolean {
    return this.#member.state.store !== this.#store;
  }

  /** Call when the client has taken something. */
  read(): void {
    this.#hasRead = true;
  }

  /** Ends the pin. May be called more than once. */
  release(): void {
    if (this.#timer === null) return;
    this.#timer.cancel();
    this.#timer = null;
    if (!this.isReplaced) this.#member.state.unpin(this.#revision);
  }

  readonly #check = (): void => {
    const isBlockingCompaction = this.#store.compactRevision > this.#revision;
    if (isBlockingCompaction && this.#wasBlockingCompaction && !this.#hasRead) {
      this.#giveUp();
      return;
    }
    this.#wasBlockingCompaction = isBlockingCompaction;
    this.#hasRead = false;
    this.#timer = this.#member.options.timers.after(CHECK_INTERVAL_MS, this.#check);
  };
}
