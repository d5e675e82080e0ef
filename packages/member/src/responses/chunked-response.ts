/**
 * Sends a response with very many records without ever holding all its bytes in memory. A {@link ChunkedWriter} first
 * encodes the other fields, and notes the offsets at which the record lists belong. The records are then copied from
 * the store chunk by chunk, as fast as the client reads. Meanwhile a {@link ReadPin} keeps compaction from removing
 * them.
 *
 * The length prefixes that gRPC and protobuf need can be written first, because the size of all records is known in
 * advance.
 */
import { type RecordList, StorageCorruptError, type Store } from "@quorate/mvcc";
import type { Timer } from "@quorate/platform";
import { MESSAGE_SIZE_MAX, varintSize, Writer, writeVarint } from "@quorate/protobuf";
import { type BodySource, BURST_BYTES_MAX, type ServerCall } from "@quorate/rpc";
import type { MemberView } from "../member-view.ts";
import { type LongRead, SLICE_RECORDS } from "./long-reads.ts";
import { failTooLarge, respondWith } from "./respond.ts";
import { ScatteredRecords } from "./scattered-records.ts";
import type { RecordRing } from "./shared-records.ts";

/** The maximum size of a record's protobuf tag and length prefix. */
const RECORD_HEAD_BYTES_MAX = 6;
/**
 * Record lists smaller than this many bytes are encoded immediately. Only larger lists are deferred until the response
 * is being sent.
 */
const DEFERRED_MIN_BYTES = 256;

/** A list of records whose encoding is deferred. Each record becomes a protobuf field with the one-byte `tag`. */
interface DeferredRecords {
  /** The offset in the encoded bytes at which the records must be inserted. */
  at: number;
  readonly tag: number;
  readonly records: RecordList;
  readonly sizeBytes: number;
}

/** Encodes all records as fields with a one-byte tag. A {@link ChunkedWriter} may defer the encoding. */
export function writeRecords(writer: Writer, tag: number, records: RecordList): void {
  if (writer instanceof ChunkedWriter && records.framedBytes() >= DEFERRED_MIN_BYTES) writer.list(tag, records);
  else for (let i = 0; i < records.length; i++) writeRecord(writer, tag, records, i, null);
}

/**
 * Encodes record `i`, and returns the {@link copyingCost}. A shared record costs half, so a list that trails another
 * catches up with it.
 */
export function writeRecord(
  writer: Writer,
  tag: number,
  records: RecordList,
  i: number,
  shared: RecordRing | null,
): number {
  const sizeBytes = records.sizeBytes(i);
  writer.ensure(RECORD_HEAD_BYTES_MAX + sizeBytes);
  writer.buffer[writer.position] = tag;
  const at = writeVarint(writer.buffer, writer.position + 1, sizeBytes);
  const foundBefore = shared?.foundBytes;
  writer.position = records.copy(i, writer.buffer, at, shared);
  return copyingCost(shared?.foundBytes === foundBefore ? sizeBytes : sizeBytes >> 1);
}

/**
 * A writer that defers long record lists instead of copying them, and stores only their offset and size. The length
 * prefixes of embedded messages include the deferred records.
 *
 *     written bytes       header, tag, length … │ more, count │ …       a few bytes around each list
 *     lists                                     ▲             ▲
 *                                               the deferred records of one range, with their size
 */
export class ChunkedWriter extends Writer {
  readonly lists: DeferredRecords[] = [];
  #deferredBytes = 0;

  /** The size of the complete response, including the deferred records. */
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

/** Responses larger than this are sent in chunks. */
export const UNCHUNKED_BYTES_MAX: number = 256 * 1024;
/**
 * The most records of a response that is sent in one piece. Each may have to be read from the page cache, which takes up
 * to 20 µs.
 */
export const TURN_RECORDS = 1000;
/** Copying and sending this many bytes takes as long as looking up one record. */
const BYTES_PER_RECORD = 512;
const CHUNK_BYTES = 64 * 1024;
/** A chunk of this size takes no further record, so that the last one seldom outgrows its buffer. */
const FULL_CHUNK_BYTES = CHUNK_BYTES / 2;
/** A burst is at most this share of what was sent before it, so a client that stops reading early holds little memory. */
const BURST_SHARE = 1 / 8;
/** A response checks once per this many records whether the next ones are scattered over the files. */
const SCATTER_CHECK_RECORDS = 1024;

/**
 * Returns the cost of copying a record or piece of `sizeBytes`. The unit is one small record. A
 * response may spend `LongReads.sliceRecords` units per time slice.
 */
export function copyingCost(sizeBytes: number): number {
  return 1 + Math.floor(sizeBytes / BYTES_PER_RECORD);
}

/** Sends the response in `writer` in chunks. All records of the response must currently be readable at `revision`. */
export function respondChunked(member: MemberView, call: ServerCall, writer: ChunkedWriter, revision: number): void {
  const { totalBytes } = writer;
  if (totalBytes > MESSAGE_SIZE_MAX) failTooLarge(call, totalBytes);
  else if (writer.lists.length === 0) respondWith(call, writer);
  else if (call.isOpen) call.respondFrom(totalBytes, new ChunkedBody(member, call, writer, revision));
}

/**
 * Produces the bytes of a large response chunk by chunk, whenever the connection asks for more. Compaction is kept from
 * removing the response's revision until all records are copied or the call ends. After one time slice of copying,
 * the LongReads scheduler resumes the response in a later turn.
 */
class ChunkedBody implements BodySource {
  /** The memory that the record lists and the chunk use, in bytes. */
  readonly heldBytes: number;
  readonly #member: MemberView;
  readonly #call: ServerCall;
  readonly #written: ChunkedWriter;
  readonly #pin: ReadPin;
  readonly #beganMs: number;
  readonly #chunk = new Writer(CHUNK_BYTES);
  /** The number of bytes of the current chunk that were passed to the connection. */
  #sent = 0;
  /** The number of the writer's bytes that have been copied into chunks. */
  #copied = 0;
  /** The bytes that were passed to the connection before the current chunk. */
  #earlierBytes = 0;
  #nextList = 0;
  #nextRecord = 0;
  /** The record at which to check next for scattered records. The first are sent without the delay of a batch. */
  #scatterCheckAt = SCATTER_CHECK_RECORDS;
  /** The batch of scattered records that begins at `#nextRecord`. */
  #batch: ScatteredRecords | null = null;
  /** How many more records may be copied in this event-loop turn; see {@link copyingCost}. */
  #recordsLeft = SLICE_RECORDS;
  /** The task that resumes copying when the scheduler gives this response time in a later event-loop turn. */
  readonly #resumption: LongRead & { isWanted: boolean };

  constructor(member: MemberView, call: ServerCall, written: ChunkedWriter, revision: number) {
    this.#member = member;
    this.#call = call;
    this.#written = written;
    this.#beganMs = member.options.clock.monotonicMs();
    // A chunk ends with a whole record. The average size stands in for the largest, which would take long to find.
    const recordBytes = written.lists.reduce((most, list) => Math.max(most, list.sizeBytes / list.records.length), 0);
    const chunkBytes = CHUNK_BYTES + Math.ceil(recordBytes);
    this.heldBytes = written.lists.reduce((sum, { records }) => sum + records.heldBytes, chunkBytes);
    // If the client stalls, reset the stream. The response's length was already sent, so an error status cannot replace
    // the rest of the message.
    this.#pin = new ReadPin(member, revision, () => call.cutOff());

    this.#resumption = {
      caller: call,
      // The connection already accounts for the response's memory.
      heldBytes: 0,
      isWanted: true,
      step: () => {
        this.#recordsLeft = member.longReads.sliceRecords;
        call.resume();
        return false;
      },
      abandon: (reason) => {
        if (reason !== "gone") call.cutOff();
      },
    };
  }

  /**
   * A busy member's long time slice is sent in one turn. Each further turn would split the concurrent writes into
   * another batch, with its own fsync and messages (bench/control-plane.ts, three members).
   */
  get burstBytes(): number {
    const sliceBytes = this.#recordsLeft * BYTES_PER_RECORD + 2 * CHUNK_BYTES;
    return Math.min(sliceBytes, Math.floor(this.#earlierBytes * BURST_SHARE), BURST_BYTES_MAX);
  }

  /**
   * Returns the next bytes, valid until the next read; null if none are available yet. A record may span several reads.
   */
  read(maxBytes: number): Uint8Array | null {
    this.#pin.read();
    const chunk = this.#chunk;
    if (this.#sent === chunk.position) {
      if (this.#pin.isReplaced) {
        // Abort the response: a snapshot has replaced the database that held the remaining records, and the response's
        // length was already sent.
        this.#call.cutOff();
        return null;
      }
      if (this.#batch?.isComplete === true && this.#recordsLeft > 0) return this.#takeFrom(this.#batch, maxBytes);
      try {
        this.#fill();
      } catch (error) {
        if (!(error instanceof StorageCorruptError)) throw error;
        // A record is corrupt, so reset the stream. The client retries, and then gets the corruption error
        // (large-response.ts).
        this.#call.cutOff();
        return null;
      }
      if (chunk.position === 0) {
        this.#member.longReads.resume(this.#resumption);
        return null;
      }
    }
    const start = this.#sent;
    this.#sent = Math.min(chunk.position, start + maxBytes);
    return chunk.buffer.subarray(start, this.#sent);
  }

  /** Called when the whole response was read, the client disconnected, or the response was aborted. */
  released(): void {
    this.#resumption.isWanted = false;
    this.#batch = null;
    this.#member.longReads.releaseBatch(this);
    // Add the copying time to the client's traffic accounting separately. The call is accounted as ended when its
    // response starts, but copying the records is most of the work.
    const { clock, traffic } = this.#member.options;
    traffic?.charge(this.#call, "timeMicros", (clock.monotonicMs() - this.#beganMs) * 1000);
    this.#pin.release();
  }

  /**
   * Copies encoded bytes and records into the chunk. Stops when the chunk is full, or when the response has
   * copied as many records as one event-loop turn allows.
   */
  #fill(): void {
    const chunk = this.#chunk;
    const { buffer, lists, position: end } = this.#written;
    this.#earlierBytes += chunk.position;
    chunk.reset();
    this.#sent = 0;
    while (chunk.position < FULL_CHUNK_BYTES && this.#recordsLeft > 0) {
      const list = lists[this.#nextList];
      const stop = Math.min(list?.at ?? end, this.#copied + CHUNK_BYTES);
      if (this.#copied < stop) {
        chunk.raw(buffer, this.#copied, stop);
        this.#copied = stop;
      } else if (list === undefined) {
        this.#pin.release();
        return;
      } else if (this.#batch !== null) {
        this.#batch.step(this.#recordsLeft);
        this.#recordsLeft = 0;
      } else if (this.#nextRecord === this.#scatterCheckAt) {
        this.#beginBatch(list, null);
      } else if (this.#nextRecord < list.records.length) {
        this.#recordsLeft -= writeRecord(chunk, list.tag, list.records, this.#nextRecord++, this.#pin.shared);
      } else {
        this.#nextList++;
        this.#nextRecord = 0;
        this.#scatterCheckAt = SCATTER_CHECK_RECORDS;
      }
    }
  }

  /** Begins a batch if the next records are scattered and no other response has a batch. */
  #beginBatch({ records, tag }: DeferredRecords, previous: ScatteredRecords | null): void {
    const { longReads } = this.#member;
    const from = this.#nextRecord;
    const isBatched = records.isScattered(from) && longReads.claimBatch(this);
    if (!isBatched) longReads.releaseBatch(this);
    this.#batch = isBatched ? new ScatteredRecords(records, tag, from, previous) : null;
    this.#scatterCheckAt = from + SCATTER_CHECK_RECORDS;
  }

  /** Returns the next bytes of a complete batch, and begins the next batch after the last of them. */
  #takeFrom(batch: ScatteredRecords, maxBytes: number): Uint8Array {
    const bytes = batch.take(Math.min(maxBytes, CHUNK_BYTES));
    this.#recordsLeft -= copyingCost(bytes.length);
    this.#earlierBytes += bytes.length;
    if (batch.isSent) {
      this.#nextRecord = batch.end;
      this.#beginBatch(this.#written.lists[this.#nextList]!, batch);
    }
    return bytes;
  }
}

/**
 * The interval between checks for a stalled client. A response is aborted if it was blocking a compaction at the last
 * check and its client has read nothing since.
 */
const CHECK_INTERVAL_MS = 30_000;

/**
 * Keeps compaction from removing a revision while a response that reads the revision is being sent. A client may read
 * as slowly as it likes until a compaction is waiting for the response. If the client then reads nothing for a while,
 * the response is aborted with a retryable error. Without this abort, the database would grow for as long as a client
 * stalls.
 */
export class ReadPin {
  readonly #member: MemberView;
  /** The store whose revision is protected from compaction. A snapshot from the leader may replace that store. */
  readonly #store: Store;
  readonly #revision: number;
  readonly #giveUp: () => void;
  #timer: Timer | null;
  #hasRead = false;
  #wasBlockingCompaction = false;

  /**
   * `giveUp` is called if the client stalls while a compaction is waiting. It must abort the call, and call
   * {@link release}.
   */
  constructor(member: MemberView, revision: number, giveUp: () => void) {
    this.#member = member;
    this.#store = member.state.store;
    this.#revision = revision;
    this.#giveUp = giveUp;
    this.#store.pin(revision);
    member.sharedRecords.enter(this.#store);
    this.#timer = member.options.timers.after(CHECK_INTERVAL_MS, this.#check);
  }

  /**
   * True if a snapshot from the leader has replaced the store that the response reads. The old store can no longer be
   * read.
   */
  get isReplaced(): boolean {
    return this.#member.state.store !== this.#store;
  }

  /** The records that this response shares with others; null if there are none. */
  get shared(): RecordRing | null {
    return this.#member.sharedRecords.of(this.#store);
  }

  /** Records that the client has read more of the response. */
  read(): void {
    this.#hasRead = true;
  }

  /** Lets compaction remove the revision again. Safe to call more than once. */
  release(): void {
    if (this.#timer === null) return;
    this.#timer.cancel();
    this.#timer = null;
    this.#member.sharedRecords.leave();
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
