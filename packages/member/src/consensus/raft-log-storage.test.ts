import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BYTES } from "@quorate/platform";
import { EMPTY_CONF_STATE, EntryType, index, term } from "@quorate/raft";
import { ReplayBuilder } from "../../../wal/src/replay.ts";
import { entriesOf, RaftLogStorage } from "./raft-log-storage.ts";

/**
 * Replays a WAL, and returns the indexes in the restored log. Each letter is a record: a small entry, a Large one, a
 * membership change, an entry that overwrites the last, a snapshot marker, an unusable one, or a leader's snapshot that
 * Replaces the log at the next index.
 */
function restored(records: string, catchUpCount = 5000): number[] {
  let letter = "";
  const builder = new ReplayBuilder(() => letter !== "u");
  for (letter of records) {
    const at = index(builder.lastIndex + ("mou".includes(letter) ? 0 : 1));
    const type = letter === "c" ? EntryType.ConfChange : EntryType.Normal;
    if ("muR".includes(letter)) builder.onMark({ index: at, term: term(at), confState: NO_BYTES }, letter === "R");
    else builder.onEntry(type, term(at), at, Buffer.alloc(letter === "L" ? 200_000 : 1, at));
  }

  const replay = builder.build();
  const log = new RaftLogStorage({ ...replay.snapshotMark!, confState: EMPTY_CONF_STATE });
  log.restore(replay, replay.snapshotMark!.index, catchUpCount);

  for (let at = log.firstIndex() - 1; at <= replay.lastIndex; at++) assert.equal(log.term(index(at)), at);
  for (const entry of entriesOf(log)) assert.equal(entry.data[0], entry.index % 256);
  return entriesOf(log).map((entry) => entry.index);
}

test("a restart keeps the entries before the snapshot marker, across earlier markers", () => {
  assert.deepEqual(restored("cssm"), [2, 3]);
  assert.deepEqual(restored("csmsmms"), [2, 3, 4]);
});

test("it keeps no membership change from before the marker, and nothing that a snapshot has replaced", () => {
  assert.deepEqual(restored("cscsmc"), [4, 5]);
  assert.deepEqual(restored("cscm"), []);
  assert.deepEqual(restored("cssmRs"), [5]);
  assert.deepEqual(restored("cssmRssm"), [6]);
});

test("overwritten entries and unusable markers leave no gap", () => {
  assert.deepEqual(restored("csmcosm"), [2, 3, 4]);
  assert.deepEqual(restored("csmsus"), [2, 3, 4]);
  assert.deepEqual(restored("csmsusm"), [2, 3, 4]);
});

test("it keeps a limited number and size of them", () => {
  assert.deepEqual(restored("cssssm", 2), [4, 5]);
  assert.deepEqual(restored("cssssm", 0), []);
  assert.deepEqual(restored("csLsLsm"), [4, 5, 6]);
  assert.equal(restored(`c${"s".repeat(2000)}m`).length, 999);
});
