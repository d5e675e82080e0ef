/**
 * Multiplexes all watches of one `quorate ctl watch` command on a single stream, because a progress request applies
 * only to the watches of its stream. Each watch has these states:
 *
 *     waiting ──▶ creating ──▶ created ──▶ canceled
 *        ▲           │            │
 *        └───────────┴────────────┘  the stream failed: each watch resumes after its last received revision
 *
 * The watches do not resume if all members have been tried, and each is leaderless, a learner, lagging or unfit.
 * They fail instead, because the user must learn that no events will arrive.
 *
 * Watches are created one at a time. The response to a rejected create request has no watch ID, so it could not be
 * matched to one of several requests.
 */
import type { Init, WatchCreateRequest, WatchRequest } from "@quorate/api/messages";
import { WatchResponse } from "@quorate/api/messages";
import { type StoreError, UnavailableError } from "@quorate/client";
import { type Cluster, type ClusterStream, isUnableToServe, methods, type StreamAge } from "@quorate/client/cluster";

/** The delay before reconnecting after a stream has failed. */
const PAUSE_MS = 200;
/** The watch ID in responses that apply to all watches. */
const ALL = -1n;

export interface WatchListener {
  /** Called with events, a progress notification, or the reason for a cancellation. */
  received(response: WatchResponse): void;
  /** Called when the member has canceled the watch. */
  ended(): void;
  /** Called when the stream has failed permanently. */
  failed(error: StoreError): void;
}

interface Watch {
  readonly request: Init<WatchCreateRequest>;
  readonly listener: WatchListener;
  /**
   * The next revision that the watch expects; 0 means that the watch starts at the revision that is current when it is
   * created.
   */
  next: number;
}

export class WatchStream {
  readonly #cluster: Cluster;
  readonly #age: StreamAge | undefined;
  #stream: ClusterStream<WatchRequest> | null = null;
  #waiting: Watch[] = [];
  #creating: Watch | null = null;
  #created: Map<bigint, Watch> = new Map();
  /**
   * The number of consecutive members that could not serve watches, because they have no leader, are learners or are
   * lagging.
   */
  #unableCount = 0;
  #isPaused = false;
  #pause: NodeJS.Timeout | null = null;

  /**
   * If the staleness bound `age` is given, the watch stream disconnects from a member whose data may be staler than
   * that bound.
   */
  constructor(cluster: Cluster, age?: StreamAge) {
    this.#age = age;
    this.#cluster = cluster;
  }

  watch(request: Init<WatchCreateRequest>, listener: WatchListener): void {
    this.#waiting.push({ request, listener, next: request.startRevision ?? 0 });
    this.#createNext();
  }

  /** Requests a progress notification, which tells every watch up to which revision it has received all events. */
  requestProgress(): void {
    if (this.#pause === null) this.#opened().send({ progressRequest: {} });
  }

  /** Applies backpressure: the member holds back events until `resume` is called. */
  pause(): void {
    this.#isPaused = true;
    this.#stream?.pause();
  }

  resume(): void {
    this.#isPaused = false;
    this.#stream?.resume();
  }

  close(): void {
    if (this.#pause !== null) clearTimeout(this.#pause);
    this.#stream?.cancel();
  }

  #opened(): ClusterStream<WatchRequest> {
    if (this.#stream === null) {
      this.#stream = this.#cluster.stream(
        methods.watch,
        {
          message: (buffer, start, end) => this.#received(WatchResponse.decode(buffer, start, end)),
          ended: (error) => this.#lost(error),
        },
        { age: this.#age, follows: true },
      );
      if (this.#isPaused) this.#stream.pause();
    }
    return this.#stream;
  }

  #createNext(): void {
    if (this.#creating !== null || this.#pause !== null) return;
    this.#creating = this.#waiting.shift() ?? null;
    if (this.#creating === null) return;
    const { request, next } = this.#creating;
    this.#opened().send({ createRequest: { ...request, startRevision: next } });
  }

  #received(response: WatchResponse): void {
    const { watchId, created, canceled, compactRevision, header, events } = response;
    if (created) {
      this.#unableCount = 0;
      const watch = this.#creating;
      this.#creating = null;
      if (watch !== null) this.#createResponded(watch, response);
      this.#createNext();
      return;
    }
    const revision = header?.revision ?? 0;
    if (watchId === ALL) {
      for (const { listener } of this.#created.values()) listener.received(response);
      return;
    }
    const watch = this.#created.get(watchId);
    if (watch === undefined) return;
    if (!canceled) {
      watch.next = (events.at(-1)?.kv?.modRevision ?? revision) + 1;
      watch.listener.received(response);
      return;
    }
    this.#created.delete(watchId);
    if (compactRevision !== 0) watch.listener.received(response);
    watch.listener.ended();
  }

  #createResponded(watch: Watch, response: WatchResponse): void {
    if (response.canceled) {
      watch.listener.received({ ...response, created: false, header: undefined });
      watch.listener.ended();
      return;
    }
    if (watch.next === 0) watch.next = (response.header?.revision ?? 0) + 1;
    this.#created.set(response.watchId, watch);
  }

  #lost(error: StoreError | null): void {
    this.#stream = null;
    const watches = [...this.#created.values(), ...(this.#creating === null ? [] : [this.#creating]), ...this.#waiting];
    this.#created = new Map();
    this.#creating = null;
    this.#waiting = [];
    const isUnable = isUnableToServe(error?.cause);
    this.#unableCount = isUnable ? this.#unableCount + 1 : 0;
    const isPermanent = error !== null && !(error instanceof UnavailableError) && !error.retryable;
    if (isPermanent || (isUnable && this.#unableCount >= this.#cluster.addressCount)) {
      for (const { listener } of watches) listener.failed(error!);
      return;
    }
    this.#waiting = watches;
    this.#pause = setTimeout(() => {
      this.#pause = null;
      this.#createNext();
    }, PAUSE_MS);
  }
}
