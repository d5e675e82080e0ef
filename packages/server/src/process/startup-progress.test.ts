import assert from "node:assert/strict";
import test from "node:test";
import { type StartedMember, waitOf } from "./startup-progress.ts";

/** Returns member 1 of a cluster of `size`, connected to the members whose IDs are in `reached`. */
function member(size: number, reached: readonly bigint[], leader = 0n): StartedMember {
  const voters = Array.from({ length: size }, (_, i) => ({
    id: BigInt(i + 1),
    name: `m${i + 1}`,
    peerUrls: [`http://h${i + 1}:2380`],
    clientUrls: [],
    isLearner: false,
  }));
  return {
    id: 1n,
    consensus: { leader, witnessStatus: null },
    state: { membership: { voters: () => voters } },
    network: { activeSinceMs: (id) => (reached.includes(id) ? 5 : null) },
  };
}

test("a member reports how many peers it is waiting for, and which", () => {
  const needed = (needed: number, size: number): string => `${needed} of ${size} have to run before clients are served`;
  for (const [waiting, text] of [
    [member(2, []), `waiting for one more member, m2 at http://h2:2380: ${needed(2, 2)}`],
    [member(3, []), `waiting for one more member, any of m2 at http://h2:2380, m3 at http://h3:2380: ${needed(2, 3)}`],
    [
      member(5, [4n]),
      `waiting for one more member, any of m2 at http://h2:2380, m3 at http://h3:2380, m5 at http://h5:2380: ${needed(3, 5)}`,
    ],
    [member(3, [2n]), "waiting for the members to elect a leader"],
    [member(3, [2n], 2n), "waiting for the leader's answer"],
    [member(0, []), "waiting for the cluster's leader to send its log"],
  ] as const) {
    assert.equal(waitOf(waiting).text, text);
  }
});

test("an observer reports the problem with each of its connections", () => {
  const connections = [
    { memberId: 1n, urls: ["http://h1:2380"], status: null, problem: "cluster ID mismatch" },
    { memberId: 2n, urls: ["http://h2:2380"], status: null, problem: "" },
  ];
  const { text, isStuck } = waitOf({ ...member(2, []), upstream: { connections, isFetching: false } });
  assert.equal(
    text,
    "waiting for a member to follow; http://h1:2380: cluster ID mismatch; http://h2:2380: no answer yet",
  );
  assert.ok(isStuck);
});

test("a member counts a witness that would vote for it, and otherwise says why the witness would not", () => {
  const textOf = (size: number, status: object): string => {
    const witnessStatus = {
      problem: null,
      error: null,
      isEngaged: false,
      sequence: 0,
      isSlow: false,
      lacksEntriesOf: null,
      ...status,
    };
    return waitOf({ ...member(size, []), consensus: { leader: 0n, witnessStatus } }).text;
  };
  assert.equal(textOf(2, {}), "waiting for the members to elect a leader");
  assert.match(textOf(4, {}), /one more member, .* 2 of 4 have to run before clients are served$/);
  assert.match(textOf(2, { lacksEntriesOf: 2n }), /2 of 2 .* m2 may have acknowledged writes that this member lacks$/);
  assert.match(textOf(2, { problem: "old data" }), /data directory is an old copy, .* put the newest copy back$/);
  assert.match(textOf(2, { problem: "unreachable", error: new Error("EIO") }), /cannot use the witness \(EIO\)$/);
  assert.equal(
    textOf(1, { problem: "missing" }),
    "waiting, because this member cannot use the witness (its record is missing)",
  );
});
