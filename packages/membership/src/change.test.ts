import assert from "node:assert/strict";
import { test } from "node:test";
import {
  checkAdd,
  checkPromote,
  checkReady,
  checkRemove,
  decodeChange,
  encodeChange,
  type MemberConnectivity,
  type MembershipChange,
  subjectOf,
  type WireChange,
} from "./change.ts";
import { decodeMember, encodeMember, MalformedMember, type Member } from "./member-json.ts";

const HUGE = 2n ** 64n - 1n;
const member: Member = { id: HUGE, peerUrls: ["http://a:1"], isLearner: false, name: "", clientUrls: [] };

// covers: MV-08
test("a member's JSON keeps an id above 2^53 exactly and omits what is empty", () => {
  assert.equal(encodeMember(member), '{"id":18446744073709551615,"peerURLs":["http://a:1"]}');
  assert.deepEqual(decodeMember(encodeMember(member)), member);
  const full = { ...member, isLearner: true, name: "n", clientUrls: ["http://b:2"] };
  assert.equal(
    encodeMember(full),
    '{"id":18446744073709551615,"peerURLs":["http://a:1"],"isLearner":true,"name":"n","clientURLs":["http://b:2"]}',
  );
  assert.deepEqual(decodeMember(encodeMember(full)), full);
});

test("strings are escaped as Go does", () => {
  const named = { ...member, name: 'a<b>&"\\\u2028\u0001é\ud800' };
  assert.equal(
    encodeMember(named),
    '{"id":18446744073709551615,"peerURLs":["http://a:1"],"name":"a\\u003cb\\u003e\\u0026\\"\\\\\\u2028\\u0001é\ufffd"}',
  );
  assert.equal(decodeMember(encodeMember(named)).name, 'a<b>&"\\\u2028\u0001é\ufffd');
});

test("an id or a number inside a name is left alone", () => {
  for (const name of ['","id":5', "7", '\\"', "-1.5e3"]) {
    assert.deepEqual(decodeMember(encodeMember({ ...member, name })), { ...member, name });
  }
});

test("JSON that is not a member is rejected as MalformedMember", () => {
  const table = ["", "{", "[]", "null", "7", '{"peerURLs":[]}', '{"id":"1"}', '{"id":1.5}', '{"id":1e3}', '{"id":-1}'];
  for (const text of [...table, '{"id":18446744073709551616}', '{"id":{"id":1}}']) {
    assert.throws(() => decodeMember(text), MalformedMember, text);
  }
});

test("each change has etcd's encoding in the Raft log", () => {
  const table: [MembershipChange, type: number, context: string][] = [
    [{ kind: "add", member }, 0, '{"id":18446744073709551615,"peerURLs":["http://a:1"]}'],
    [
      { kind: "add", member: { ...member, isLearner: true } },
      3,
      '{"id":18446744073709551615,"peerURLs":["http://a:1"],"isLearner":true}',
    ],
    [{ kind: "promote", id: HUGE }, 0, '{"id":18446744073709551615,"peerURLs":null,"isPromote":true}'],
    [{ kind: "remove", id: HUGE }, 1, ""],
    [
      { kind: "updatePeerUrls", id: HUGE, peerUrls: ["http://a:1", "http://b:1"] },
      2,
      '{"id":18446744073709551615,"peerURLs":["http://a:1","http://b:1"]}',
    ],
  ];
  for (const [change, type, context] of table) {
    const wire = encodeChange(change);
    assert.equal(wire.type, type);
    assert.equal(wire.nodeId, HUGE);
    assert.equal(Buffer.from(wire.context).toString(), context);
    assert.deepEqual(decodeChange(wire), change);
    assert.equal(subjectOf(change), HUGE);
  }
});

test("a context with isPromote false is an addition", () => {
  const context = Buffer.from('{"id":5,"peerURLs":["http://a:1"],"isPromote":false}');
  assert.deepEqual(decodeChange({ type: 0, nodeId: 5n, context }), { kind: "add", member: { ...member, id: 5n } });
});

test("a change whose parts contradict each other is malformed", () => {
  const wire = (type: WireChange["type"], nodeId: bigint, context: string): WireChange => ({
    type,
    nodeId,
    context: Buffer.from(context),
  });
  const table: [WireChange, RegExp][] = [
    [wire(0, 5n, '{"id":6,"peerURLs":[]}'), /change of member 5 describes member 6/],
    [wire(2, 5n, '{"id":6,"peerURLs":[]}'), /change of member 5 describes member 6/],
    [wire(0, 5n, ""), /not JSON/],
    [wire(3, 5n, '{"id":5,"peerURLs":[]}'), /disagree whether member 5 is a learner/],
    [wire(0, 5n, '{"id":5,"peerURLs":[],"isLearner":true}'), /disagree whether member 5 is a learner/],
  ];
  for (const [change, message] of table) {
    assert.throws(() => decodeChange(change), { kind: "MalformedMember", message });
  }
});

/**
 * A cluster as a word with a letter for each member. Ids begin at 1, and the first voter is the member that checks.
 *   S started and connected   s started, connection too young   d started, no connection
 *   u never started           L learner, connected              l learner, no connection
 */
function cluster(word: string): MemberConnectivity[] {
  return [...word].map((letter, at) => ({
    id: BigInt(at + 1),
    isLearner: letter.toLowerCase() === "l",
    isStarted: letter !== "u",
    isSelf: at === 0,
    activeMs: letter === "S" || letter === "L" ? 5001 : letter === "s" ? 5000 : null,
  }));
}

// covers: MB-09 (etcd#21667)
test("a voter can be added if a quorum remains with the new voter counted as down", () => {
  const table: [string, ReturnType<typeof checkAdd>][] = [
    ["S", null],
    ["u", "NotEnoughStartedMembers"],
    ["SS", null],
    ["Sd", "UnhealthyCluster"],
    ["Ss", "UnhealthyCluster"],
    ["Su", "NotEnoughStartedMembers"],
    ["SSS", null],
    ["SSd", "UnhealthyCluster"],
    ["SSs", "UnhealthyCluster"],
    ["SSu", "NotEnoughStartedMembers"],
    ["SSSd", null],
    ["SSSu", null],
    ["SSdd", "UnhealthyCluster"],
    ["SSuu", "NotEnoughStartedMembers"],
    ["SSSS", null],
    ["SSSSd", null],
    ["SSSdd", "UnhealthyCluster"],
    ["SSSuu", "NotEnoughStartedMembers"],
    ["Sl", null],
    ["SSl", null],
    ["SdL", "UnhealthyCluster"],
  ];
  for (const [word, refusal] of table) assert.equal(checkAdd(cluster(word), false), refusal, word);
});

test("a learner is added if most voters are connected, started or not", () => {
  const table: [string, ReturnType<typeof checkAdd>][] = [
    ["S", null],
    ["u", null],
    ["SS", null],
    ["Sd", "UnhealthyCluster"],
    ["Su", "UnhealthyCluster"],
    ["SSS", null],
    ["SSd", null],
    ["Sdd", "UnhealthyCluster"],
    ["SSSu", null],
  ];
  for (const [word, refusal] of table) assert.equal(checkAdd(cluster(word), true), refusal, word);
});

test("a member can be removed if a quorum of the remaining voters is available", () => {
  const table: [string, id: bigint, ReturnType<typeof checkRemove>][] = [
    ["S", 1n, "NotEnoughStartedMembers"],
    ["SS", 1n, null],
    ["SS", 2n, null],
    ["Sd", 2n, null],
    ["Ss", 2n, "UnhealthyCluster"],
    ["Sd", 1n, "UnhealthyCluster"],
    ["Su", 2n, null],
    ["Su", 1n, "NotEnoughStartedMembers"],
    ["SSS", 3n, null],
    ["SSS", 1n, null],
    ["SSd", 3n, null],
    ["SSd", 2n, "UnhealthyCluster"],
    ["SSd", 1n, "UnhealthyCluster"],
    ["SSs", 3n, "UnhealthyCluster"],
    ["Suu", 1n, "NotEnoughStartedMembers"],
    ["SSu", 2n, "NotEnoughStartedMembers"],
    ["SSSSd", 4n, null],
    ["SSSdd", 3n, "UnhealthyCluster"],
    ["Sl", 2n, null],
    ["SddL", 4n, null],
    ["SSS", 9n, null],
    ["Suu", 9n, "NotEnoughStartedMembers"],
  ];
  for (const [word, id, refusal] of table) assert.equal(checkRemove(cluster(word), id), refusal, `${word} - ${id}`);
});

test("a learner can be promoted if a quorum has started, counting the learner", () => {
  const table: [string, ReturnType<typeof checkPromote>][] = [
    ["SL", null],
    ["SdL", null],
    ["SuL", null],
    ["uL", "NotEnoughStartedMembers"],
    ["SuuL", "NotEnoughStartedMembers"],
    ["SSuL", null],
    ["SuuuL", "NotEnoughStartedMembers"],
    ["SSuuL", null],
  ];
  for (const [word, refusal] of table) assert.equal(checkPromote(cluster(word)), refusal, word);
});

// covers: MB-12 (etcd#15096)
test("a learner is ready with nine tenths of the leader's log and a live connection", () => {
  const ready = { match: 90, leaderMatch: 100, isLearner: true, isConnected: true };
  assert.equal(checkReady(ready), null);
  assert.equal(checkReady({ ...ready, match: 89 }), "LearnerNotReady");
  assert.equal(checkReady({ ...ready, match: 0 }), "LearnerNotReady");
  assert.equal(checkReady({ ...ready, match: null }), "MemberNotFound");
  assert.equal(checkReady({ ...ready, isConnected: false }), "LearnerNotReady");
  // A voter passes this check, and is rejected when the change is applied.
  assert.equal(checkReady({ ...ready, isLearner: false, isConnected: false }), null);
});
