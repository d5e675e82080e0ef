import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { Found, Operation } from "./operation.ts";
import {
  checkAgainstEvents,
  checkRevisions,
  checkWatchers,
  type RevisionVerdict,
  type WatchEvent,
  type WatchSession,
} from "./revisions.ts";
import { generateHistory, seeded } from "./testing/random-history.ts";

function put(key: string, call: number, end: number, revision: number, value = `${key}${revision}`): Operation {
  return {
    client: 1,
    call,
    return: end,
    input: { kind: "put", key, value },
    output: { kind: "put", revision },
  };
}
function get(key: string, call: number, end: number, revision: number, found: Found | null = null): Operation {
  return { client: 2, call, return: end, input: { kind: "get", key }, output: { kind: "get", revision, found } };
}
function rejected(verdict: RevisionVerdict, why: RegExp): void {
  assert.match(verdict.kind === "illegal" ? verdict.explanation : "ok", why);
}

describe("revisions across all keys", () => {
  const options = { operationCount: 5000, keyCount: 7, clientCount: 6, unknownShare: 0.05, valueCount: 0 };

  it("are accepted if they come from a correct store", () => {
    for (let seed = 1; seed <= 5; seed++) {
      const { operations, events } = generateHistory(options, seeded(seed));
      assert.deepEqual(checkRevisions(operations), { kind: "ok" });
      assert.deepEqual(checkAgainstEvents(operations, events), { kind: "ok" });
    }
  });

  it("must not be assigned to two writes", () => {
    rejected(checkRevisions([put("a", 0, 1, 2), put("b", 0, 1, 2)]), /two writes at revision 2/);
  });

  it("must not decrease in real-time order, even across keys", () => {
    rejected(checkRevisions([put("a", 0, 1, 5), put("b", 2, 3, 4)]), /goes back in time/);
    rejected(checkRevisions([put("a", 0, 1, 5), get("b", 2, 3, 4)]), /goes back in time/);
    rejected(checkRevisions([get("a", 0, 1, 5), put("b", 2, 3, 5)]), /goes back in time/);
    assert.equal(checkRevisions([put("a", 0, 2, 5), put("b", 2, 3, 4)]).kind, "ok", "these are concurrent");
    assert.equal(checkRevisions([put("a", 0, 1, 5), get("b", 2, 3, 5)]).kind, "ok");
  });

  it("in a read result must not exceed the header revision, and must match the write at that revision", () => {
    rejected(checkRevisions([get("a", 0, 1, 4, { value: "x", modRevision: 5 })]), /its own future/);
    const write = put("a", 0, 1, 3, "x");
    rejected(checkRevisions([write, get("a", 2, 3, 4, { value: "y", modRevision: 3 })]), /did not write/);
    rejected(checkRevisions([write, get("b", 2, 3, 4, { value: "x", modRevision: 3 })]), /did not write/);
  });

  it("in the store's history must include every acknowledged write, and no write that was never requested", () => {
    const events: WatchEvent[] = [
      { revision: 2, key: "a", value: "a2" },
      { revision: 4, key: "a", value: null },
    ];
    const lost: Operation = { client: 3, call: 1, return: null, input: { kind: "delete", key: "a" }, output: null };
    const written = put("a", 0, 1, 2);
    assert.deepEqual(checkAgainstEvents([written, lost, get("a", 5, 6, 4)], events), { kind: "ok" });
    rejected(checkAgainstEvents([written], events), /nobody asked for a = null at 4/);
    rejected(checkAgainstEvents([written, lost, put("a", 2, 3, 3)], events), /not in the store's history/);
    rejected(checkAgainstEvents([put("a", 0, 1, 2, "x"), lost], events), /whose event says a2/);
    const stale = get("a", 5, 6, 5, { value: "a2", modRevision: 2 });
    rejected(checkAgainstEvents([written, lost, stale], events), /what was absent at its revision/);
    rejected(checkAgainstEvents([written, lost, get("a", 2, 3, 3)], events), /what was a2 \(mod 2\) at its revision/);
  });
});

/** Revision 6 changes two keys. */
const history: WatchEvent[] = [
  { revision: 2, key: "a", value: "1" },
  { revision: 3, key: "b", value: "1" },
  { revision: 5, key: "a", value: null },
  { revision: 6, key: "a", value: "2" },
  { revision: 6, key: "b", value: null },
  { revision: 8, key: "c", value: "1" },
];
const [e2, e3, e5, e6a, e6b, e8] = history as [WatchEvent, WatchEvent, WatchEvent, WatchEvent, WatchEvent, WatchEvent];

function session(startRevision: number, ...responses: WatchEvent[][]): WatchSession {
  return { startRevision, responses };
}

function wrong(sessions: WatchSession[], through?: number): string {
  const verdict = checkWatchers(history, [{ name: "w", sessions }], through);
  return verdict.kind === "ok" ? "ok" : verdict.explanation;
}

describe("the events that watchers receive", () => {
  it("may arrive in one session or several, in any number of responses", () => {
    assert.equal(wrong([session(1, [e2, e3, e5, e6a, e6b, e8])]), "ok");
    assert.equal(wrong([session(1, [e2], [e3]), session(4), session(4, [e5], [], [e6a, e6b]), session(7, [e8])]), "ok");
    assert.equal(wrong([session(5, [e5, e6a, e6b], [e8])]), "ok");
    assert.equal(wrong([session(9)]), "ok");
  });

  it("may stop early only after the revision that every watcher must reach", () => {
    assert.equal(wrong([session(1, [e2, e3])], 4), "ok");
    assert.match(wrong([session(1, [e2, e3])], 5), /never saw the delete of a at 5/);
    assert.match(wrong([session(1, [e2, e3])]), /never saw/);
  });

  it("must have no gap, within a session or across a reconnect", () => {
    assert.match(wrong([session(1, [e2, e5])]), /saw the delete of a at 5 too early, b = 1 at 3 was due/);
    assert.match(wrong([session(1, [e2]), session(4, [e5])]), /session 2, from 4: .* too early/);
  });

  it("must not be duplicated, out of order, before the start revision, or invented", () => {
    assert.match(wrong([session(1, [e2, e3], [e3])]), /saw b = 1 at 3 again/);
    assert.match(wrong([session(1, [e3, e2])]), /too early/);
    assert.match(wrong([session(1, [e2, e3]), session(4, [e3])]), /is before the start/);
    assert.match(wrong([session(1, [{ revision: 2, key: "a", value: "9" }])]), /which never happened/);
    assert.match(wrong([session(9, [e8])]), /before the start/);
  });

  it("must arrive in one response per revision", () => {
    assert.match(wrong([session(5, [e5, e6a], [e6b, e8])]), /ends within revision 6, before the delete of b at 6/);
    assert.match(wrong([session(5, [e5, e6a]), session(7, [e8])]), /ends within revision 6/);
  });

  it("are checked for each watcher, and the first failing watcher is reported", () => {
    const good = { name: "good", sessions: [session(6, [e6a, e6b, e8])] };
    const bad = { name: "bad", sessions: [session(6, [e6b, e6a, e8])] };
    const verdict = checkWatchers(history, [good, bad]);
    assert.equal(verdict.kind === "illegal" && verdict.watcher, "bad");
  });
});
