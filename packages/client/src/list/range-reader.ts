/**
 * Reads a key range at one revision, in key order and in chunks of moderate size. The first chunk comes from a unary
 * Range call, which is enough for most ranges and determines the revision. The remaining chunks are streamed, because
 * etcd recounts the whole range for every unary Range. Proxies and etcd before 3.7 cannot stream, so with them the
 * reader paginates with unary calls.
 */
import { type Bound, keyAfter } from "@quorate/api";
import {
  type Init,
  type KeyValue,
  type RangeRequest,
  RangeStreamResponse,
  type ResponseHeader,
} from "@quorate/api/messages";
import { Wait } from "../cluster/abortable-wait.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { ClusterStream } from "../cluster/cluster-stream.ts";
import { withDeniedRead } from "../cluster/denied-keys.ts";
import { rangeStream } from "../cluster/rpc-methods.ts";
import { UNBOUNDED } from "../cluster/staleness-bounds.ts";
import type { CallLimits } from "../cluster/unary-call.ts";
import { CompactedError, StoreError } from "../errors.ts";
import type { ByteRange } from "../keys/key-space.ts";
import { Deadline, type ReadOptions, readLimitsOf } from "../keys/options.ts";
import { isBefore, isOtherStore, readFromStore, type StoreHeader } from "../watch/store-identity.ts";

export interface RangeReaderOptions extends ReadOptions {
  /** The revision to read; 0: the store's revision when the first chunk is read. */
  readonly revision: number;
  readonly keysOnly: boolean;
  /** Streams the first chunk too, so that the member does not count the range. Needs a `revision`. Default: false. */
  readonly streamsFromStart?: boolean;
}

const FIRST_LIMIT = 100;
/** The most keys that a unary Range asks for after a skip, because the caller may skip most of them again. */
const LIMIT_AFTER_SKIP = 2000;
/** The target response size of a unary Range. */
const CHUNK_BYTES = 1024 * 1024;
/** The delay before a retry after a member has failed. */
const RETRY_MS = 100;

export class RangeReader {
  readonly #cluster: Cluster;
  readonly #options: RangeReaderOptions;
  readonly #limits: CallLimits;
  readonly #rangeEnd: Uint8Array;
  /** The first key that has not been read yet. */
  #key: Uint8Array;
  #limit = FIRST_LIMIT;
  #stream: RangeStream | null = null;
  #canStream: boolean;
  #isBegun = false;
  /**
   * The header of the last response. The next header is compared with it to detect that the store was restored or
   * recreated.
   */
  #store: StoreHeader | null = null;
  /** The revision of all chunks; 0 before the first chunk. */
  revision: number;
  isAtEnd = false;

  constructor(cluster: Cluster, { key, rangeEnd }: ByteRange, options: RangeReaderOptions, defaults?: Bound) {
    this.#cluster = cluster;
    this.#options = options;
    this.#limits = readLimitsOf(options, defaults);
    this.#key = key;
    this.#rangeEnd = rangeEnd;
    this.revision = options.revision;
    // Serializable reads do not use RangeStream, because a stream needs a member with a leader.
    this.#canStream = !this.#limits.isSerializable;
  }

  /**
   * Returns the next chunk, which is empty only at the end of the range. The call timeout applies to each chunk
   * separately.
   */
  async next(): Promise<readonly KeyValue[]> {
    const deadline = new Deadline(this.#cluster, this.#options);
    for (;;) {
      const wantsStream = this.#isBegun || this.#options.streamsFromStart === true;
      const streams = wantsStream && this.#canStream;
      try {
        const kvs = streams ? await this.#readStream(deadline) : await this.#read(deadline);
        if (kvs.length > 0 || this.isAtEnd) return kvs;
      } catch (error) {
        await this.#failed(error, deadline);
      }
    }
  }

  /** Continues at `key`, which must be in the range and after the keys that were read. */
  skipTo(key: Uint8Array): void {
    this.close();
    this.#key = key;
    this.#limit = Math.min(this.#limit, LIMIT_AFTER_SKIP);
  }

  /** Goes on with unary calls for far fewer keys, after a timeout. Returns false if it asked for only one key already. */
  shrink(): boolean {
    if (this.#limit === 1) return false;

    this.#canStream = false;
    this.#limit = Math.ceil(this.#limit / 16);
    return true;
  }

  close(): void {
    this.#stream?.close();
    this.#stream = null;
  }

  async #read(deadline: Deadline): Promise<readonly KeyValue[]> {
    // Give the first call a timeout only if the caller set one, because a call without an explicit timeout fails early
    // if the client has never reached any member.
    const first = this.#limits;
    // Later chunks are read at the revision of the first chunk, so the member's staleness does not matter for them.
    const limits = this.#isBegun
      ? { ...first, timeoutMs: deadline.limits.timeout, bound: first.bound && UNBOUNDED }
      : first;
    const request = { ...this.#request(), limit: this.#limit, serializable: limits.isSerializable };
    const { header, kvs, more } = await readFromStore(this.#cluster, request, limits);
    this.#answeredBy(header);
    if (this.revision === 0) this.revision = header.revision;
    this.#isBegun = true;
    let sizeBytes = 0;
    for (const kv of kvs) sizeBytes += kv.key.length + kv.value.length;
    if (sizeBytes < CHUNK_BYTES / 2) this.#limit *= 2;
    else if (sizeBytes > CHUNK_BYTES * 2) this.#limit = Math.max(1, this.#limit >> 1);
    return this.#passed(kvs, !more);
  }

  async #readStream(deadline: Deadline): Promise<readonly KeyValue[]> {
    this.#stream ??= new RangeStream(this.#cluster, this.#request());
    const { signal, timeout } = deadline.limits;
    const { kvs, header } = await this.#stream.next({ signal, timeoutMs: timeout });
    // Only the last message has a header, but the member's history is known from the first.
    const known = header ?? this.#store;
    if (known !== null) this.#answeredBy({ ...known, history: this.#stream.history });
    return this.#passed(kvs, header !== undefined);
  }

  /**
   * Throws if `header` shows that the store was restored or recreated since the last response. The revision being read
   * would then have different keys.
   */
  #answeredBy(header: StoreHeader): void {
    // A lower Raft term than before means that the store was restored or recreated. That does not hold for a
    // serializable read, which a lagging member with a lower term may serve.
    const isReplaced = !this.#limits.isSerializable && isBefore(header, this.#store);
    if (isReplaced || isOtherStore(header, this.#store)) {
      throw new CompactedError("the store was replaced", { code: "OUT_OF_RANGE" });
    }
    this.#store = header;
  }

  #request(): object {
    return {
      key: this.#key,
      rangeEnd: this.#rangeEnd,
      revision: this.revision,
      keysOnly: this.#options.keysOnly,
    };
  }

  #passed(kvs: readonly KeyValue[], isLast: boolean): readonly KeyValue[] {
    const last = kvs.at(-1);
    if (last !== undefined) this.#key = keyAfter(last.key);
    this.isAtEnd = isLast;
    return kvs;
  }

  /** Handles a failed read of a chunk. Returns normally if the read should be retried, and throws otherwise. */
  async #failed(error: unknown, deadline: Deadline): Promise<void> {
    const wasStreaming = this.#stream !== null;
    this.close();
    if (error instanceof CompactedError) throw this.#compacted(error);
    if (!(error instanceof StoreError)) throw error;
    // Retry a broken stream here: `Cluster` retries unary calls itself, but not streams.
    const isBroken = wasStreaming && error.retryable && error.code !== "DEADLINE_EXCEEDED";
    // A serializable read may be served by a member that lags behind the one that served the first chunk.
    const isBehind = this.#isBegun && error.code === "OUT_OF_RANGE";
    if (wasStreaming && error.code === "UNIMPLEMENTED") this.#canStream = false;
    else if (isBroken || isBehind) await deadline.pause(RETRY_MS, () => error);
    else throw error;
  }

  #compacted(cause: CompactedError): CompactedError {
    const { code, endpoint, compactRevision } = cause;
    const text = `revision ${this.revision}, which is being listed, is gone: the store has compacted it or was replaced; list again`;
    return new CompactedError(text, { code, endpoint, cause }, compactRevision);
  }
}

/**
 * The maximum size of buffered keys, in addition to those in flight (the stream's flow-control window and one message).
 */
const WAITING_BYTES_MAX = 1024 * 1024;

interface StreamedKeys {
  readonly kvs: readonly KeyValue[];
  /** Set only in the last message of the stream. */
  readonly header: ResponseHeader | undefined;
}

/**
 * One RangeStream call, with backpressure: the stream is paused while the buffer is full. The call is bound to one
 * member. After an error, RangeReader opens a new call, which starts after the last key that was read.
 */
class RangeStream {
  readonly #cluster: Cluster;
  readonly #stream: ClusterStream<RangeRequest>;
  #waiting: (StreamedKeys & { readonly sizeBytes: number })[] = [];
  #waitingBytes = 0;
  #error: StoreError | null = null;
  /** The wait on which `next` is blocked until a message or an error arrives; null if `next` is not waiting. */
  #news: Wait | null = null;

  constructor(cluster: Cluster, request: Init<RangeRequest>) {
    this.#cluster = cluster;
    this.#stream = cluster.stream(rangeStream, {
      message: (buffer, start, end) => this.#received(RangeStreamResponse.decode(buffer, start, end), end - start),
      ended: (error) => this.#ended(error && withDeniedRead(error, request)),
    });
    this.#stream.send(request);
    this.#stream.halfClose();
  }

  /**
   * Returns the next message. Rejects with StoreError if the call failed, TimeoutError on timeout, or the signal's
   * reason. Do not call it concurrently, nor after the last message or an error.
   */
  async next(limits: CallLimits): Promise<StreamedKeys> {
    if (this.#waiting.length === 0 && this.#error === null) {
      this.#news = new Wait(this.#cluster.platform.timers, limits, () => "no member has sent the next keys in time");
      await this.#news.promise;
    }
    const next = this.#waiting.shift();
    if (next === undefined) throw this.#error;
    this.#waitingBytes -= next.sizeBytes;
    if (this.#waitingBytes < WAITING_BYTES_MAX) this.#stream.resume();
    return next;
  }

  get history(): string {
    return this.#stream.history;
  }

  close(): void {
    this.#stream.cancel();
  }

  #received({ rangeResponse }: RangeStreamResponse, sizeBytes: number): void {
    const { kvs = [], header } = rangeResponse ?? {};
    // Only the last message has a header.
    this.#waiting.push({ kvs, header, sizeBytes });
    this.#waitingBytes += sizeBytes;
    if (this.#waitingBytes >= WAITING_BYTES_MAX) this.#stream.pause();
    this.#news?.end(null);
  }

  #ended(error: StoreError | null): void {
    this.#error =
      error ?? new StoreError("the member has ended the list too early", { code: "UNAVAILABLE", retryable: true });
    this.#news?.end(null);
  }
}
