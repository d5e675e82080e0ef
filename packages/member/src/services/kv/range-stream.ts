/**
 * Implements KV.RangeStream (etcd 3.7), which returns a range in chunks, each a RangeStreamResponse {range_response=1}.
 * The first chunk has few keys, to keep the time to first byte low; later chunks grow to about 100 kB. All
 * chunks are read at one revision, which is protected from compaction meanwhile. Only the last chunk has `header`,
 * `more` and `count`, so merging all messages yields Range's response.
 *
 * If permissions change during the stream, the stream fails. With the metadata "hasrights" its permissions are
 * rechecked instead (interceptors/permission-recheck.ts), and it fails only if the caller may no longer read the
 * remaining keys.
 *
 *     part of the range ─▶ scan, in slices if it takes long ─▶ chunks ─▶ the client reads ─▶ next part, after the last key
 */
import {
  type ErrorKind,
  KeyValueView,
  RANGE_STREAM_FIRST_LIMIT,
  type RangeRequest,
  SortTarget,
  writeRangeTail,
} from "@quorate/api";
import type { RangeResult, RangeScan, RecordList } from "@quorate/mvcc";
import type { WorkBudget } from "@quorate/platform";
import type { CallOwner, ServerCall } from "@quorate/rpc";
import { requiresPermissions, StreamCaller } from "../../interceptors/authenticator.ts";
import type { RecheckedStream } from "../../interceptors/permission-recheck.ts";
import type { MemberView } from "../../member-view.ts";
import { ReadPin, TURN_RECORDS, writeRecord } from "../../responses/chunked-response.ts";
import { type LongRead, SLICE_KEYS, SLICE_RECORDS } from "../../responses/long-reads.ts";
import { failStreamThrown, failWith, responseWriter, sendWith } from "../../responses/respond.ts";
import { KVS } from "./kv-responses.ts";

/** The protobuf tag of the field `range_response`. */
const RANGE_RESPONSE = 0x0a;
/** A chunk ends with the record that reaches this size, because it is built within one time slice. */
const CHUNK_BYTES_MAX = 100 * 1024;

/**
 * Starts the stream. Throws CompactedError or FutureRevisionError before anything is sent. `request` only needs to be
 * valid during this call.
 */
export function streamRange(member: MemberView, call: ServerCall, request: RangeRequest): void {
  const stream = new RangeStream(member, call, request);
  call.owner = stream;
  stream.pump();
}

class RangeStream implements CallOwner, LongRead, RecheckedStream {
  readonly #member: MemberView;
  readonly #call: ServerCall;
  #request: RangeRequest;
  /** True if the range must be read in a single scan instead of in consecutive parts; see {@link isUnsplittable}. */
  readonly #isUnsplittable: boolean;
  /** How many more keys the client's limit allows; Infinity without a limit. */
  #left: number;
  /** The maximum number of keys in the next chunk. */
  #chunkLimit = RANGE_STREAM_FIRST_LIMIT;
  readonly #maxRequestBytes: number;
  /** The scan that reads the next part of the range, if it takes several event-loop turns; otherwise null. */
  #scan: RangeScan | null = null;
  /** The part of the range that is being sent. Its first `#nextRecord` records have been sent. */
  #part: RangeResult | null = null;
  #nextRecord = 0;
  /** How many more records may be copied in this time slice; see {@link writeRecord}. */
  #recordsLeft = SLICE_RECORDS;
  /** True while the stream waits for the scheduler of long reads to resume it in a later event-loop turn. */
  #isWaiting = false;
  /** The number of keys in the earlier parts of the range, which were already sent. */
  #sentBefore = 0;
  readonly #pin: ReadPin;
  /**
   * The auth revision at which the read was authorized. The stream fails if the auth revision changes. Null if auth was
   * off, or if the client asked to have its permissions rechecked instead (see `#caller`).
   */
  readonly #authRevision: number | null;
  /** The caller whose permissions are rechecked after auth changes; null if the client did not request that. */
  readonly #caller: StreamCaller | null;
  /** True while the stream is paused because permissions changed and have not been rechecked yet. */
  #isHeld = false;
  /** True if `pump` was called while the stream was paused for a permission recheck. */
  #isDue = false;
  /** The store's revision when the stream began. The response header shows it, whichever revision was requested. */
  readonly #revision: number;

  constructor(member: MemberView, call: ServerCall, request: RangeRequest) {
    this.#member = member;
    this.#call = call;
    this.#revision = member.state.store.revision;
    const revision = request.revision > 0 ? request.revision : this.#revision;
    this.#request = { ...request, revision, key: Buffer.from(request.key), rangeEnd: Buffer.from(request.rangeEnd) };
    this.#isUnsplittable = isUnsplittable(request);
    this.#caller = requiresPermissions(call) ? new StreamCaller(member, call) : null;
    this.#authRevision = member.state.auth.isEnabled && this.#caller === null ? member.state.auth.revision : null;
    if (this.#caller !== null) member.permissionRecheck.add(this);
    this.#left = request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
    this.#maxRequestBytes = member.options.maxRequestBytes;
    this.#pin = new ReadPin(member, revision, () => this.#fail("Timeout"));
  }

  drained(): void {
    const rejection = this.#refusal();
    if (rejection !== null) return this.#fail(rejection);
    this.#pin.read();
    if (!this.#isWaiting) this.pump();
  }

  cancelled(): void {
    this.#release();
  }

  hold(): void {
    this.#isHeld = true;
  }

  recheck(pace: WorkBudget): boolean {
    const caller = this.#caller!;
    const refusal = caller.refusal() ?? caller.refusalOf(this.#request.key, this.#request.rangeEnd);
    const rejection = refusal ?? (this.#pin.isReplaced ? "LeaderChanged" : null);
    pace.left -= 1 + this.#member.state.auth.takeSteps();
    this.#isHeld = false;
    if (rejection !== null) this.#fail(rejection);
    else if (this.#isDue) this.pump();
    return true;
  }

  get caller(): ServerCall {
    return this.#call;
  }

  get isWanted(): boolean {
    return this.#call.isOpen;
  }

  get heldBytes(): number {
    return this.#scan?.heldBytes ?? this.#part?.records.heldBytes ?? 0;
  }

  step(): boolean {
    const rejection = this.#refusal();
    if (rejection !== null) {
      this.#fail(rejection);
      return false;
    }
    try {
      if (this.#scan?.step(SLICE_KEYS)) return true;
    } catch (error) {
      this.#failThrown(error);
      return false;
    }
    if (this.#scan !== null) this.#begin(this.#scan.result);
    this.#isWaiting = false;
    this.#recordsLeft = this.#member.longReads.sliceRecords;
    this.pump();
    return false;
  }

  abandon(reason: "gone" | "tooMuch" | "stopped"): void {
    if (reason === "gone") this.#release();
    else this.#fail(reason === "stopped" ? "Stopped" : "TooManyRequests");
  }

  /**
   * Sends chunks until the client stops reading, the stream has copied as many records as one event-loop turn allows,
   * or the stream ends.
   */
  pump(): void {
    this.#isDue = this.#isHeld;
    if (this.#isHeld) return;
    try {
      while (this.#call.isOpen && !this.#isWaiting) {
        if (this.#recordsLeft <= 0) {
          this.#isWaiting = true;
          this.#member.longReads.resume(this);
        } else if (this.#part === null) this.#scanNextPart();
        else if (!this.#sendChunk(this.#part)) return;
      }
    } catch (error) {
      this.#failThrown(error);
    }
  }

  #scanNextPart(): void {
    const limit = this.#isUnsplittable ? this.#request.limit : Math.min(this.#chunkLimit, this.#left);
    const isCounted = this.#isUnsplittable || limit === this.#left;
    const { store } = this.#member.state;
    const range = { ...this.#request, limit };
    const scan = this.#sentBefore === 0 ? store.startRange(range, isCounted) : store.startNextRange(range, isCounted);
    if (scan.step(SLICE_KEYS)) {
      this.#scan = scan;
      this.#isWaiting = true;
      this.#member.longReads.add(this);
    } else this.#begin(scan.result);
  }

  #begin(part: RangeResult): void {
    this.#scan = null;
    this.#part = part;
    this.#nextRecord = 0;
  }

  /** Sends one chunk. Returns false if the stream has ended or must wait for the client to read. */
  #sendChunk(part: RangeResult): boolean {
    const { records, more, count } = part;
    const from = this.#nextRecord;
    const to = this.#endOfChunk(records, from);
    if (to < 0) {
      this.#fail("TooManyRequests");
      return false;
    }
    const isPartSent = to === records.length;
    const isLast = isPartSent && (this.#isUnsplittable || !more || this.#left <= records.length);
    const writer = responseWriter;
    writer.reset();
    const start = writer.begin(RANGE_RESPONSE);
    if (isLast) this.#member.responseHeader.write(writer, this.#revision, this.#member.state.appliedTerm);
    for (let i = from; i < to; i++) this.#recordsLeft -= writeRecord(writer, KVS, records, i, this.#pin.shared);
    // Compute the total key count for the last message. The range was scanned in several parts, and `count` covers only
    // the keys from the start of the current part, so add the keys already sent from earlier parts.
    if (isLast) writeRangeTail(writer, more, this.#sentBefore + count);
    writer.finish(start);
    // Work out how many keys were scanned for this chunk. For the last chunk that includes the keys beyond the
    // request's limit, which were counted but are not sent.
    const scannedKeys = isLast ? Math.max(count, records.length) - from : to - from;
    this.#member.options.traffic?.charge(this.#call, "scannedKeys", scannedKeys);
    const mayContinue = sendWith(this.#call, writer);
    this.#nextRecord = to;
    // A client that keeps up never fills its queue, and so never drains it.
    this.#pin.read();
    if (isLast) {
      this.#release();
      this.#call.end();
      return false;
    }
    this.#adapt(writer.position);
    if (isPartSent) {
      this.#sentBefore += records.length;
      this.#left -= records.length;
      this.#request = { ...this.#request, key: afterLastKey(records) };
      this.#part = null;
    }
    return mayContinue;
  }

  /**
   * Returns the end index of the chunk that begins at `from`: limited by key count and bytes, but at least one record.
   * Returns -1 if the memory for unread responses has no room for the chunk.
   */
  #endOfChunk(records: RecordList, from: number): number {
    const stop = Math.min(records.length, from + this.#chunkLimit);
    const enoughBytes = Math.min(2 * this.#maxRequestBytes, CHUNK_BYTES_MAX);
    let sizeBytes = 0;
    let to = from;
    while (to < stop && sizeBytes < enoughBytes) sizeBytes += records.sizeBytes(to++);
    const isFirst = from === 0 && this.#sentBefore === 0;
    return this.#call.connection.unsent?.admits(sizeBytes, isFirst) === false ? -1 : to;
  }

  /** Adjusts the key limit by etcd's rule, which aims at chunks of the maximum request size. */
  #adapt(sizeBytes: number): void {
    if (sizeBytes < this.#maxRequestBytes / 2) this.#chunkLimit = Math.min(this.#chunkLimit * 2, TURN_RECORDS);
    else if (sizeBytes > this.#maxRequestBytes * 2) this.#chunkLimit = Math.max(1, this.#chunkLimit >> 1);
  }

  /** Returns the error that stops the stream (a snapshot replaced the store, or permissions changed), or null. */
  #refusal(): ErrorKind | null {
    if (this.#pin.isReplaced) return "LeaderChanged";
    return this.#authRevision !== null && this.#authRevision !== this.#member.state.auth.revision
      ? "AuthOldRevision"
      : null;
  }

  #fail(error: ErrorKind): void {
    this.#release();
    failWith(this.#call, error);
  }

  #failThrown(error: unknown): void {
    this.#release();
    failStreamThrown(this.#call, error);
  }

  #release(): void {
    this.#pin.release();
    if (this.#caller !== null) this.#member.permissionRecheck.remove(this);
  }
}

/**
 * True if the range must be read in a single scan: a count, a single key, or a sort order other than by key. Such a
 * range cannot be split, because each part starts after the last key of the previous part. etcd splits it anyway, and
 * then skips some keys and repeats others.
 */
function isUnsplittable({ countOnly, rangeEnd, sortTarget }: RangeRequest): boolean {
  return countOnly || rangeEnd.length === 0 || sortTarget !== SortTarget.KEY;
}

/** Returns the smallest key after the last key of `records`: that key with a zero byte appended. */
function afterLastKey(records: RecordList): Uint8Array {
  const record = records.toBytes(records.length - 1);
  const view = new KeyValueView();
  view.decode(record, 0, record.length);
  const key = Buffer.alloc(view.keyEnd - view.keyStart + 1);
  key.set(record.subarray(view.keyStart, view.keyEnd));
  return key;
}
