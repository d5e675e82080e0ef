/**
 * A client with a few watchers on one stream. It creates and cancels watchers, requests progress notifications, stops
 * reading for a while, and switches members. When the stream breaks or a compaction cancels a watcher, it resumes from
 * the last revision received. oracles/watch-history.ts checks each watcher.
 */

import { EventType, FilterType, MAX_AGE } from "@quorate/api";
import { type Event, type Init, WatchRequest, WatchResponse } from "@quorate/api/messages";
import type { FakeCall, FakeStream } from "@quorate/member/testing";
import { Checker, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { SimProcess } from "../cluster/process.ts";
import type { Prng } from "../engine/prng.ts";
import { describeEvents, keyStateOf } from "../oracles/revision-ledger.ts";
import { type WatchedEvent, WatchHistory } from "../oracles/watch-history.ts";
import type { KvOperationGenerator } from "./kv-operation-generator.ts";
import { bytesOfRange } from "./kv-request-codec.ts";

const WATCHERS_MAX = 4;
/** The watch ID in a rejected create request, and in a progress notification for the whole stream. */
const NO_WATCH_ID = -1n;

interface Connection {
  readonly at: SimNode;
  readonly process: SimProcess;
  readonly call: FakeCall;
  /** Null until the call has reached the member. */
  stream: FakeStream | null;
  /** The watchers whose create requests await a response, in request order. */
  readonly creating: WatchHistory[];
  /** The watchers that the member has created, by watch ID. */
  readonly created: Map<bigint, WatchHistory>;
}

export class WatchClient extends Checker<Cluster> {
  protected readonly oracle = "watches";
  readonly #name: string;
  #watchers: WatchHistory[] = [];
  #connection: Connection | null = null;
  #era: number;

  constructor(name: string, cluster: Cluster) {
    super(cluster);
    this.#name = name;
    this.#era = cluster.ledger.era;
  }

  step(rng: Prng, generator: KvOperationGenerator): void {
    const connection = this.#connection;
    if (connection !== null) this.#checkDelivered(connection);
    if (this.#watchers.length === 0 || rng.oneIn(3)) this.#addWatcher(rng, generator);
    else if (connection === null) return;
    else if (rng.oneIn(8)) this.#connect(rng);
    else if (rng.oneIn(5) && connection.call.isReading) this.#stall(connection, rng);
    else this.#send(connection, { progressRequest: {} });
  }

  /**
   * Returns the unmet condition if a watcher has not yet received all its events. Once every watcher has, closes the
   * stream and returns null.
   */
  pendingForQuiescence(): PendingCondition | null {
    const { revision } = this.cluster.ledger;
    const lagging = this.#watchers.find((each) => each.next > 0 && each.expectedUpTo(revision).length > 0);
    if (lagging === undefined) {
      this.#forgetAll();
      return null;
    }
    const detail = `${this.#name}, watching ${lagging.describe()} at ${this.#connection?.at.name}, lacks ${describeEvents(lagging.expectedUpTo(revision))}`;
    return this.pending("watchers catch up after the faults heal", detail);
  }

  started(): void {
    this.#noticeRestore();
  }

  ended(node: SimNode): void {
    if (this.#connection?.at === node) this.#onDisconnect(this.#connection);
  }

  /** Drops all watchers after a restore. A restored cluster has a different history, in which no watcher can resume. */
  #noticeRestore(): void {
    if (this.#era !== this.cluster.ledger.era) this.#forgetAll();
    this.#era = this.cluster.ledger.era;
  }

  /** Checks that a member with no pending watch work has sent all events to a client that is reading. */
  #checkDelivered({ at, call, created }: Connection): void {
    const { state, permissionRecheck } = at.member;
    if (state.hub.needsStep || !call.isReading || permissionRecheck.isPending || this.#era !== this.cluster.ledger.era)
      return;
    for (const watcher of created.values()) {
      const due = this.#watchers.includes(watcher) ? watcher.expectedUpTo(state.store.revision) : [];
      if (due.length === 0) continue;
      const detail = `${this.#name}, watching ${watcher.describe()} at ${at.name}, lacks ${describeEvents(due)}`;
      this.fail("no watcher is forgotten", detail);
    }
  }

  #addWatcher(rng: Prng, generator: KvOperationGenerator): void {
    const { ledger, sim } = this.cluster;
    if (this.#watchers.length === WATCHERS_MAX) this.#cancel(rng.pick(this.#watchers));
    const options = {
      ...generator.keys(),
      prevKv: rng.oneIn(2),
      noPut: rng.oneIn(8),
      noDelete: rng.oneIn(8),
      fragment: rng.oneIn(2),
      progressNotify: rng.oneIn(3),
    };
    if ((options.end ?? "").length > 1 && options.end! <= options.key) return;
    const start = rng.pick([0, 0, generator.revision(), generator.revision(), ledger.revision + 1 + rng.below(30)]);
    const watcher = new WatchHistory(this.#name, options, rng.oneIn(20) ? -1 : start, { ledger, verdict: sim.verdict });
    this.#watchers.push(watcher);
    if (this.#connection === null) this.#connect(rng);
    else this.#create(this.#connection, watcher);
  }

  #create(connection: Connection, watcher: WatchHistory): void {
    const { options } = watcher;
    const filters = [...(options.noPut ? [FilterType.NOPUT] : []), ...(options.noDelete ? [FilterType.NODELETE] : [])];
    this.sim.trace.line(this.#name, () => `watches ${watcher.describe()} at ${connection.at.name}`);
    connection.creating.push(watcher);
    this.#send(connection, {
      createRequest: { ...options, ...bytesOfRange(options), filters, startRevision: watcher.next },
    });
  }

  /** Cancels a watcher. Its events are still checked until the member confirms the cancellation. */
  #cancel(watcher: WatchHistory): void {
    this.#watchers = this.#watchers.filter((each) => each !== watcher);
    for (const [watchId, each] of this.#connection?.created ?? []) {
      if (each === watcher) this.#send(this.#connection!, { cancelRequest: { watchId } });
    }
  }

  #stall({ call, process, at }: Connection, rng: Prng): void {
    const { trace, config } = this.sim;
    const forMs = config.electionMs * rng.between(0.2, 5);
    trace.line(this.#name, () => `reads nothing from ${at.name} for ${forMs.toFixed(0)} ms`);
    call.isReading = false;
    process.after(forMs, () => {
      call.isReading = true;
      call.take();
    });
  }

  #connect(rng: Prng): void {
    this.#disconnect();
    if (this.#watchers.length === 0) return;
    const at = rng.pickIfAny(this.cluster.runningNodes());
    if (at === null) return this.#connectLater();
    const { process } = at;
    const { calls, sim } = this.cluster;
    // Some watch streams request a staleness bound (a maximum age of the data). A member that lags beyond the bound
    // closes the stream, and the client then switches to another member.
    const metadata = sim.hasObservers && rng.oneIn(2) ? { [MAX_AGE]: `${sim.config.electionMs}ms` } : {};
    const call = calls.newCall(at, "/etcdserverpb.Watch/Watch", undefined, metadata);
    const connection: Connection = { at, process, call, stream: null, creating: [], created: new Map() };
    this.#connection = connection;
    call.onEnd = () => this.#onDisconnect(connection);
    call.onMessage = () => {
      const bytes = call.messages.pop()!;
      this.#noticeRestore();
      if (this.#connection === connection) this.#onResponse(connection, WatchResponse.decode(bytes));
    };
    process.deliver(() => {
      if (at.state === "up" && call.isOpen) connection.stream = at.machine.openStream(call.path, call);
    });
    for (const watcher of this.#watchers) this.#create(connection, watcher);
  }

  #connectLater(): void {
    const { time, prngs, config } = this.sim;
    const rng = prngs.get(this.#name);
    time.after(rng.between(0, config.electionMs), () => {
      if (this.#connection === null) this.#connect(rng);
    });
  }

  #onDisconnect(connection: Connection): void {
    if (this.#connection !== connection) return;
    this.#disconnect();
    this.#connectLater();
  }

  #forgetAll(): void {
    this.#watchers = [];
    this.#disconnect();
  }

  #disconnect(): void {
    const connection = this.#connection;
    this.#connection = null;
    connection?.process.deliver(() => connection.call.cancel());
  }

  #send(connection: Connection, request: Init<WatchRequest>): void {
    connection.process.deliver(() => {
      if (connection.at.state === "up") connection.stream?.send(WatchRequest, request);
    });
  }

  #onResponse(connection: Connection, response: WatchResponse): void {
    const { trace } = this.sim;
    const { watchId, events } = response;
    const revision = response.header?.revision ?? 0;
    if (response.created) return this.#created(connection, response);
    const watcher = connection.created.get(watchId);
    if (watchId === NO_WATCH_ID) {
      for (const each of connection.created.values()) this.#progressed(each, revision);
    } else if (watcher === undefined) {
      if (response.canceled) return;
      this.fail("a canceled watcher receives nothing", `${this.#name} receives a response for watch ${watchId}`);
    } else if (response.canceled) {
      this.#cancelled(connection, watcher, response);
    } else if (events.length === 0) {
      this.#progressed(watcher, revision);
    } else {
      const outcomeText = events.map(watchedEventOf);
      trace.detail(this.#name, () => `response from ${connection.at.name}: ${describeEvents(outcomeText)}`);
      this.sim.count(response.fragment ? "watchFragments" : "watchResponses");
      watcher.received(outcomeText, response.fragment);
    }
  }

  #created(connection: Connection, { watchId, canceled, header }: WatchResponse): void {
    const watcher = connection.creating.shift()!;
    if (!canceled) {
      watcher.created(header!.revision);
      connection.created.set(watchId, watcher);
      if (!this.#watchers.includes(watcher)) this.#cancel(watcher);
    } else if (watcher.next < 0) this.#cancel(watcher);
    // Authentication was enabled, or the stream's auth token is invalid. Reconnect, so that the new stream uses a new
    // token.
    else this.#onDisconnect(connection);
  }

  #progressed(watcher: WatchHistory, revision: number): void {
    this.sim.trace.detail(this.#name, () => `receives progress to ${revision}, watching ${watcher.describe()}`);
    this.sim.count("watchProgress");
    watcher.progressed(revision);
  }

  #cancelled(connection: Connection, watcher: WatchHistory, response: WatchResponse): void {
    const { watchId, compactRevision, cancelReason } = response;
    connection.created.delete(watchId);
    if (!this.#watchers.includes(watcher)) return;
    // Only a watcher that was canceled because of authentication has a cancel reason, so reconnect in that case.
    if (cancelReason !== "") return this.#onDisconnect(connection);
    this.sim.trace.line(this.#name, () => `response from ${connection.at.name} that ${compactRevision} is compacted`);
    this.sim.count("watchersCompacted");
    watcher.compacted(compactRevision);
    this.#send(connection, { cancelRequest: { watchId } });
    this.#create(connection, watcher);
  }
}

export function watchedEventOf({ type, kv, prevKv }: Event): WatchedEvent {
  const state = keyStateOf(kv!);
  const previous = prevKv === undefined ? null : keyStateOf(prevKv);
  return { key: state.key, state: type === EventType.DELETE ? null : state, revision: state.modRevision, previous };
}
