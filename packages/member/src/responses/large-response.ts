/**
 * Builds responses that take more than one event-loop turn. There are two kinds.
 *
 * Key-value records are read at a revision, which is pinned against compaction from the first pause until the response
 * is sent: each step pins it before the previous step unpins it.
 *
 *     scan in time slices ──▶ add up the record sizes ──▶ encode in one piece, or send in chunks (chunked-response.ts)
 *
 * Other very long lists, such as all leases or the keys of one lease, are fully buffered as encoded chunks: they have
 * no revision at which they could be re-read while the client receives them.
 */
import type { ErrorKind } from "@quorate/api";
import type { RecordList, Store } from "@quorate/mvcc";
import { MESSAGE_SIZE_MAX, Writer } from "@quorate/protobuf";
import type { BodySource, ServerCall } from "@quorate/rpc";
import type { MemberView } from "../member-view.ts";
import { ChunkedWriter, copyingCost, respondChunked, TURN_RECORDS, UNCHUNKED_BYTES_MAX } from "./chunked-response.ts";
import { type LongRead, SLICE_KEYS } from "./long-reads.ts";
import { failThrown, failTooLarge, failWith, respondWith, responseWriter } from "./respond.ts";

/** A read (a RangeScan or a ReadTxn) that is too large for one event-loop turn, and continues in steps. */
interface Scan {
  readonly readRevision: number;
  readonly heldBytes: number;
  /** Visits up to `budget` keys. Returns false when the scan is complete. */
  step(budget: number): boolean;
}

/**
 * Continues `scan` in later event-loop turns, then calls `found`, which must respond. The caller must already be
 * authorized.
 */
export function scanLater(member: MemberView, call: ServerCall, scan: Scan, found: () => void): void {
  member.longReads.add(new ScanStep(member, call, scan, found));
}

/**
 * Sends a response that contains key-value records, read at `revision` or later. `revision` must not be compacted. A
 * small response is sent in this event-loop turn. For a large response, the record sizes are first added up over
 * several turns. `write` encodes the complete response into an empty writer.
 */
export function respondRecords(
  member: MemberView,
  call: ServerCall,
  lists: readonly RecordList[],
  revision: number,
  write: (writer: Writer) => void,
): void {
  let count = 0;
  for (const records of lists) count += records.length;
  const response = { lists, revision, write };
  if (count <= SLICE_KEYS) respondMeasured(member, call, response);
  else member.longReads.add(new MeasureStep(member, call, response));
}

interface PendingResponse {
  readonly lists: readonly RecordList[];
  readonly revision: number;
  readonly write: (writer: Writer) => void;
}

/**
 * Sends a response of known size: an error if it exceeds the message size limit, in chunks if it is large, and
 * otherwise in one piece.
 */
function respondMeasured(member: MemberView, call: ServerCall, response: PendingResponse): void {
  const { lists, write } = response;
  let count = 0;
  let sizeBytes = 0;
  for (const records of lists) {
    count += records.length;
    sizeBytes += records.framedBytes();
  }
  if (sizeBytes > MESSAGE_SIZE_MAX) {
    failTooLarge(call, sizeBytes);
  } else if (sizeBytes > UNCHUNKED_BYTES_MAX || count > TURN_RECORDS) {
    if (member.state.corruption.text === null) respondInChunks(member, call, response);
    else member.longReads.add(new VerifyStep(member, call, response));
  } else {
    responseWriter.reset();
    write(responseWriter);
    respondWith(call, responseWriter);
  }
}

function respondInChunks(member: MemberView, call: ServerCall, { revision, write }: PendingResponse): void {
  const writer = new ChunkedWriter();
  write(writer);
  respondChunked(member, call, writer, revision);
}

/**
 * One phase of building a large response, run in short steps over several event-loop turns. If the phase reads at a
 * revision, it keeps that revision from being compacted. The phase aborts if the call ends or a snapshot replaces the
 * store.
 */
abstract class ResponseStep implements LongRead {
  abstract readonly heldBytes: number;
  protected readonly member: MemberView;
  protected readonly call: ServerCall;
  readonly #store: Store;
  readonly #revision: number | null;

  constructor(member: MemberView, call: ServerCall, revision: number | null) {
    this.member = member;
    this.call = call;
    this.#store = member.state.store;
    this.#revision = revision;
    if (revision !== null) this.#store.pin(revision);
  }

  get caller(): ServerCall {
    return this.call;
  }

  get isWanted(): boolean {
    return this.call.isOpen;
  }

  /**
   * Runs one short step of this phase. Returns false when the phase is complete, and has either sent the response or
   * started the next phase.
   */
  protected abstract work(): boolean;

  /** Called when this phase of the response completes or is abandoned. */
  protected ended(): void {}

  step(): boolean {
    // A snapshot from the leader has replaced the store, and the old database is closed.
    if (this.member.state.store !== this.#store) return this.#end("LeaderChanged");
    try {
      return this.work() || this.#end(null);
    } catch (error) {
      failThrown(this.call, error);
      return this.#end(null);
    }
  }

  abandon(reason: "gone" | "tooMuch" | "stopped"): void {
    this.#end(reason === "gone" ? null : reason === "stopped" ? "Stopped" : "TooManyRequests");
  }

  #end(error: ErrorKind | null): false {
    this.ended();
    if (this.#revision !== null && this.member.state.store === this.#store) this.member.state.unpin(this.#revision);
    // If the call's write was already applied, report a timeout instead of the real error. A timeout means "outcome
    // unknown", whereas the other errors tell the client that nothing happened and that a retry is safe.
    if (error !== null) failWith(this.call, this.call.isCarriedOut ? "Timeout" : error);
    return false;
  }
}

/** The phase of a large response that continues the range scan. */
class ScanStep extends ResponseStep {
  readonly #scan: Scan;
  readonly #found: () => void;
  /**
   * The auth revision at which the read was authorized; null if auth was off. A later auth change may have revoked the
   * permission.
   */
  readonly #authRevision: number | null;

  constructor(member: MemberView, call: ServerCall, scan: Scan, found: () => void) {
    super(member, call, scan.readRevision);
    this.#scan = scan;
    this.#found = found;
    this.#authRevision = member.state.auth.isEnabled ? member.state.auth.revision : null;
  }

  get heldBytes(): number {
    return this.#scan.heldBytes;
  }

  protected override work(): boolean {
    if (this.#scan.step(SLICE_KEYS)) return true;
    const isStale = this.#authRevision !== null && this.#authRevision !== this.member.state.auth.revision;
    if (isStale) failWith(this.call, "AuthOldRevision");
    else this.#found();
    return false;
  }
}

/** The phase of a large response that adds up the record sizes, because a gRPC message starts with its length. */
class MeasureStep extends ResponseStep {
  readonly heldBytes: number;
  readonly #response: PendingResponse;
  #nextList = 0;
  /** The total size of the records in the lists before `#nextList`. */
  #sizeBytes = 0;

  constructor(member: MemberView, call: ServerCall, response: PendingResponse) {
    super(member, call, response.revision);
    this.#response = response;
    this.heldBytes = response.lists.reduce((sum, records) => sum + records.heldBytes, 0);
  }

  protected override work(): boolean {
    const { lists } = this.#response;
    for (let left = SLICE_KEYS; left > 0 && this.#nextList < lists.length;) {
      const records = lists[this.#nextList]!;
      const isMore = records.measure(left);
      const sizeBytes = this.#sizeBytes + records.measuredBytes;
      if (sizeBytes > MESSAGE_SIZE_MAX) {
        failTooLarge(this.call, sizeBytes);
        return false;
      }
      if (isMore) return true;
      this.#sizeBytes = sizeBytes;
      this.#nextList++;
      left -= records.length;
    }
    if (this.#nextList < lists.length) return true;
    respondMeasured(this.member, this.call, this.#response);
    return false;
  }
}

/**
 * The phase of a large response that test-reads all its records, if the database is known to be corrupt. Corruption
 * must be found before the first chunk is sent: afterwards the response can only be aborted, and the client would keep
 * retrying without learning the cause.
 */
class VerifyStep extends ResponseStep {
  readonly heldBytes: number;
  readonly #response: PendingResponse;
  #nextList = 0;
  #nextRecord = 0;

  constructor(member: MemberView, call: ServerCall, response: PendingResponse) {
    super(member, call, response.revision);
    this.#response = response;
    this.heldBytes = response.lists.reduce((sum, records) => sum + records.heldBytes, 0);
  }

  protected override work(): boolean {
    const { lists } = this.#response;
    let left = TURN_RECORDS;
    for (; this.#nextList < lists.length; this.#nextList++, this.#nextRecord = 0) {
      const records = lists[this.#nextList]!;
      while (this.#nextRecord < records.length) {
        if (left <= 0) return true;
        left -= copyingCost(records.toBytes(this.#nextRecord++).length);
      }
    }
    respondInChunks(this.member, this.call, this.#response);
    return false;
  }
}

const CHUNK_BYTES = 256 * 1024;
/** Encoding a long list yields to the event loop after writing this many bytes. */
const SLICE_BYTES = 4 * CHUNK_BYTES;

/**
 * Lists up to this length are sent sorted, within one event-loop turn. Longer lists are encoded unsorted, this many
 * items per turn.
 */
export const LIST_ITEMS_PER_SLICE = 4096;

/**
 * Responds with the bytes of `head`, followed by what `write` encodes for each item. If `write` returns an error, the
 * call fails with it. `items` is iterated over several event-loop turns, so its iterator must tolerate concurrent
 * changes.
 */
export function respondList<Item>(
  member: MemberView,
  call: ServerCall,
  head: Uint8Array,
  items: Iterable<Item>,
  write: (writer: Writer, item: Item) => ErrorKind | null,
): void {
  member.longReads.add(new LongList(member, call, head, items, write));
}

/** Encodes a long list in time slices. The whole response is buffered, and sent as fast as the client reads it. */
class LongList<Item> extends ResponseStep implements BodySource {
  heldBytes = 0;
  readonly #items: Iterator<Item>;
  readonly #write: (writer: Writer, item: Item) => ErrorKind | null;
  readonly #chunks: Uint8Array[] = [];
  #writer = new Writer(CHUNK_BYTES);
  #nextChunk = 0;
  /** The number of bytes already read from chunk `#nextChunk`. */
  #read = 0;

  constructor(
    member: MemberView,
    call: ServerCall,
    head: Uint8Array,
    items: Iterable<Item>,
    write: (writer: Writer, item: Item) => ErrorKind | null,
  ) {
    super(member, call, null);
    this.#items = items[Symbol.iterator]();
    this.#write = write;
    this.#writer.raw(head, 0, head.length);
  }

  protected override work(): boolean {
    const enoughBytes = this.heldBytes + SLICE_BYTES;
    for (let i = 0; i < LIST_ITEMS_PER_SLICE && this.heldBytes < enoughBytes; i++) {
      const { done, value } = this.#items.next();
      if (done === true) {
        this.#seal();
        this.#respond();
        return false;
      }
      const rejection = this.#write(this.#writer, value);
      if (rejection !== null) {
        failWith(this.call, rejection);
        return false;
      }
      if (this.#writer.position >= CHUNK_BYTES) this.#seal();
    }
    return true;
  }

  protected override ended(): void {
    this.#items.return?.();
  }

  #seal(): void {
    if (this.#writer.position === 0) return;
    this.#chunks.push(this.#writer.copy());
    this.heldBytes += this.#writer.position;
    this.#writer.reset();
  }

  #respond(): void {
    if (this.heldBytes > MESSAGE_SIZE_MAX) failTooLarge(this.call, this.heldBytes);
    else this.call.respondFrom(this.heldBytes, this);
  }

  read(maxBytes: number): Uint8Array {
    const chunk = this.#chunks[this.#nextChunk]!;
    const start = this.#read;
    const end = Math.min(chunk.length, start + maxBytes);
    this.#read = end;
    if (end === chunk.length) {
      this.#nextChunk++;
      this.#read = 0;
    }
    return chunk.subarray(start, end);
  }
}
