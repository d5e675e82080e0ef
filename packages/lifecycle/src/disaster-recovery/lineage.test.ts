import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member } from "@quorate/member";
import type { Superseded } from "../supervisor/actions.ts";
import { LineageInquiry, type Supersession } from "./lineage.ts";

const NEWS: Supersession = { clusterId: "c2", by: "rescue", atMs: 1, memberId: "a" };

/** Creates one member of three, whose lineage requests get `answer`, or no response if that is null. */
function inquiryWith(answer: Supersession | null) {
  const members = [1n, 2n, 3n].map((id) => ({ id, peerUrls: [`http://m${id}`] }));
  const other = members[1]!;
  const member = {
    id: 1n,
    options: { heartbeatMs: 100, electionTicks: 10 },
    network: { activeSinceMs: () => 0 },
    consensus: { lastEntry: { term: 2, index: 9 } },
    state: {
      store: { revision: 5 },
      auth: { revision: 1, isEnabled: false },
      membership: {
        clusterId: 7n,
        members: () => members,
        member: (id: bigint) => members.find((each) => each.id === id),
      },
    },
  } as unknown as Member;
  const asked: string[] = [];
  const told: Superseded[] = [];
  const positions: string[] = [];
  const supersession = async (urls: readonly string[], ...rest: [bigint, bigint, number, { position: string }]) => {
    positions.push(rest[3].position);
    asked.push(urls[0]!);
    return answer === null ? ({ kind: "unreachable" } as const) : ({ kind: "answered", news: answer } as const);
  };
  const inquiry = new LineageInquiry({ member, client: { supersession }, replaced: (news) => told.push(news) });
  return { inquiry, member, other, asked, positions, told };
}

test("a rejection that carries the supersession fences the member immediately, even if no lineage request succeeds", () => {
  const { inquiry, other, told } = inquiryWith(null);
  inquiry.rejectedBy(other.id, NEWS);
  assert.deepEqual(told, [{ ...NEWS, kind: "superseded", peerUrl: other.peerUrls[0] }]);
});

test("a peer that rejects without a supersession is queried, one request at a time, and its response fences the member", async () => {
  const { inquiry, other, asked, told } = inquiryWith(NEWS);
  for (const id of [other.id, other.id, 99n]) inquiry.rejectedBy(id, null);
  await inquiry.askOthers();
  assert.deepEqual([asked, told.map(({ memberId }) => memberId)], [[other.peerUrls[0]], ["a"]]);
});

test("a member whose Raft log has grown since the rescue does not accept the offered ID", () => {
  const { inquiry, member, other, told } = inquiryWith(null);
  const { term, index } = member.consensus.lastEntry;
  for (const last of [index, index - 1]) inquiry.rejectedBy(other.id, { ...NEWS, upTo: { term, index: last } });
  assert.deepEqual(
    told.map(({ memberId }) => memberId),
    ["a", null],
  );
});

test("a member fenced by a rescue reports the writes that it accepted while its request was in flight", async () => {
  const news = { ...NEWS, upTo: { term: 2, index: 5 } };
  for (const isRejected of [false, true]) {
    const { inquiry, member, other, positions } = inquiryWith(news);
    inquiry.rejectedBy(other.id, null);
    Object.assign(member.consensus, { lastEntry: { term: 2, index: 12 } });
    if (isRejected) inquiry.rejectedBy(other.id, news);
    await inquiry.askOthers();
    await inquiry.reported();
    assert.deepEqual(
      positions.map((text) => text.split(",")[2]),
      ["9", "12"],
    );
  }
});
