/**
 * Decides what `import` and `revert` do with each key. It has no I/O of its own.
 *
 * A key with a lease stands for a running process, and every lock and election is such a key. So a key that has a lease,
 * now or in the desired state, is never written or deleted.
 */
import { assert } from "@quorate/platform/assert";

/** What is stored under a key. */
export interface Contents {
  readonly value: Uint8Array;
  /** 0n if the key is permanent. */
  readonly lease: bigint;
}

export interface Version extends Contents {
  readonly key: Uint8Array;
  readonly createRevision: number;
  readonly modRevision: number;
}

/**
 * The first three change the key. The others leave it alone:
 * - "same": it is as desired.
 * - "extra": it is not in the desired state, and nothing is pruned.
 * - "leased": it has a lease in the desired state, or it has one now and would be pruned otherwise.
 * - "blocked": it should be permanent, but has a lease now.
 */
export type Action = "create" | "update" | "delete" | "same" | "extra" | "leased" | "blocked";

/** An absent key is undefined. */
export type VisitPair = (desired: Version | undefined, current: Version | undefined) => void;

export function actionOf(desired: Version | undefined, current: Version | undefined, prunes: boolean): Action {
  if (desired === undefined) {
    assert(current !== undefined, "a compared key is in one of the states");
    if (!prunes) return "extra";

    return current.lease === 0n ? "delete" : "leased";
  }

  if (desired.lease !== 0n) return "leased";
  if (current === undefined) return "create";
  if (current.lease !== 0n) return "blocked";

  return compareBytes(desired.value, current.value) === 0 ? "same" : "update";
}

/** Visits each key of either state once, in ascending order. Both must be sorted by key, without duplicates. */
export async function joinStates(
  desired: Iterable<Version>,
  currentPages: AsyncIterable<readonly Version[]>,
  visit: VisitPair,
): Promise<void> {
  const rest: Iterator<Version, undefined> = desired[Symbol.iterator]();
  let next = rest.next().value;
  const takeDesired = (): Version => {
    const taken = next!;
    next = rest.next().value;

    // Out of order, a desired key would be pruned.
    assert(next === undefined || compareBytes(taken.key, next.key) < 0, "the desired keys ascend");
    return taken;
  };

  for await (const page of currentPages) {
    for (const current of page) {
      while (next !== undefined && compareBytes(next.key, current.key) < 0) visit(takeDesired(), undefined);

      const isDesired = next !== undefined && compareBytes(next.key, current.key) === 0;
      visit(isDesired ? takeDesired() : undefined, current);
    }
  }
  while (next !== undefined) visit(takeDesired(), undefined);
}

/** etcd's order of keys. Browsers lack `Buffer.compare`. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) if (a[i] !== b[i]) return a[i]! - b[i]!;

  return a.length - b.length;
}
