import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster } from "../cluster/cluster.ts";
import { runSpecOf } from "../engine/run-spec.ts";
import { SimRun } from "../engine/simulation-run.ts";
import { EMPTY_RESPONSE, Execution, type KvOperation, type KvResponse } from "./kv-model.ts";
import { type KeyState, Ledger } from "./revision-ledger.ts";
import { History, type KvRequest } from "./strict-serializability.ts";
import { Verdict } from "./verdict.ts";
import { type WatchedEvent, WatchHistory, type WatchOptions } from "./watch-history.ts";

/** A placeholder node, which the ledger only passes to its listeners. */
const NODE = new Cluster(new SimRun(runSpecOf(1, 1), null)).nodes[0]!;

const A2: KeyState = { key: "ka", value: "1", lease: 0n, createRevision: 2, modRevision: 2, version: 1 };
const A3: KeyState = { ...A2, value: "2", modRevision: 3, version: 2 };
const B3: KeyState = { key: "kb", value: "0", lease: 0n, createRevision: 3, modRevision: 3, version: 1 };

/** Revision 2 puts ka, 3 puts ka and kb, 4 deletes ka. */
function fill(ledger: Ledger, upTo = 4): Ledger {
  const puts = (...states: KeyState[]) => states.map((state) => ({ key: state.key, state }));
  for (const events of [puts(A2), puts(A3, B3), [{ key: "ka", state: null }]].slice(ledger.revision - 1, upTo - 1)) {
    ledger.add({ revision: ledger.revision + 1, index: ledger.revision, atMs: 0, events }, NODE);
  }
  return ledger;
}

const put = (key: string, value: string | null): KvOperation => ({ kind: "put", key, value });
const txn = (...success: KvOperation[]): KvOperation => ({ kind: "txn", compares: [], success, failure: [] });
const response = (fields: Partial<KvResponse>): KvResponse => ({ ...EMPTY_RESPONSE, ...fields });
const GET: KvOperation = { kind: "range", key: "ka" };
const DELETE: KvOperation = { kind: "delete", key: "ka" };

/** Returns a history in which these calls are sent at revision `askedAt`, after which the ledger advances to `upTo`. */
function asked(operations: KvOperation[], askedAt: number, upTo = 4): { history: History; questions: KvRequest[] } {
  const ledger = new Ledger();
  const history = new History(ledger, new Verdict());
  const floor = { revision: askedAt, compactRevision: -1 };
  const requests = operations.map((operation) => ({ client: "c", operation, era: 0, floor }));
  for (const request of requests) history.invoked(request);
  fill(ledger, upTo);
  return { history, questions: requests };
}

function validate(operation: KvOperation, askedAt: number, actual: Partial<KvResponse>): void {
  const { history, questions: requests } = asked([operation], askedAt);
  history.succeeded(requests[0]!, response(actual));
}

test("the model filters, sorts and limits a range, and counts all of its keys", () => {
  const range: KvOperation = { kind: "range", key: "k", end: "l", revision: 3, sortBy: "value", limit: 1 };
  const at = { revision: 4, compactRevision: 3 };
  const run = (operation: KvOperation): Execution => new Execution(fill(new Ledger()), operation, at);
  assert.deepEqual(run(range).response, response({ revision: 4, keys: [B3], count: 2, more: true }));
  assert.deepEqual(run({ ...range, maxCreateRevision: 2 }).response, response({ revision: 4, keys: [A3], count: 2 }));
  const rejected = txn({ ...range, revision: 2 }, { ...range, revision: 5 }, put("ka", null));
  assert.deepEqual(run(rejected).rejections, ["Compacted", "FutureRevision", "KeyNotFound"]);
});

test("in the model a range sees its transaction's changes, and a nested compare does not", () => {
  const compares = [{ key: "ka", field: "version", is: "=", operand: 1 } as const];
  const operation = txn(put("ka", "2"), { kind: "txn", compares, success: [GET], failure: [] });
  const model = new Execution(fill(new Ledger()), operation, { revision: 2, compactRevision: -1 });
  const nested = response({ succeeded: true, responses: [response({ revision: 3, keys: [A3], count: 1 })] });
  assert.deepEqual(model.response.responses[1], nested);
  assert.deepEqual(model.events, [{ key: "ka", state: A3 }]);
});

test("a read is a violation if it is stale, from a future revision, or differs from the state at its revision", () => {
  validate(GET, 2, { revision: 2, keys: [A2], count: 1 });
  assert.throws(() => validate(GET, 3, { revision: 2, keys: [A2], count: 1 }), /never older/);
  assert.throws(() => validate(GET, 3, { revision: 5 }), /revisions that were applied/);
  assert.throws(() => validate(GET, 2, { revision: 3, keys: [A2], count: 1 }), /those of the model/);
});

test("an acknowledged write must be in the ledger, at a unique revision that is newer than its call", () => {
  validate(put("ka", "1"), 1, { revision: 2 });
  assert.throws(() => validate(put("ka", "lost"), 1, { revision: 2 }), { oracle: "nothing-lost" });
  assert.throws(() => validate(put("ka", "1"), 2, { revision: 2 }), /never older/);
  const { history, questions: requests } = asked([DELETE, DELETE], 3);
  history.succeeded(requests[0]!, response({ revision: 4, count: 1 }));
  assert.throws(() => history.succeeded(requests[1]!, response({ revision: 4, count: 1 })), /share a revision/);
});

test("a rejection is valid only if the model also rejects at some revision between call and response", () => {
  const reject = (upTo: number): void => {
    const { history, questions: requests } = asked([put("ka", null)], 2, upTo);
    history.rejected(requests[0]!, "KeyNotFound");
  };
  reject(4);
  assert.throws(() => reject(3), /rejections are those of the model/);
});

test("each call with an unknown outcome can explain one revision, unless it was rejected or sent later", () => {
  const all = [DELETE, txn(put("ka", "2"), put("kb", "0")), put("ka", "1")];
  asked(all, 1).history.verify();
  assert.throws(() => asked(all.slice(1), 1).history.verify(), /explain revision 4/);
  assert.throws(() => asked(all, 2).history.verify(), /explain revision 2/);
  const { history, questions: requests } = asked(all, 1);
  history.rejected(requests[1]!, null);
  assert.throws(() => history.verify(), /explain revision 3/);
});

test("a call that takes effect twice is detected", () => {
  const ledger = new Ledger();
  const history = new History(ledger, new Verdict());
  history.invoked({ client: "c", operation: put("ka", "1"), era: 0, floor: { revision: 1, compactRevision: -1 } });
  const again = [{ key: "ka", state: { ...A3, value: "1" } }];
  fill(ledger, 2).add({ revision: 3, index: 2, atMs: 0, events: again }, NODE);
  assert.throws(() => history.verify(), /explain revision 3/);
});

function watcher(options: Partial<WatchOptions> = {}, compactRevision = -1): WatchHistory {
  const ledger = Object.assign(fill(new Ledger()), { compactRevision });
  return new WatchHistory("w", { key: "k", end: "l", ...options }, 2, { ledger, verdict: new Verdict() });
}

function event(state: KeyState, previous: KeyState | null = null): WatchedEvent {
  return { key: state.key, state, revision: state.modRevision, previous };
}

test("a watcher's events must be complete, ordered and unique, and split within a revision only as marked fragments", () => {
  const [a2, a3, b3] = [event(A2), event(A3), event(B3)];
  const fragmented = watcher({ fragment: true });
  fragmented.received([a2, a3], true);
  fragmented.received([b3], false);
  assert.throws(() => fragmented.received([a3, b3], false), /in order, once/);
  for (const actual of [
    [a3, b3],
    [a2, b3, a3],
    [a2, a3],
  ])
    assert.throws(() => watcher().received(actual, false), /in order, once/);
  assert.throws(() => watcher().received([a2], true), /only on request/);
});

test("a progress notification may skip only filtered events, and prev_kv may be missing only if it is compacted", () => {
  watcher({ noPut: true }).progressed(3);
  assert.throws(() => watcher({ noPut: true }).progressed(4), /progress is honest/);
  const options = { key: "ka", end: "", prevKv: true };
  watcher(options).received([event(A2), event(A3, A2)], false);
  watcher(options, 3).received([event(A2), event(A3)], false);
  assert.throws(() => watcher(options, 2).received([event(A2), event(A3)], false), /prev_kv/);
});

test("a watcher may be canceled only by a real compaction beyond its next revision", () => {
  watcher({}, 3).compacted(3);
  assert.throws(() => watcher({}, 3).compacted(4), /only a compaction/);
  assert.throws(() => watcher({}, 3).compacted(2), /only a compaction/);
});
