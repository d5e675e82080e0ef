/**
 * Models one etcd key as a sequential object, and checks a whole history with that model, key by key. Used by the
 * simulator and the fault tests.
 *
 * The checker searches for the order that the operations had in the Raft log. In that order, the revisions in response
 * headers never decrease, and a write's revision exceeds all earlier ones. So the state holds the highest revision seen
 * so far, as well as the key's value. That finds more errors than values alone, and guides the search.
 *
 * If a client got no response to a write, the write's revision is unknown. The state then holds a lower bound for the
 * key's mod revision, until a read reveals the exact number. For example:
 *
 *   operation                                 value    mod revision   store revision
 *   (initial state)                           absent   0              at least 0
 *   put "a", response at revision 5           "a"      5              at least 5
 *   put "b", no response                      "b"      above 5        at least 6
 *   get at revision 9 finds "b" with mod 7    "b"      7              at least 9
 */
import { type Model, Search } from "./checker.ts";
import {
  type Compare,
  changedStore,
  deletesWhatIsAbsent,
  describeFound,
  describeOperation,
  type Found,
  type KvInput,
  type KvOutput,
  type Operation,
  valueWritten,
} from "./operation.ts";

interface KeyState {
  /** Null if the key is absent. */
  readonly value: string | null;
  /** The revision of the last change if `isExact`, otherwise an exclusive lower bound for it. */
  readonly modRevision: number;
  readonly isExact: boolean;
  /** A lower bound for the store's revision after the last operation. */
  readonly revision: number;
}

/** Returns the model of one key. `operations` must be all operations on that key. */
function keyModel(operations: readonly Operation[]): Model<Operation, KeyState> {
  const observed = observedValues(operations);
  return {
    ...key,
    effect: ({ input }) => effect(input, observed),
    // Try operations in Raft log order where the responses reveal that order: a read comes after the write whose
    // revision it saw. A write that got no response has no revision to sort by. If some client has read the value of
    // such a write, try that write last, so that it is still available to explain the read.
    rank: (op) =>
      op.output !== null
        ? op.output.revision * 2 + (changedStore(op) ? 0 : 1)
        : observed.has(valueWritten(op.input) ?? "")
          ? 1
          : 0,
  };
}

const key: Omit<Model<Operation, KeyState>, "effect" | "rank"> = {
  initial: { value: null, modRevision: 0, isExact: true, revision: 0 },

  step(state, { input, output }) {
    switch (output!.kind) {
      case "get":
        return seen(state, output!.revision, output!.found);
      case "put":
        return input.kind === "put" ? changed(state, output!.revision, input.value) : null;
      case "delete":
        if (output!.deleted === 0) return seen(state, output!.revision, null);
        return state.value === null ? null : changed(state, output!.revision, null);
      case "txn":
        return input.kind === "txn" ? stepTxn(state, input, output!) : null;
    }
  },

  stepUnknown(state, { input }) {
    switch (input.kind) {
      case "get":
        return null;
      case "put":
        return changedUnknown(state.revision, input.value);
      case "delete":
        return state.value === null ? null : changedUnknown(state.revision, null);
      case "txn": {
        if (holds(state, input.compare) === "no" || deletesWhatIsAbsent(input)) return null;
        const compared = input.compare.target === "mod" ? input.compare.modRevision : 0;
        return changedUnknown(Math.max(state.revision, compared), input.write);
      }
    }
  },

  isTooLate: ({ revision }, operation) => operation.output!.revision < revision + (changedStore(operation) ? 1 : 0),

  observes: ({ input }) => input.kind !== "put",

  key: ({ value, modRevision, isExact, revision }) =>
    `${modRevision}${isExact ? "=" : "<"}${revision}${value === null ? "" : `:${value}`}`,
};

/**
 * Returns the values that appear in responses or comparisons. All other written values are interchangeable, because no
 * response can tell them apart.
 */
function observedValues(operations: readonly Operation[]): Set<string> {
  const observed = new Set<string>();
  for (const { input, output } of operations) {
    if (output !== null && "found" in output && output.found !== null) observed.add(output.found.value);
    if (input.kind === "txn" && input.compare.target === "value") observed.add(input.compare.value);
  }
  return observed;
}

function effect(input: KvInput, observed: ReadonlySet<string>): string {
  const written = valueWritten(input);
  const value = written === null ? "delete" : observed.has(written) ? `put ${written}` : "put";
  if (input.kind !== "txn") return input.kind === "get" ? "get" : value;
  const { compare } = input;
  return `${compare.target} ${compare.target === "mod" ? compare.modRevision : compare.value} ${value}`;
}

function stepTxn(
  state: KeyState,
  input: KvInput & { readonly kind: "txn" },
  output: KvOutput & { readonly kind: "txn" },
): KeyState | null {
  if (!output.succeeded) {
    // The comparison failed, so the transaction read the key instead. Apply that read first, and then check that the
    // comparison is indeed false: the read may reveal a mod revision that was unknown before.
    const after = seen(state, output.revision, output.found);
    return after === null || holds(after, input.compare) === "yes" ? null : after;
  }
  const condition = holds(state, input.compare);
  if (condition === "no") return null;
  if (deletesWhatIsAbsent(input)) return seen(state, output.revision, null);
  const compared = condition === "perhaps" && input.compare.target === "mod" ? input.compare.modRevision : 0;
  return output.revision > compared ? changed(state, output.revision, input.write) : null;
}

function holds({ value, modRevision, isExact }: KeyState, compare: Compare): "yes" | "no" | "perhaps" {
  if (compare.target === "value") return value === compare.value ? "yes" : "no";
  if (value !== null && !isExact) return compare.modRevision > modRevision ? "perhaps" : "no";
  return compare.modRevision === (value === null ? 0 : modRevision) ? "yes" : "no";
}

/** Returns the state after a read at `revision` has returned `found`, or null if that result is impossible. */
function seen(state: KeyState, revision: number, found: Found | null): KeyState | null {
  if (revision < state.revision) return null;
  if (found === null) return state.value === null ? { ...state, revision } : null;
  const { value, modRevision } = found;
  const fits = state.isExact ? modRevision === state.modRevision : modRevision > state.modRevision;
  if (value !== state.value || !fits || modRevision > revision) return null;
  return { value, modRevision, isExact: true, revision };
}

function changed(state: KeyState, revision: number, value: string | null): KeyState | null {
  return revision > state.revision ? { value, modRevision: revision, isExact: true, revision } : null;
}

function changedUnknown(above: number, value: string | null): KeyState {
  return { value, modRevision: above, isExact: false, revision: above + 1 };
}

/** The verdict on a whole history. `steps` is the number of model steps that were tried. */
export type KvVerdict =
  | { readonly kind: "ok"; readonly steps: number }
  | {
      readonly kind: "illegal";
      readonly steps: number;
      readonly key: string;
      /**
       * A few lines of text: the end of the longest valid order, the state after it, and the operations that cannot
       * follow.
       */
      readonly explanation: string;
    }
  /**
   * The search reached its limit on model steps for this key before it had a verdict, and no other key's history is
   * illegal.
   */
  | { readonly kind: "unknown"; readonly steps: number; readonly key: string };

export interface KvCheckOptions {
  /** The maximum number of model steps for one key. Default 1,000,000, which takes about a second. */
  readonly budgetPerKey?: number;
}

/** Checks whether the history is linearizable, which holds if each key's history is linearizable. */
export function checkKv(history: readonly Operation[], options: KvCheckOptions = {}): KvVerdict {
  const budget = options.budgetPerKey ?? 1_000_000;
  let steps = 0;
  let undecided: string | null = null;
  for (const [key, operations] of Map.groupBy(history, ({ input }) => input.key)) {
    const verdict = new Search(keyModel(operations), operations, budget).run();
    steps += verdict.steps;
    if (verdict.kind === "unknown") undecided ??= key;
    if (verdict.kind === "illegal") {
      const { prefix, state, stuck } = verdict;
      return { kind: "illegal", steps, key, explanation: explain(key, prefix, state, stuck) };
    }
  }
  return undecided === null ? { kind: "ok", steps } : { kind: "unknown", steps, key: undecided };
}

/** The number of operations that an explanation shows before the point where the search got stuck. */
const SHOWN_BEFORE = 5;

function explain(
  key: string,
  prefix: readonly Operation[],
  { value, modRevision, isExact, revision }: KeyState,
  stuck: readonly Operation[],
): string {
  const state =
    value === null ? "absent" : isExact ? describeFound({ value, modRevision }) : `${value} (mod > ${modRevision})`;
  const omitted = prefix.length > SHOWN_BEFORE ? [`  ... ${prefix.length - SHOWN_BEFORE} before`] : [];
  return [
    `${key}: no order of its operations explains the answers. The longest that does ends:`,
    ...omitted,
    ...prefix.slice(-SHOWN_BEFORE).map((operation) => `  ${describeOperation(operation)}`),
    `then ${key} is ${state}, the store at revision ${revision} or above, and none of these can come next:`,
    ...stuck.map((operation) => `  ${describeOperation(operation)}`),
  ].join("\n");
}
