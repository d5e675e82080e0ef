/**
 * Limits the time that ranges, counts and lists take in a turn of the loop, and shares it among clients. One chunk from a socket
 * may hold hundreds of requests, and many sockets are read in one turn, so all requests together get a millisecond there. Those
 * that come later wait, and clients take turns, one request each: no client waits for everything that another has asked for.
 *
 *     turn   sockets: A1 A2 │ A3 B1 A4 │ sockets │ A5 A6 A7 │ ...       B1 came after A3 … A900
 *
 * Waiting requests get about as much of the loop as everything else. A turn with thousands of writes is long, and a fixed time in
 * it would leave next to nothing to reads.
 *
 * A call that ends while it waits costs no more time: clients that give up early send the reset right behind the request.
 * Looking up a single key needs no turn. A long read needs one for its first slice only; ./long-reads.ts runs the others.
 */

import { type Clock, SlicedTask, type Timers } from "@quorate/platform";
import type { CallOwner, ServerCall, ServerPeer } from "@quorate/rpc";
import { failWith } from "./respond.ts";

/** A request that waits, with a copy of its bytes. While it waits, {@link RequestScheduler} is the owner of its call. */
export interface WaitingRequest {
  readonly call: ServerCall;
  readonly sizeBytes: number;
  /** Called when its turn has come. {@link RequestTurns.mayBegin} is true during the call. */
  run(): void;
}

/** Time in one turn for requests that are answered as they are read, and the least for those that have waited. */
const MS_PER_TURN = 1;
/** The most for requests that have waited. With more, turns would be too long for heartbeats and other clients. */
const MS_PER_TURN_MAX = 15;
/** Time for waiting requests per millisecond of all other work, which includes reading them and sending their answers. */
const MS_PER_OTHER_MS = 1.5;
/** Memory for all waiting requests. One client may have as much of it as it leaves free for the others. */
const WAITING_BYTES_MAX = 64 * 1024 * 1024;
/** A line is shortened when half of its places are over, and at least this many. */
const FINISHED_MIN = 64;

/** The requests of one client, in the order they came. */
class ClientQueue {
  requests: WaitingRequest[] = [];
  /** Index of the first request that has not had its turn. */
  next = 0;
  /** Number of requests from `next` on whose calls are known to have ended. */
  ended = 0;
  sizeBytes = 0;
}

export class RequestScheduler implements CallOwner {
  readonly #clock: Clock;
  readonly #slices: SlicedTask;
  /** Sends the answers that were given to waiting requests. */
  readonly #flush: () => void;
  readonly #queues = new Map<ServerPeer, ClientQueue>();
  /** The clients that have a line, in the order of their turns, from `#nextClient` on. */
  #clients: ServerPeer[] = [];
  #nextClient = 0;
  #sizeBytes = 0;
  /** Monotonic time at which the current millisecond for requests began. */
  #sinceMs = Number.NEGATIVE_INFINITY;
  /** The thread's working time when waiting requests were last served, or when the first of them came. */
  #otherSinceMs = 0;
  #isServing = false;
  #isStopped = false;

  constructor(clock: Clock, timers: Timers, flush: () => void) {
    this.#clock = clock;
    this.#slices = new SlicedTask(timers, () => this.#turn());
    this.#flush = flush;
  }

  /** Number of clients whose requests wait. */
  get clientCount(): number {
    return this.#queues.size;
  }

  /** True if there is time for the work of one more request. If not, {@link wait}. */
  mayBegin(): boolean {
    if (this.#isServing) return true;
    if (this.#queues.size > 0) return false;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#sinceMs < MS_PER_TURN) return true;
    // The millisecond is over. If `#turn` is still due it was this turn's, otherwise one of long ago.
    if (this.#slices.isDue) return false;
    this.#sinceMs = nowMs;
    this.#slices.begin();
    return true;
  }

  /** Calls `request.turnCame` in a later turn, unless its call ends before. Without room for the request the call is refused. */
  wait(request: WaitingRequest): void {
    const { call, sizeBytes } = request;
    if (!call.isOpen) return;
    if (this.#isStopped) return failWith(call, "Stopped");
    const client = call.connection;
    let queue = this.#queues.get(client);
    // A request that waits alone may have any size.
    if (this.#sizeBytes > 0 && (queue?.sizeBytes ?? 0) + sizeBytes > WAITING_BYTES_MAX - this.#sizeBytes) {
      return failWith(call, "TooManyRequests");
    }
    if (queue === undefined) {
      if (this.#queues.size === 0) this.#otherSinceMs = this.#workedMs();
      queue = new ClientQueue();
      this.#queues.set(client, queue);
      this.#clients.push(client);
    }
    queue.requests.push(request);
    queue.sizeBytes += sizeBytes;
    this.#sizeBytes += sizeBytes;
    call.owner = this;
    this.#slices.begin();
  }

  /** Ends the calls of all waiting requests, and of those still to come. */
  stop(): void {
    this.#isStopped = true;
    const queues = [...this.#queues.values()];
    this.#queues.clear();
    this.#clients = [];
    this.#nextClient = 0;
    for (const { requests, next } of queues) {
      for (let i = next; i < requests.length; i++) failWith(requests[i]!.call, "Stopped");
    }
  }

  /** Called when the call of a waiting request has ended. */
  cancelled(call: ServerCall): void {
    const queue = this.#queues.get(call.connection);
    if (queue === undefined) return;
    queue.ended++;
    this.#compact(queue);
  }

  /** Serves requests that wait. Returns false if none is left. */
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

  /** Serves waiting requests until the thread's working time has reached `untilMs`. */
  #serve(untilMs: number): void {
    for (let leftMs = untilMs - this.#workedMs(); leftMs > 0; leftMs = untilMs - this.#workedMs()) {
      // A thread never works longer than time passes, so this cheaper clock tells when to ask for the working time again.
      const askAgainMs = this.#clock.monotonicMs() + leftMs;
      do {
        this.#next()?.run();
        if (this.#queues.size === 0) return;
      } while (this.#clock.monotonicMs() < askAgainMs);
    }
  }

  /** Time for which this thread has had the CPU, or the monotonic time where that is not known. */
  #workedMs(): number {
    return this.#clock.cpuTimeMs?.() ?? this.#clock.monotonicMs();
  }

  /** Takes the next client's next request out of its line. null if all of that client's calls have ended. */
  #next(): WaitingRequest | null {
    const client = this.#clients[this.#nextClient++]!;
    if (this.#nextClient >= FINISHED_MIN && this.#nextClient * 2 >= this.#clients.length) {
      this.#clients = this.#clients.slice(this.#nextClient);
      this.#nextClient = 0;
    }
    const queue = this.#queues.get(client)!;
    let request: WaitingRequest | null = null;
    while (request === null && queue.next < queue.requests.length) {
      const first = queue.requests[queue.next++]!;
      queue.sizeBytes -= first.sizeBytes;
      this.#sizeBytes -= first.sizeBytes;
      if (first.call.isOpen) request = first;
      else queue.ended--;
    }
    if (queue.next === queue.requests.length) this.#queues.delete(client);
    else {
      this.#compact(queue);
      this.#clients.push(client);
    }
    if (request !== null) request.call.owner = null;
    return request;
  }

  /** Forgets requests that have had their turn, and those whose calls have ended, once there are many of them. */
  #compact(queue: ClientQueue): void {
    const finished = queue.next + queue.ended;
    if (finished < FINISHED_MIN || finished * 2 < queue.requests.length) return;
    const waiting: WaitingRequest[] = [];
    let sizeBytes = 0;
    for (let i = queue.next; i < queue.requests.length; i++) {
      const request = queue.requests[i]!;
      if (!request.call.isOpen) continue;
      waiting.push(request);
      sizeBytes += request.sizeBytes;
    }
    this.#sizeBytes += sizeBytes - queue.sizeBytes;
    queue.requests = waiting;
    queue.next = 0;
    queue.ended = 0;
    queue.sizeBytes = sizeBytes;
  }
}
