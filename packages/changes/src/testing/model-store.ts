/** What the tests of plans and of their callers put in place of a cluster and of temporary files. */
import type { ChangeList } from "../plan.ts";
import type { Failure } from "../store.ts";
import type { Change } from "../transaction.ts";

export class StoreFailure extends Error {
  readonly failure: Failure;

  constructor(failure: Failure) {
    super(failure);
    this.failure = failure;
  }
}

export function failureOf(error: unknown): Failure | null {
  return error instanceof StoreFailure ? error.failure : null;
}

export function newList(): ChangeList {
  const changes: Change[] = [];
  return {
    add: (version, tag) => void changes.push({ ...version, tag }),
    close() {},
    [Symbol.iterator]: () => changes.values(),
  };
}
