/**
 * Copies the keys of one cluster to another and then replicates their changes. It survives transient failures: an
 * unreachable cluster, and a compaction during such an outage.
 *
 * The watch starts before the keys are listed, and changes that the listing already reflects are skipped. So no change
 * is missed, however long the listing takes. If the listing's revision is compacted, the listing restarts. The changes
 * since the first listing are then applied again, which yields the same keys.
 */
import type { Init, RequestOp } from "@quorate/api/messages";
import {
  bytes,
  CompactedError,
  type Store,
  StoreError,
  UnknownOutcomeError,
  type Watch,
  type WatchEvent,
} from "@quorate/client";
import type { Cluster } from "@quorate/client/cluster";
import { Destination } from "./mirror-destination.ts";

/** One of the two clusters. */
export type Side = "source" | "destination";

export interface MirrorOptions {
  /** Only keys with this prefix are mirrored. */
  readonly prefix: string;
  /** Replaces `prefix` in the keys at the destination. */
  readonly destinationPrefix: string;
  /** The maximum number of changes in one transaction; 0 means no limit. */
  readonly operationsMax: number;
  /** Called once per outage when a cluster is unreachable, with the reason. */
  readonly unreachable: (side: Side, reason: string) => void;
}

/** The number of keys that are written concurrently, one request each. */
const PAGE_SIZE = 100;
const PAUSE_MS = 500;

export class Mirror {
  readonly #source: Store;
  readonly #destination: Destination;
  readonly #timers: Cluster["platform"]["timers"];
  readonly #options: MirrorOptions;
  readonly #prefixBytes: number;
  readonly #destinationPrefix: Buffer;
  /** The number of keys and changes written so far. */
  count = 0;
  /** The cluster whose error stopped the mirror; null if no call has failed permanently. */
  failed: Side | null = null;

  constructor(source: Store, destination: Cluster, options: MirrorOptions) {
    this.#source = source;
    this.#destination = new Destination(destination);
    this.#timers = destination.platform.timers;
    this.#options = options;
    this.#prefixBytes = Buffer.byteLength(options.prefix);
    this.#destinationPrefix = Buffer.from(options.destinationPrefix);
  }

  /**
   * Mirrors until a permanent failure. `from` is the first revision whose changes are mirrored; with 1 or less, all
   * existing keys are copied first. Rejects with CompactedError if the changes since `from` are compacted, and with
   * another StoreError for other permanent failures.
   */
  async run(from: number): Promise<void> {
    const latest = this.#watch();
    await this.retry("source", () => latest.started());
    if (from <= 1) {
      await this.#follow(latest, await this.#copyAll());
      return;
    }
    const { prefix } = this.#options;
    let revision = 0;
    await this.retry("source", async () => {
      revision = (await this.#source.get(prefix || "foo")).readRevision;
    });
    // If the source has not reached the start revision `from` yet, keep the watch that is already open.
    if (revision < from) await this.#follow(latest, from - 1);
    else {
      latest.close();
      await this.#follow(this.#watch(from), from - 1);
    }
  }

  #watch(from?: number): Watch<Uint8Array> {
    return this.#source.watch(this.#options.prefix, { codec: bytes, resync: true, from });
  }

  /** Replicates the changes after `revision`. */
  async #follow(watch: Watch<Uint8Array>, revision: number): Promise<void> {
    for await (const batch of watch.batches()) {
      if (batch.isWhole) {
        throw new CompactedError(`the changes after revision ${revision} are gone`, { code: "OUT_OF_RANGE" });
      }
      if (batch.revision <= revision) continue;
      // If the watch has lost its history, for example to a compaction, it delivers all differences in one batch. That
      // batch may have more changes than one transaction allows.
      if (batch.isResync) await this.#writeEach(batch);
      else await this.#writeTogether(batch);
    }
  }

  /** Copies all keys to the destination, and returns the revision at which the source's keys were first listed. */
  async #copyAll(): Promise<number> {
    let revision = 0;
    const copy = async (): Promise<void> => {
      for await (const page of this.#source.list(this.#options.prefix, { codec: bytes, pageSize: PAGE_SIZE })) {
        revision ||= page.readRevision;
        await this.#write(page.map((entry) => this.#put(entry.keyBytes, entry.bytes)));
      }
    };
    for (;;) {
      try {
        await this.retry("source", copy);
        return revision;
      } catch (error) {
        if (!(error instanceof CompactedError)) throw error;
      }
    }
  }

  async #writeEach(events: readonly WatchEvent<Uint8Array>[]): Promise<void> {
    for (let at = 0; at < events.length; at += PAGE_SIZE) {
      await this.#write(events.slice(at, at + PAGE_SIZE).map((event) => this.#operation(event)));
    }
  }

  /** Writes the operations concurrently, one request each. */
  async #write(operations: readonly Init<RequestOp>[]): Promise<void> {
    await Promise.all(operations.map((operation) => this.#commit([operation])));
  }

  async #writeTogether(events: readonly WatchEvent<Uint8Array>[]): Promise<void> {
    const most = this.#options.operationsMax || events.length;
    for (let at = 0; at < events.length; at += most) {
      await this.#commit(events.slice(at, at + most).map((event) => this.#operation(event)));
    }
  }

  async #commit(success: readonly Init<RequestOp>[]): Promise<void> {
    await this.retry("destination", () => this.#destination.write(success));
    this.count += success.length;
  }

  #operation({ type, keyBytes, bytes: value }: WatchEvent<Uint8Array>): Init<RequestOp> {
    return type === "put" ? this.#put(keyBytes, value) : { requestDeleteRange: { key: this.#renamed(keyBytes) } };
  }

  #put(key: Uint8Array, value: Uint8Array): Init<RequestOp> {
    return { requestPut: { key: this.#renamed(key), value } };
  }

  #renamed(key: Uint8Array): Uint8Array {
    return Buffer.concat([this.#destinationPrefix, key.subarray(this.#prefixBytes)]);
  }

  readonly #unreachable: Set<Side> = new Set();

  /** Retries `act` until it succeeds or fails permanently. `act` must be idempotent. */
  async retry<Result>(side: Side, act: () => Promise<Result>): Promise<Result> {
    for (;;) {
      try {
        const result = await act();
        this.#unreachable.delete(side);
        return result;
      } catch (error) {
        if (!(error instanceof StoreError && (error.retryable || error instanceof UnknownOutcomeError))) {
          // Remember the cluster that failed first, because a write to the destination may be nested in a read of the
          // source.
          this.failed ??= side;
          throw error;
        }
        if (!this.#unreachable.has(side)) this.#options.unreachable(side, error.message);
        this.#unreachable.add(side);
      }
      await new Promise((resolve) => this.#timers.after(PAUSE_MS, () => resolve(undefined)));
    }
  }
}
