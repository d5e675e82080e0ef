import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member, MemberList } from "./member-json.ts";
import {
  correctingRows,
  type MembershipEvent,
  type MembershipRecords,
  membersOfDirectory,
  membersOfSnapshot,
} from "./reconciliation.ts";
import { decodeV2Store, encodeV2Store } from "./v2-store.ts";

const voter = (id: bigint): Member => ({
  id,
  peerUrls: [`http://m${id}:2380`],
  isLearner: false,
  name: "",
  clientUrls: [],
});
const learner = (id: bigint): Member => ({ ...voter(id), isLearner: true });
const list = (members: Member[], removedIds: bigint[] = []): MemberList => ({ members, removedIds });
const add = (member: Member): MembershipEvent => ({ kind: "add", member });
const PROMOTED: readonly MembershipEvent[] = [add(learner(2n)), { kind: "promote", id: 2n }];

/** By default, the records of an etcd 3.5 that is the only member. */
function records(fields: Partial<MembershipRecords>): MembershipRecords {
  const alone = list([voter(1n)]);
  const snapshot = { voters: [1n], learners: [] };
  return {
    tables: alone,
    clusterVersion: "3.5.0",
    stored: null,
    snapshot,
    v2Store: alone,
    applied: [],
    pending: [],
    ...fields,
  };
}

test("promotions, URLs and names that the tables of etcd 3.5 lack come from the log", () => {
  const applied: MembershipEvent[] = [
    ...PROMOTED,
    { kind: "updatePeerUrls", id: 2n, peerUrls: ["http://new:2380"] },
    { kind: "publish", id: 2n, name: "m2", clientUrls: ["http://new:2379"] },
  ];
  const stored = { voters: [2n, 1n], learners: [] };
  assert.deepEqual(
    membersOfDirectory(records({ tables: list([voter(1n), learner(2n)]), applied, stored })),
    list([voter(1n), { ...voter(2n), peerUrls: ["http://new:2380"], name: "m2", clientUrls: ["http://new:2379"] }]),
  );
});

test("the rows and the stored configuration of the cluster before a restore are dropped", () => {
  const restored = records({ tables: list([voter(9n)], [1n]), stored: { voters: [9n], learners: [] } });
  assert.deepEqual(membersOfDirectory(restored), list([voter(1n)]));
  assert.deepEqual(
    correctingRows(restored.tables, list([voter(1n)])).map(
      ({ table, key, value }) => `${table} ${key} ${value !== null}`,
    ),
    ["members 9 false", "members 1 true", "members_removed 1 false"],
  );
  assert.deepEqual(correctingRows(restored.tables, restored.tables), []);
});

test("changes that etcd 3.4 has stored beyond its applied index are left to be applied again", () => {
  const ahead = records({ clusterVersion: "3.4.0", tables: list([voter(1n), voter(2n)]), pending: PROMOTED });
  assert.deepEqual(membersOfDirectory(ahead), list([voter(1n)]));
});

test("a further learner counts only if etcd gave it a row", () => {
  for (const clusterVersion of ["3.5.0", "3.6.0", "3.7.0"]) {
    const tables = list([voter(1n), learner(2n), learner(3n)]);
    const applied = [2n, 3n, 4n].map((id) => add(learner(id)));
    assert.deepEqual(membersOfDirectory(records({ clusterVersion, tables, applied })), tables);
  }
});

test("a promotion that the tables lack is corrected in etcd 3.6, and is a conflict in 3.7, which starts from the tables", () => {
  const stale = { tables: list([voter(1n), learner(2n)]), applied: PROMOTED };
  assert.deepEqual(membersOfDirectory(records({ ...stale, clusterVersion: "3.6.0" })), list([voter(1n), voter(2n)]));
  assert.throws(
    () => membersOfDirectory(records({ ...stale, clusterVersion: "3.7.0" })),
    /learners \[2\], but Raft has voters \[1, 2\]/,
  );
});

test("a listed member that Raft does not know is a conflict until it is removed", () => {
  const surplus = list([voter(1n), voter(9n)]);
  for (const clusterVersion of ["3.5.0", "3.6.0"]) {
    assert.throws(() => membersOfDirectory(records({ clusterVersion, tables: surplus, v2Store: surplus })), {
      surplusIds: [9n],
    });
    const removed = records({
      clusterVersion,
      tables: list([voter(1n)], [9n]),
      v2Store: surplus,
      applied: [{ kind: "remove", id: 9n }],
    });
    assert.deepEqual(membersOfDirectory(removed).members, [voter(1n)]);
  }
});

test("a learner whose URLs were updated is a conflict, unless it is gone or the database shows its role", () => {
  const updated: MembershipEvent[] = [
    add(learner(2n)),
    { kind: "updatePeerUrls", id: 2n, peerUrls: ["http://new:2380"] },
  ];
  const promoted: MembershipEvent[] = [...updated, { kind: "promote", id: 2n }];
  const [asLearner, asVoter] = [list([voter(1n), learner(2n)]), list([voter(1n), voter(2n)])];
  const stored = { voters: [1n], learners: [2n] };
  const open: readonly Partial<MembershipRecords>[] = [
    { tables: asLearner, applied: updated, stored },
    { tables: asLearner, applied: promoted, stored },
    { tables: asLearner, snapshot: stored, v2Store: asVoter, stored },
    { clusterVersion: "3.4.0", tables: asVoter, pending: promoted },
    { clusterVersion: "3.6.0", tables: asVoter, applied: promoted, stored },
  ];
  for (const fields of open) assert.throws(() => membersOfDirectory(records(fields)), { surplusIds: [2n] });
  const roles = (fields: Partial<MembershipRecords>): boolean[] =>
    membersOfDirectory(records(fields)).members.map(({ isLearner }) => isLearner);
  assert.deepEqual(roles({ tables: asVoter, applied: promoted, stored: { voters: [1n, 2n], learners: [] } }), [
    false,
    false,
  ]);
  assert.deepEqual(roles({ clusterVersion: "3.6.0", tables: asLearner, applied: updated, stored }), [false, true]);
  assert.deepEqual(roles({ applied: [...promoted, { kind: "remove", id: 2n }] }), [false]);
});

test("records that leave the answer open are a conflict", () => {
  const conflicts: readonly [Partial<MembershipRecords>, RegExp][] = [
    [{ v2Store: null }, /\.snap file.* is missing/],
    [{ snapshot: { voters: [1n, 2n], learners: [] } }, /list has \[1\], but Raft has voters \[1, 2\]/],
    [{ clusterVersion: "3.6.0", snapshot: { voters: [1n, 2n], learners: [] } }, /list has \[1\], but Raft/],
    [{ clusterVersion: "3.6.0", tables: list([voter(1n)], [1n]) }, /member 1 is also listed as removed/],
    [{ applied: PROMOTED, stored: { voters: [1n, 3n], learners: [] } }, /has stored voters \[1, 3\]/],
  ];
  for (const [fields, message] of conflicts) {
    assert.throws(() => membersOfDirectory(records(fields)), { message, surplusIds: [] });
  }
});

test("a leader's snapshot has the members of its v2 store before etcd 3.6, and those of its tables since", () => {
  const right = list([voter(1n), voter(2n)], [3n]);
  const sent = {
    tables: list([voter(1n), learner(2n), voter(9n)]),
    v2Store: right,
    snapshot: { voters: [1n, 2n], learners: [] },
  };
  assert.deepEqual(membersOfSnapshot(records(sent)), right);
  assert.throws(() => membersOfSnapshot(records({ ...sent, clusterVersion: "3.6.0" })), { surplusIds: [9n] });
});

test("a v2 store decodes to the members that were encoded, and names what the v2 API has stored", () => {
  const members = [{ ...learner(2n ** 64n - 1n), name: "m", clientUrls: ["http://m:2379"] }];
  const text = Buffer.from(
    encodeV2Store({ members: () => members, removedIds: () => [7n], clusterVersion: null }),
  ).toString();
  assert.deepEqual(decodeV2Store(Buffer.from(text)), { members, removedIds: [7n], userPaths: [], isByEtcd: false });
  const store = JSON.parse(text);
  const users = { Path: "/2/users", Children: {} };
  store.Root.Children["2"] = { Children: { enabled: { Path: "/2/enabled", Children: null }, users } };
  const paths = (): readonly string[] => decodeV2Store(Buffer.from(JSON.stringify(store))).userPaths;
  assert.deepEqual(paths(), []);
  users.Children = { root: { Path: "/2/users/root" } };
  store.Root.Children["1"].Children = { key: { Path: "/1/key" } };
  assert.deepEqual(paths(), ["/1/key", "/2/users/root"]);
  for (const bad of ["", "{}", "null", text.replace('raftAttributes":', 'other":')]) {
    assert.throws(() => decodeV2Store(Buffer.from(bad)), { kind: "MalformedMember" });
  }
});
