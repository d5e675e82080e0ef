/**
 * Copies the keys of one cluster to another and follows their changes. It survives what passes: a cluster that cannot be reached, and
 * a history that was compacted while one could not be.
 *
 * The watch begins before the keys are listed, and changes that the list shows already are left out. So none is missed, however
 * long the list takes. A list that takes longer than the source keeps its history begins again; the changes since the first one are
 * then applied once more, which leads to the same keys.
 */
import type { Init, RequestOp } from "@quorate/api/messages";
import {
  bytes,
  CompactedError,
  type Event,
  type Store,
  StoreError,
  UnknownOutcomeError,
  type Watch,
} from "@quorate/client";
import type { Cluster } from "@quorate/client/cluster";
import { Destination } from "./mirror-destination.ts";

/** One of the two clusters. */
export type Side = "source" | "destination";

export interface MirrorOptions {
  /** Keys that begin so are mirrored. */
  readonly prefix: string;
  /** What they begin with at the destination, in place of the prefix. */
  readonly destinationPrefix: string;
  /** The most changes in one transaction; 0 for any number. */
  readonly operationsMax: number;
  /** Told once for each time that a cluster cannot be reached, with the reason. */
  readonly unreachable: (side: Side, reason: string) => void;
}

/** Keys that are written at the same time, each by a request of its own. */
const PAGE_SIZE = 100;
const PAUSE_MS = 500;

export class Mirror {
  readonly #source: Store;
  readonly #destination: Destination;
  readonly #timers: Cluster["world"]["timers"];
  readonly #options: MirrorOptions;
  readonly #prefixBytes: number;
  readonly #destinationPrefix: Buffer;
  /** Keys and changes that were written. */
  count = 0;
  /** Whose error has ended the mirror; null if it was none of a call. */
  failed: Side | null = null;

  constructor(source: Store, destination: Cluster, options: MirrorOptions) {
    this.#source = source;
    this.#destination = new Destination(destination);
    this.#timers = destination.world.timers;
    this.#options = options;
    this.#prefixBytes = Buffer.byteLength(options.prefix);
    this.#destinationPrefix = Buffer.from(options.destinationPrefix);
  }

  /**
   * Mirrors until it fails. `from`: the first revision whose changes are mirrored; up to 1 for all keys that there are. Rejects with
   * CompactedError if the changes from there on are gone, and with another StoreError for what will not pass.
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
    // The store may have yet to reach the revision.
    if (revision < from) await this.#follow(latest, from - 1);
    else {
      latest.close();
      await this.#follow(this.#watch(from), from - 1);
    }
  }

  #watch(from?: number): Watch<Uint8Array> {
    return this.#source.watch(this.#options.prefix, { codec: bytes, resync: true, from });
  }

  /** Writes the changes after a revision. */
  async #follow(watch: Watch<Uint8Array>, revision: number): Promise<void> {
    for await (const batch of watch.batches()) {
      if (batch.isWhole) {
        throw new CompactedError(`the changes after revision ${revision} are gone`, { code: "OUT_OF_RANGE" });
      }
      if (batch.revision <= revision) continue;
      // The differences of a listing may be more than any transaction takes.
      if (batch.isResync) await this.#writeEach(batch);
      else await this.#writeTogether(batch);
    }
  }

  /** Returns the revision of the first list. */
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

  async #writeEach(events: readonly Event<Uint8Array>[]): Promise<void> {
    for (let at = 0; at < events.length; at += PAGE_SIZE) {
      await this.#write(events.slice(at, at + PAGE_SIZE).map((event) => this.#operation(event)));
    }
  }

  /** Each by a request of its own. */
  async #write(operations: readonly Init<RequestOp>[]): Promise<void> {
    await Promise.all(operations.map((operation) => this.#commit([operation])));
  }

  async #writeTogether(events: readonly Event<Uint8Array>[]): Promise<void> {
    const most = this.#options.operationsMax || events.length;
    for (let at = 0; at < events.length; at += most) {
      await this.#commit(events.slice(at, at + most).map((event) => this.#operation(event)));
    }
  }

  async #commit(success: readonly Init<RequestOp>[]): Promise<void> {
    await this.retry("destination", () => this.#destination.write(success));
    this.count += success.length;
  }

  #operation({ type, keyBytes, bytes: value }: Event<Uint8Array>): Init<RequestOp> {
    return type === "put" ? this.#put(keyBytes, value) : { requestDeleteRange: { key: this.#renamed(keyBytes) } };
  }

  #put(key: Uint8Array, value: Uint8Array): Init<RequestOp> {
    return { requestPut: { key: this.#renamed(key), value } };
  }

  #renamed(key: Uint8Array): Uint8Array {
    return Buffer.concat([this.#destinationPrefix, key.subarray(this.#prefixBytes)]);
  }

  readonly #unreachable: Set<Side> = new Set();

  /** Does it again until it succeeds or fails for good. All that is done here may be done twice. */
  async retry<Result>(side: Side, act: () => Promise<Result>): Promise<Result> {
    for (;;) {
      try {
        const result = await act();
        this.#unreachable.delete(side);
        return result;
      } catch (error) {
        if (!(error instanceof StoreError && (error.retryable || error instanceof UnknownOutcomeError))) {
          // A write to the destination may be part of reading the source.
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
