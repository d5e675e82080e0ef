import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import type { WitnessRecord } from "@quorate/raft";
import { decodeKey, decodeRecord, encodeKey, encodeRecord } from "./record-codec.ts";

test("a record of version 1 stays readable", () => {
  assert.deepEqual(decodeRecord("quorate-witness-c1-b.v1.12.11.a.f.10.engaged.64a24ca4"), {
    clusterId: 0xc1n,
    witnessId: 0xbn,
    sequence: 12,
    term: 11,
    vote: 0xan,
    leader: 0xfn,
    leaderTerm: 10,
    lastIndex: null,
  });
});

property("a record is a short file name that is read as it was written, and is corrupt after any change", (round) => {
  for (const chance of round.cases(300)) {
    const id = (): bigint => chance.pick([0n, 2n ** 64n - 1n, chance.bytes(8).readBigUInt64BE()]);
    const count = (): number => chance.pick([0, Number.MAX_SAFE_INTEGER, chance.below(1000)]);
    const identity = { clusterId: id(), witnessId: id() };
    const counts = { sequence: count(), term: count(), leaderTerm: count(), lastIndex: chance.pick([null, count()]) };
    const record = { ...identity, ...counts, vote: id(), leader: id() } as WitnessRecord;
    const text = encodeRecord(record);
    assert.match(text, /^[a-z\d.-]{1,163}$/);
    assert.deepEqual(decodeRecord(text), record);
    assert.deepEqual(decodeKey(encodeKey(record)), identity);
    const changed = chance.mutatedText(text, [".", "0", "v2", "engaged", "\n"]);
    if (changed !== text) assert.equal(decodeRecord(changed), "corrupt");
  }
});
