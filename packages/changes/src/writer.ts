/**
 * Applies any number of changes. Sending the transactions (transaction.ts) one at a
 * time would cost a disk write each. They are therefore pipelined: a "round" of several is sent without waiting for responses.
 * A transaction that is rejected because of its size or a lease is split in half until the key at fault is isolated.
 *
 * Queues and locks are ordered by create revision, and `undelete` keeps that order. Keys then share a transaction only if
 * they were originally created together, and each transaction after the first in a round requires that its predecessor's
 * last key was created during this round. One that overtakes its predecessor fails, and is retried in the next round.
 */
import { CompareResult, CompareTarget } from "@quorate/api/enums";
import { type Compare, type Failure, TXN_OPERATIONS } from "./store.ts";
import {
  ATTEMPTS_MAX,
  type Attempt,
  attempt,
  type Change,
  isKeySpecific,
  isTransient,
  outcomeOf,
  requestBytesOf,
  type Target,
} from "./transaction.ts";

/** "creation" requires that all changes create keys, and are sorted by their `createRevision`. */
export type WriteOrder = "any" | "creation";

const ROUND_TRANSACTIONS_MAX = 256;
const ROUND_BYTES = 2 * 1024 * 1024;
const SMALL_ROUND_BYTES = 256 * 1024;
/** The size limit for one transaction: a third of the default --max-request-bytes. */
const TRANSACTION_BYTES = 512 * 1024;

/** The keys of one transaction. */
interface Batch {
  readonly changes: readonly Change[];
  /** True if the transaction was sent and its response was lost, so it may have been applied. */
  isInDoubt: boolean;
}

/**
 * Applies `changes`, of which no two may have the same key. Rejects as the store does on a permanent failure; the changes
 * that were not settled may or may not have been applied then.
 */
export async function writeChanges(changes: Iterable<Change>, target: Target, order: WriteOrder): Promise<void> {
  await new PipelinedWriter(changes, target, order).run();
}

class PipelinedWriter {
  readonly #target: Target;
  readonly #changes: Iterator<Change>;
  readonly #isOrdered: boolean;
  #next: Change | undefined;
  /** Batches to retry. They are sent before any new changes. */
  #retries: Batch[] = [];
  #roundSize = 1;
  /** The maximum number of keys per transaction. One compare is reserved for the condition on the predecessor. */
  #batchSizeMax = TXN_OPERATIONS - 1;
  /** The highest revision seen in any response. */
  #revision = 0;

  constructor(changes: Iterable<Change>, target: Target, order: WriteOrder) {
    this.#target = target;
    this.#isOrdered = order === "creation";
    this.#changes = changes[Symbol.iterator]();
    this.#next = this.#changes.next().value;
  }

  async run(): Promise<void> {
    for (let failedRounds = 0; !this.#target.isStopped();) {
      const round = this.#nextRound();
      if (round.length === 0) return;

      const attempts = round.map(({ changes }, i) => attempt(changes, this.#target, this.#conditionOn(round[i - 1])));
      const results = await Promise.allSettled(attempts);
      const left = results.map((result, i) =>
        result.status === "fulfilled"
          ? this.#responded(round[i]!, result.value)
          : this.#failed(round[i]!, this.#target.failureOf(result.reason), this.#isOrdered && i > 0),
      );

      const errors = results.flatMap((result) => (result.status === "rejected" ? [result.reason as unknown] : []));
      const failures = errors.map((error) => this.#target.failureOf(error));
      if (failures.includes(null)) throw errors[failures.indexOf(null)];

      const isUnanswered = errors.length === round.length && failures.every(isTransient);
      failedRounds = isUnanswered ? failedRounds + 1 : 0;
      if (failedRounds === ATTEMPTS_MAX) throw errors[0];
      if (failures.some(isTransient)) await this.#target.pause();

      const doneCount = left.findIndex((batches) => batches.length > 0);
      this.#roundSize = doneCount < 0 ? Math.min(2 * this.#roundSize, ROUND_TRANSACTIONS_MAX) : Math.max(1, doneCount);
      this.#retries = [...left.flat(), ...this.#retries];
    }
  }

  #nextRound(): Batch[] {
    const roundBytes = this.#target.savesMemory ? SMALL_ROUND_BYTES : ROUND_BYTES;
    const round: Batch[] = [];
    for (let sizeBytes = 0; round.length < this.#roundSize && sizeBytes < roundBytes;) {
      const batch = this.#retries.shift() ?? this.#nextBatch();
      if (batch.changes.length === 0) break;

      round.push(batch);
      for (const change of batch.changes) sizeBytes += heldBytesOf(change);
    }
    return round;
  }

  #nextBatch(): Batch {
    const changes: Change[] = [];
    for (let sizeBytes = 0; this.#next !== undefined; this.#next = this.#changes.next().value) {
      sizeBytes += heldBytesOf(this.#next);
      const isFull = changes.length === this.#batchSizeMax || sizeBytes > TRANSACTION_BYTES;
      const wasCreatedLater = this.#isOrdered && this.#next.createRevision !== changes[0]?.createRevision;
      if (changes.length > 0 && (isFull || wasCreatedLater)) break;

      changes.push(this.#next);
    }
    return { changes, isInDoubt: false };
  }

  #conditionOn(predecessor: Batch | undefined): Compare | undefined {
    if (!this.#isOrdered || predecessor === undefined) return undefined;

    const { key } = predecessor.changes.at(-1)!;
    return { key, target: CompareTarget.CREATE, result: CompareResult.GREATER, createRevision: this.#revision };
  }

  /** Settles what a response has decided, and returns the batches to retry. */
  #responded({ changes, isInDoubt }: Batch, { revision, present }: Attempt): Batch[] {
    this.#revision = Math.max(this.#revision, revision);
    if (present === null) {
      for (const change of changes) this.#target.settled(change, "applied");
      return [];
    }

    const left: Change[] = [];
    for (const [i, change] of changes.entries()) {
      const outcome = outcomeOf(change, present[i], isInDoubt);
      if (outcome === null) left.push(change);
      else this.#target.settled({ ...change, modRevision: present[i]?.modRevision ?? 0 }, outcome);
    }
    return left.length === 0 ? [] : [{ changes: left, isInDoubt }];
  }

  /** Like `#responded`, for an error. */
  #failed(batch: Batch, failure: Failure | null, hasPredecessor: boolean): Batch[] {
    const { changes } = batch;
    if (failure === "lost") batch.isInDoubt = true;
    if (!isKeySpecific(failure)) return [batch];

    if (changes.length > 1) {
      if (failure === "too-large") this.#batchSizeMax = Math.min(this.#batchSizeMax, changes.length >> 1);
      return halvesOf(batch);
    }

    // As the first of a round, the transaction needs no compare on a predecessor, so it may fit the limits.
    if (failure === "too-large" && hasPredecessor) return [batch];

    this.#target.settled(changes[0]!, failure);
    return [];
  }
}

/** A deletion's old value is not sent, but it takes memory. */
function heldBytesOf(change: Change): number {
  return Math.max(requestBytesOf(change), change.value.length);
}

function halvesOf({ changes, isInDoubt }: Batch): Batch[] {
  const middle = changes.length >> 1;
  return [changes.slice(0, middle), changes.slice(middle)].map((half) => ({ changes: half, isInDoubt }));
}
