/**
 * The oracle that the KV service is strictly serializable. It needs no search, because each answer names its own place in the order:
 * its revision.
 *
 *   an answer ────▶ is exactly the model's at that revision, which is not older than any that was applied when the call was made
 *   a write ──────▶ made the events that the ledger has for its revision, and no other call claims them
 *   a refusal ────▶ is the model's at some revision between call and answer
 *   in the end ───▶ each other revision of the clients' keys is explained by a call of its own, whose outcome stayed unknown
 *
 * The first bound is stricter than linearizability asks, and is fair: a watcher may have been told of any revision that is applied.
 */

import { describeAnswer, describeOperation } from "./kv-formatting.ts";
import { type Answer, Execution, isSameAnswer, type KvOperation, type ModelRejection } from "./kv-model.ts";
import {
  type Change,
  describeEvents,
  isSameEvent,
  isSameList,
  type Ledger,
  NEVER_COMPACTED,
} from "./revision-ledger.ts";
import type { Verdict } from "./verdict.ts";

/** All keys that the judged clients write, and no others, begin with this. */
export const KEY_PREFIX = "k";
/** The keys of the lease clients, which have a history of their own. */
export const LEASED_PREFIX = "leased/";

export interface KvRequest {
  readonly client: string;
  readonly operation: KvOperation;
  /** The ledger's era when the call was made. A restore has cut the history of earlier ones, so their calls are not judged. */
  readonly era: number;
  /** The oldest state from which the call may be answered: the ledger's when it was made, or for a serializable read its member's. */
  readonly floor: { readonly revision: number; readonly compactRevision: number };
}

export class History {
  readonly #ledger: Ledger;
  readonly #verdict: Verdict;
  /** The changes of the clients' keys that no answer has claimed yet, by revision. */
  readonly #unclaimed = new Map<number, { change: Change; era: number }>();
  /** The calls that were neither answered nor refused. */
  readonly #undecided = new Set<KvRequest>();

  constructor(ledger: Ledger, verdict: Verdict, prefix: string = KEY_PREFIX) {
    this.#ledger = ledger;
    this.#verdict = verdict;
    ledger.onChange((change) => {
      if (change.index > ledger.inheritedIndex && change.events.some(({ key }) => key.startsWith(prefix)))
        this.#unclaimed.set(change.revision, { change, era: ledger.era });
    });
  }

  /** Until the call is answered or refused, it may take effect at any time. */
  invoked(request: KvRequest): void {
    if (request.operation.kind !== "range") this.#undecided.add(request);
  }

  succeeded(request: KvRequest, answer: Answer): void {
    this.#undecided.delete(request);
    if (request.era !== this.#ledger.era) return;
    const { operation, floor } = request;
    const { revision } = answer;
    const isWrite = hasWritten(operation, answer);
    const before = isWrite ? revision - 1 : revision;
    const told = (): string => `${describeRequest(request)} and is told ${describeAnswer(operation, answer)}`;
    if (before < floor.revision) {
      const detail = `${told()}, but revision ${floor.revision} was applied before it asked`;
      throw this.#violation("answers are never older than their calls", detail);
    }
    if (revision > this.#ledger.revision)
      throw this.#violation("answers come from revisions that were applied", told());
    const model = new Execution(this.#ledger, operation, { revision: before, compactRevision: floor.compactRevision });
    if (model.rejections.length > 0 || !isSameAnswer(answer, model.answer)) {
      const due = model.rejections[0] ?? describeAnswer(operation, model.answer);
      throw this.#violation("answers are those of the model at their revision", `${told()}, due is ${due}`);
    }
    if (!isWrite) return;
    const events = this.#ledger.change(revision)?.events ?? [];
    if (!isSameList(events, model.events, isSameEvent)) {
      const detail = `${told()}, but that revision is ${describeEvents(events)}`;
      throw this.#verdict.violate("nothing-lost", "an acknowledged write is in the history", detail);
    }
    if (!this.#unclaimed.delete(revision)) throw this.#violation("no two writes share a revision", told());
  }

  /** The call has certainly had no effect. `reason` is null if it lies outside the model, as a full disk does. */
  rejected(request: KvRequest, reason: ModelRejection | null): void {
    this.#undecided.delete(request);
    if (reason === null || request.era !== this.#ledger.era) return;
    const { revision: newest, compactRevision } = this.#ledger;
    for (let revision = request.floor.revision; revision <= newest; revision++) {
      if (new Execution(this.#ledger, request.operation, { revision, compactRevision }).rejections.includes(reason))
        return;
    }
    const detail = `${describeRequest(request)} and is told ${reason}, between revisions ${request.floor.revision} and ${newest}`;
    throw this.#violation("refusals are those of the model", detail);
  }

  /** Gives each unclaimed revision an undecided call of its own. Equal deletes could explain each other's, so this is a matching. */
  verify(): void {
    const explained = new Map<KvRequest, Change>();
    const explain = (change: Change, tried: Set<KvRequest>): boolean => {
      for (const request of this.#undecided) {
        if (tried.has(request) || !this.#couldHaveMade(request, change)) continue;
        tried.add(request);
        const other = explained.get(request);
        if (other !== undefined && !explain(other, tried)) continue;
        explained.set(request, change);
        return true;
      }
      return false;
    };
    for (const { change, era } of this.#unclaimed.values()) {
      if (era !== this.#ledger.era || this.#mayBeRevocation(change) || explain(change, new Set())) continue;
      const detail = `no call is left to explain revision ${change.revision}: ${describeEvents(change.events)}`;
      throw this.#violation("every change is made by one call, and a refused call makes none", detail);
    }
  }

  /** lease-lifetimes.ts judges which keys go with a lease. */
  #mayBeRevocation({ revision, events }: Change): boolean {
    return events.every(
      ({ key, state }) => state === null && (this.#ledger.keyAt(key, revision - 1)?.lease ?? 0n) !== 0n,
    );
  }

  #couldHaveMade({ operation, floor, era }: KvRequest, { revision, events }: Change): boolean {
    if (era === this.#ledger.era && floor.revision >= revision) return false;
    const model = new Execution(this.#ledger, operation, { revision: revision - 1, compactRevision: NEVER_COMPACTED });
    return model.rejections.length === 0 && isSameList(model.events, events, isSameEvent);
  }

  #violation(rule: string, detail: string): Error {
    return this.#verdict.violate("strict-serializability", rule, detail);
  }
}

/** Whether the answer says that something was changed. */
function hasWritten(operation: KvOperation, answer: Answer): boolean {
  if (operation.kind !== "txn") return operation.kind === "put" || (operation.kind === "delete" && answer.count > 0);
  const branch = answer.succeeded ? operation.success : operation.failure;
  return branch.some((each, at) => at < answer.answers.length && hasWritten(each, answer.answers[at]!));
}

function describeRequest({ client, operation }: KvRequest): string {
  return `${client} asks ${describeOperation(operation)}`;
}
