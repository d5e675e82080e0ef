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
import { type Answer, Execution, isSameAnswer, type KvOperation, type ModelRefusal } from "./kv-model.ts";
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

export interface Question {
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
  readonly #undecided = new Set<Question>();

  constructor(ledger: Ledger, verdict: Verdict, prefix: string = KEY_PREFIX) {
    this.#ledger = ledger;
    this.#verdict = verdict;
    ledger.onChange((change) => {
      if (change.index > ledger.inheritedIndex && change.events.some(({ key }) => key.startsWith(prefix)))
        this.#unclaimed.set(change.revision, { change, era: ledger.era });
    });
  }

  /** Until the call is answered or refused, it may take effect at any time. */
  asked(question: Question): void {
    if (question.operation.kind !== "range") this.#undecided.add(question);
  }

  answered(question: Question, answer: Answer): void {
    this.#undecided.delete(question);
    if (question.era !== this.#ledger.era) return;
    const { operation, floor } = question;
    const { revision } = answer;
    const isWrite = hasWritten(operation, answer);
    const before = isWrite ? revision - 1 : revision;
    const told = (): string => `${describeQuestion(question)} and is told ${describeAnswer(operation, answer)}`;
    if (before < floor.revision) {
      const detail = `${told()}, but revision ${floor.revision} was applied before it asked`;
      throw this.#broken("answers are never older than their calls", detail);
    }
    if (revision > this.#ledger.revision) throw this.#broken("answers come from revisions that were applied", told());
    const model = new Execution(this.#ledger, operation, { revision: before, compactRevision: floor.compactRevision });
    if (model.refusals.length > 0 || !isSameAnswer(answer, model.answer)) {
      const due = model.refusals[0] ?? describeAnswer(operation, model.answer);
      throw this.#broken("answers are those of the model at their revision", `${told()}, due is ${due}`);
    }
    if (!isWrite) return;
    const events = this.#ledger.change(revision)?.events ?? [];
    if (!isSameList(events, model.events, isSameEvent)) {
      const detail = `${told()}, but that revision is ${describeEvents(events)}`;
      throw this.#verdict.broken("nothing-lost", "an acknowledged write is in the history", detail);
    }
    if (!this.#unclaimed.delete(revision)) throw this.#broken("no two writes share a revision", told());
  }

  /** The call has certainly had no effect. `reason` is null if it lies outside the model, as a full disk does. */
  refused(question: Question, reason: ModelRefusal | null): void {
    this.#undecided.delete(question);
    if (reason === null || question.era !== this.#ledger.era) return;
    const { revision: newest, compactRevision } = this.#ledger;
    for (let revision = question.floor.revision; revision <= newest; revision++) {
      if (new Execution(this.#ledger, question.operation, { revision, compactRevision }).refusals.includes(reason))
        return;
    }
    const detail = `${describeQuestion(question)} and is told ${reason}, between revisions ${question.floor.revision} and ${newest}`;
    throw this.#broken("refusals are those of the model", detail);
  }

  /** Gives each unclaimed revision an undecided call of its own. Equal deletes could explain each other's, so this is a matching. */
  verify(): void {
    const explained = new Map<Question, Change>();
    const explain = (change: Change, tried: Set<Question>): boolean => {
      for (const question of this.#undecided) {
        if (tried.has(question) || !this.#couldHaveMade(question, change)) continue;
        tried.add(question);
        const other = explained.get(question);
        if (other !== undefined && !explain(other, tried)) continue;
        explained.set(question, change);
        return true;
      }
      return false;
    };
    for (const { change, era } of this.#unclaimed.values()) {
      if (era !== this.#ledger.era || this.#mayBeRevocation(change) || explain(change, new Set())) continue;
      const detail = `no call is left to explain revision ${change.revision}: ${describeEvents(change.events)}`;
      throw this.#broken("every change is made by one call, and a refused call makes none", detail);
    }
  }

  /** lease-lifetimes.ts judges which keys go with a lease. */
  #mayBeRevocation({ revision, events }: Change): boolean {
    return events.every(
      ({ key, state }) => state === null && (this.#ledger.keyAt(key, revision - 1)?.lease ?? 0n) !== 0n,
    );
  }

  #couldHaveMade({ operation, floor, era }: Question, { revision, events }: Change): boolean {
    if (era === this.#ledger.era && floor.revision >= revision) return false;
    const model = new Execution(this.#ledger, operation, { revision: revision - 1, compactRevision: NEVER_COMPACTED });
    return model.refusals.length === 0 && isSameList(model.events, events, isSameEvent);
  }

  #broken(rule: string, detail: string): Error {
    return this.#verdict.broken("strict-serializability", rule, detail);
  }
}

/** Whether the answer says that something was changed. */
function hasWritten(operation: KvOperation, answer: Answer): boolean {
  if (operation.kind !== "txn") return operation.kind === "put" || (operation.kind === "delete" && answer.count > 0);
  const branch = answer.succeeded ? operation.success : operation.failure;
  return branch.some((each, at) => at < answer.answers.length && hasWritten(each, answer.answers[at]!));
}

function describeQuestion({ client, operation }: Question): string {
  return `${client} asks ${describeOperation(operation)}`;
}
