/**
 * Manages all watchers of a client. Watchers with the same staleness bound (the maximum age of the member's data) share
 * one gRPC stream. A stream stays open while it has at least one watcher. If the stream or its member fails, the
 * watchers resume on a new stream, with backoff after repeated failures.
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
import { AccessError, ClosedError, LimitError, type StoreError } from "../errors.ts";
import type { StoreHeader } from "./store-identity.ts";

export class WatchStreams {
  readonly cluster: Pick<Cluster, "call" | "seenRevision" | "stream" | "platform">;
  /** The staleness bound of these streams, in milliseconds. */
  readonly maxAgeMs: number;
  readonly #byAge: Map<number, WatchStreams> = new Map();
  /** The stream to which new watchers are added. */
  #stream: SharedStream | null = null;
  #pause: Timer | null = null;
  /** The number of consecutive streams that closed before any response. */
  #failures = 0;
  readonly #waiting: Set<Watcher> = new Set();

  constructor(cluster: WatchStreams["cluster"], maxAgeMs: number = Number.POSITIVE_INFINITY) {
    this.cluster = cluster;
    this.maxAgeMs = maxAgeMs;
  }

  /**
   * Returns the stream manager for watchers that tolerate data up to `maxAgeMs` old. Each such limit needs its own
   * stream, because a member applies one limit to a whole stream.
   */
  within(maxAgeMs: number): WatchStreams {
    if (maxAgeMs === this.maxAgeMs) return this;
    const streams = this.#byAge.get(maxAgeMs) ?? new WatchStreams(this.cluster, maxAgeMs);
    if (this.#byAge.size < SHARED_AGES_MAX) this.#byAge.set(maxAgeMs, streams);
    return streams;
  }

  /** Creates a watcher, as soon as a member is available. */
  watch(subscriber: Subscriber): Watcher {
    const watcher = new Watcher(subscriber);
    if (this.#pause === null) this.#add(watcher);
    else this.#waiting.add(watcher);
    return watcher;
  }

  // Callbacks for the shared watch streams.

  /** Resets the backoff, because a member has responded. */
  worked(): void {
    this.#failures = 0;
  }

  /** Stops adding new watchers to `stream`. */
  retire(stream: SharedStream): void {
    if (this.#stream === stream) this.#stream = null;
  }

  /** Called when `stream` is lost, with the watchers that it had. */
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

  /**
   * Delays new watchers by a backoff after a stream has failed. The backoff is zero for the first failure since a
   * member last responded.
   */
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

/**
 * The maximum number of shared watch streams. There is one for each distinct staleness bound (`maxAge`). Beyond this
 * number, a watcher with a new bound gets its own stream.
 */
const SHARED_AGES_MAX = 64;

/** True if neither failover nor retrying will help. */
function isPermanent(error: StoreError): boolean {
  return (
    error instanceof ClosedError ||
    ((error instanceof AccessError || error instanceof LimitError) && !error.retryable) ||
    error.code === "UNIMPLEMENTED" ||
    error.code === "INVALID_ARGUMENT"
  );
}

/** The interval between progress requests. A silent stream is abandoned after two to three intervals. */
export const ASK_MS = 10_000;

/** The watch ID in responses that apply to no watcher, or to all. */
const NO_ID = -1n;

/** The FilterType values that suppress both puts and deletions. */
const NOTHING: readonly number[] = [0, 1];

/**
 * One gRPC stream that multiplexes a client's watchers. Watchers share a stream because each stream costs the member
 * resources, and proxies allow few streams. The states of a watcher:
 *
 *     waiting ──▶ requested ──▶ created ──▶ canceled
 *
 * Responses to create requests arrive in request order. A rejection has no watch ID, so only that order shows which
 * watcher was rejected. A proxy may assign its own IDs and respond out of order. Behind such a proxy, watchers are
 * created one at a time.
 *
 * The client sends progress requests periodically. A progress response shows that the stream is alive, and that all
 * events up to its revision have arrived. Idle watchers can then resume from that revision, rather than from an old one
 * that may be compacted. However, members send no progress response while any watcher of the stream lags. So before the
 * client abandons a silent stream, it probes the stream with a create request, which always gets a response.
 */
class SharedStream implements StreamHandler {
  readonly #streams: WatchStreams;
  readonly #call: ClusterStream<WatchRequest>;
  readonly #order: ProgressOrder;
  /** The watchers whose create request has not been sent yet. */
  readonly #waiting: Set<Watcher> = new Set();
  /**
   * The watchers that await their "created" response, in request order. A null entry is a create request that was sent
   * only to check that the stream is alive.
   */
  #asked: (Watcher | null)[] = [];
  readonly #created: Map<bigint, Watcher> = new Map();
  /** The number of watchers that have a subscriber. */
  #count = 0;
  #lastId = 0n;
  /** True if the member uses the watch IDs that the client requests. False until the first response. */
  #keepsIds = false;
  #timer: Timer | null = null;
  #hasHeard = true;
  #isProbed = false;
  #isProgressOwed = false;
  /**
   * The number of unanswered progress requests. `#owed` counts those sent since the last periodic liveness check.
   * `#owedBefore` counts those sent in the interval before that check.
   */
  #owed = 0;
  #owedBefore = 0;
  /** The highest revision that the member has reported. */
  #revision = 0;
  #isOver = false;

  /** `key` is a key that the client has permission to read, for the reads that check the member's staleness. */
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

  /** Called when `watcher` is closed by its subscriber. */
  dropped(watcher: Watcher): void {
    if (this.#isOver) return;
    this.#waiting.delete(watcher);
    if (this.#created.delete(watcher.id)) this.#cancel(watcher.id);
    this.#gone();
  }

  /** Sends a progress request ahead of schedule. There is no response while any watcher lags. */
  askProgress(): void {
    if (this.#isOver) return;
    if (this.#isProgressOwed) this.#unblockProgress();
    this.#isProgressOwed = true;
    this.#owed++;
    this.#call.send({ progressRequest: {} });
  }

  /**
   * Called when the member has rejected this stream's token. Existing watchers continue, and new ones use a new stream.
   */
  tokenRefused(): void {
    this.#call.tokenRefused();
    this.#streams.retire(this);
  }

  // Callbacks for the gRPC stream: incoming messages, and the end of the stream.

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
      subscriber.created({ ...header!, history: this.#call.history });
    }
    if (!this.#isOver) this.#createNext();
  }

  #canceled(response: WatchResponse): void {
    const watcher = this.#created.get(response.watchId);
    if (watcher === undefined) return;
    this.#created.delete(watcher.id);
    // After a member cancels a watcher because of compaction, it keeps the watcher's ID and sends no progress
    // notifications until the client cancels the watcher too.
    this.#cancel(watcher.id);
    const { subscriber } = watcher;
    watcher.subscriber = null;
    subscriber?.canceled(response, this.endpoint);
    this.#gone();
  }

  #cancel(watchId: bigint): void {
    this.#call.send({ cancelRequest: { watchId } });
  }

  /**
   * Decrements the watcher count. Closes the stream when no watcher is left, which releases the stream's state on the
   * member.
   */
  #gone(): void {
    this.#count--;
    if (this.#count > 0 || this.#isOver) return;
    this.#end();
    this.#call.cancel();
    this.#streams.retire(this);
  }

  /**
   * Handles a progress response, and passes its revision to the watchers that it applies to. The response might predate
   * the newest watchers, because their "created" responses can overtake it. So the response applies to a watcher only
   * in two cases: the revision has advanced since the watcher was created, or all progress requests that were pending
   * at the watcher's creation have been answered.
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
   * Recreates every watcher whose start revision is in the future, so that it starts at the store's current revision.
   * Members send no progress responses on a stream while it has such a watcher.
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
      // Forget the progress requests that have been unanswered for more than one check interval. The stream is alive,
      // so assume that the member will never answer them.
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

  /**
   * Checks that the stream is alive by creating a watcher that filters out all events. The probe uses the key range of
   * an existing watcher, because the client has permission to read that range.
   */
  #probe(): void {
    this.#isProbed = true;
    const [watcher] = this.#created.values();
    const { key, rangeEnd } = watcher!.subscriber!.request;
    this.#create(null, { key, rangeEnd, filters: NOTHING });
  }

  /** Marks the stream as closed, and returns the watchers that still have a subscriber. */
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

/**
 * The callbacks of a watcher. Each of `refused`, `canceled`, `interrupted` and `failed` ends the watcher, and no
 * callback follows it.
 */
export interface Subscriber {
  readonly request: Init<WatchCreateRequest>;
  created(header: StoreHeader): void;
  /** The member rejected the create request. */
  refused(response: WatchResponse, endpoint: string): void;
  /** `sizeBytes` is the size of the message. */
  events(response: WatchResponse, sizeBytes: number): void;
  /** All events up to this revision have arrived. */
  progressed(revision: number): void;
  /** The member canceled the watcher. */
  canceled(response: WatchResponse, endpoint: string): void;
  /** The stream was lost. A new watcher can resume at the same position. */
  interrupted(): void;
  /**
   * Called when this watcher's future start revision blocks progress notifications for the whole stream. The subscriber
   * must replace the watcher with one that starts at the store's current revision.
   */
  hinders(): void;
  /** The watch has failed permanently. */
  failed(error: StoreError): void;
}

/** One watcher on a member, from its create request until it is canceled or its stream closes. */
export class Watcher {
  /** Null once the watcher is closed. */
  subscriber: Subscriber | null;
  stream: SharedStream | null = null;
  /** The watch ID, set when the member has created the watcher. */
  id = 0n;
  /** The store revision at which the member created the watcher. */
  createdRevision = 0;
  /** The number of progress requests that were sent before this watcher was created and may still get a response. */
  staleAnswers = 0;
  /** The requested start revision; 0 for the next revision. */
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

  /** Sends a progress request ahead of schedule. */
  askProgress(): void {
    this.stream?.askProgress();
  }
}

/**
 * Determines whether a member's progress responses are ordered with its events. In etcd before 3.4.25 and 3.5.8 they
 * can overtake events in flight, so they show only that the stream is alive.
 */
class ProgressOrder {
  isKept = false;
  readonly #cluster: Pick<Cluster, "call">;
  #isAsking = false;

  constructor(cluster: Pick<Cluster, "call">) {
    this.#cluster = cluster;
  }

  /**
   * Requests the member's version, to find out whether the member sends progress responses in order with events. Calls
   * `kept` if the member keeps that order. Does nothing if a version request is in flight, or if the member's version
   * is already known.
   */
  find(memberId: bigint, kept: () => void): void {
    if (this.#isAsking) return;
    this.#isAsking = true;
    this.#cluster.call(status, {}).then(
      ({ header, version }) => {
        // The response might come from a different member, if the client has switched members since the request. In
        // that case, ignore the version and allow another request.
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
