/**
 * The one rule for a key: what is desired, what is there now, and whether somebody has written it meanwhile. Every plan
 * asks it, and the writer asks it again if a transaction's compare fails.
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
 * - "conflict": somebody has written it since, and not as desired.
 * - "leased": it has a lease in the desired state, or it has one now and would be deleted otherwise.
 * - "blocked": it should be permanent, but has a lease now.
 */
export type Action = "create" | "update" | "delete" | "same" | "conflict" | "leased" | "blocked";

export interface Circumstances {
  /** True if the key was written or deleted after the event that the desired state undoes or replaces. Default: false. */
  readonly isWrittenSince?: boolean;
  /**
   * A key with a lease stands for a running process, and every lock and election is such a key. So by default a key that
   * has a lease, now or in the desired state, is neither changed nor called "same". True means that the caller has its own
   * reason to treat this key like any other.
   */
  readonly allowsLease?: boolean;
}

/** Decides what becomes of one key. An absent key is undefined. */
export function actionOf(
  desired: Contents | undefined,
  current: Contents | undefined,
  circumstances?: Circumstances,
): Action {
  const isHeld = circumstances?.allowsLease !== true && (hasLease(desired) || hasLease(current));
  if (!isHeld && hasSameContents(desired, current)) return "same";
  if (circumstances?.isWrittenSince === true) return "conflict";
  if (isHeld) return desired?.lease === 0n ? "blocked" : "leased";

  if (desired === undefined) return "delete";
  return current === undefined ? "create" : "update";
}

/** True if both are absent, or have the same value and lease. */
export function hasSameContents(a: Contents | undefined, b: Contents | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;

  return a.lease === b.lease && isSameValue(a.value, b.value);
}

const WORD_BYTES = 8;
/** From this length on, two views cost less than they save. */
const LONG_VALUE_BYTES = 128;

/** Hot path: a plan compares all values of a prefix, so long ones are compared in words. */
function isSameValue(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  if (a.length < LONG_VALUE_BYTES) return compareBytes(a, b) === 0;

  const left = new DataView(a.buffer, a.byteOffset, a.length);
  const right = new DataView(b.buffer, b.byteOffset, b.length);
  const lastWordAt = a.length - WORD_BYTES;
  for (let at = 0; at < lastWordAt; at += WORD_BYTES) {
    if (left.getBigInt64(at, true) !== right.getBigInt64(at, true)) return false;
  }
  return left.getBigInt64(lastWordAt, true) === right.getBigInt64(lastWordAt, true);
}

function hasLease(contents: Contents | undefined): boolean {
  return contents !== undefined && contents.lease !== 0n;
}

/** An absent key is undefined. */
export type VisitPair = (desired: Version | undefined, current: Version | undefined) => void;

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
