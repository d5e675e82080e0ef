/**
 * Writes to the destination cluster of `make-mirror`, and fences off delayed writes. A member that was paused still
 * holds the requests that it received, and could apply them after newer writes of the same key that went to another
 * member.
 *
 * So each write is conditional on the mod revision of one mirrored key, the fence. After a write with an unknown
 * outcome, the fence key is rewritten with its current value, which invalidates all requests sent earlier. The first
 * write has no fence, and neither has the first write after the fence key was deleted.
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
  /**
   * True if a write that was sent with the fence key's current mod revision has an unknown outcome, and may still be
   * applied.
   */
  #isInDoubt = false;
  #renewal: Promise<void> | null = null;
  /**
   * False if the user lacks the permission to read the fence key, so that writes cannot be made conditional on that
   * key.
   */
  #mayCompare = true;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /**
   * Applies the operations in one transaction. Concurrent calls must write different keys. Rejects with StoreError,
   * after which the write may be retried.
   */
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
        // Another client has changed the fence key.
        this.#doubt(fence);
      } catch (error) {
        if (error instanceof UnknownOutcomeError) this.#doubt(fence);
        if (!(error instanceof AccessError && this.#mayCompare && this.#fence !== null)) throw error;
        // The user may have write permission without read permission, so retry without a fence.
        this.#mayCompare = false;
        this.#fence = null;
        this.#isInDoubt = false;
      }
    }
  }

  #txn(compare: readonly Init<Compare>[], success: readonly Init<RequestOp>[]): Promise<TxnResponse> {
    return this.#cluster.call(methods.txn, { compare, success });
  }

  /**
   * Records that a write under `fence` has an unknown outcome, so that the fence key gets rewritten. Writes that were
   * sent under an earlier fence can no longer be applied anyway.
   */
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
