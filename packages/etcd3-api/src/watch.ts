/**
 * A watch as an event emitter. It is built on the client's Subscription, which resumes after a member fails, and never
 * skips, repeats or reorders a change.
 */
import { EventEmitter } from "node:events";
import { Event, ResponseHeader } from "@quorate/api/messages";
import {
  ClosedError,
  type Receiver,
  type StoreError,
  type StoreHeader,
  Subscription,
} from "@quorate/client/internal-api";
import { ClientClosedError, castGrpcErrorMessage, EtcdWatchStreamEnded } from "./errors.ts";
import { fromWire } from "./message-conversion.ts";
import { emitSafely, type Pool } from "./pool.ts";
import { type ByteSpace, inSpace, type Rangable, Range, toBuffer } from "./range.ts";
import type { IKeyValue, IResponseHeader } from "./services/kv.ts";
import {
  FilterType,
  type IEvent,
  type IWatchCreateRequest,
  type IWatchRequest,
  type IWatchResponse,
} from "./services/watch.ts";

/**
 * The event names that deliver changes. The watcher buffers changes until the program listens for one of these events.
 */
const CHANGE_EVENTS: ReadonlySet<string | symbol> = new Set(["data", "put", "delete"]);

export class Watcher extends EventEmitter {
  /** The watch ID; null while the watcher is not connected to a member. */
  id: string | null = null;
  /** The watch request: the keys with their namespace prefix, and the revision from which to resume. */
  readonly request: IWatchCreateRequest;
  readonly #pool: Pool;
  readonly #space: ByteSpace;
  readonly #subscription: NotifyingSubscription;
  #header: IResponseHeader | null = null;
  /** Events that are held back because their revision is incomplete, or because there is no listener yet. */
  #waiting: Event[] = [];
  #hasListener = false;
  #isOver = false;

  /** @internal `request` has full keys, with the namespace prefix. */
  constructor(pool: Pool, space: ByteSpace, request: IWatchCreateRequest) {
    super();
    this.#pool = pool;
    this.#space = space;
    this.request = request;
    super.on("newListener", (event: string | symbol) => {
      if (!this.#hasListener && CHANGE_EVENTS.has(event)) this.#begin();
    });
    const { key, range_end: end, start_revision: from = 0, prev_kv: prevKv, filters } = request;
    const receiver: Receiver = {
      received: (events, endsRevision) => this.#received(events, endsRevision),
      progressed: (revision) => this.#progressed(revision),
      lost: (error) => this.#fail(error),
      failed: (error) => this.#fail(error),
    };
    this.#subscription = new NotifyingSubscription(
      pool.core.watches,
      { key: key!, rangeEnd: end ?? toBuffer("") },
      Number(from),
      { prevKv, filters: filters as number[] | undefined },
      receiver,
      // etcd allows a watch to start at a future revision.
      { awaitsStart: true },
    );
    this.#subscription.told = {
      connected: (header) => this.#connected(fromWire(ResponseHeader, header) as IResponseHeader),
      disconnected: () => this.#disconnected(),
    };
    pool.eventLoopRefs.begin();
    // Start in a later event-loop turn, so that the program can add its listeners first.
    pool.platform.timers.nextTurn(() => {
      if (this.#isOver) return;
      this.#emit("connecting", { create_request: this.request });
      // With a mock, the test emits the changes itself.
      if (pool.isMocked) this.#connected({ cluster_id: "0", member_id: "0", revision: "0", raft_term: "0" });
      else this.#subscription.start();
    });
  }

  /** The watcher is being created on a member. */
  override on(event: "connecting", handler: (req: IWatchRequest) => void): this;
  /** A member has created the watcher. */
  override on(event: "connected", handler: (res: IWatchResponse) => void): this;
  /** Emitted with a batch of changes. The changes of one revision are never split across batches. */
  override on(event: "data", handler: (res: IWatchResponse) => void): this;
  /** One key was written. `previous` needs `withPreviousKV()`. */
  override on(event: "put", handler: (kv: IKeyValue, previous?: IKeyValue) => void): this;
  /** One key was deleted. */
  override on(event: "delete", handler: (kv: IKeyValue, previous?: IKeyValue) => void): this;
  /** Emitted when the watch is canceled or its client is closed. */
  override on(event: "end", handler: () => void): this;
  /**
   * Emitted when the connection to the member is lost. The watch resumes on another member, after the last delivered
   * change.
   */
  override on(event: "disconnected", handler: (err: Error) => void): this;
  /** The watch has failed: permission was denied, or undelivered changes were compacted. */
  override on(event: "error", handler: (err: Error) => void): this;
  override on(event: string, handler: (...args: never[]) => void): this {
    return super.on(event, handler as () => void);
  }

  /** Returns the revision from which to resume; null before the first `connected`. */
  lastRevision(): number | null {
    const { start_revision: next } = this.request;
    return next === undefined ? null : Number(next);
  }

  /** Cancels the watch. No changes are emitted afterwards. */
  async cancel(): Promise<void> {
    this.#end();
  }

  #connected(header: IResponseHeader): void {
    this.#header = header;
    this.id = "0";
    this.request.start_revision ??= Number(header.revision) + 1;
    this.#emit("connected", this.#response({ created: true }, header.revision));
  }

  #disconnected(): void {
    if (this.#isOver) return;
    this.#emit("disconnected", new EtcdWatchStreamEnded());
    this.id = null;
    this.#emit("connecting", { create_request: this.request });
  }

  #received(events: readonly Event[], endsRevision: boolean): void {
    this.#waiting.push(...events);
    if (!endsRevision) return;
    // If the program has no listener yet, pause the watch. The changes made during the pause are read from the store's
    // history once a listener is added.
    if (this.#hasListener) this.#pass();
    else this.#subscription.stop();
  }

  #progressed(revision: number): void {
    if (this.#waiting.length === 0) this.request.start_revision = revision + 1;
  }

  #begin(): void {
    this.#hasListener = true;
    if (this.#waiting.length === 0) return;
    this.#pool.platform.timers.nextTurn(() => {
      this.#pass();
      if (!this.#isOver) this.#subscription.start();
    });
  }

  #pass(): void {
    const events = this.#waiting.map((event) => this.#named(fromWire(Event, event) as IEvent));
    this.#waiting = [];
    const revision = events.at(-1)?.kv.mod_revision;
    if (revision === undefined || this.#isOver) return;
    this.request.start_revision = Number(revision) + 1;
    this.#emit("data", this.#response({ events }, revision));
    for (const { type, kv, prev_kv } of events) {
      if (this.#isOver) return;
      this.#emit(type.toLowerCase(), kv, prev_kv);
    }
  }

  /** Removes the namespace prefix from the event's keys. */
  #named(event: IEvent): IEvent {
    for (const kv of [event.kv, event.prev_kv]) {
      if (kv !== null) kv.key = toBuffer(this.#space.nameBytes(kv.key));
    }
    return event;
  }

  #fail(error: StoreError): void {
    if (error instanceof ClosedError) this.#end();
    if (this.#isOver) return;
    this.#finish();
    const told = castGrpcErrorMessage(`Watcher canceled: ${error.message}`);
    told.cause = error;
    this.#emit("error", told);
  }

  #end(): void {
    if (this.#isOver) return;
    this.#finish();
    this.#emit("end");
  }

  #finish(): void {
    this.#isOver = true;
    this.#subscription.stop();
    this.#pool.eventLoopRefs.end();
  }

  #response(parts: Partial<IWatchResponse>, revision: string): IWatchResponse {
    return {
      header: { ...(this.#header as IResponseHeader), revision },
      watch_id: this.id ?? "0",
      created: false,
      canceled: false,
      compact_revision: "0",
      cancel_reason: "",
      fragment: false,
      events: [],
      ...parts,
    };
  }

  #emit(event: string, ...args: readonly unknown[]): void {
    emitSafely(this.#pool.platform, this, event, ...args);
  }
}

/** A Subscription that also reports when it connects to a member and when it disconnects. */
class NotifyingSubscription extends Subscription {
  told: { connected(header: ResponseHeader): void; disconnected(): void } | null = null;

  override created(header: StoreHeader): boolean {
    const shouldContinue = super.created(header);
    if (shouldContinue) this.told?.connected(header);
    return shouldContinue;
  }

  override interrupted(): void {
    this.told?.disconnected();
    super.interrupted();
  }
}

type Operation = "put" | "delete";
const LEFT_OUT_BY = { put: FilterType.Nodelete, delete: FilterType.Noput } as const;

/** Builds watches: `client.watch().prefix("a/").create()`. */
export class WatchBuilder {
  readonly #pool: Pool;
  readonly #space: ByteSpace;
  readonly #request: IWatchCreateRequest = {};

  /** @internal */
  constructor(pool: Pool, space: ByteSpace) {
    this.#pool = pool;
    this.#space = space;
  }

  key(key: string | Buffer): this {
    return this.inRange(toBuffer(key));
  }

  /** All keys that begin with `value`. */
  prefix(value: string | Buffer): this {
    return this.inRange(Range.prefix(value));
  }

  inRange(r: Rangable): this {
    const { start, end } = Range.from(r);
    this.#request.key = start;
    this.#request.range_end = end;
    return this;
  }

  /** @deprecated Despite its name, it is the same as `only`. */
  ignore(...operations: Operation[]): this {
    return this.only(...operations);
  }

  /** Delivers only puts, or only deletions. */
  only(...operations: Operation[]): this {
    const wanted = new Set(operations);
    // If both "put" and "delete" are requested, no events are filtered.
    this.#request.filters = wanted.size === 1 ? operations.map((operation) => LEFT_OUT_BY[operation]) : [];
    return this;
  }

  /** Includes the previous entry in each event. */
  withPreviousKV(): this {
    this.#request.prev_kv = true;
    return this;
  }

  /** Sets the first revision to deliver. After a read, use `header.revision` + 1. */
  startRevision(revision: string | number): this {
    this.#request.start_revision = Number(revision);
    return this;
  }

  /** Starts the watch, without waiting for a member to confirm it. */
  watcher(): Watcher {
    return new Watcher(this.#pool, this.#space, inSpace(this.#space, this.#request));
  }

  /** Starts the watch. Resolves when a member has created it, so that no later change is missed. */
  create(): Promise<Watcher> {
    const watcher = this.watcher();
    return new Promise((resolve, reject) => {
      const settle = (): Watcher => watcher.off("connected", connected).off("error", failed).off("end", ended);
      const connected = (): void => resolve(settle());
      const failed = (error: Error): void => {
        settle();
        reject(error);
      };
      const ended = (): void => failed(new ClientClosedError("watch"));
      watcher.once("connected", connected).once("error", failed).once("end", ended);
    });
  }
}
