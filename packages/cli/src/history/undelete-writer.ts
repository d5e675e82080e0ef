/**
 * Restores deleted keys in their original order of creation, and never overwrites an existing key.
 *
 * Queues and locks are ordered by create revision. So keys share a transaction only if they were originally created
 * together. Sending the transactions one at a time would cost one disk write per key. They are therefore pipelined: a
 * "round" of several transactions is sent without waiting for responses.
 *
 * To keep the order, each transaction after the first in a round requires that the preceding transaction was applied. A
 * transaction that overtakes its predecessor fails, and is retried in the next round. Each transaction has this form:
 *
 *     if   the keys do not exist, and the predecessor's last key was created during this round
 *     then put the keys
 *     else read the key, if there is only one
 *
 * The same conditions make it safe to retry a transaction whose response was lost. If a transaction fails because of
 * one key, or is rejected for its size, it is split in half until that key is isolated.
 */
import { CompareResult, CompareTarget } from "@quorate/api";
import type { Compare, Init, TxnRequest, TxnResponse } from "@quorate/api/messages";
import { StoreError, UnknownOutcomeError } from "@quorate/client";
import { errorKindOf } from "../ctl/command.ts";
import type { Row } from "./external-sort.ts";
import { isTxnTooLarge, TXN_OPERATIONS } from "./history-reader.ts";
import { type KeyOutcome, outcomeOfExistingKey } from "./undelete-plan.ts";

export interface Target {
  /** Sends one transaction. Rejects with StoreError. */
  txn(request: Init<TxnRequest>): Promise<TxnResponse>;
  /** Waits before a failed round of pipelined transactions is retried. */
  pause(): Promise<void>;
  /**
   * Called once per key, with its final outcome. If the outcome is "written-since" (the key was written again after its
   * deletion), `row` has the revision of that later write.
   */
  settled(row: Row, outcome: KeyOutcome): void;
  /** Checked before each round of pipelined transactions; true stops the restore. */
  isStopped(): boolean;
}

const ROUND_TRANSACTIONS_MAX = 256;
const ROUND_BYTES = 4 * 1024 * 1024;
/**
 * The size limit for one transaction: a third of the default --max-request-bytes, because each key is sent twice, in
 * the compare and in the put.
 */
const TRANSACTION_BYTES = 512 * 1024;
/**
 * The restore fails after this many consecutive rounds without any response. A round is a group of pipelined
 * transactions. This many attempts take longer than a leader election.
 */
const FAILED_ROUNDS_MAX = 5;

/** The keys of one transaction. */
interface Batch {
  readonly rows: readonly Row[];
  /** True if the transaction was sent and its response was lost, so it may have been applied. */
  isInDoubt: boolean;
}

/**
 * Restores `rows`, which must be in order of creation. Rejects with StoreError on a permanent failure; keys that were
 * not reported to `settled` may or may not have been restored then.
 */
export async function restoreKeys(rows: Iterable<Row>, target: Target): Promise<void> {
  await new PipelinedWriter(rows, target).run();
}

class PipelinedWriter {
  readonly #target: Target;
  readonly #rows: Iterator<Row>;
  #next: Row | undefined;
  /** Batches to retry. They are sent before any new rows. */
  #retries: Batch[] = [];
  #roundSize = 1;
  /**
   * The maximum number of keys per transaction. One compare is reserved for the condition that the preceding
   * transaction was applied.
   */
  #batchRowsMax = TXN_OPERATIONS - 1;
  /** The highest revision seen in any response. */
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

  /**
   * Handles a transaction's response, and returns the batches of keys to retry. `#failed` does the same for an error.
   * `isFirst` is true for the first transaction of a round (a group of pipelined transactions). Every other transaction
   * is conditional on the one before it.
   */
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
    // Retry the oversized transaction as the first one in the pipeline. There it needs no compare on a preceding
    // transaction, so it may fit the limits.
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

/** True if the error is caused by particular keys, so that other keys may still succeed. */
function isKeySpecific(error: unknown): boolean {
  return isTxnTooLarge(error) || errorKindOf(error) === "LeaseNotFound";
}
