import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_STORE } from "../format/backup-names.ts";
import { lacksOpenTimeline, Timelines, timelinesIn } from "./timelines.ts";

const A = "aaaaaaaa";
const B = "bbbbbbbb";
const OPEN = { id: A, revision: 7, isOpen: true };

const startedAt = (revision: number) => new Timelines({ saved: [OPEN], revision, beganEmpty: false });
const originOf = (timelines: Timelines, newId = B) => timelines.originAt(30, [], () => newId);

test("a member that starts alone leaves its timeline at the saved revision, or where its data ends", () => {
  assert.deepEqual(originOf(startedAt(9)), { timeline: B, ancestors: [{ id: A, revision: 7 }], replaces: [] });
  assert.deepEqual(originOf(startedAt(5)).ancestors, [{ id: A, revision: 5 }]);
});

test("a timeline goes on if another member has kept running", () => {
  const timelines = startedAt(9);
  timelines.learn([OPEN]);
  assert.deepEqual(originOf(timelines), { timeline: A, ancestors: [], replaces: [] });
});

test("two members that begin a timeline at once go on with the same one", () => {
  const one = startedAt(9);
  const other = startedAt(9);
  originOf(one, "cccccccc");
  originOf(other, B);

  one.learn(other.recordsAt(30));
  other.learn(one.recordsAt(30));
  assert.deepEqual(originOf(one), originOf(other));
  assert.deepEqual(originOf(one).ancestors[0], { id: "cccccccc", revision: Infinity });
});

test("an empty start forgets the records that were left in the directory", () => {
  assert.deepEqual(originOf(new Timelines({ saved: [OPEN], revision: 1, beganEmpty: true })).ancestors, [EMPTY_STORE]);
});

test("a member that lags claims no revision that only another has", () => {
  const timelines = startedAt(7);
  timelines.learn([{ id: A, revision: 20, isOpen: false }]);
  assert.equal(timelines.recordsAt(8)[0]!.revision, 8);
});

test("another member lacks a timeline until it reports it as open", () => {
  const lacks = (reported: unknown) => lacksOpenTimeline([OPEN, { id: B, revision: 3, isOpen: false }], reported);
  assert.deepEqual([[], [{ ...OPEN, isOpen: false }], [OPEN], undefined].map(lacks), [true, true, false, false]);
});

test("malformed records are ignored", () => {
  const broken = Object.keys(OPEN).flatMap((key) => [null, "x", -1, {}].map((value) => ({ ...OPEN, [key]: value })));
  for (const value of [undefined, 7, [null], broken]) assert.deepEqual(timelinesIn(value), []);
});
