/**
 * Porcupine, with our model, accepts correct histories and rejects others. tests/faults gives it real histories.
 * These tests are skipped if harness/programs.ts finds no Go, or if Go cannot download Porcupine.
 */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { Found, KvInput, KvOutput, Operation, WatchEvent } from "@quorate/sim";
import { generateHistory, seeded } from "../../packages/sim/src/linearizability/testing/random-history.ts";
import { checkWithPorcupine, withoutPorcupine } from "./porcupine.ts";

const KEY = "k";
const A: Found = { value: "a", modRevision: 2 };
const B: Found = { value: "b", modRevision: 3 };

/** Returns an operation that takes one unit of time, or gets no response. */
function at(call: number, input: KvInput, output: KvOutput | null = null): Operation {
  return { client: 0, call, return: output === null ? null : call + 1, input, output };
}

const put = (call: number, { value, modRevision }: Found): Operation =>
  at(call, { kind: "put", key: KEY, value }, { kind: "put", revision: modRevision });
const get = (call: number, found: Found | null, revision: number): Operation =>
  at(call, { kind: "get", key: KEY }, { kind: "get", revision, found });
const swap = (modRevision: number, write: string | null): KvInput => ({
  kind: "txn",
  key: KEY,
  compare: { target: "mod", modRevision },
  write,
});

/** `stored` are the key's values from revision 2 on, according to the store. */
function resultOf(history: readonly Operation[], stored: readonly (string | null)[]): string {
  const events = stored.map((value, i): WatchEvent => ({ revision: i + 2, key: KEY, value }));
  return checkWithPorcupine(history, events).result;
}

describe("Porcupine", { skip: withoutPorcupine() }, () => {
  it("accepts the histories of a correct store, in which a third of the outcomes are unknown", () => {
    const options = { operationCount: 2000, keyCount: 2, clientCount: 6, unknownShare: 1 / 3, valueCount: 0 };
    for (let seed = 1; seed <= 3; seed++) {
      const { operations, events } = generateHistory(options, seeded(seed));
      assert.deepEqual(checkWithPorcupine(operations, events), { result: "Ok" }, `seed ${seed}`);
    }
  });

  it("rejects a stale read, but not the same response during the write", () => {
    assert.equal(resultOf([put(0, A), put(10, B), get(20, A, 2)], ["a", "b"]), "Illegal");
    assert.equal(resultOf([put(0, A), put(10, B), get(10.5, A, 2)], ["a", "b"]), "Ok");
  });

  it("rejects a lost write", () => {
    assert.equal(resultOf([put(0, A), put(10, B), get(20, A, 9)], ["a"]), "Illegal");
    assert.equal(resultOf([put(0, A), get(10, null, 9)], []), "Illegal");
    // Nobody reads this lost write, but the next write gets its revision.
    assert.equal(resultOf([put(0, A), put(10, { ...A, value: "b" })], ["b"]), "Illegal");
  });

  it("rejects two compare-and-swaps that succeed on the same revision", () => {
    const won = (value: string, revision: number): Operation =>
      at(10, swap(2, value), { kind: "txn", revision, succeeded: true, found: null });
    assert.equal(resultOf([put(0, A), won("b", 3), won("c", 4)], ["a", "b", "c"]), "Illegal");
  });

  it("lets a write without a response take effect late or never", () => {
    const history = [at(0, { kind: "put", key: KEY, value: "b" }), put(10, A), get(20, A, 2)];
    assert.equal(resultOf([...history, get(30, B, 3)], ["a", "b"]), "Ok");
    assert.equal(resultOf([...history, get(30, A, 3)], ["a"]), "Ok");
  });

  it("lets no write take effect before its call, twice or against its condition, whatever the events say", () => {
    const deleted = [put(0, A), get(20, null, 3)];
    const deletion = at(10, { kind: "delete", key: KEY });
    assert.equal(resultOf([...deleted, { ...deletion, call: 30 }], ["a", null]), "Illegal");
    const twice = [...deleted, deletion, put(30, { value: "b", modRevision: 4 }), get(40, null, 5)];
    assert.equal(resultOf(twice, ["a", null, "b", null]), "Illegal");
    assert.equal(resultOf([...twice, at(15, swap(1, null))], ["a", null, "b", null]), "Illegal");
    assert.equal(resultOf([...twice, at(15, swap(2, null))], ["a", null, "b", null]), "Ok");
  });

  it("passes neither a search that times out nor an empty history", () => {
    // The search tries every subset of the concurrent reads before it can reject the last read.
    const history = [...Array.from({ length: 60 }, () => get(0, null, 1)), get(10, A, 2)];
    assert.deepEqual(checkWithPorcupine(history, [], 20), { result: "Unknown", key: KEY });
    assert.throws(() => checkWithPorcupine([], []), /the history is empty/);
  });
});
