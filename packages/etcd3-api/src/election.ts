/** Leader election in the etcd3-compatible API. */
import { EventEmitter } from "node:events";
import { NotCampaigningError } from "./errors.ts";
import type { KeyView } from "./key-view.ts";
import type { Lease } from "./lease.ts";
import { claim } from "./lock.ts";
import { emitSafely, withRetries } from "./pool.ts";
import { toBuffer } from "./range.ts";
import type { IKeyValue } from "./services/kv.ts";
import type { IEvent } from "./services/watch.ts";
import type { Watcher } from "./watch.ts";

const TTL_S = 60;

/**
 * A leader election. Created by `client.election`.
 *
 * @example
 * const election = client.election("nightly-job");
 * const campaign = election.campaign(hostname());
 * campaign.on("elected", () => startWork());
 * campaign.on("error", () => stopWork());
 */
export class Election {
  /** The key prefix of all elections, within their namespace. */
  static readonly prefix = "election";
  readonly name: string;
  readonly #view: KeyView;
  readonly #ttl: number;

  /** @internal `view` is the namespace of this election's keys. */
  constructor(view: KeyView, name: string, ttl: number = TTL_S) {
    this.#view = view;
    this.name = name;
    this.#ttl = ttl;
  }

  /** Starts a campaign. Listen for `elected`, and for `error`, which finishes the campaign. */
  campaign(value: string): Campaign {
    return new Campaign(this.#view, value, this.#ttl);
  }

  /** The leader's value, or undefined if there is no leader. */
  leader(encoding?: BufferEncoding): Promise<string | undefined>;
  leader(encoding: "buffer"): Promise<Buffer | undefined>;
  async leader(encoding: BufferEncoding | "buffer" = "utf8"): Promise<string | Buffer | undefined> {
    const { kvs } = await this.#view.getAll().sort("Create", "Ascend").limit(1).exec();
    const value = kvs[0]?.value;
    return encoding === "buffer" ? value : value?.toString(encoding);
  }

  /** Observes the leader. Cancel the observer when you are done with it. */
  async observe(): Promise<ElectionObserver> {
    const observer = new ElectionObserver(this.#view);
    await observer.ready;
    return observer;
  }
}

/**
 * One candidate in an election. Each candidate has a key, named after its lease, under the election's prefix. The
 * oldest key is the leader's, and every other candidate waits for the deletion of its predecessor.
 *
 *     campaigning ──▶ elected ──▶ over: resigned, or the key or its lease was lost
 *          └──────────────────────▲
 */
export class Campaign extends EventEmitter {
  readonly #view: KeyView;
  readonly #lease: Lease;
  #state: "campaigning" | "elected" | "over" = "campaigning";
  /** The current value of this candidate's key, or its initial value until the key is created. */
  #value: Buffer;
  /** Resolves with the key's create revision once the key exists. */
  readonly #created: Promise<string>;
  /** The promise of the latest `proclaim` call. Each call waits for the previous call, so that the last value wins. */
  #proclaimed: Promise<void> = Promise.resolve();
  readonly #watchers: Set<Watcher> = new Set();

  /** @internal */
  constructor(view: KeyView, value: string | Buffer, ttl: number) {
    super();
    this.#view = view;
    this.#value = toBuffer(value);
    this.#lease = view.lease(ttl);
    this.#lease.on("lost", (error) => this.#fail(error));
    this.#created = this.#join();
    this.#run().catch((error: Error) => this.#fail(error));
  }

  /** Emitted when this candidate becomes the leader. It leads until it resigns or `error` is emitted. */
  override on(event: "elected", handler: () => void): this;
  /** The campaign has failed. A leader must stop immediately, since another candidate may soon be elected. */
  override on(event: "error", handler: (error: Error) => void): this;
  override on(event: string, handler: (...args: never[]) => void): this {
    return super.on(event, handler as () => void);
  }

  /**
   * Resolves when this candidate is elected, and rejects if the campaign fails. Never settles if the candidate resigns
   * first.
   */
  wait(): Promise<this> {
    if (this.#state === "elected") return Promise.resolve(this);
    return new Promise((resolve, reject) => {
      this.on("elected", () => resolve(this));
      this.on("error", reject);
    });
  }

  /**
   * Changes the candidate's value, which observers see while it leads. Rejects with NotCampaigningError if the campaign
   * is over.
   */
  async proclaim(value: string | Buffer): Promise<void> {
    this.#check();
    const before = this.#proclaimed;
    const change = (async () => {
      await before.catch(() => {});
      await this.#write(toBuffer(value));
    })();
    this.#proclaimed = change;
    return change;
  }

  /** Returns the candidate's full key. */
  async getCampaignKey(): Promise<string> {
    return this.#view.prefix.toString() + (await this.#lease.grant());
  }

  /** Stops campaigning, and gives up leadership. */
  async resign(): Promise<void> {
    if (this.#state === "over") return;
    this.#finish();
    await this.#lease.revoke();
  }

  readonly #shouldContinue = (): boolean => this.#state !== "over";

  async #join(): Promise<string> {
    const id = await this.#lease.grant();
    const created = await withRetries(this.#view.pool, this.#shouldContinue, () =>
      claim(this.#view, id, this.#value, id),
    );
    if (created === null) throw new NotCampaigningError(`somebody else has written the key of the lease ${id}`);
    return created;
  }

  async #run(): Promise<void> {
    const created = await this.#created;
    void this.#deleted(await this.#lease.grant(), created).then(() => {
      this.#fail(new NotCampaigningError("the candidate's key was deleted"));
    });
    for (;;) {
      const older = await this.#nextOlder(created);
      if (this.#state === "over") return;
      if (older === undefined) break;
      await this.#deleted(older.key, older.readRevision);
    }
    this.#state = "elected";
    emitSafely(this.#view.pool.platform, this, "elected");
  }

  /** Returns this candidate's predecessor, by create revision; undefined if there is none. */
  async #nextOlder(created: string): Promise<{ readonly key: Buffer; readonly readRevision: string } | undefined> {
    const query = this.#view
      .getAll()
      .maxCreateRevision(Number(created) - 1)
      .sort("Create", "Descend")
      .limit(1);
    const { kvs, header } = await withRetries(this.#view.pool, this.#shouldContinue, () => query.exec());
    return kvs[0] && { key: kvs[0].key, readRevision: header.revision };
  }

  /**
   * Resolves when the key is deleted after `revision`, or when the watch fails. Never resolves if the campaign is over.
   */
  #deleted(key: string | Buffer, revision: string): Promise<void> {
    return new Promise((resolve) => {
      if (this.#state === "over") return;
      const watcher = this.#view
        .watch()
        .key(key)
        .only("delete")
        .startRevision(Number(revision) + 1)
        .watcher();
      this.#watchers.add(watcher);
      const done = (): void => {
        this.#watchers.delete(watcher);
        void watcher.cancel();
        resolve();
      };
      watcher.on("delete", done);
      watcher.on("error", done);
    });
  }

  async #write(value: Buffer): Promise<void> {
    const created = await this.#created;
    this.#check();
    if (value.equals(this.#value)) return;
    const id = await this.#lease.grant();
    const { succeeded } = await this.#view
      .if(id, "Create", "==", created)
      .then(this.#view.put(id).value(value).lease(id))
      .commit();
    if (!succeeded) {
      const error = new NotCampaigningError("the candidate's key is gone");
      this.#fail(error);
      throw error;
    }
    this.#value = value;
  }

  #check(): void {
    if (this.#state === "over") throw new NotCampaigningError();
  }

  #fail(error: Error): void {
    if (this.#state === "over") return;
    this.#finish();
    this.#lease.revoke().catch(() => {});
    emitSafely(this.#view.pool.platform, this, "error", error);
  }

  #finish(): void {
    this.#state = "over";
    for (const watcher of this.#watchers) void watcher.cancel();
    this.#watchers.clear();
  }
}

/** Tracks the leader of an election by watching the keys of all candidates. */
export class ElectionObserver extends EventEmitter {
  /** Settles when the initial leader, or its absence, is known. @internal */
  readonly ready: Promise<void>;
  readonly #view: KeyView;
  #candidates: Map<string, IKeyValue> = new Map();
  #leader: IKeyValue | undefined;
  #watcher: Watcher | null = null;
  #isOver = false;

  /** @internal */
  constructor(view: KeyView) {
    super();
    this.#view = view;
    this.ready = this.#begin();
  }

  get hasLeader(): boolean {
    return this.#leader !== undefined;
  }

  /** Emitted when the leader or its value has changed. The value is undefined if there is no leader. */
  override on(event: "change", handler: (value: string | undefined) => void): this;
  /** Emitted when the connection to the member is lost. The observer resumes on another member. */
  override on(event: "disconnected", handler: (value: Error) => void): this;
  /** The observer has failed permanently. */
  override on(event: "error", handler: (value: Error) => void): this;
  override on(event: string, handler: (...args: never[]) => void): this {
    return super.on(event, handler as () => void);
  }

  /** Stops observing. */
  async cancel(): Promise<void> {
    this.#isOver = true;
    await this.#watcher?.cancel();
  }

  /** The leader's value, or undefined if there is no leader. */
  leader(encoding?: BufferEncoding): string | undefined;
  leader(encoding: "buffer"): Buffer | undefined;
  leader(encoding: BufferEncoding | "buffer" = "utf8"): string | Buffer | undefined {
    const value = this.#leader?.value;
    return encoding === "buffer" ? value : value?.toString(encoding);
  }

  /** Reads all candidates, and watches them from that revision on. */
  async #begin(): Promise<void> {
    const query = this.#view.getAll();
    const { kvs, header } = await withRetries(
      this.#view.pool,
      () => !this.#isOver,
      () => query.exec(),
    );
    if (this.#isOver) return;
    this.#candidates = new Map(kvs.map((kv) => [kv.key.toString("latin1"), kv]));
    this.#compare();
    const watcher = this.#view
      .watch()
      .prefix("")
      .startRevision(Number(header.revision) + 1)
      .watcher();
    this.#watcher = watcher;
    watcher.on("data", ({ events }) => this.#changed(events));
    watcher.on("disconnected", (error) => emitSafely(this.#view.pool.platform, this, "disconnected", error));
    // The watch may have failed because its revision was compacted, so read the candidates again. That read reports any
    // permanent error.
    watcher.on("error", () => {
      this.#begin().catch((error: Error) => emitSafely(this.#view.pool.platform, this, "error", error));
    });
  }

  #changed(events: readonly IEvent[]): void {
    for (const { type, kv } of events) {
      const name = kv.key.toString("latin1");
      if (type === "Put") this.#candidates.set(name, kv);
      else this.#candidates.delete(name);
    }
    this.#compare();
  }

  #compare(): void {
    const before = this.#leader?.value;
    this.#leader = [...this.#candidates.values()].reduce<IKeyValue | undefined>(
      (oldest, kv) => (oldest && Number(oldest.create_revision) <= Number(kv.create_revision) ? oldest : kv),
      undefined,
    );
    const value = this.#leader?.value;
    if (value === before || (value !== undefined && before?.equals(value))) return;
    emitSafely(this.#view.pool.platform, this, "change", value?.toString());
  }
}
