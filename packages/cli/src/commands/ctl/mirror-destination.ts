/**
 * Writes to the destination cluster of `make-mirror`, and prevents delayed writes from overwriting newer ones. A paused
 * member still holds the requests that it has received. It could apply them later, after a newer write of the same key
 * has gone through another member.
 *
 * To prevent that, one mirrored key serves as a fence: each write is conditional on the mod revision of that key. After
 * a write with an unknown outcome, the fence key is rewritten with its current value. That invalidates all requests
 * sent earlier. The first write has no fence, and neither has the first write after the fence key was deleted.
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
   * True if a write has an unknown outcome and may still be applied. Each write is conditional on the mod revision of
   * one key, the fence key, and that key has not changed since this write was sent.
   */
  #isInDoubt = false;
  #renewal: Promise<void> | null = null;
  /**
   * False if the user may not read the fence key, the key whose mod revision each write compares to block delayed
   * writes. Writes are then sent without that compare.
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
        // The compare failed, so another client has changed the fence key (the key whose mod revision guards each
        // write).
        this.#doubt(fence);
      } catch (error) {
        if (error instanceof UnknownOutcomeError) this.#doubt(fence);
        if (!(error instanceof AccessError && this.#mayCompare && this.#fence !== null)) throw error;
        // The user may have write permission without read permission. So retry without the compare that guards against
        // delayed writes.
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
   * Notes that a write has an unknown outcome. `fence` is the key and mod revision on which the write was conditional.
   * If that is the current fence, its key will be rewritten, so that the write can no longer be applied. If the fence
   * has changed since, the write is already invalid.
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
