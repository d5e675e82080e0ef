/**
 * Reads all keys of a range at one revision, in the order of the keys and in portions that no member has trouble with. The first one
 * is a plain read, which suffices for most ranges and settles the revision. The rest is streamed, because etcd counts the whole
 * range again for every plain read. Members before etcd 3.7 and proxies cannot stream, and are asked for portion after portion.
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
import { range, rangeStream } from "../cluster/rpc-methods.ts";
import { UNBOUNDED } from "../cluster/staleness-bounds.ts";
import type { CallLimits } from "../cluster/unary-call.ts";
import { CompactedError, StoreError } from "../errors.ts";
import type { ByteRange } from "../keys/key-space.ts";
import { Deadline, type ReadOptions, readLimitsOf } from "../keys/options.ts";
import { isBefore, isOtherCluster } from "../watch/subscription.ts";

export interface RangeReaderOptions extends ReadOptions {
  /** 0: the store's revision when the first portion is read. */
  readonly revision: number;
  readonly keysOnly: boolean;
}

const FIRST_LIMIT = 100;
/** Plain reads are made such that their answers are about as large. */
const CHUNK_BYTES = 1024 * 1024;
/** The pause before the next attempt after a member was lost. */
const RETRY_MS = 100;

export class RangeReader {
  readonly #cluster: Cluster;
  readonly #options: RangeReaderOptions;
  readonly #limits: CallLimits;
  readonly #rangeEnd: Uint8Array;
  /** The first key that was not read yet. */
  #key: Uint8Array;
  #limit = FIRST_LIMIT;
  #stream: RangeStream | null = null;
  #canStream: boolean;
  #isBegun = false;
  /** The store that has answered last. */
  #store: ResponseHeader | null = null;
  /** The revision that all portions show; 0 before the first. */
  revision: number;
  isAtEnd = false;

  constructor(cluster: Cluster, { key, rangeEnd }: ByteRange, options: RangeReaderOptions, defaults?: Bound) {
    this.#cluster = cluster;
    this.#options = options;
    this.#limits = readLimitsOf(options, defaults);
    this.#key = key;
    this.#rangeEnd = rangeEnd;
    this.revision = options.revision;
    // A stream needs a member with a leader.
    this.#canStream = !this.#limits.isSerializable;
  }

  /** The next keys: none only if there are no more. Each portion may take as long as one call. */
  async next(): Promise<readonly KeyValue[]> {
    const deadline = new Deadline(this.#cluster, this.#options);
    for (;;) {
      const streams = this.#isBegun && this.#canStream;
      try {
        const kvs = streams ? await this.#readStream(deadline) : await this.#read(deadline);
        if (kvs.length > 0 || this.isAtEnd) return kvs;
      } catch (error) {
        await this.#failed(error, deadline);
      }
    }
  }

  close(): void {
    this.#stream?.close();
    this.#stream = null;
  }

  async #read(deadline: Deadline): Promise<readonly KeyValue[]> {
    // At first only a timeout that the caller has given: a call without one gives up soon where no member was ever reached.
    const first = this.#limits;
    // Later portions are of the first one's revision, whatever the member's age is by then.
    const limits = this.#isBegun
      ? { ...first, timeoutMs: deadline.limits.timeout, bound: first.bound && UNBOUNDED }
      : first;
    const request = { ...this.#request(), limit: this.#limit, serializable: limits.isSerializable };
    const { header, kvs, more } = await this.#cluster.call(range, request, limits);
    this.#answeredBy(header!);
    if (this.revision === 0) this.revision = header!.revision;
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
    if (header !== undefined) this.#answeredBy(header);
    return this.#passed(kvs, header !== undefined);
  }

  /** Throws if this is another store than before, whose same revision shows other keys. */
  #answeredBy(header: ResponseHeader): void {
    // A member that is behind the one before may answer a serializable read, and its term may be lower.
    const isReplaced = !this.#limits.isSerializable && isBefore(header, this.#store);
    if (isReplaced || isOtherCluster(header, this.#store)) {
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

  /** Returns if it is worth another attempt. */
  async #failed(error: unknown, deadline: Deadline): Promise<void> {
    const wasStreaming = this.#stream !== null;
    this.close();
    if (error instanceof CompactedError) throw this.#compacted(error);
    if (!(error instanceof StoreError)) throw error;
    // Unary calls are repeated by the cluster, streams are not.
    const isBroken = wasStreaming && error.retryable && error.code !== "DEADLINE_EXCEEDED";
    // The member that answers a serializable read may be behind the one that answered the first.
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

/** What may wait for the reader, beside what is on its way: the window of a stream and a message. */
const WAITING_BYTES_MAX = 1024 * 1024;

interface StreamedKeys {
  readonly kvs: readonly KeyValue[];
  /** Nothing follows these keys, which have a header. */
  readonly header: ResponseHeader | undefined;
}

/**
 * Reads a range by one call of RangeStream, as fast as its reader takes the keys: while enough of them wait, the member is asked to
 * pause. The call belongs to one member; whoever reads on after an error begins another after the last key.
 */
class RangeStream {
  readonly #cluster: Cluster;
  readonly #stream: ClusterStream<RangeRequest>;
  #waiting: (StreamedKeys & { readonly sizeBytes: number })[] = [];
  #waitingBytes = 0;
  #error: StoreError | null = null;
  /** What `next` waits for. */
  #news: Wait | null = null;

  constructor(cluster: Cluster, request: Init<RangeRequest>) {
    this.#cluster = cluster;
    this.#stream = cluster.stream(rangeStream, {
      message: (buffer, start, end) => this.#received(RangeStreamResponse.decode(buffer, start, end), end - start),
      ended: (error) => this.#ended(error),
    });
    this.#stream.send(request);
    this.#stream.halfClose();
  }

  /**
   * What came next. Rejects with StoreError if the call has failed, with TimeoutError if nothing comes in time, and with the reason
   * of the signal. Not to be called again before it has settled, nor after the last keys or an error.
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
