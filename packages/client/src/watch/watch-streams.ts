/**
 * All watchers of a client. Those that allow the same age share one stream, opened when the first watcher needs it and closed after
 * the last. If it is lost, or its member is, the watchers go on by another; if that fails too, after a pause that grows.
 */

import {
  type Init,
  type ResponseHeader,
  type WatchCreateRequest,
  type WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import type { Timer } from "@quorate/platform";
import { jitteredBackoffMs } from "../cluster/abortable-wait.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { ClusterStream, StreamHandler } from "../cluster/cluster-stream.ts";
import { status, watch } from "../cluster/rpc-methods.ts";
import { AccessError, ClosedError, type StoreError } from "../errors.ts";

export class WatchStreams {
  readonly cluster: Pick<Cluster, "call" | "seenRevision" | "stream" | "platform">;
  /** How old the member of these streams may become, in milliseconds. */
  readonly maxAgeMs: number;
  readonly #byAge: Map<number, WatchStreams> = new Map();
  /** Takes new watchers. */
  #stream: SharedStream | null = null;
  #pause: Timer | null = null;
  /** How many streams in succession have ended before a member had answered. */
  #failures = 0;
  readonly #waiting: Set<Watcher> = new Set();

  constructor(cluster: WatchStreams["cluster"], maxAgeMs: number = Number.POSITIVE_INFINITY) {
    this.cluster = cluster;
    this.maxAgeMs = maxAgeMs;
  }

  /** The streams for watchers that allow this age. A member knows one age for a whole stream. */
  within(maxAgeMs: number): WatchStreams {
    if (maxAgeMs === this.maxAgeMs) return this;
    const streams = this.#byAge.get(maxAgeMs) ?? new WatchStreams(this.cluster, maxAgeMs);
    if (this.#byAge.size < SHARED_AGES_MAX) this.#byAge.set(maxAgeMs, streams);
    return streams;
  }

  /** Creates a watcher, on the next member if there is none now. */
  watch(subscriber: Subscriber): Watcher {
    const watcher = new Watcher(subscriber);
    if (this.#pause === null) this.#add(watcher);
    else this.#waiting.add(watcher);
    return watcher;
  }

  // Called by streams.

  /** A member has answered. */
  worked(): void {
    this.#failures = 0;
  }

  /** `stream` takes no more watchers. */
  retire(stream: SharedStream): void {
    if (this.#stream === stream) this.#stream = null;
  }

  /** `stream` was lost with these watchers. */
  ended(stream: SharedStream, watchers: readonly Watcher[], error: StoreError | null): void {
    this.retire(stream);
    const isFinal = error !== null && isPermanent(error);
    if (!isFinal) this.#rest();
    for (const watcher of watchers) {
      const { subscriber } = watcher;
      watcher.subscriber = null;
      if (isFinal) subscriber?.failed(error);
      else subscriber?.interrupted();
    }
  }

  #add(watcher: Watcher): void {
    this.#stream ??= new SharedStream(this, watcher.subscriber!.request.key!);
    this.#stream.add(watcher);
  }

  /** Puts off new watchers, but not the first time after a member has answered. */
  #rest(): void {
    const { timers, random } = this.cluster.platform;
    const failures = this.#failures++;
    if (this.#pause !== null) return;
    this.#pause = timers.after(failures === 0 ? 0 : jitteredBackoffMs(random, failures - 1), () => {
      this.#pause = null;
      const waiting = [...this.#waiting];
      this.#waiting.clear();
      for (const watcher of waiting) if (watcher.subscriber !== null) this.#add(watcher);
    });
  }
}

/** Watchers with yet another age have a stream each. */
const SHARED_AGES_MAX = 64;

/** Whether no member and no later time will help. */
function isPermanent(error: StoreError): boolean {
  return (
    error instanceof ClosedError ||
    (error instanceof AccessError && !error.retryable) ||
    error.code === "UNIMPLEMENTED" ||
    error.code === "INVALID_ARGUMENT"
  );
}

/** How often the member is asked for progress. A stream that says nothing is given up after two to three times this. */
export const ASK_MS = 10_000;

/** The id in answers that concern no watcher, or all. */
const NO_ID = -1n;

/** FilterType: neither puts nor deletions. */
const NOTHING: readonly number[] = [0, 1];

/**
 * The stream that all watches of a client share on one member. A member pays for each stream, and proxies allow few.
 *
 *     waiting ──▶ asked ──▶ created ──▶ cancelled
 *
 * Answers to requests come in the order of the requests. A refused watcher has no id, so that order is all that says which one is
 * meant. A proxy may give ids of its own and answer out of order: then one watcher is created at a time.
 *
 * The stream is asked for progress again and again. The answer tells that no events are under way up to its revision, which keeps
 * idle watchers from falling behind a compaction, and that the stream is alive. Members do not answer while one of the stream's
 * watchers lags. Therefore a silent stream is asked to create a watcher, which is always answered, before it is given up.
 */
class SharedStream implements StreamHandler {
  readonly #streams: WatchStreams;
  readonly #call: ClusterStream<WatchRequest>;
  readonly #order: ProgressOrder;
  /** Watchers that the member was not asked for yet. */
  readonly #waiting: Set<Watcher> = new Set();
  /** Watchers that the member was asked for and has not answered, in order. Null for one that only shows whether the stream lives. */
  #asked: (Watcher | null)[] = [];
  readonly #created: Map<bigint, Watcher> = new Map();
  /** How many watchers somebody cares about. */
  #count = 0;
  #lastId = 0n;
  /** The member gives watchers the ids that it is asked for. False until one has come back. */
  #keepsIds = false;
  #timer: Timer | null = null;
  #hasHeard = true;
  #isProbed = false;
  #isProgressOwed = false;
  /** Requests for progress that may still be answered: those since the last look, and those of the time before. */
  #owed = 0;
  #owedBefore = 0;
  /** The newest revision of the store that the member has told. */
  #revision = 0;
  #isOver = false;

  /** `key` is one that the client may read. */
  constructor(streams: WatchStreams, key: Uint8Array) {
    const { maxAgeMs } = streams;
    const age = maxAgeMs === Number.POSITIVE_INFINITY ? undefined : { maxAgeMs, key };
    this.#streams = streams;
    this.#order = new ProgressOrder(streams.cluster);
    this.#call = streams.cluster.stream(watch, this, { age, follows: true });
    this.#wait();
  }

  get endpoint(): string {
    return this.#call.endpoint;
  }

  add(watcher: Watcher): void {
    watcher.stream = this;
    this.#count++;
    this.#waiting.add(watcher);
    this.#createNext();
  }

  /** Nobody cares about `watcher` any more. */
  dropped(watcher: Watcher): void {
    if (this.#isOver) return;
    this.#waiting.delete(watcher);
    if (this.#created.delete(watcher.id)) this.#cancel(watcher.id);
    this.#gone();
  }

  /**
   * Asks the member how far it has told everything, sooner than that is done anyway. Nothing comes back while one of the watchers lags.
   */
  askProgress(): void {
    if (this.#isOver) return;
    if (this.#isProgressOwed) this.#unblockProgress();
    this.#isProgressOwed = true;
    this.#owed++;
    this.#call.send({ progressRequest: {} });
  }

  /** The member has refused the token of this stream, which still serves the watchers that it has. */
  tokenRefused(): void {
    this.#call.tokenRefused();
    this.#streams.retire(this);
  }

  // Called by the cluster.

  message(buffer: Uint8Array, start: number, end: number): void {
    const response = WatchResponse.decode(buffer, start, end);
    this.#hasHeard = true;
    const revision = response.header?.revision ?? 0;
    if (revision > this.#revision) {
      this.#revision = revision;
      this.#call.saw(revision);
    }
    if (response.created) this.#answered(response);
    else if (response.canceled) this.#canceled(response);
    else if (response.events.length > 0) {
      this.#created.get(response.watchId)?.subscriber?.events(response, end - start);
    } else if (response.watchId === NO_ID) this.#progressed(response.header!);
    else this.#created.get(response.watchId)?.subscriber?.progressed(revision);
  }

  ended(error: StoreError | null): void {
    const watchers = this.#end();
    this.#streams.ended(this, watchers, error);
  }

  #createNext(): void {
    for (const watcher of this.#waiting) {
      if (this.#asked.length > 0 && !this.#keepsIds) return;
      this.#waiting.delete(watcher);
      this.#create(watcher, watcher.subscriber!.request);
    }
  }

  #create(watcher: Watcher | null, request: object): void {
    this.#asked.push(watcher);
    this.#lastId++;
    this.#call.send({ createRequest: { ...request, watchId: this.#lastId } });
  }

  #answered(response: WatchResponse): void {
    const expectedId = this.#lastId - BigInt(this.#asked.length - 1);
    const watcher = this.#asked.shift();
    const { watchId, canceled, header } = response;
    if (!canceled) this.#keepsIds = watchId === expectedId;
    const subscriber = watcher?.subscriber ?? null;
    if (subscriber === null) {
      if (!canceled) this.#cancel(watchId);
    } else if (canceled) {
      this.#streams.worked();
      watcher!.subscriber = null;
      subscriber.refused(response, this.endpoint);
      this.#gone();
    } else {
      this.#streams.worked();
      watcher!.id = watchId;
      watcher!.createdRevision = header!.revision;
      watcher!.staleAnswers = this.#owed + this.#owedBefore;
      this.#created.set(watchId, watcher!);
      subscriber.created(header!);
    }
    if (!this.#isOver) this.#createNext();
  }

  #canceled(response: WatchResponse): void {
    const watcher = this.#created.get(response.watchId);
    if (watcher === undefined) return;
    this.#created.delete(watcher.id);
    // A member keeps the id of a watcher that has lost its history, and tells no progress until that is cancelled too.
    this.#cancel(watcher.id);
    const { subscriber } = watcher;
    watcher.subscriber = null;
    subscriber?.canceled(response, this.endpoint);
    this.#gone();
  }

  #cancel(watchId: bigint): void {
    this.#call.send({ cancelRequest: { watchId } });
  }

  /** One watcher less. Without any, the stream ends, and with it all that the member still has of it. */
  #gone(): void {
    this.#count--;
    if (this.#count > 0 || this.#isOver) return;
    this.#end();
    this.#call.cancel();
    this.#streams.retire(this);
  }

  /**
   * The answer may have left the member before it created the newest watchers, since answers to other requests can overtake it. Then
   * it does not speak for them. It does if the store has moved on since they were created, or if all answers that were owed at that
   * time have come.
   */
  #progressed({ revision, memberId }: ResponseHeader): void {
    this.#isProgressOwed = false;
    if (this.#owedBefore > 0) this.#owedBefore--;
    else if (this.#owed > 0) this.#owed--;
    const isOrdered = this.#order.isKept;
    for (const watcher of this.#created.values()) {
      if (revision > watcher.createdRevision) watcher.staleAnswers = 0;
      if (watcher.staleAnswers > 0) watcher.staleAnswers--;
      else if (isOrdered) watcher.subscriber?.progressed(revision);
    }
    if (!isOrdered) this.#order.find(memberId, () => this.askProgress());
  }

  /**
   * Members tell no progress while the store has not reached the revision with which one of the watchers is to begin. Such watchers
   * are created again, to begin with the store's last revision.
   */
  #unblockProgress(): void {
    for (const watcher of [...this.#created.values()]) {
      if (watcher.startRevision === this.#revision + 1) watcher.subscriber?.hinders();
    }
  }

  #wait(): void {
    this.#timer = this.#streams.cluster.platform.timers.after(ASK_MS, () => this.#checkLiveness());
  }

  #checkLiveness(): void {
    if (this.#hasHeard) {
      this.#isProbed = false;
      // What a living stream has not answered by now, it never will.
      this.#owedBefore = this.#owed;
      this.#owed = 0;
    } else if (this.#isProbed || this.#asked.length > 0) {
      const watchers = this.#end();
      this.#call.abandon();
      this.#streams.ended(this, watchers, null);
      return;
    } else this.#probe();
    this.#hasHeard = this.endpoint === "";
    this.#wait();
    if (this.endpoint !== "") this.askProgress();
  }

  /** Asks for a watcher without events on keys that the client may read. */
  #probe(): void {
    this.#isProbed = true;
    const [watcher] = this.#created.values();
    const { key, rangeEnd } = watcher!.subscriber!.request;
    this.#create(null, { key, rangeEnd, filters: NOTHING });
  }

  /** All watchers that somebody cares about. */
  #end(): Watcher[] {
    this.#isOver = true;
    this.#timer?.cancel();
    const watchers = [...this.#created.values(), ...this.#asked, ...this.#waiting];
    this.#created.clear();
    this.#waiting.clear();
    this.#asked = [];
    return watchers.filter((watcher) => watcher !== null && watcher.subscriber !== null) as Watcher[];
  }
}

/** The receiver of what happens to a watcher. After `refused`, `canceled`, `interrupted` and `failed` nothing more comes. */
export interface Subscriber {
  readonly request: Init<WatchCreateRequest>;
  created(header: ResponseHeader): void;
  /** The member could not create it. */
  refused(response: WatchResponse, endpoint: string): void;
  /** `sizeBytes` is the size of the message. */
  events(response: WatchResponse, sizeBytes: number): void;
  /** All events up to this revision have come. */
  progressed(revision: number): void;
  /** The member has ended it. */
  canceled(response: WatchResponse, endpoint: string): void;
  /** The stream was lost. Another watcher can go on where this one ended. */
  interrupted(): void;
  /**
   * The watcher keeps others from hearing of their progress, since the store has not reached its start. It is to be replaced by one
   * that begins with the store's last revision.
   */
  hinders(): void;
  /** No member will ever serve this client again. */
  failed(error: StoreError): void;
}

/** One watcher on a member, from the request to create it until it is cancelled or its stream ends. */
export class Watcher {
  /** Null once nobody cares about it any more. */
  subscriber: Subscriber | null;
  stream: SharedStream | null = null;
  /** What the member calls this watcher, once it has created it. */
  id = 0n;
  /** The store's revision when the member created it. */
  createdRevision = 0;
  /** How many answers about progress may still come that left the member before it had created this watcher. */
  staleAnswers = 0;
  /** The revision that it was asked to begin with; 0 for the next one. */
  readonly startRevision: number;

  constructor(subscriber: Subscriber) {
    this.subscriber = subscriber;
    this.startRevision = subscriber.request.startRevision ?? 0;
  }

  close(): void {
    if (this.subscriber === null) return;
    this.subscriber = null;
    this.stream?.dropped(this);
  }

  /** Asks the member how far it has told everything, sooner than that is done anyway. */
  askProgress(): void {
    this.stream?.askProgress();
  }
}

/**
 * Whether a member's answers to progress requests keep their place among the events. Before 3.4.25 and 3.5.8, etcd's answers
 * overtake events that are still under way, so they say that a stream is alive and no more.
 */
class ProgressOrder {
  isKept = false;
  readonly #cluster: Pick<Cluster, "call">;
  #isAsking = false;

  constructor(cluster: Pick<Cluster, "call">) {
    this.#cluster = cluster;
  }

  /** Asks the member for its version, unless that is under way or was in vain. `kept` is called if the order turns out to be kept. */
  find(memberId: bigint, kept: () => void): void {
    if (this.#isAsking) return;
    this.#isAsking = true;
    this.#cluster.call(status, {}).then(
      ({ header, version }) => {
        // The client may have moved to another member meanwhile.
        this.#isAsking = header?.memberId === memberId;
        this.isKept = this.#isAsking && keepsOrder(version);
        if (this.isKept) kept();
      },
      () => {
        this.#isAsking = false;
      },
    );
  }
}

function keepsOrder(version: string): boolean {
  const [major = 0, minor = 0, patch = 0] = version.split(/[.-]/).map(Number);
  if (major !== 3) return major > 3;
  return minor > 5 || (minor === 5 && patch >= 8) || (minor === 4 && patch >= 25);
}
