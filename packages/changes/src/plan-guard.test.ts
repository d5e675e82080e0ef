/** Runs two plans for one prefix against a model store, with every kind of interleaving of their requests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { CompareResult } from "@quorate/api";
import { type KeyValue, TxnRequest, TxnResponse } from "@quorate/api/messages";
import * as fc from "fast-check";
import { Plan } from "./plan.ts";
import { PlanGuard } from "./plan-guard.ts";
import { failureOf, newList } from "./testing/model-store.ts";
import type { Target } from "./transaction.ts";

type State = Partial<Record<string, string>>;
type Keys = ReadonlyMap<string, KeyValue>;

const RANGE = { key: Buffer.from("a"), rangeEnd: Buffer.from("z") };
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

function recordOf(key: string, value: string, modRevision: number): KeyValue {
  return { key: Buffer.from(key), value: Buffer.from(value), lease: 0n, modRevision, createRevision: 1, version: 1 };
}

function recordsOf(state: State): KeyValue[] {
  const names = Object.keys(state).sort();
  return names.map((key) => recordOf(key, state[key]!, 1));
}

class Store {
  /** The keys by revision. */
  readonly #history: Keys[];

  constructor(state: State) {
    this.#history = [new Map(), new Map(recordsOf(state).map((record) => [text(record.key), record]))];
  }

  get revision(): number {
    return this.#history.length - 1;
  }

  get state(): State {
    return Object.fromEntries(
      this.#history
        .at(-1)!
        .entries()
        .map(([key, { value }]) => [key, text(value)]),
    );
  }

  async plan(wanted: State, revision: number = this.revision): Promise<Plan> {
    const stored = [...this.#history[revision]!.values()].sort((a, b) => Buffer.compare(a.key, b.key));
    async function* pages() {
      yield stored;
    }

    return Plan.of(recordsOf(wanted), pages(), { revision, prunes: true, newList });
  }

  apply({ compare, success }: TxnRequest): TxnResponse {
    const keys = new Map(this.#history.at(-1));
    const succeeded = compare.every(({ key, result, modRevision }) =>
      result === CompareResult.LESS
        ? keys.values().every((each) => each.modRevision < modRevision!)
        : (keys.get(text(key))?.modRevision ?? 0) === modRevision,
    );

    const responses = (succeeded ? success : []).map(({ requestRange, requestPut, requestDeleteRange }) => {
      const key = text((requestRange ?? requestPut ?? requestDeleteRange)!.key);
      if (requestRange) return { responseRange: { kvs: keys.has(key) ? [keys.get(key)!] : [] } };

      if (requestPut) keys.set(key, recordOf(key, text(requestPut.value), this.revision + 1));
      else keys.delete(key);
      return {};
    });

    if (succeeded && compare.length > 0) this.#history.push(keys);
    return TxnResponse.decode(TxnResponse.encode({ header: { revision: this.revision }, succeeded, responses }));
  }
}

/** Plans and applies a state, and resolves with whether it has succeeded. */
async function apply(store: Store, wanted: State, isAtomic: boolean, scheduler: fc.Scheduler): Promise<boolean> {
  const turn = (): Promise<void> => scheduler.schedule(Promise.resolve());
  await turn();
  const plan = await store.plan(wanted);
  if (plan.changeCount === 0) return true;

  const guard = new PlanGuard(plan, { range: RANGE, planAt: (revision) => store.plan(wanted, revision) });
  await turn();
  await guard.checkBeforeWriting(store.revision);

  let leftCount = plan.changeCount;
  const target: Target = {
    txn: (request) => turn().then(() => store.apply(TxnRequest.decode(TxnRequest.encode(request)))),
    failureOf,
    pause: turn,
    settled(_change, outcome) {
      if (outcome !== "conflict") leftCount--;
    },
    isStopped: () => false,
  };
  await guard.write(target, isAtomic);
  return leftCount === 0 && !guard.isOutdated;
}

test("the prefix ends up as one of two plans wants it, unless they are written in parts and one fails", async () => {
  const state = fc.dictionary(fc.constantFrom("a", "b", "c"), fc.constantFrom("1", "2"), { noNullPrototype: true });
  const cases = fc.record({ start: state, files: fc.tuple(state, state), isAtomic: fc.boolean() });

  const property = fc.property(cases, fc.scheduler(), async ({ start, files, isAtomic }, scheduler) => {
    const store = new Store(start);
    const outcomes = await scheduler.waitFor(Promise.all(files.map((file) => apply(store, file, isAtomic, scheduler))));
    if (!isAtomic && outcomes.includes(false)) return;

    const applied = files.filter((_, i) => outcomes[i]);
    assert.ok(applied.some((file) => isDeepStrictEqual(file, store.state)));
  });
  await fc.assert(property, { seed: 1, numRuns: 600 });
});
