/**
 * Applies changes in one transaction, which requires that each key is as the plan has seen it. That also makes it safe to
 * repeat a transaction whose response was lost. A key that was created and deleted since the plan counts as unchanged.
 */
import { CompareResult, CompareTarget } from "@quorate/api/enums";
import { actionOf, type Version } from "./comparison.ts";
import type { Compare, Failure, Operation, Store } from "./store.ts";

/** A put, or a deletion if its tag is "delete". `modRevision` is the key's at the time of the plan; 0 if it was absent. */
export interface Change extends Version {
  readonly tag: string;
}

/** "already" and "conflict" mean that somebody has written the key since the plan: as desired, or otherwise. */
export type WriteOutcome = "applied" | "already" | "conflict" | "lease-ended" | "too-large";

/** A store, and the caller's say in a write that may take many requests. */
export interface Target extends Store {
  /** True if little should be in flight, because the command shares a memory limit with a member. */
  readonly savesMemory?: boolean;
  /** Waits before a retry. */
  pause(): Promise<void>;
  /** Called at most once per key. After somebody else's write, `change` has the key's new `modRevision`. */
  settled(change: Change, outcome: WriteOutcome): void;
  /** True if nothing more should be sent. */
  isStopped(): boolean;
}

export interface Attempt {
  readonly revision: number;
  /** Null if the transaction was applied. Otherwise each change's key as it is now; undefined if it is absent. */
  readonly present: readonly (Version | undefined)[] | null;
}

/** Writing fails after this many attempts in a row without a response, which take longer than a leader election. */
export const ATTEMPTS_MAX = 5;

/** Sends the transaction once, with the additional `condition`. Rejects as the store does. */
export async function attempt(changes: readonly Change[], store: Store, condition?: Compare): Promise<Attempt> {
  const compare = changes.map(guardOf);
  if (condition !== undefined) compare.push(condition);

  const written = await store.txn({ compare, success: changes.map(operationOf) });
  if (written.succeeded) return { revision: written.header!.revision, present: null };

  const { header, responses } = await store.txn({ success: changes.map(({ key }) => ({ requestRange: { key } })) });
  return { revision: header!.revision, present: responses.map(({ responseRange }) => responseRange!.kvs[0]) };
}

/**
 * Judges a key after a failed attempt. Returns null if it is still as the plan has seen it. `isInDoubt` means that an
 * earlier attempt may have been applied.
 */
export function outcomeOf(change: Change, present: Version | undefined, isInDoubt: boolean): WriteOutcome | null {
  const isWrittenSince = (present?.modRevision ?? 0) !== change.modRevision;
  const action = actionOf(change.tag === "delete" ? undefined : change, present, { isWrittenSince, allowsLease: true });
  if (action === "same") return isInDoubt ? "applied" : "already";

  return action === "conflict" ? action : null;
}

/**
 * Applies one change, and never repeats the request. That suits a caller that must look at the key's history before it
 * tries again. Rejects as the store does, after which the change may have been applied.
 */
export async function writeOnce(change: Change, store: Store): Promise<WriteOutcome> {
  try {
    const { present } = await attempt([change], store);
    if (present === null) return "applied";

    // A key that has failed the compare and is as planned again was created and deleted.
    return outcomeOf(change, present[0], false) ?? "conflict";
  } catch (error) {
    const failure = store.failureOf(error);
    if (isKeySpecific(failure)) return failure;
    throw error;
  }
}

/**
 * - "done": all keys are as desired.
 * - "refused": nothing was changed, because of the keys that were settled as conflicts, or of a stop.
 * - "too-large": nothing was changed, because of the members' limits.
 * - "unknown": the response was lost, and later writes or a stop hide whether the transaction was applied.
 */
export type AtomicOutcome = "done" | "refused" | "too-large" | "unknown";

/** Applies all changes or none. Rejects as the store does, after which either may be the case. */
export async function writeAtomically(changes: readonly Change[], target: Target): Promise<AtomicOutcome> {
  let isInDoubt = false;
  for (let count = 1; !target.isStopped(); count++) {
    try {
      const { present } = await attempt(changes, target);
      const outcomes = changes.map((change, i) => (present ? outcomeOf(change, present[i], isInDoubt) : "applied"));
      if (outcomes.some((outcome) => outcome !== null)) return settleAll(changes, outcomes, isInDoubt, target);
      if (!isInDoubt && target.isStopped()) return "refused";
    } catch (error) {
      const failure = target.failureOf(error);
      if (failure === "too-large" && !isInDoubt) return "too-large";
      if (!isTransient(failure) || count >= ATTEMPTS_MAX) throw error;
      if (failure === "lost") isInDoubt = true;
    }
    await target.pause();
  }
  return "unknown";
}

function settleAll(
  changes: readonly Change[],
  outcomes: readonly (WriteOutcome | null)[],
  isInDoubt: boolean,
  target: Target,
): AtomicOutcome {
  const isDone = outcomes.every((outcome) => outcome === "applied" || outcome === "already");
  const hasUntouchedKey = changes.some(({ modRevision }, i) => modRevision > 0 && outcomes[i] === null);
  const isUnknown = !isDone && isInDoubt && !hasUntouchedKey;

  for (const [i, outcome] of outcomes.entries()) {
    const mayBeOwnWrite = isUnknown && outcome === "applied";
    if (outcome !== null && !mayBeOwnWrite) target.settled(changes[i]!, isDone ? outcome : "conflict");
  }
  if (isDone) return "done";
  return isUnknown ? "unknown" : "refused";
}

/** Returns an upper bound for what a change adds to a request. The key is in the compare too. */
export function requestBytesOf({ key, value, tag }: Pick<Change, "key" | "value" | "tag">): number {
  return FRAMING_BYTES + 2 * key.length + (tag === "delete" ? 0 : value.length);
}

const FRAMING_BYTES = 48;

export function isTransient(failure: Failure | null): boolean {
  return failure === "lost" || failure === "unavailable";
}

/** True if particular keys cause the failure, so that other keys may still succeed. */
export function isKeySpecific(failure: Failure | null): failure is "too-large" | "lease-ended" {
  return failure === "too-large" || failure === "lease-ended";
}

export function guardOf({ key, modRevision }: Pick<Change, "key" | "modRevision">): Compare {
  return { key, target: CompareTarget.MOD, result: CompareResult.EQUAL, modRevision };
}

function operationOf({ key, value, lease, tag }: Change): Operation {
  return tag === "delete" ? { requestDeleteRange: { key } } : { requestPut: { key, value, lease } };
}
