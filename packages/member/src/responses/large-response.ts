/**
 * Puts answers together that take more than one turn of the loop. There are two kinds.
 *
 * Records are read at a revision, which is pinned against compaction from the first pause until the answer is sent: each step pins
 * it before the previous step lets go.
 *
 *     the scan continues in slices ──▶ sizes of the records are added up ──▶ written whole, or sent in pieces (chunked-response.ts)
 *
 * Lists of very many other things, such as all leases or the keys of one, are kept whole, as pieces of encoded bytes: a lease's keys
 * have no revision at which they could be read again while the client takes them.
 */
import type { ErrorKind } from "@quorate/api";
import type { RecordList, Store } from "@quorate/mvcc";
import { MESSAGE_SIZE_MAX, Writer } from "@quorate/protobuf";
import type { BodySource, ServerCall } from "@quorate/rpc";
import type { MemberView } from "../member-view.ts";
import { ChunkedWriter, copyingCost, respondChunked, TURN_RECORDS, UNCHUNKED_BYTES_MAX } from "./chunked-response.ts";
import { type LongRead, SLICE_KEYS } from "./long-reads.ts";
import { failThrown, failTooLarge, failWith, respondWith, responseWriter } from "./respond.ts";

/** The parts of a member that this file uses. */
type ServedMember = Pick<MemberView, "longReads" | "options" | "state">;

/** A read in slices, a RangeScan or a ReadTxn, that its first step has not completed. */
interface Scan {
  readonly readRevision: number;
  readonly heldBytes: number;
  /** Visits up to `budget` keys. Returns false when the scan is complete. */
  step(budget: number): boolean;
}

/** Continues `scan` in later turns and then calls `found`, which answers. The caller's permission has been checked. */
export function scanLater(member: ServedMember, call: ServerCall, scan: Scan, found: () => void): void {
  member.longReads.add(new ScanStep(member, call, scan, found));
}

/**
 * Answers with records that were read at `revision` or later: in this turn if they are few, otherwise once their sizes are added
 * up in slices. `revision` must be readable now. `write` writes the whole answer into an empty writer.
 */
export function respondRecords(
  member: ServedMember,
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

/** Sends an answer that is too large for a message as an error, a large one in pieces, and any other whole. */
function respondMeasured(member: ServedMember, call: ServerCall, response: PendingResponse): void {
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

function respondInChunks(member: ServedMember, call: ServerCall, { revision, write }: PendingResponse): void {
  const writer = new ChunkedWriter();
  write(writer);
  respondChunked(member, call, writer, revision);
}

/** A step towards an answer. It pins the revision, if there is one, and ends early with the call or if the store is replaced. */
abstract class ResponseStep implements LongRead {
  abstract readonly heldBytes: number;
  protected readonly member: ServedMember;
  protected readonly call: ServerCall;
  readonly #store: Store;
  readonly #revision: number | null;

  constructor(member: ServedMember, call: ServerCall, revision: number | null) {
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

  /** Does one slice. Returns false when the step is complete: it has answered, or begun the next step. */
  protected abstract work(): boolean;

  /** Called when the step is complete or given up. */
  protected ended(): void {}

  step(): boolean {
    // A snapshot from the leader has replaced the store, and the old one's database is closed.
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
    // The other errors would tell the client of a write that nothing was done, and that it may make the call again.
    if (error !== null) failWith(this.call, this.call.isCarriedOut ? "Timeout" : error);
    return false;
  }
}

/** Continues a scan. */
class ScanStep extends ResponseStep {
  readonly #scan: Scan;
  readonly #found: () => void;
  /** Auth revision at which the caller was allowed to read; null if auth was off. Later changes may have taken that back. */
  readonly #authRevision: number | null;

  constructor(member: ServedMember, call: ServerCall, scan: Scan, found: () => void) {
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

/** Adds up the sizes of the records, because an answer begins with its length. */
class MeasureStep extends ResponseStep {
  readonly heldBytes: number;
  readonly #response: PendingResponse;
  #nextList = 0;
  /** Size of the records in the lists before `#nextList`. */
  #sizeBytes = 0;

  constructor(member: ServedMember, call: ServerCall, response: PendingResponse) {
    super(member, call, response.revision);
    this.#response = response;
    this.heldBytes = response.lists.reduce((sum, records) => sum + records.heldBytes, 0);
  }

  protected override work(): boolean {
    const { lists } = this.#response;
    for (let left = SLICE_KEYS; left > 0 && this.#nextList < lists.length; ) {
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
 * Reads all records of an answer from a database that is known to be damaged. Once the first piece is sent, an answer can only be
 * cut off, and its client would ask again and again without learning why.
 */
class VerifyStep extends ResponseStep {
  readonly heldBytes: number;
  readonly #response: PendingResponse;
  #nextList = 0;
  #nextRecord = 0;

  constructor(member: ServedMember, call: ServerCall, response: PendingResponse) {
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
        left -= copyingCost(1, records.toBytes(this.#nextRecord++).length);
      }
    }
    respondInChunks(this.member, this.call, this.#response);
    return false;
  }
}

const CHUNK_BYTES = 256 * 1024;
/** A slice ends early when it has written this much. */
const SLICE_BYTES = 4 * CHUNK_BYTES;

/** Shorter lists are answered within a turn, sorted. Longer ones are written in slices of this many things, unsorted. */
export const LIST_ITEMS_PER_SLICE = 4096;

/**
 * Answers `call` with the bytes of `head`, followed by what `write` writes for each thing. If `write` returns an error, the call
 * ends with it. `items` is iterated over several turns, so its iterator must bear changes in between.
 */
export function respondList<Item>(
  member: ServedMember,
  call: ServerCall,
  head: Uint8Array,
  items: Iterable<Item>,
  write: (writer: Writer, item: Item) => ErrorKind | null,
): void {
  member.longReads.add(new LongList(member, call, head, items, write));
}

/** Lists things. The answer is kept whole, and sent as fast as the client takes it. */
class LongList<Item> extends ResponseStep implements BodySource {
  heldBytes = 0;
  readonly #items: Iterator<Item>;
  readonly #write: (writer: Writer, item: Item) => ErrorKind | null;
  readonly #chunks: Uint8Array[] = [];
  #writer = new Writer(CHUNK_BYTES);
  #nextChunk = 0;
  /** How many bytes of that piece have been read. */
  #read = 0;

  constructor(
    member: ServedMember,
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
