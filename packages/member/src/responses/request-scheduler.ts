/**
 * Limits the time that ranges, counts and lists take per event-loop turn, and shares it fairly among clients. One
 * socket read may contain hundreds of requests, and many sockets are read per turn, so all these requests together get
 * one millisecond. Later requests are queued and served round-robin, one per connection, so no client waits for another
 * client's whole backlog.
 *
 *     turn   sockets: A1 A2 │ A3 B1 A4 │ sockets │ A5 A6 A7 │ ...       B1 came after A3 … A900
 *
 * Queued requests get about as much event-loop time as all other work. A turn with thousands of writes is long, so a
 * fixed time per turn would starve reads.
 *
 * A call that is cancelled while queued costs no more time: clients that give up early send the stream reset right
 * after the request. A single-key lookup bypasses the scheduler. A long read is scheduled here for its first time slice
 * only; ./long-reads.ts runs the rest.
 */

import { type Clock, SlicedTask, type Timers } from "@quorate/platform";
import type { CallOwner, ServerCall, ServerPeer } from "@quorate/rpc";
import type { MemberCounters } from "../counters/member-counters.ts";
import { waitLimitMs } from "../interceptors/overload.ts";
import { failWith } from "./respond.ts";

/**
 * A request that is queued for a later event-loop turn, with a copy of its bytes. While the request is queued, the
 * {@link RequestScheduler} receives the call's cancellation, in place of the service.
 */
export interface WaitingRequest {
  readonly call: ServerCall;
  readonly sizeBytes: number;
  /** Serves the request. {@link RequestScheduler.mayBegin} returns true during this call. */
  run(): void;
}

/**
 * The time per event-loop turn for serving requests as they arrive. Queued requests also get at least this much time
 * per turn.
 */
const MS_PER_TURN = 1;
/**
 * The maximum time per event-loop turn for serving queued requests. Longer turns would delay heartbeats and other
 * clients.
 */
const MS_PER_TURN_MAX = 15;
/**
 * Queued requests get this many milliseconds for each millisecond that the thread spends on other work. Reading those
 * requests from sockets and sending their responses counts as other work.
 */
const MS_PER_OTHER_MS = 1.5;
/** A queue's array is compacted when half of its entries, and at least this many, are served or cancelled. */
const FINISHED_MIN = 64;

interface Queued {
  readonly request: WaitingRequest;
  readonly queuedMs: number;
}

export interface RequestSchedulerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly counters: Pick<MemberCounters, "requestsShed">;
  /** Flushes the responses to queued requests. */
  readonly flush: () => void;
}

/** The queued requests of one client connection, in arrival order. */
class ClientQueue {
  requests: Queued[] = [];
  /** The index of the first request that has not been served. */
  next = 0;
  /** The number of requests from `next` on that are known to be cancelled. */
  ended = 0;
  sizeBytes = 0;
}

export class RequestScheduler implements CallOwner {
  readonly #clock: Clock;
  readonly #slices: SlicedTask;
  readonly #counters: RequestSchedulerDeps["counters"];
  readonly #flush: () => void;
  readonly #queues = new Map<ServerPeer, ClientQueue>();
  /** The clients with queued requests, in round-robin order from `#nextClient` on. */
  #clients: ServerPeer[] = [];
  #nextClient = 0;
  readonly #limitBytes: number;
  #sizeBytes = 0;
  /** The monotonic time at which the current one-millisecond budget began. */
  #sinceMs = Number.NEGATIVE_INFINITY;
  /** The thread's CPU time when queued requests were last served, or when the first request was queued. */
  #otherSinceMs = 0;
  #isServing = false;
  #isStopped = false;

  /**
   * `limitBytes` is the memory limit for all queued requests together. A request is rejected if its client's queued
   * bytes, including that request, would exceed the part of this limit that is currently free.
   */
  constructor({ clock, timers, counters, flush }: RequestSchedulerDeps, limitBytes: number) {
    this.#counters = counters;
    this.#limitBytes = limitBytes;
    this.#clock = clock;
    this.#slices = new SlicedTask(timers, () => this.#turn());
    this.#flush = flush;
  }

  /** The number of clients with queued requests. */
  get clientCount(): number {
    return this.#queues.size;
  }

  /** True if this event-loop turn has time for one more request. Otherwise the request must {@link wait}. */
  mayBegin(): boolean {
    if (this.#isServing) return true;
    if (this.#queues.size > 0) return false;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#sinceMs < MS_PER_TURN) return true;
    // The millisecond allowed for serving requests has passed. If `#turn` is still scheduled, that millisecond was in
    // the current event-loop turn, so the request must wait. Otherwise it was in an earlier turn, and a new millisecond
    // starts.
    if (this.#slices.isDue) return false;
    this.#sinceMs = nowMs;
    this.#slices.begin();
    return true;
  }

  /**
   * Queues a request, and calls `request.run` in a later turn unless its call ends first. Rejects the call if the
   * memory limit is reached.
   */
  wait(request: WaitingRequest): void {
    const { call, sizeBytes } = request;
    if (!call.isOpen) return;
    if (this.#isStopped) return failWith(call, "Stopped");
    const client = call.connection;
    let queue = this.#queues.get(client);
    // The memory limit does not apply if the queue is empty, so a single request of any size is accepted.
    if (this.#sizeBytes > 0 && (queue?.sizeBytes ?? 0) + sizeBytes > this.#limitBytes - this.#sizeBytes) {
      return failWith(call, "TooManyRequests");
    }
    if (queue === undefined) {
      if (this.#queues.size === 0) this.#otherSinceMs = this.#workedMs();
      queue = new ClientQueue();
      this.#queues.set(client, queue);
      this.#clients.push(client);
    }
    queue.requests.push({ request, queuedMs: this.#clock.monotonicMs() });
    queue.sizeBytes += sizeBytes;
    this.#sizeBytes += sizeBytes;
    call.owner = this;
    this.#slices.begin();
  }

  /** Fails all queued requests, and all that are queued later. */
  stop(): void {
    this.#isStopped = true;
    const queues = [...this.#queues.values()];
    this.#queues.clear();
    this.#clients = [];
    this.#nextClient = 0;
    for (const { requests, next } of queues) {
      for (let i = next; i < requests.length; i++) failWith(requests[i]!.request.call, "Stopped");
    }
  }

  /** Called when the call of a queued request is cancelled. */
  cancelled(call: ServerCall): void {
    const queue = this.#queues.get(call.connection);
    if (queue === undefined) return;
    queue.ended++;
    this.#compact(queue);
  }

  /** Serves queued requests for one time slice. Returns false if none are left. */
  #turn(): boolean {
    if (this.#queues.size === 0) return false;
    const beganMs = this.#workedMs();
    const shareMs = Math.min(Math.max(MS_PER_TURN, (beganMs - this.#otherSinceMs) * MS_PER_OTHER_MS), MS_PER_TURN_MAX);
    this.#isServing = true;
    this.#serve(beganMs + shareMs);
    this.#isServing = false;
    if (this.#queues.size > 0) this.#otherSinceMs = this.#workedMs();
    this.#flush();
    return this.#queues.size > 0;
  }

  /** Serves queued requests until the thread's CPU time reaches `untilMs`. */
  #serve(untilMs: number): void {
    for (let leftMs = untilMs - this.#workedMs(); leftMs > 0; leftMs = untilMs - this.#workedMs()) {
      // Reading the thread's CPU time is expensive, so read it again only when the monotonic clock shows that the time
      // may be up. CPU time never advances faster than real time.
      const askAgainMs = this.#clock.monotonicMs() + leftMs;
      do {
        const next = this.#next();
        if (next !== null) this.#runOrShed(next);
        if (this.#queues.size === 0) return;
      } while (this.#clock.monotonicMs() < askAgainMs);
    }
  }

  /** A client's last request is served however late, for refusing it would not help any other. */
  #runOrShed({ request, queuedMs }: Queued): void {
    const isLate = this.#clock.monotonicMs() - queuedMs > waitLimitMs(request.call, queuedMs);
    if (!isLate || !this.#queues.has(request.call.connection)) return request.run();

    this.#counters.requestsShed++;
    failWith(request.call, "TooManyRequests");
  }

  /** Returns this thread's CPU time, or the monotonic time if CPU time is unavailable. */
  #workedMs(): number {
    return this.#clock.cpuTimeMs?.() ?? this.#clock.monotonicMs();
  }

  /** Dequeues the next request of the next client. Returns null if all of that client's calls were cancelled. */
  #next(): Queued | null {
    const client = this.#clients[this.#nextClient++]!;
    // Served entries keep closed connections in memory, so none stays after the last.
    const isLast = this.#nextClient === this.#clients.length;
    if (isLast || (this.#nextClient >= FINISHED_MIN && this.#nextClient * 2 >= this.#clients.length)) {
      this.#clients = this.#clients.slice(this.#nextClient);
      this.#nextClient = 0;
    }
    const queue = this.#queues.get(client)!;
    let next: Queued | null = null;
    while (next === null && queue.next < queue.requests.length) {
      const first = queue.requests[queue.next++]!;
      const { call, sizeBytes } = first.request;
      queue.sizeBytes -= sizeBytes;
      this.#sizeBytes -= sizeBytes;
      if (call.isOpen) next = first;
      else queue.ended--;
    }
    if (queue.next === queue.requests.length) this.#queues.delete(client);
    else {
      this.#compact(queue);
      this.#clients.push(client);
    }
    if (next !== null) next.request.call.owner = null;
    return next;
  }

  /** Removes served and cancelled requests from a queue's array, once many have accumulated. */
  #compact(queue: ClientQueue): void {
    const finished = queue.next + queue.ended;
    if (finished < FINISHED_MIN || finished * 2 < queue.requests.length) return;
    const waiting: Queued[] = [];
    let sizeBytes = 0;
    for (let i = queue.next; i < queue.requests.length; i++) {
      const queued = queue.requests[i]!;
      if (!queued.request.call.isOpen) continue;
      waiting.push(queued);
      sizeBytes += queued.request.sizeBytes;
    }
    this.#sizeBytes += sizeBytes - queue.sizeBytes;
    queue.requests = waiting;
    queue.next = 0;
    queue.ended = 0;
    queue.sizeBytes = sizeBytes;
  }
}
