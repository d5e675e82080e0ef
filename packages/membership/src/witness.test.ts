import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import { decodeChange, encodeChange } from "./change.ts";
import { decodeMember, MalformedMember } from "./member-json.ts";
import { Membership } from "./membership.ts";
import { FakeTables } from "./testing/fake-tables.ts";
import { decodeWitness, encodeWitness } from "./witness.ts";

const witness = { id: 9n, location: "s3://bucket/site", voterCount: 2, sequence: 0 };

function votersOf(count: number, tables = new FakeTables()): Membership {
  const membership = new Membership(1n, tables);
  for (let id = 1n; id <= count; id++) {
    membership.add({ id, peerUrls: [`http://m${id}:2380`], isLearner: false, name: "", clientUrls: [] });
  }
  return membership;
}

test("a witness is stored beside the members, and its sequence number never decreases", () => {
  const tables = new FakeTables();
  const membership = votersOf(2, tables);
  membership.apply({ kind: "addWitness", witness });
  for (const sequence of [5, 3]) membership.apply({ kind: "updateWitness", witness: { ...witness, sequence } });
  const loaded = new Membership(1n, tables);
  loaded.load();
  assert.deepEqual([loaded.witness, loaded.members().length], [{ ...witness, sequence: 5 }, 2]);
});

test("a witness is added only to the even number of voters that it was meant for", () => {
  const verdict = (count: number, voterCount: number) =>
    votersOf(count).validate({ kind: "addWitness", witness: { ...witness, voterCount } }, 1);
  assert.deepEqual([verdict(2, 2), verdict(4, 4)], [null, null]);
  for (const each of [verdict(1, 1), verdict(3, 3), verdict(4, 2)]) assert.equal(each, "NotEnoughStartedMembers");
});

test("a cluster has one witness at a time, and a witness's ID is never reused", () => {
  const membership = votersOf(2);
  const other = { kind: "addWitness", witness: { ...witness, id: 10n } } as const;
  membership.apply({ kind: "addWitness", witness });
  assert.equal(membership.validate(other, 1), "MemberExists");
  membership.apply({ kind: "remove", id: witness.id });
  assert.equal(membership.validate({ kind: "addWitness", witness }, 1), "MemberNotFound");
  assert.equal(membership.validate(other, 1), null);
});

test("the last member beside a witness cannot be removed", () => {
  const membership = votersOf(2);
  membership.apply({ kind: "addWitness", witness });
  membership.apply({ kind: "remove", id: 1n });
  assert.equal(membership.validate({ kind: "remove", id: 2n }, 1), "NotEnoughStartedMembers");
});

test("a witness cannot be decoded as a member", () => {
  assert.throws(() => decodeMember(encodeWitness(witness)), MalformedMember);
});

property("a change of the witness is read as it was written, and a corrupt witness is rejected or valid", (round) => {
  for (const chance of round.cases(300)) {
    const location = chance.list(chance.below(5), () => chance.pick([...'"\\/\u00e91:'])).join("");
    const some = { id: chance.bytes(8).readBigUInt64BE() | 1n, location, voterCount: 2, sequence: chance.below(1000) };
    const change = { kind: chance.pick(["addWitness", "updateWitness"] as const), witness: some };
    assert.deepEqual(decodeChange(encodeChange(change)), change);
    const corrupt = chance.mutatedText(encodeWitness(some), ['"id":1,', '"sequence":-1,']);
    const read = round.attempt(() => decodeWitness(corrupt), MalformedMember);
    if (read) assert.equal(encodeWitness(decodeWitness(encodeWitness(read))!), encodeWitness(read));
  }
});
