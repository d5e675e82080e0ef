/**
 * A client that behaves like etcd's Go client with every voter as an endpoint. It sends its calls to the endpoints in turn,
 * whatever became of the earlier ones, and leaves a stream only when the member ends it. It retries a read after any
 * `Unavailable`, and a write only after "there is no connection available". As gRPC does, it repeats a new stream that was reset once,
 * and reconnects when it is told to.
 *
 * Each endpoint begins with one watch and one keep-alive stream, so that the fault always hits one of each.
 */
import { ERRORS, UNFIT_REFUSAL } from "@quorate/api";
import {
  type Init,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  type MessageType,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { FakeCall } from "@quorate/member/testing";
import { type Actor, Checker, type PendingCondition } from "../actor.ts";
import { KvClient } from "../clients/kv-client.ts";
import { prefixed } from "../clients/kv-operation-generator.ts";
import { bytesOfRange } from "../clients/kv-request-codec.ts";
import type { Metadata } from "../clients/rpc-calls.ts";
import { watchedEventOf } from "../clients/watch-client.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { KvOperation } from "../oracles/kv-model.ts";
import { History, KEY_PREFIX } from "../oracles/strict-serializability.ts";
import { WatchHistory } from "../oracles/watch-history.ts";

/** A call, or the delivery of a watch event. */
export interface Sample {
  /** The simulated time at which the call was sent, or the event's revision was first applied. */
  readonly startMs: number;
  /** The member that was asked last. */
  readonly at: SimNode;
  /** True if it failed, or took more than a second. */
  readonly isBad: boolean;
}

interface StreamSpec<Request extends object> {
  readonly path: string;
  readonly type: MessageType<Request>;
  readonly metadata: Metadata;
  readonly reopenMs: number;
  opened(send: (request: Init<Request>) => void): void;
  received(bytes: Buffer, at: SimNode): void;
}

/** The client makes 30 puts and 30 reads a second. */
const CALL_EVERY_MS = 1000 / 60;
const VALUE_BYTES = 2000;
const KEY_COUNT = 8;
const SLOW_MS = 1000;
const DEADLINE_MS = 5000;
const UNAVAILABLE = ERRORS.NoLeader.code;
const RETRIES_MAX = 100;
const RETRY_MS = 25;
const LEASES_PER_STREAM = 5;
const LEASE_TTL_MS = 10_000;
const KEEP_ALIVE_LOOP_MS = 500;
const GO_CLIENT: Metadata = { "client-api-version": "3.7" };

export class RoundRobinClient extends Checker<Cluster> implements Actor {
  protected readonly oracle = "failover";
  /** The calls as the application sees them, after all retries. */
  readonly calls: Sample[] = [];
  /** Each attempt of a call, as a client with only that endpoint would see it. */
  readonly attempts: Sample[] = [];
  readonly watchEvents: Sample[] = [];
  /** Called when a member answers "there is no connection available". */
  onRefusal: (at: SimNode) => void = () => {};
  readonly #history: History = new History(this.cluster.ledger, this.sim.verdict);
  readonly #keys: KvClient = new KvClient("client", this.cluster, this.#history, {
    requiresLeader: false,
    metadata: GO_CLIENT,
  });
  readonly #watchers: WatchHistory[] = [];
  #endpoints: readonly SimNode[] = [];
  #pickCount = 0;
  #putCount = 0;

  start(endpoints: readonly SimNode[]): void {
    this.#endpoints = endpoints;
    for (const at of endpoints) {
      this.#connect(at);
      this.#watch(at);
      this.#keepAlive(at);
    }

    // These are no steps that shrinking may omit, because the oracles judge shares of a steady load.
    const rng = this.sim.prngs.get("steady load");
    this.#repeat(CALL_EVERY_MS, () => {
      const key = KEY_PREFIX + rng.below(KEY_COUNT);
      if (rng.oneIn(2)) this.#call({ kind: "range", key });
      else this.#call({ kind: "put", key, value: `${++this.#putCount}`.padEnd(VALUE_BYTES, ".") });
    });
  }

  pendingForQuiescence(): PendingCondition | null {
    if (this.#keys.inFlight > 0) return this.pending("calls complete", this.#keys.name, "liveness");

    const lagging = this.#watchers.find(({ next }) => next <= this.cluster.ledger.revision);
    return lagging ? this.pending("watchers catch up after the faults heal", lagging.describe(), "watches") : null;
  }

  verify(): void {
    this.#history.verify();
  }

  #connect(at: SimNode): void {
    const { sharedConnections } = this.cluster.calls;
    const connection: FakeCall["connection"] = {
      ...new FakeCall("").connection,
      openedMs: at.member.options.clock.monotonicMs(),
      drain: () => {
        if (sharedConnections.get(at) === connection) this.#connect(at);
      },
    };
    sharedConnections.set(at, connection);
  }

  #call(operation: KvOperation, startMs: number = this.sim.time.nowMs, retryCount = 0): void {
    const { time } = this.sim;
    const at = this.#pick();
    const sentMs = time.nowMs;
    const deadlineMs = startMs + DEADLINE_MS;

    this.#keys.send(at, operation, deadlineMs - sentMs, (isAnswered, { error }) => {
      this.attempts.push(this.#sampleOf(at, sentMs, isAnswered));
      const isRefused = error?.message === UNFIT_REFUSAL;
      if (isRefused) this.onRefusal(at);

      const isRepeatable = isRefused || (operation.kind === "range" && error?.code === UNAVAILABLE);
      const mayRetry = retryCount < RETRIES_MAX && time.nowMs + RETRY_MS < deadlineMs && this.sim.phase !== "stopped";
      if (isRepeatable && mayRetry)
        time.after(this.#backoffMs(retryCount + 1), () => this.#call(operation, startMs, retryCount + 1));
      else this.calls.push(this.#sampleOf(at, startMs, isAnswered));
    });
  }

  /** The Go client backs off only after it has made as many attempts as a quorum has members. */
  #backoffMs(attemptCount: number): number {
    const quorum = Math.floor(this.#endpoints.length / 2) + 1;
    return attemptCount % quorum === 0 ? RETRY_MS : 0;
  }

  #watch(first: SimNode): void {
    const { ledger } = this.cluster;
    const keys = prefixed(KEY_PREFIX);
    const watcher = new WatchHistory("client", keys, ledger.revision + 1, { ledger, verdict: this.sim.verdict });
    this.#watchers.push(watcher);

    this.#openStream(first, {
      path: "/etcdserverpb.Watch/Watch",
      type: WatchRequest,
      metadata: GO_CLIENT,
      reopenMs: RETRY_MS,
      opened: (send) => send({ createRequest: { ...bytesOfRange(keys), startRevision: watcher.next } }),
      received: (bytes, at) => {
        const events = WatchResponse.decode(bytes).events.map(watchedEventOf);
        if (events.length > 0) watcher.received(events, false);
        for (const { revision } of events)
          this.watchEvents.push(this.#sampleOf(at, ledger.change(revision)!.atMs, true));
      },
    });
  }

  /** Renews a lease after a third of its TTL, and again in every loop until a response arrives. */
  #keepAlive(first: SimNode): void {
    const { time } = this.sim;
    const rule = "no lease is lost that a client keeps alive";
    const renewedMs = new Map<bigint, number>();
    let renew: (request: { ID: bigint }) => void = () => {};

    this.#openStream(first, {
      path: "/etcdserverpb.Lease/LeaseKeepAlive",
      type: LeaseKeepAliveRequest,
      metadata: { ...GO_CLIENT, hasleader: "true" },
      reopenMs: KEEP_ALIVE_LOOP_MS,
      opened: (send) => {
        renew = send;
        renewDue();
      },
      received: (bytes, at) => {
        const { ID, TTL } = LeaseKeepAliveResponse.decode(bytes);
        if (TTL === 0) this.fail(rule, `${at.name} does not find lease ${ID}`);
        this.sim.trace.line("client", () => `response from ${at.name}: lease ${ID} is renewed`);
        renewedMs.set(ID, time.nowMs);
      },
    });

    function renewDue(): void {
      for (const [ID, atMs] of renewedMs) if (time.nowMs > atMs + LEASE_TTL_MS / 3) renew({ ID });
    }

    this.#repeat(KEEP_ALIVE_LOOP_MS, () => {
      for (const [ID, atMs] of renewedMs) {
        if (time.nowMs > atMs + LEASE_TTL_MS)
          this.fail(rule, `the client gives up on lease ${ID}, granted by ${first.name}`);
      }
      renewDue();
    });

    const grant = (): void =>
      this.cluster.calls.send(first, "LeaseGrant", { TTL: LEASE_TTL_MS / 1000 }, DEADLINE_MS, ({ response }) => {
        if (response === null) this.fail("a calm cluster grants a lease", `${first.name} does not`);
        else renewedMs.set(response.ID, time.nowMs);
      });
    for (let i = 0; i < LEASES_PER_STREAM; i++) time.after(i * KEEP_ALIVE_LOOP_MS, grant);
  }

  /** Opens a stream, and another at the next endpoint whenever a member ends it. */
  #openStream<Request extends object>(at: SimNode, spec: StreamSpec<Request>, isRepeated = false): void {
    const { time, trace } = this.sim;
    const call = this.cluster.calls.newCall(at, spec.path, null, spec.metadata);

    let mayRepeat = !isRepeated;
    call.onMessage = () => {
      mayRepeat = false;
      spec.received(call.messages.pop()!, at);
    };
    call.onEnd = () => {
      trace.line("client", () => `loses ${spec.path} at ${at.name}: ${call.status?.message ?? "reset"}`);
      time.after(spec.reopenMs, () => this.#openStream(this.#pick(), spec));
    };
    call.onReset = () => {
      this.onRefusal(at);
      if (mayRepeat) time.after(0, () => this.#openStream(this.#pick(), spec, true));
      else call.onEnd!();
    };

    at.process.deliver(() => {
      const stream = at.machine.openStream(spec.path, call);
      spec.opened((request) =>
        at.process.deliver(() => {
          if (call.isOpen) stream.send(spec.type, request);
        }),
      );
    });
  }

  #pick(): SimNode {
    return this.#endpoints[this.#pickCount++ % this.#endpoints.length]!;
  }

  #sampleOf(at: SimNode, startMs: number, isAnswered: boolean): Sample {
    return { at, startMs, isBad: !isAnswered || this.sim.time.nowMs - startMs > SLOW_MS };
  }

  /** The intervals vary, or the rotation would hand a reopened stream to the same endpoint every time. */
  #repeat(meanMs: number, act: () => void): void {
    this.sim.time.after(meanMs * this.sim.prngs.get("steady load").between(0.9, 1.1), () => {
      if (this.sim.phase === "stopped") return;
      act();
      this.#repeat(meanMs, act);
    });
  }
}

/** Returns the samples that started in this period. */
export function samplesBetween(samples: readonly Sample[], fromMs: number, untilMs: number): Sample[] {
  return samples.filter(({ startMs }) => startMs >= fromMs && startMs < untilMs);
}

/** Returns 0 if there are no samples. */
export function badShareOf(samples: readonly Sample[]): number {
  return samples.filter(({ isBad }) => isBad).length / Math.max(1, samples.length);
}
