/**
 * Reads the MVCC history of a key range: which revisions are readable, the keys at past revisions, and each revision's
 * metadata (time, user and address; called a "stamp").
 *
 * Three features need Quorate's own gRPC service quorate.History: revision metadata, finding the revision at a given
 * time, and listing a key's versions. etcd lacks that service, but supports everything else here.
 */

import { statSync } from "node:fs";
import {
  type KeyValue,
  MomentRequest,
  MomentResponse,
  type ResponseHeader,
  STAMPS_MAX,
  type Stamp,
  StampsRequest,
  StampsResponse,
  VersionsRequest,
  VersionsResponse,
} from "@quorate/api/messages";
import { TXN_OPERATIONS } from "@quorate/changes";
import { CompactedError, StoreError, TimeoutError, UnavailableError } from "@quorate/client";
import { type Cluster, methods } from "@quorate/client/cluster";
import { RangeReader } from "@quorate/client/range-reader";
import { RpcError } from "@quorate/rpc";
import { CommandError } from "../command/errors.ts";
import type { KeyRange } from "../command/input-parsing.ts";
import { withFlagNames } from "../session/connection-options.ts";
import { type Output, outputOfSession } from "../session/output-format.ts";
import { nullIfUnimplemented, ownMethod } from "../session/own-methods.ts";
import type { Session } from "../session/session.ts";
import { errorKindOf } from "../session/session-command.ts";

/** The range of revisions that can be read. */
export interface HistoryBounds {
  /** The cluster ID, in hexadecimal. */
  readonly clusterId: string;
  /**
   * The compaction revision: the oldest revision at which keys can be read. Only the changes after this revision are
   * available. 0 if nothing was compacted.
   */
  readonly compactRevision: number;
  readonly revision: number;
}

export interface KeyAt {
  readonly key: Uint8Array;
  readonly revision: number;
}

const STAMPS = ownMethod("History/Stamps", StampsRequest, StampsResponse);
const MOMENT = ownMethod("History/Moment", MomentRequest, MomentResponse);
const VERSIONS = ownMethod("History/Versions", VersionsRequest, VersionsResponse);

/** Reads are batched into one transaction until the response reaches about this size. */
const RESPONSE_BYTES = 1024 * 1024;

/** With --from, a command goes on without a member once all endpoints have refused connections for this long. */
const REFUSED_MS = 2000;

export class HistoryReader {
  readonly cluster: Cluster;
  readonly range: KeyRange;
  #readsAtOnce = 4;
  #readsAtOnceMax = TXN_OPERATIONS;

  constructor(cluster: Cluster, range: KeyRange) {
    this.cluster = cluster;
    this.range = range;
  }

  /**
   * Returns a response header, which has the current revision. Rejects with StoreError, like all methods of this class.
   */
  async header(): Promise<ResponseHeader> {
    return (await this.cluster.call(methods.range, { key: this.range.key, countOnly: true })).header!;
  }

  async bounds(): Promise<HistoryBounds> {
    const moment = await this.moment(1);
    const { clusterId, revision } = moment?.header ?? (await this.header());
    const compactRevision = moment?.compactRevision ?? (await this.#searchCompactRevision(revision));
    return { clusterId: clusterId.toString(16), compactRevision, revision };
  }

  /**
   * Finds the compaction revision by binary search. etcd's API returns that revision only when it cancels a watch, and
   * the watch may first have to scan all history.
   */
  async #searchCompactRevision(revision: number): Promise<number> {
    let [refused, readable] = [0, revision];
    while (readable - refused > 1) {
      const middle = refused === 0 ? 1 : Math.floor((refused + readable) / 2);
      if (await this.#isReadable(middle)) readable = middle;
      else refused = middle;
    }
    return refused === 0 ? 0 : readable;
  }

  /** Looks up the revisions around a Unix time (ms). Returns null if the member does not record revision times. */
  moment(timeMs: number): Promise<MomentResponse | null> {
    return this.cluster.call(MOMENT, { timeMs }).catch(nullIfUnimplemented);
  }

  /**
   * Returns the versions of the range's single key up to `revision`, newest first. Returns null if the member does not
   * support this call.
   */
  versions(revision: number, limit: number): Promise<VersionsResponse | null> {
    return this.cluster.call(VERSIONS, { key: this.range.key, revision, limit }).catch(nullIfUnimplemented);
  }

  /** Returns the metadata of the given revisions, by revision. Revisions without metadata are omitted. */
  async stamps(revisions: Iterable<number>): Promise<Map<number, Stamp>> {
    const wanted = [...new Set(revisions)];
    const found = new Map<number, Stamp>();
    for (let at = 0; at < wanted.length; at += STAMPS_MAX) {
      const asked = this.cluster.call(STAMPS, { revisions: wanted.slice(at, at + STAMPS_MAX) });
      for (const stamp of (await asked.catch(nullIfUnimplemented))?.stamps ?? []) found.set(stamp.revision, stamp);
    }
    return found;
  }

  /**
   * Reads keys at past revisions. `readsOf` returns the reads to make for an item. Yields the items in order and in
   * batches, each item with the results of its reads; a result is undefined if the key did not exist. Batches shrink
   * when values are large. Rejects with CompactedError.
   */
  async *read<Item>(
    items: Iterable<Item>,
    readsOf: (item: Item) => readonly KeyAt[],
  ): AsyncGenerator<[Item, (KeyValue | undefined)[]][]> {
    let batch: [Item, number][] = [];
    let reads: KeyAt[] = [];
    const answered = async (): Promise<[Item, (KeyValue | undefined)[]][]> => {
      const found = await this.#readAll(reads);
      return batch.map(([item, count]) => [item, found.splice(0, count)]);
    };
    for (const item of items) {
      const own = readsOf(item);
      if (batch.length > 0 && Math.max(batch.length + 1, reads.length + own.length) > this.#readsAtOnce) {
        yield await answered();
        [batch, reads] = [[], []];
      }
      batch.push([item, own.length]);
      reads.push(...own);
    }
    if (batch.length > 0) yield await answered();
  }

  /** Yields the range's keys at `revision`, which must not be 0, in pages. Rejects with CompactedError. */
  async *keysAt(revision: number): AsyncGenerator<readonly KeyValue[]> {
    // A stream's messages are limited in bytes, whereas a first page of large values could take any amount of memory.
    const reader = new RangeReader(this.cluster, this.range, { revision, keysOnly: false, streamsFromStart: true });
    try {
      while (!reader.isAtEnd) yield await nextPage(reader);
    } finally {
      reader.close();
    }
  }

  async #readAll(reads: readonly KeyAt[]): Promise<(KeyValue | undefined)[]> {
    const found: (KeyValue | undefined)[] = [];
    while (found.length < reads.length) {
      const some = reads.slice(found.length, found.length + this.#readsAtOnce);
      try {
        const { responses } = await this.cluster.call(methods.txn, {
          success: some.map((requestRange) => ({ requestRange })),
        });
        const kvs = responses.map(({ responseRange }) => responseRange!.kvs[0]);
        found.push(...kvs);
        const sizeBytes = kvs.reduce((sum, kv) => sum + (kv?.key.length ?? 0) + (kv?.value.length ?? 0), 1);
        const fitting = Math.ceil((some.length * RESPONSE_BYTES) / sizeBytes);
        this.#readsAtOnce = Math.min(fitting, 2 * this.#readsAtOnce, this.#readsAtOnceMax);
      } catch (error) {
        if (some.length === 1 || !isTxnTooLarge(error)) throw error;
        this.#readsAtOnceMax = this.#readsAtOnce = some.length >> 1;
      }
    }
    return found;
  }

  async #isReadable(revision: number): Promise<boolean> {
    try {
      await this.cluster.call(methods.range, { key: this.range.key, revision, countOnly: true });
      return true;
    } catch (error) {
      if (error instanceof CompactedError) return false;
      throw error;
    }
  }
}

/**
 * Connects, checks that the user may read the range, and runs `work`. If the connected member does not record the time
 * and user of each revision, switches to the first endpoint that does. If --from names backups and no member responds,
 * `work` gets no reader. `isOnlyShown` means that the command changes nothing, and so need not wait for a member that is
 * starting. Rejects with CommandError for output formats other than "simple", "json" and "yaml".
 */
export async function withHistoryReader(
  session: Session,
  range: KeyRange,
  work: (reader: HistoryReader | null, output: Output) => Promise<void>,
  isOnlyShown = false,
): Promise<void> {
  const from = session.values.isSet("from") ? session.values.text("from") : "";
  const hasBackups = from !== "" && from !== "none";
  const cluster = await session.connect(undefined, hasBackups ? (isOnlyShown ? 0 : REFUSED_MS) : undefined);
  const output = outputOfSession(session);
  if (isOnlyShown && hasBackups && statSync(from, { throwIfNoEntry: false })?.isFile()) return work(null, output);
  try {
    await cluster.call(methods.range, { ...range, countOnly: true });
  } catch (error) {
    const isDown = error instanceof UnavailableError || error instanceof TimeoutError;
    if (!hasBackups || !isDown) throw error;
    cluster.close();
    output.notice(`only the backups are read, because ${withFlagNames(error.message)}`);
    return work(null, output);
  }
  const reader = new HistoryReader(cluster, range);
  const endpoints = session.values.text("endpoints").split(",");
  if (endpoints.length === 1 || (await reader.moment(1)) !== null) return work(reader, output);
  for (const endpoint of endpoints) {
    const other = new HistoryReader(await session.connectTo(endpoint), range);
    try {
      // Use this member only if it responds and records the time and user of each revision.
      if ((await other.moment(1).catch(() => null)) !== null) return await work(other, output);
    } finally {
      other.cluster.close();
    }
  }
  return work(reader, output);
}

const READINGS_MAX = 3;

/** Runs `read`, and again if a concurrent compaction interrupts it. Rejects with CommandError if that keeps happening. */
export async function retryIfCompacted<Result>(output: Output, read: () => Promise<Result>): Promise<Result> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await read();
    } catch (error) {
      output.endProgress();
      if (!(error instanceof CompactedError)) throw error;

      if (attempt === READINGS_MAX) {
        const cause = new Error("a longer prefix has fewer keys to read");
        throw new CommandError("the history is compacted faster than it can be read", { cause });
      }
      output.notice("a compaction has removed history while it was read: retrying");
    }
  }
}

/** True if the member or gRPC rejected a transaction because it has too many operations or too many bytes. */
export function isTxnTooLarge(error: unknown): boolean {
  const kind = errorKindOf(error);
  if (kind !== undefined) return kind === "TooManyOperations" || kind === "RequestTooLarge";
  return error instanceof StoreError && error.cause instanceof RpcError && /larger than max/.test(error.cause.message);
}

/** Asks for fewer keys after a timeout, which a slow link or a run of large values causes. */
async function nextPage(reader: RangeReader): Promise<readonly KeyValue[]> {
  try {
    return await reader.next();
  } catch (error) {
    if (!(error instanceof TimeoutError)) throw error;

    const hasShrunk = reader.shrink();
    if (!hasShrunk) throw error;
    return nextPage(reader);
  }
}
