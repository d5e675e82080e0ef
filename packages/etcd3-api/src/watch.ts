/**
 * A watch as an event emitter. Below it is a subscription of the client's own, which goes on on another member when one fails, and
 * never leaves out, repeats or reorders a change.
 */
import { EventEmitter } from "node:events";
import { Event, ResponseHeader } from "@quorate/api/messages";
import { ClosedError, type Receiver, type StoreError, Subscription } from "@quorate/client/internal-api";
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

/** A program has to listen for one of these before changes are passed on; until then they wait. */
const CHANGE_EVENTS: ReadonlySet<string | symbol> = new Set(["data", "put", "delete"]);

export class Watcher extends EventEmitter {
  /** Null while no member watches for this client. */
  id: string | null = null;
  /** The keys, as they are in the store, and the revision to go on from. */
  readonly request: IWatchCreateRequest;
  readonly #pool: Pool;
  readonly #space: ByteSpace;
  readonly #subscription: NotifyingSubscription;
  #header: IResponseHeader | null = null;
  /** Events whose revision may go on, or that nobody listens for yet. */
  #waiting: Event[] = [];
  #hasListener = false;
  #isOver = false;

  /** @internal `request`: with the keys as they are in the store. */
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
      // etcd lets a watch begin with any revision that is still to come.
      { awaitsStart: true },
    );
    this.#subscription.told = {
      connected: (header) => this.#connected(fromWire(ResponseHeader, header) as IResponseHeader),
      disconnected: () => this.#disconnected(),
    };
    pool.eventLoopRefs.begin();
    // In a turn of its own, so that the program can listen for what comes first.
    pool.platform.timers.nextTurn(() => {
      if (this.#isOver) return;
      this.#emit("connecting", { create_request: this.request });
      // A program's tests emit the changes themselves.
      if (pool.isMocked) this.#connected({ cluster_id: "0", member_id: "0", revision: "0", raft_term: "0" });
      else this.#subscription.start();
    });
  }

  /** A member is asked to watch. */
  override on(event: "connecting", handler: (req: IWatchRequest) => void): this;
  /** A member watches. */
  override on(event: "connected", handler: (res: IWatchResponse) => void): this;
  /** Changes, those of one revision always together. */
  override on(event: "data", handler: (res: IWatchResponse) => void): this;
  /** One key was written. `previous` needs `withPreviousKV()`. */
  override on(event: "put", handler: (kv: IKeyValue, previous?: IKeyValue) => void): this;
  /** One key was deleted. */
  override on(event: "delete", handler: (kv: IKeyValue, previous?: IKeyValue) => void): this;
  /** The watch was cancelled, or its client closed. */
  override on(event: "end", handler: () => void): this;
  /** The member was lost. The watch goes on on another, after the last change that was told. */
  override on(event: "disconnected", handler: (err: Error) => void): this;
  /** The watch is over: its user may not read the keys, or changes that it has not told yet were compacted. */
  override on(event: "error", handler: (err: Error) => void): this;
  override on(event: string, handler: (...args: never[]) => void): this {
    return super.on(event, handler as () => void);
  }

  /** The revision from which another watch would go on; null before the first `connected`. */
  lastRevision(): number | null {
    const { start_revision: next } = this.request;
    return next === undefined ? null : Number(next);
  }

  /** Ends the watch. Nothing is told after this. */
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
    // The rest is read from the store's history when somebody listens.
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

  /** The event with its keys as the namespace has them. */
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

/** A subscription that also tells when it is on a member and when it has lost it. */
class NotifyingSubscription extends Subscription {
  told: { connected(header: ResponseHeader): void; disconnected(): void } | null = null;

  override created(header: ResponseHeader): boolean {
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

/** Starts watches: `client.watch().prefix("a/").create()`. */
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

  /** @deprecated It does what `only` does, whatever its name says. */
  ignore(...operations: Operation[]): this {
    return this.only(...operations);
  }

  /** Tells of writes only, or of deletions only. */
  only(...operations: Operation[]): this {
    const wanted = new Set(operations);
    // Whoever names both wants everything.
    this.#request.filters = wanted.size === 1 ? operations.map((operation) => LEFT_OUT_BY[operation]) : [];
    return this;
  }

  /** Tells with each change what the key was before. */
  withPreviousKV(): this {
    this.#request.prev_kv = true;
    return this;
  }

  /** The first revision whose changes are told. After a read: one more than `header.revision`. */
  startRevision(revision: string | number): this {
    this.#request.start_revision = Number(revision);
    return this;
  }

  /** Begins to watch, without waiting for a member to confirm it. */
  watcher(): Watcher {
    return new Watcher(this.#pool, this.#space, inSpace(this.#space, this.#request));
  }

  /** Begins to watch. Resolves when a member does: later changes are told for certain. */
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
