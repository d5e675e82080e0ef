import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { type CachedMemberList, encodeCachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { property } from "@quorate/platform/testing";
import { readCachedMemberList, writeCachedMemberList } from "./member-list-cache.ts";

const directory = mkdtempSync(join(tmpdir(), "quorate-roster-"));
mkdirSync(join(directory, "member"));
after(() => rmSync(directory, { recursive: true }));

function readAs(text: string): CachedMemberList | null {
  writeCachedMemberList(directory, text);
  return readCachedMemberList(directory);
}

property("a roster is read as it was written, and a damaged one is none or has ids of 64 bits", (round) => {
  for (const chance of round.cases(100)) {
    const id = (): bigint => chance.bytes(8).readBigUInt64BE();
    const member = { id: id(), peerUrls: ["http://a:2380"], isLearner: chance.oneIn(2), name: "a", clientUrls: [] };
    const replaces = chance.list(chance.below(3), () => id().toString(16));
    const memberList = { clusterId: id(), memberId: member.id, members: [member], replaces };
    assert.deepEqual(readAs(encodeCachedMemberList(memberList)), memberList);
    const read = readAs(chance.mutatedText(encodeCachedMemberList(memberList)));
    if (read === null) continue;
    assert.ok(read.clusterId < 2n ** 64n && read.memberId < 2n ** 64n);
    assert.ok(read.replaces.every((each) => typeof each === "string"));
  }
});

test("a cached member list with an invalid ID is ignored", () => {
  const good = { clusterId: "a", memberId: "b", members: [], replaces: ["c"] };
  assert.notEqual(readAs(JSON.stringify(good)), null);
  for (const wrong of [{ clusterId: "b2b9265dcf4690071992547409934cbc" }, { memberId: 11 }, { replaces: [null] }]) {
    assert.equal(readAs(JSON.stringify({ ...good, ...wrong })), null);
  }
});
