/**
 * Puts keys back, in the order of their creation and never over a key that exists.
 *
 * Queues and lists go by create revisions, so only keys that were created together share a transaction. One at a time would take a
 * write to disk for each key. So a wave of transactions is sent at once, and each but the first has one more condition: that the one
 * before it was carried out. What overtakes another fails, and is sent again with the next wave.
 *
 *     if   its keys are absent, and the last key of the transaction before is newer than the wave
 *     then put its keys
 *     else read its key, if it has only one
 *
 * The same conditions make it harmless to send a transaction again whose answer was lost. One that fails or is refused because of some
 * key, or for its size, is halved until that key is alone.
 */
import { CompareResult, CompareTarget } from "@quorate/api";
import type { Compare, Init, TxnRequest, TxnResponse } from "@quorate/api/messages";
import { StoreError, UnknownOutcomeError } from "@quorate/client";
import type { Row } from "./external-sort.ts";
import { errorKindOf, isTxnTooLarge, TXN_OPERATIONS } from "./history-reader.ts";
import { type KeyOutcome, outcomeOfExistingKey } from "./undelete-plan.ts";

export interface Target {
  /** Rejects with StoreError. */
  txn(request: Init<TxnRequest>): Promise<TxnResponse>;
  /** Waits before a failed wave is sent again. */
  pause(): Promise<void>;
  /** Told once for each key. With "written-since" the row has the revision of that write. */
  settled(row: Row, outcome: KeyOutcome): void;
  /** Asked before each wave. */
  isStopped(): boolean;
}

const ROUND_TRANSACTIONS_MAX = 256;
const ROUND_BYTES = 4 * 1024 * 1024;
/** A third of the default of --max-request-bytes, because a key is sent twice. */
const TRANSACTION_BYTES = 512 * 1024;
/** So many waves in succession may get no answer at all. An election takes fewer. */
const FAILED_ROUNDS_MAX = 5;

/** The keys of one transaction. */
interface Batch {
  readonly rows: readonly Row[];
  /** It was sent, and the answer was lost. */
  isInDoubt: boolean;
}

/** `rows` are in the order of creation. Rejects with StoreError when no more can be done; a key that was not settled may be back then. */
export async function restoreKeys(rows: Iterable<Row>, target: Target): Promise<void> {
  await new PipelinedWriter(rows, target).run();
}

class PipelinedWriter {
  readonly #target: Target;
  readonly #rows: Iterator<Row>;
  #next: Row | undefined;
  /** These come before the rows that were not sent yet. */
  #retries: Batch[] = [];
  #roundSize = 1;
  /** One condition is that on the transaction before. */
  #batchRowsMax = TXN_OPERATIONS - 1;
  /** The newest revision that an answer has had. */
  #revision = 0;

  constructor(rows: Iterable<Row>, target: Target) {
    this.#target = target;
    this.#rows = rows[Symbol.iterator]();
    this.#next = this.#rows.next().value;
  }

  async run(): Promise<void> {
    for (let failedRounds = 0; !this.#target.isStopped(); ) {
      const round = this.#nextRound();
      if (round.length === 0) return;
      const requests = round.map((batch, i) => requestOf(batch, round[i - 1], this.#revision));
      const outcomes = await Promise.allSettled(requests.map((request) => this.#target.txn(request)));
      const left = outcomes.map((outcome, i) =>
        outcome.status === "fulfilled"
          ? this.#responded(round[i]!, outcome.value, i === 0)
          : this.#failed(round[i]!, outcome.reason, i === 0),
      );
      const errors = outcomes.flatMap((outcome) => (outcome.status === "rejected" ? [outcome.reason as unknown] : []));
      const permanent = errors.find((error) => !isTransient(error) && !isKeySpecific(error));
      if (permanent !== undefined) throw permanent;
      failedRounds = errors.length === round.length && errors.every(isTransient) ? failedRounds + 1 : 0;
      if (failedRounds === FAILED_ROUNDS_MAX) throw errors[0];
      if (errors.some(isTransient)) await this.#target.pause();
      const doneCount = left.findIndex((batches) => batches.length > 0);
      this.#roundSize = doneCount < 0 ? Math.min(2 * this.#roundSize, ROUND_TRANSACTIONS_MAX) : Math.max(1, doneCount);
      this.#retries = [...left.flat(), ...this.#retries];
    }
  }

  #nextRound(): Batch[] {
    const round: Batch[] = [];
    for (let sizeBytes = 0; round.length < this.#roundSize && sizeBytes < ROUND_BYTES; ) {
      const batch = this.#retries.shift() ?? this.#nextBatch();
      if (batch.rows.length === 0) break;
      round.push(batch);
      for (const row of batch.rows) sizeBytes += sizeOf(row);
    }
    return round;
  }

  #nextBatch(): Batch {
    const rows: Row[] = [];
    for (let sizeBytes = 0; this.#next !== undefined; this.#next = this.#rows.next().value) {
      sizeBytes += sizeOf(this.#next);
      const isFull = rows.length === this.#batchRowsMax || sizeBytes > TRANSACTION_BYTES;
      if (rows.length > 0 && (isFull || this.#next.createRevision !== rows[0]!.createRevision)) break;
      rows.push(this.#next);
    }
    return { rows, isInDoubt: false };
  }

  /** Returns what has to be sent again, as does the next method. `isFirst`: it had no condition on another transaction. */
  #responded(batch: Batch, { header, succeeded, responses }: TxnResponse, isFirst: boolean): Batch[] {
    const { rows, isInDoubt } = batch;
    this.#revision = Math.max(this.#revision, header!.revision);
    if (succeeded) {
      for (const row of rows) this.#target.settled(row, "put-back");
      return [];
    }
    if (rows.length > 1) return isFirst ? halvesOf(batch) : [batch];
    const present = responses[0]!.responseRange!.kvs[0];
    if (present === undefined) return [batch];
    const outcome = outcomeOfExistingKey(present, rows[0]!);
    const isOwn = isInDoubt && outcome === "back-already";
    this.#target.settled({ ...rows[0]!, modRevision: present.modRevision }, isOwn ? "put-back" : outcome);
    return [];
  }

  #failed(batch: Batch, error: unknown, isFirst: boolean): Batch[] {
    const { rows } = batch;
    if (error instanceof UnknownOutcomeError) batch.isInDoubt = true;
    if (!isKeySpecific(error)) return [batch];
    if (rows.length > 1) {
      if (isTxnTooLarge(error)) this.#batchRowsMax = Math.min(this.#batchRowsMax, rows.length >> 1);
      return halvesOf(batch);
    }
    // As the first of a wave it is smaller by a condition.
    if (isTxnTooLarge(error) && !isFirst) return [batch];
    this.#target.settled(rows[0]!, isTxnTooLarge(error) ? "too-large" : "lease-ended");
    return [];
  }
}

function requestOf({ rows }: Batch, before: Batch | undefined, revision: number): Init<TxnRequest> {
  const target = CompareTarget.CREATE;
  const compare: Init<Compare>[] = rows.map(({ key }) => ({
    key,
    target,
    result: CompareResult.EQUAL,
    createRevision: 0,
  }));
  if (before !== undefined) {
    compare.push({ key: before.rows.at(-1)!.key, target, result: CompareResult.GREATER, createRevision: revision });
  }
  return {
    compare,
    success: rows.map(({ key, value, lease }) => ({ requestPut: { key, value, lease } })),
    failure: rows.length === 1 ? [{ requestRange: { key: rows[0]!.key } }] : [],
  };
}

function halvesOf({ rows, isInDoubt }: Batch): Batch[] {
  const middle = rows.length >> 1;
  return [rows.slice(0, middle), rows.slice(middle)].map((half) => ({ rows: half, isInDoubt }));
}

function sizeOf({ key, value }: Row): number {
  return key.length + value.length;
}

function isTransient(error: unknown): boolean {
  return error instanceof StoreError && (error.retryable || error instanceof UnknownOutcomeError);
}

/** Other keys may get through. */
function isKeySpecific(error: unknown): boolean {
  return isTxnTooLarge(error) || errorKindOf(error) === "LeaseNotFound";
}
