/**
 * The oracle that checks that the KV service is strictly serializable. It needs no search, because each response's
 * revision gives the position of its call in the serial order. The revision ledger is the simulator's reference history
 * of all keys.
 *
 *   a response ───▶ equals the model's at that revision, which is at least the newest revision applied when the call was sent
 *   a write ──────▶ produced the events that the revision ledger has for its revision, and no other call claims them
 *   a rejection ──▶ is also the model's result at some revision between call and response
 *   at the end ───▶ each remaining revision of the clients' keys is explained by a distinct call with an unknown outcome
 *
 * The lower bound on a response's revision is stricter than linearizability requires. It is justified because a watcher
 * might have seen any applied revision.
 */

import { describeOperation, describeResponse } from "./kv-formatting.ts";
import { Execution, isSameResponse, type KvOperation, type KvResponse, type ModelRejection } from "./kv-model.ts";
import {
  type Change,
  describeEvents,
  isSameEvent,
  isSameList,
  type Ledger,
  NEVER_COMPACTED,
} from "./revision-ledger.ts";
import type { Verdict } from "./verdict.ts";

/** The prefix of all keys that the checked KV clients write, and of no other keys. */
export const KEY_PREFIX = "k";
/** The prefix of the lease clients' keys, which a separate History instance checks. */
export const LEASED_PREFIX = "leased/";

export interface KvRequest {
  readonly client: string;
  readonly operation: KvOperation;
  /**
   * The number of disaster recoveries before the call was sent. A restore truncates the history, so calls from before
   * the latest restore are not checked.
   */
  readonly era: number;
  /**
   * The oldest state that the response may reflect: the cluster's newest applied state when the call was sent. For a
   * serializable read, it is the applied state of the member that was called.
   */
  readonly floor: { readonly revision: number; readonly compactRevision: number };
}

export class History {
  readonly #ledger: Ledger;
  readonly #verdict: Verdict;
  /** The changes to the clients' keys that have not been matched to a write response yet, by revision. */
  readonly #unclaimed = new Map<number, { change: Change; era: number }>();
  /** The calls with an unknown outcome: neither succeeded nor definitively rejected. */
  readonly #undecided = new Set<KvRequest>();

  constructor(ledger: Ledger, verdict: Verdict, prefix: string = KEY_PREFIX) {
    this.#ledger = ledger;
    this.#verdict = verdict;
    ledger.onChange((change) => {
      if (change.index > ledger.inheritedIndex && change.events.some(({ key }) => key.startsWith(prefix)))
        this.#unclaimed.set(change.revision, { change, era: ledger.era });
    });
  }

  /** Records that a call was sent. Until it succeeds or is rejected, it may take effect at any time. */
  invoked(request: KvRequest): void {
    if (request.operation.kind !== "range") this.#undecided.add(request);
  }

  succeeded(request: KvRequest, response: KvResponse): void {
    this.#undecided.delete(request);
    if (request.era !== this.#ledger.era) return;
    const { operation, floor } = request;
    const { revision } = response;
    const isWrite = hasWritten(operation, response);
    const before = isWrite ? revision - 1 : revision;
    const actual = (): string => `${describeRequest(request)} and receives ${describeResponse(operation, response)}`;
    if (before < floor.revision) {
      const detail = `${actual()}, but revision ${floor.revision} was applied before it asked`;
      throw this.#violation("responses are never older than their calls", detail);
    }
    if (revision > this.#ledger.revision)
      throw this.#violation("responses come from revisions that were applied", actual());
    const model = new Execution(this.#ledger, operation, { revision: before, compactRevision: floor.compactRevision });
    if (model.rejections.length > 0 || !isSameResponse(response, model.response)) {
      const expected = model.rejections[0] ?? describeResponse(operation, model.response);
      throw this.#violation("responses are those of the model at their revision", `${actual()}, expected ${expected}`);
    }
    if (!isWrite) return;
    const events = this.#ledger.change(revision)?.events ?? [];
    if (!isSameList(events, model.events, isSameEvent)) {
      const detail = `${actual()}, but that revision is ${describeEvents(events)}`;
      throw this.#verdict.violate("nothing-lost", "an acknowledged write is in the history", detail);
    }
    if (!this.#unclaimed.delete(revision)) throw this.#violation("no two writes share a revision", actual());
  }

  /**
   * Records that the call definitely had no effect. `reason` is null if the model does not cover the error, such as a
   * full disk.
   */
  rejected(request: KvRequest, reason: ModelRejection | null): void {
    this.#undecided.delete(request);
    if (reason === null || request.era !== this.#ledger.era) return;
    const { revision: newest, compactRevision } = this.#ledger;
    for (let revision = request.floor.revision; revision <= newest; revision++) {
      if (new Execution(this.#ledger, request.operation, { revision, compactRevision }).rejections.includes(reason))
        return;
    }
    const detail = `${describeRequest(request)} and receives ${reason}, between revisions ${request.floor.revision} and ${newest}`;
    throw this.#violation("rejections are those of the model", detail);
  }

  /**
   * Checks the revisions for which no client received a write response. Each must be explained by a different call
   * whose outcome is unknown. Identical deletes could explain each other's revisions, so this is a bipartite matching
   * of revisions to calls.
   */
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
      throw this.#violation("every change is made by one call, and a rejected call makes none", detail);
    }
  }

  /** True if a lease revocation could explain the change. lease-lifetimes.ts checks which keys a revocation deletes. */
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

/** True if the response shows that the operation changed the store. */
function hasWritten(operation: KvOperation, response: KvResponse): boolean {
  if (operation.kind !== "txn") return operation.kind === "put" || (operation.kind === "delete" && response.count > 0);
  const branch = response.succeeded ? operation.success : operation.failure;
  return branch.some((each, at) => at < response.responses.length && hasWritten(each, response.responses[at]!));
}

function describeRequest({ client, operation }: KvRequest): string {
  return `${client} asks ${describeOperation(operation)}`;
}
