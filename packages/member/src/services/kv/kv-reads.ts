/**
 * Serves reads from this member's store: ranges, read-only transactions, and the versions of a key.
 *
 *   validate ─┬─ serializable, or no ReadIndex needed ─┬─▶ time left in this turn? ─▶ authorize ─▶ store ─▶ respond
 *             └─ otherwise after a ReadIndex round ────┘     └─ no: wait in the request scheduler
 *
 * The request buffer is only valid until the handler returns, so a read that has to wait keeps a copy
 * ({@link WaitingRead}). All reads except small single-key reads share the time budget of an event-loop turn
 * (responses/request-scheduler.ts). A read that takes more than one time slice continues in later turns
 * (responses/large-response.ts). A response too large for a buffer is sent in chunks, with backpressure from the client
 * (responses/chunked-response.ts). A single-key read that needs disk I/O waits for another thread to fetch the record.
 *
 * Hot path: bench/range.ts.
 */
import {
  checkRangeStreamView,
  checkRangeView,
  decodeTxnRequest,
  type RangeRequest,
  RangeView,
  type TxnRequest,
  writeRangeKv,
  writeRangeTail,
} from "@quorate/api";
import { RangeResponse, VERSIONS_MAX } from "@quorate/api/messages";
import { isSerializableTxn, type RangeScan, RecordSpan, type Store } from "@quorate/mvcc";
import { NO_BYTES } from "@quorate/platform";
import type { CallOwner, Method, ServerCall } from "@quorate/rpc";
import type { ReadFailure, ReadWaiter } from "../../consensus/read-index-batcher.ts";
import { Authenticator } from "../../interceptors/authenticator.ts";
import { callerOf } from "../../interceptors/caller-identity.ts";
import type { MemberView } from "../../member-view.ts";
import { scanLater } from "../../responses/large-response.ts";
import { SLICE_KEYS } from "../../responses/long-reads.ts";
import type { WaitingRequest } from "../../responses/request-scheduler.ts";
import { failStreamThrown, failThrown, failWith, respondWith, responseWriter } from "../../responses/respond.ts";
import { checkRead, checkReadTxn } from "../../state-machine/key-permissions.ts";
import { respondRange, respondTxn } from "./kv-responses.ts";
import { streamRange } from "./range-stream.ts";

/** A request up to this size takes no more memory than its call, so the limit on open calls bounds it. */
const SMALL_READ_BYTES = 1024;

/**
 * A single-key read of a value this large counts against the time that reads may use per event-loop turn, because
 * copying the value takes longer than the lookup.
 */
const LARGE_RECORD_BYTES = 16 * 1024;

export class KvReads {
  readonly #member: MemberView;
  readonly #authenticator: Authenticator;
  readonly #rangeView = new RangeView();
  readonly #span = new RecordSpan();
  /** The total size of the requests above {@link SMALL_READ_BYTES} that wait for a ReadIndex round. */
  #confirmingBytes = 0;

  constructor(member: MemberView) {
    this.#member = member;
    this.#authenticator = new Authenticator(member);
  }

  range(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    const view = this.#rangeView;
    try {
      view.decode(buffer, start, end);
      const rejection = checkRangeView(view);
      if (rejection !== null) {
        failWith(call, rejection);
      } else if (!view.serializable && !this.#member.consensus.mayReadNow) {
        this.#confirm(this.#waiting(call, buffer, start, end, this.#retryRange));
      } else if (!this.#isFetching(call, view, buffer, start, end) && !this.#serveRange(call, view)) {
        this.#member.requestScheduler.wait(this.#waiting(call, buffer, start, end, this.#retryRange));
      }
    } catch (error) {
      failThrown(call, error);
    }
  }

  rangeStream(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    const view = this.#rangeView;
    try {
      view.decode(buffer, start, end);
      const rejection = checkRangeStreamView(view);
      if (rejection !== null) {
        failWith(call, rejection);
      } else if (!view.serializable && !this.#member.consensus.mayReadNow) {
        this.#confirm(this.#waiting(call, buffer, start, end, this.#retryRangeStream));
      } else if (!this.#streamRange(call, view)) {
        this.#member.requestScheduler.wait(this.#waiting(call, buffer, start, end, this.#retryRangeStream));
      }
    } catch (error) {
      failStreamThrown(call, error);
    }
  }

  /** Serves the read-only transaction `txn`, which was decoded from `buffer[start, end)`. */
  txn(call: ServerCall, txn: TxnRequest, buffer: Uint8Array, start: number, end: number): void {
    const { requestScheduler } = this.#member;
    call.isRead = true;
    if (!isSerializableTxn(txn) && !this.#member.consensus.mayReadNow) {
      this.#confirm(this.#waiting(call, buffer, start, end, this.#retryTxn));
    } else if (requestScheduler.mayBegin()) {
      this.#serveReadOnlyTxn(call, txn, buffer, start, end);
    } else requestScheduler.wait(this.#waiting(call, buffer, start, end, this.#retryTxn));
  }

  readonly #retryRange: ReadHandler = (call, request) => {
    const view = this.#rangeView;
    view.decode(request, 0, request.length);
    return this.#isFetching(call, view, request, 0, request.length) || this.#serveRange(call, view);
  };

  readonly #rangeFetched: ReadHandler = (call, request) => {
    this.#rangeView.decode(request, 0, request.length);
    return this.#serveRange(call, this.#rangeView);
  };

  readonly #retryRangeStream: ReadHandler = (call, request) => {
    this.#rangeView.decode(request, 0, request.length);
    return this.#streamRange(call, this.#rangeView);
  };

  readonly #retryTxn: ReadHandler = (call, request) => {
    if (!this.#member.requestScheduler.mayBegin()) return false;
    const { txn } = decodeTxnRequest(request, 0, request.length);
    this.#serveReadOnlyTxn(call, txn, request, 0, request.length);
    return true;
  };

  /** Lets a read wait for a ReadIndex round, or rejects it if large reads already wait with too many bytes. */
  #confirm(read: WaitingRead): void {
    const { consensus, limits } = this.#member;
    const { sizeBytes } = read;
    if (sizeBytes <= SMALL_READ_BYTES) return consensus.read(read);
    if (this.#confirmingBytes > limits.confirmingBytes) return failWith(read.call, "TooManyRequests");
    this.#confirmingBytes += sizeBytes;
    consensus.read({
      readReady: () => {
        this.#confirmingBytes -= sizeBytes;
        read.readReady();
      },
      readFailed: (reason) => {
        this.#confirmingBytes -= sizeBytes;
        read.readFailed(reason);
      },
    });
  }

  #waiting(call: ServerCall, buffer: Uint8Array, start: number, end: number, answer: ReadHandler): WaitingRead {
    return new WaitingRead(this.#member, this.#authenticator, call, Buffer.from(buffer.subarray(start, end)), answer);
  }

  /**
   * If the store's recent reads have had to wait for the disk, fetches a single key asynchronously so that other
   * requests are not blocked. Returns true if this read was deferred.
   */
  #isFetching(call: ServerCall, view: RangeView, buffer: Uint8Array, start: number, end: number): boolean {
    const { backend, store, auth } = this.#member.state;
    if (!isPlainGet(view) || view.revision !== 0 || !backend.storage.shouldFetch()) return false;
    if (!auth.hasCachedPermissions(callerOf(call)) || checkRead(auth, call, view) !== null) return false;
    return this.#fetch(store, call, view, buffer.subarray(start, end));
  }

  #fetch(store: Store, call: ServerCall, view: RangeView, request: Uint8Array): boolean {
    let waiting: WaitingRead;
    const fetched = (): void => {
      waiting.run();
      this.#member.flush();
    };
    if (!store.fetch(view.buffer, view.keyStart, view.keyEnd, fetched)) return false;
    waiting = this.#waiting(call, request, 0, request.length, this.#rangeFetched);
    return true;
  }

  #streamRange(call: ServerCall, view: RangeView): boolean {
    if (!this.#member.requestScheduler.mayBegin()) return false;
    const rejection = checkRead(this.#member.state.auth, call, view);
    if (rejection === null) streamRange(this.#member, call, requestOf(view));
    else failWith(call, rejection);
    return true;
  }

  #serveRange(call: ServerCall, view: RangeView): boolean {
    const isGet = isPlainGet(view);
    // Only a read of the current revision counts as quick. A read at an old revision walks back through all later
    // changes of the key, which can be slow.
    const isQuick = isGet && view.revision === 0 && this.#member.state.auth.hasCachedPermissions(callerOf(call));
    if (!isQuick && !this.#member.requestScheduler.mayBegin()) return false;
    const rejection = checkRead(this.#member.state.auth, call, view);
    if (rejection !== null) {
      failWith(call, rejection);
      return true;
    }
    try {
      if (isGet) return this.#serveGet(call, view);
      this.#serveScan(call, view);
      return true;
    } catch (error) {
      this.#member.counters.rangesRefused++;
      throw error;
    }
  }

  #serveScan(call: ServerCall, view: RangeView): void {
    const { counters } = this.#member;
    const { store } = this.#member.state;
    const startedMs = counters.rangeSeconds.begin();
    const scan = store.startRange(requestOf(view));
    if (scan.step(SLICE_KEYS)) {
      this.#serveScanLater(call, scan);
    } else {
      counters.rangeSeconds.end(startedMs);
      respondRange(this.#member, call, scan.result);
    }
  }

  /**
   * Continues a range scan that did not finish in its first event-loop turn. The recorded latency excludes that first
   * turn, and includes the waits between the later turns.
   */
  #serveScanLater(call: ServerCall, scan: RangeScan): void {
    const { counters, options } = this.#member;
    const startedMs = options.clock.monotonicMs();
    scanLater(this.#member, call, scan, () => {
      counters.rangeSeconds.observe((options.clock.monotonicMs() - startedMs) / 1000);
      respondRange(this.#member, call, scan.result);
    });
  }

  /**
   * Reads a single key. Returns false without responding if the value is large and the time budget of this event-loop
   * turn is used up. Hot path.
   */
  #serveGet(call: ServerCall, view: RangeView): boolean {
    const { store } = this.#member.state;
    const { counters } = this.#member;
    const span = this.#span;
    const startedMs = counters.getSeconds.begin();
    const isFound = store.get(view.buffer, view.keyStart, view.keyEnd, view.revision, span);
    if (isFound && span.end - span.start >= LARGE_RECORD_BYTES && !this.#member.requestScheduler.mayBegin())
      return false;
    const writer = responseWriter;
    writer.reset();
    this.#member.responseHeader.write(writer, store.revision, this.#member.state.appliedTerm);
    if (isFound) {
      writeRangeKv(writer, span.buffer, span.start, span.end);
      writeRangeTail(writer, false, 1);
    }
    counters.getSeconds.end(startedMs);
    respondWith(call, writer);
    return true;
  }

  #serveReadOnlyTxn(call: ServerCall, txn: TxnRequest, buffer: Uint8Array, start: number, end: number): void {
    const rejection = checkReadTxn(this.#member.state, call, txn);
    if (rejection !== null) {
      failWith(call, rejection);
      return;
    }
    const { store } = this.#member.state;
    const read = store.startReadTxn(txn);
    if (!read.step(SLICE_KEYS)) {
      respondTxn(this.#member, call, read.result, read.readRevision);
      return;
    }
    // The request buffer is only valid during this event-loop turn, so restart the read on a copy of the request.
    read.supersede();
    const request = Buffer.from(buffer.subarray(start, end));
    const again = store.startReadTxn(decodeTxnRequest(request, 0, request.length).txn);
    scanLater(this.#member, call, again, () => respondTxn(this.#member, call, again.result, again.readRevision));
  }
}

/** True if the request is for a single key, with no filter and no option that changes the response. */
function isPlainGet(view: RangeView): boolean {
  return (
    view.rangeEndStart === view.rangeEndEnd &&
    !view.keysOnly &&
    !view.countOnly &&
    view.minModRevision === 0 &&
    view.maxModRevision === 0 &&
    view.minCreateRevision === 0 &&
    view.maxCreateRevision === 0
  );
}

/** Converts the view to the store's RangeRequest. `key` and `rangeEnd` point into the view's buffer. */
function requestOf(view: RangeView): RangeRequest {
  return {
    key: view.buffer.subarray(view.keyStart, view.keyEnd),
    rangeEnd: view.buffer.subarray(view.rangeEndStart, view.rangeEndEnd),
    limit: view.limit,
    revision: view.revision,
    sortOrder: view.sortOrder,
    sortTarget: view.sortTarget,
    serializable: view.serializable,
    keysOnly: view.keysOnly,
    countOnly: view.countOnly,
    minModRevision: view.minModRevision,
    maxModRevision: view.maxModRevision,
    minCreateRevision: view.minCreateRevision,
    maxCreateRevision: view.maxCreateRevision,
  };
}

/**
 * Serves the encoded read `request`. Returns false, having done nothing, if the time budget of this event-loop turn is
 * used up.
 */
type ReadHandler = (call: ServerCall, request: Uint8Array) => boolean;

/**
 * A read that cannot be served in the event-loop turn in which it arrived, because it needs a ReadIndex round, because
 * other requests have used up the turn's time budget, or both. It keeps a copy of the request, and drops the copy as
 * soon as the call ends.
 *
 *   consensus.read ── readReady ──┐
 *   requestScheduler.wait ── run ─┴─▶ authenticate ─▶ serve ── no time left in this turn ─▶ requestScheduler.wait
 *
 * The caller's token is checked again after the wait: it may have expired, and permissions may have changed.
 */
class WaitingRead implements ReadWaiter, WaitingRequest, CallOwner {
  readonly call: ServerCall;
  readonly #member: MemberView;
  readonly #authenticator: Authenticator;
  readonly #respond: ReadHandler;
  #request: Buffer;

  /** `request` is retained, so the caller must pass a copy. */
  constructor(
    member: MemberView,
    authenticator: Authenticator,
    call: ServerCall,
    request: Buffer,
    answer: ReadHandler,
  ) {
    this.#member = member;
    this.#authenticator = authenticator;
    this.call = call;
    this.#request = request;
    this.#respond = answer;
    call.owner = this;
  }

  get sizeBytes(): number {
    return this.#request.length;
  }

  cancelled(): void {
    this.#request = NO_BYTES;
  }

  readReady(): void {
    this.run();
  }

  readFailed(reason: ReadFailure): void {
    failWith(this.call, reason);
  }

  run(): void {
    const { call } = this;
    if (!call.isOpen) return;
    if (this.#authenticator.identify(call)) this.#serveNow();
    else {
      this.#authenticator.resolve(call, (isIdentified) => {
        if (isIdentified) this.#serveNow();
        else failWith(call, "TooManyRequests");
      });
    }
  }

  #serveNow(): void {
    try {
      if (!this.#respond(this.call, this.#request)) this.#member.requestScheduler.wait(this);
    } catch (error) {
      failThrown(this.call, error);
    }
  }
}

/**
 * Returns an internal method with which the HTTP gateway lists the retained versions of a key. etcd's API has no such
 * request: a watch from the compact revision would return the same, but would read every write since then.
 *
 * The method uses Range's messages and Range's checks. `revision` is the newest revision to consider, and `limit`
 * counts versions. Each version is a KeyValue with only the revisions and the version set; version 0 marks a deletion.
 * It is a serializable read of this member's state, and is not exposed to clients.
 */
export function keyVersions(member: MemberView): Method {
  const authenticator = new Authenticator(member);
  const view = new RangeView();
  const answer = (call: ServerCall, request: Uint8Array): boolean => {
    if (!member.requestScheduler.mayBegin()) return false;
    view.decode(request, 0, request.length);
    const rejection = checkRangeView(view) ?? checkRead(member.state.auth, call, view);
    if (rejection !== null) {
      failWith(call, rejection);
      return true;
    }
    const key = view.buffer.subarray(view.keyStart, view.keyEnd);
    const limit = Math.min(Math.max(view.limit, 1), VERSIONS_MAX);
    const { versions, more } = member.state.store.versions({ key, revision: view.revision, limit });
    const bytes = RangeResponse.encode({ kvs: versions, more, count: versions.length });
    call.respond(bytes, 0, bytes.length);
    return true;
  };
  return {
    kind: "unary",
    handle: (call, buffer, start, end) => {
      const request = Buffer.from(buffer.subarray(start, end));
      try {
        if (!answer(call, request))
          member.requestScheduler.wait(new WaitingRead(member, authenticator, call, request, answer));
      } catch (error) {
        failThrown(call, error);
      }
    },
  };
}
