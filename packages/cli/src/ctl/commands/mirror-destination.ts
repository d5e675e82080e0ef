/**
 * Writes to the destination so that none is carried out late. A member that was stopped for a while still has what it was sent, and would
 * carry it out after newer writes of the same key, which went to another member.
 *
 * So each write is made on the condition that one key of the mirror, the mark, has not changed. After a write whose outcome is unknown
 * the mark is written anew with the value that it has, and then nothing sent before counts any more. The first write has no mark yet, nor
 * has the one after the mark was deleted.
 */
import { CompareResult, CompareTarget } from "@quorate/api";
import type { Compare, Init, RequestOp, TxnResponse } from "@quorate/api/messages";
import { AccessError, UnknownOutcomeError } from "@quorate/client";
import { type Cluster, methods } from "@quorate/client/cluster";

interface Fence {
  readonly key: Uint8Array;
  readonly revision: number;
}

export class Destination {
  readonly #cluster: Cluster;
  #fence: Fence | null = null;
  /** Something that was sent under the mark may still be carried out. */
  #isInDoubt = false;
  #renewal: Promise<void> | null = null;
  /** False for a user who may not read the mark. */
  #mayCompare = true;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Several at the same time must be of different keys. Rejects with StoreError, after which the same may be written again. */
  async write(success: readonly Init<RequestOp>[]): Promise<void> {
    for (;;) {
      let fence: Fence | null = null;
      try {
        if (this.#isInDoubt) await this.#renew();
        fence = this.#fence;
        const { succeeded, header } = await this.#txn(fence === null ? [] : [unchanged(fence)], success);
        if (succeeded) {
          this.#written(success, header!.revision);
          return;
        }
        // Somebody else has changed the key.
        this.#doubt(fence);
      } catch (error) {
        if (error instanceof UnknownOutcomeError) this.#doubt(fence);
        if (!(error instanceof AccessError && this.#mayCompare && this.#fence !== null)) throw error;
        // The user may perhaps write, but not read.
        this.#mayCompare = false;
        this.#fence = null;
        this.#isInDoubt = false;
      }
    }
  }

  #txn(compare: readonly Init<Compare>[], success: readonly Init<RequestOp>[]): Promise<TxnResponse> {
    return this.#cluster.call(methods.txn, { compare, success });
  }

  /** Whatever was sent under an earlier mark is void already. */
  #doubt(fence: Fence | null): void {
    if (fence !== null && fence === this.#fence) this.#isInDoubt = true;
  }

  #renew(): Promise<void> {
    this.#renewal ??= this.#rewriteFence().finally(() => {
      this.#renewal = null;
    });
    return this.#renewal;
  }

  async #rewriteFence(): Promise<void> {
    const { key } = this.#fence!;
    const exists = { key, result: CompareResult.GREATER, target: CompareTarget.VERSION, version: 0 };
    const sameValue = { requestPut: { key, ignoreValue: true, ignoreLease: true } };
    const { succeeded, header } = await this.#txn([exists], [sameValue]);
    this.#fence = succeeded ? { key, revision: header!.revision } : null;
    this.#isInDoubt = false;
  }

  #written(operations: readonly Init<RequestOp>[], revision: number): void {
    if (!this.#mayCompare) return;
    const fence = this.#fence;
    const isTouched = operations.some(({ requestPut, requestDeleteRange }) => {
      const { key } = (requestPut ?? requestDeleteRange)!;
      return fence !== null && Buffer.compare(key!, fence.key) === 0;
    });
    if ((fence !== null && !isTouched) || revision < (fence?.revision ?? 0)) return;
    const put = operations.find(({ requestPut }) => requestPut !== undefined)?.requestPut;
    this.#fence = put === undefined ? null : { key: put.key!, revision };
    this.#isInDoubt = false;
  }
}

function unchanged({ key, revision }: Fence): Init<Compare> {
  return { key, result: CompareResult.EQUAL, target: CompareTarget.MOD, modRevision: revision };
}
