import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { AlarmAction, AlarmType, encodeRaftRequest, RaftOp } from "@quorate/api";
import {
  AlarmRequest,
  AuthRoleAddRequest,
  AuthUserAddRequest,
  AuthUserDeleteRequest,
  ClusterVersionSetRequest,
  CompactionRequest,
  DeleteRangeRequest,
  KeyValue,
  LeaseCheckpointRequest,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  PutRequest,
  RangeRequest,
  TxnRequest,
} from "@quorate/api/messages";
import { AuthStore } from "@quorate/auth";
import { encodeChange, encodeMember, type Member, type MembershipChange } from "@quorate/membership";
import { TABLES, type Table } from "@quorate/mvcc";
import { collect } from "@quorate/mvcc/testing";
import { BrokenInvariant, unlimitedBudget } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { ConfChangeType, type ConfState, Entry, EntryType, encodeConfChange, index, term } from "@quorate/raft";
import { MemberCounters } from "../counters/member-counters.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { confStateJson, parseConfState } from "./applied-state.ts";
import { Applier } from "./applier.ts";

/** An applier on the state of a member that is not started. */
class Fixture {
  readonly simulated: SimulatedMember;
  readonly outcomes: string[] = [];
  readonly terms: number[] = [];
  readonly changes: string[] = [];
  readonly pace = unlimitedBudget();
  readonly applier: Applier;
  isOwn = true;
  #index = 0;

  static async open(nowMs = 1000): Promise<Fixture> {
    const simulated = new SimulatedMember();
    simulated.platform.nowMs = nowMs;
    await simulated.open();
    return new Fixture(simulated);
  }

  constructor(simulated: SimulatedMember) {
    this.simulated = simulated;
    this.applier = new Applier(
      this.simulated.resources.state,
      1,
      0,
      this.pace,
      new MemberCounters(this.simulated.platform),
      {
        isOwn: () => this.isOwn,
        entryApplied: (_high, low, outcome) =>
          this.outcomes.push(`${low} ${outcome.error ?? "ok"} ${outcome.revision}`),
        applyConfChange: (change) => confState({ voters: change.nodeId === 0n ? [] : [change.nodeId] }),
        membershipChanged: (change) => this.changes.push(change.kind),
        clusterVersionSet: (version) => this.changes.push(version),
        termBegan: (began) => this.terms.push(began),
        loggedIn: () => {},
        credentialsDropped: () => {},
        permissionsChanged: () => {},
      },
    );
  }

  /** Applies one operation, and asserts that the applied index advanced whatever the result. */
  apply(op: RaftOp, bytes: Uint8Array, entryTerm = 1): string {
    const at = ++this.#index;
    const data = encodeRaftRequest(1, at, Buffer.alloc(0), 0, op, bytes, 0, bytes.length);
    this.applier.apply(new Entry(EntryType.Normal, term(entryTerm), index(at), data));
    assert.equal(this.simulated.member.state.backend.appliedIndex, at);
    return this.outcomes.at(-1)!.slice(String(at).length + 1);
  }

  entry(type: EntryType, data: Uint8Array, entryTerm = 1): void {
    const at = ++this.#index;
    this.applier.apply(new Entry(type, term(entryTerm), index(at), data));
    assert.equal(this.simulated.member.state.backend.appliedIndex, at);
  }

  /** Returns the keys and values of a database table. */
  rows(table: Table): Buffer[] {
    const rows: Buffer[] = [];
    this.simulated.storage.scan(table, (key, value) => rows.push(Buffer.from(key), Buffer.from(value)));
    return rows;
  }

  flush(): void {
    const { backend } = this.simulated.member.state;
    backend.flush((error) => assert.equal(error, null));
    while (this.simulated.databases.step()) {
      // Run until the commit is durable.
    }
    assert.equal(backend.flushedIndex, this.#index);
  }
}

function confState(fields: Partial<ConfState>): ConfState {
  return { voters: [], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false, ...fields };
}

const a = Buffer.from("a");
const put = (lease = 0n): Uint8Array => PutRequest.encode({ key: a, value: a, lease });
const grant = (ID: bigint): Uint8Array => LeaseGrantRequest.encode({ ID, TTL: 60 });
const alarm = (action: number, type: number): Uint8Array => AlarmRequest.encode({ action, memberID: 1n, alarm: type });

function conf(): Uint8Array {
  const member = { id: 9n, peerUrls: ["http://a:1"], isLearner: false, name: "n", clientUrls: [] };
  return encodeConfChange({
    id: 0n,
    type: ConfChangeType.AddNode,
    nodeId: 9n,
    context: Buffer.from(encodeMember(member)),
  });
}

/** Applies entries of every kind and returns their results. Most have no effect. */
function everything(fixture: Fixture): string[] {
  fixture.entry(EntryType.ConfChange, conf());
  fixture.entry(EntryType.Normal, Buffer.alloc(0));
  return [
    fixture.apply(RaftOp.Put, put()),
    fixture.apply(RaftOp.Put, put(99n)),
    fixture.apply(RaftOp.LeaseGrant, grant(7n)),
    fixture.apply(RaftOp.LeaseGrant, grant(7n)),
    fixture.apply(RaftOp.Put, put(7n)),
    fixture.apply(RaftOp.LeaseRevoke, LeaseRevokeRequest.encode({ ID: 99n })),
    fixture.apply(RaftOp.DeleteRange, DeleteRangeRequest.encode({ key: Buffer.from("none") })),
    fixture.apply(RaftOp.Compaction, CompactionRequest.encode({ revision: 99 })),
    fixture.apply(RaftOp.Compaction, CompactionRequest.encode({ revision: 2 })),
    fixture.apply(RaftOp.Compaction, CompactionRequest.encode({ revision: 2 })),
    fixture.apply(RaftOp.Txn, TxnRequest.encode({ success: [{ requestRange: { key: a, revision: 50 } }] } as never)),
    fixture.apply(RaftOp.Alarm, alarm(AlarmAction.GET, AlarmType.NONE)),
    fixture.apply(RaftOp.Alarm, alarm(AlarmAction.DEACTIVATE, AlarmType.CORRUPT)),
    fixture.apply(RaftOp.Alarm, alarm(AlarmAction.ACTIVATE, AlarmType.NOSPACE)),
    fixture.apply(RaftOp.Put, put()),
    fixture.apply(RaftOp.LeaseRevoke, LeaseRevokeRequest.encode({ ID: 7n })),
    fixture.apply(RaftOp.ClusterVersionSet, ClusterVersionSetRequest.encode({ ver: "3.7.0" })),
  ];
}

// covers: AP-04 (etcd#13946, etcd#14419)
test("the applied index advances with every entry: rejected, failed, empty, read-only, or a configuration change", async () => {
  const fixture = await Fixture.open();
  assert.deepEqual(everything(fixture), [
    "ok 2",
    "LeaseNotFound 2",
    "ok 2",
    "LeaseExists 2",
    "ok 3",
    "LeaseNotFound 3",
    "ok 3",
    "FutureRevision 3",
    "ok 3",
    "Compacted 3",
    "FutureRevision 3",
    "ok 3",
    "ok 3",
    "ok 3",
    "NoSpace 3",
    "ok 4",
    "ok 4",
  ]);
  fixture.flush();
  assert.deepEqual(fixture.terms, [1]);
});

// covers: AP-07 (etcd#21432), AP-09 (etcd#14149)
test("the applied state depends only on the entries, not on clocks, waiters or the member", async () => {
  const one = await Fixture.open(1000);
  const other = await Fixture.open(987_654_321);
  other.simulated.member.state.lessor.promote(0);
  everything(one);
  everything(other);
  one.flush();
  other.flush();
  assert.deepEqual(collect(one.simulated.storage), collect(other.simulated.storage));
  for (const table of TABLES) {
    assert.deepEqual(one.rows(table), other.rows(table), table);
  }
  assert.ok(one.rows("alarm").length > 0);
});

test("an unknown operation or undecodable bytes stop the applier before anything is changed", async () => {
  const operation = (op: number): Uint8Array =>
    encodeRaftRequest(1, 1, Buffer.alloc(0), 0, op as RaftOp, Buffer.alloc(0), 0, 0);
  for (const data of [
    operation(5000),
    encodeRaftRequest(1, 1, Buffer.alloc(0), 0, RaftOp.Put, Buffer.from([0xff]), 0, 1),
    Buffer.from([0xff]),
  ]) {
    const fixture = await Fixture.open();
    const entry = new Entry(EntryType.Normal, term(1), index(1), data);
    assert.throws(() => fixture.applier.apply(entry));
    assert.deepEqual(fixture.outcomes, []);
    assert.equal(fixture.simulated.member.state.backend.appliedIndex, 0);
  }
  const fixture = await Fixture.open();
  const unknown = new Entry(EntryType.Normal, term(1), index(1), operation(5000));
  assert.throws(() => fixture.applier.apply(unknown), BrokenInvariant);
});

// covers: AP-14
test("requests that other members accept are applied: unknown protobuf groups, txns nested deeper than the stack", async () => {
  const fixture = await Fixture.open();
  const group = Buffer.from("a3060801a406", "hex");
  assert.equal(fixture.apply(RaftOp.Put, Buffer.concat([put(), group])), "ok 2");
  const writer = new Writer();
  const starts: number[] = [];
  for (let level = 1; level < 4999; level++) starts.push(writer.begin(0x12), writer.begin(0x22));
  writer.raw(TxnRequest.encode({ success: [{ requestPut: { key: a, value: a } }] }), 0, 10);
  for (const start of starts.reverse()) writer.finish(start);
  const deep = writer.copy();
  assert.equal(fixture.apply(RaftOp.Txn, deep), "ok 3");
  const raise = alarm(AlarmAction.ACTIVATE, AlarmType.NOSPACE);
  assert.equal(fixture.apply(RaftOp.Alarm, raise), "ok 3");
  assert.equal(fixture.apply(RaftOp.Txn, deep), "NoSpace 3");
});

test("the CORRUPT alarm rejects every write, but not the requests that list and disarm it", async () => {
  const fixture = await Fixture.open();
  fixture.apply(RaftOp.LeaseGrant, grant(7n));
  fixture.apply(RaftOp.Alarm, alarm(AlarmAction.ACTIVATE, AlarmType.CORRUPT));
  fixture.apply(RaftOp.Alarm, alarm(AlarmAction.ACTIVATE, AlarmType.NOSPACE));
  const txn = TxnRequest.encode({ success: [{ requestDeleteRange: { key: a } }] } as never);
  for (const [op, bytes] of [
    [RaftOp.Put, put()],
    [RaftOp.DeleteRange, DeleteRangeRequest.encode({ key: a })],
    [RaftOp.Txn, txn],
    [RaftOp.Compaction, CompactionRequest.encode({ revision: 1 })],
    [RaftOp.LeaseGrant, grant(8n)],
    [RaftOp.LeaseRevoke, LeaseRevokeRequest.encode({ ID: 7n })],
  ] as const) {
    assert.equal(fixture.apply(op, bytes), "Corrupt 1");
  }
  assert.equal(fixture.apply(RaftOp.Alarm, alarm(AlarmAction.DEACTIVATE, AlarmType.CORRUPT)), "ok 1");
  assert.equal(fixture.apply(RaftOp.Put, put()), "NoSpace 1");
});

test("the Raft configuration is stored with the entry that produced it, for any member IDs", async () => {
  const fixture = await Fixture.open();
  fixture.entry(EntryType.ConfChange, conf());
  fixture.flush();
  const stored = fixture.simulated.storage.get("meta", Buffer.from("confState"));
  assert.equal(Buffer.from(stored!).toString(), '{"voters":[9],"auto_leave":false}');
  for (const state of [
    confState({}),
    confState({ voters: [1n], autoLeave: true }),
    confState({
      voters: [2n ** 64n - 1n, 2n ** 53n + 1n],
      learners: [5n],
      votersOutgoing: [6n, 7n],
      learnersNext: [8n],
    }),
  ]) {
    assert.deepEqual(parseConfState(confStateJson(state)), state);
  }
});

// covers: MB-02, MB-06, MB-13
test("an invalid membership change affects neither the state nor Raft, but still advances the applied index", async () => {
  const fixture = await Fixture.open();
  const { membership } = fixture.simulated.member.state;
  const member = (id: bigint, url: string, isLearner = false): Member => ({
    id,
    peerUrls: [url],
    isLearner,
    name: "",
    clientUrls: [],
  });
  const apply = (change: MembershipChange): string => {
    const before = fixture.changes.length;
    fixture.entry(EntryType.ConfChange, encodeConfChange({ id: 5n, ...encodeChange(change) }));
    const told = fixture.changes.length > before ? ` ${fixture.changes.at(-1)}` : "";
    return fixture.outcomes.at(-1)!.split(" ")[1]! + told;
  };
  assert.equal(apply({ kind: "add", member: member(1n, "http://a:1") }), "ok add");
  assert.equal(apply({ kind: "add", member: member(1n, "http://b:1") }), "MemberExists");
  assert.equal(apply({ kind: "add", member: member(2n, "http://a:1") }), "PeerUrlExists");
  assert.equal(apply({ kind: "add", member: member(2n, "http://b:1", true) }), "ok add");
  assert.equal(apply({ kind: "add", member: member(3n, "http://c:1", true) }), "TooManyLearners");
  assert.equal(apply({ kind: "updatePeerUrls", id: 2n, peerUrls: ["http://d:1"] }), "ok updatePeerUrls");
  assert.equal(membership.member(2n)?.isLearner, true);
  assert.equal(apply({ kind: "promote", id: 2n }), "ok promote");
  assert.equal(apply({ kind: "promote", id: 2n }), "MemberNotLearner");
  assert.equal(apply({ kind: "remove", id: 2n }), "ok remove");
  assert.equal(apply({ kind: "add", member: member(2n, "http://b:1") }), "MemberNotFound");
  assert.deepEqual(fixture.simulated.resources.state.confState.voters, [], "raft heard of a change of node 0");
});

// covers: LE-06
test("the next leader uses the checkpointed remaining TTLs of leases", async () => {
  const fixture = await Fixture.open();
  fixture.apply(RaftOp.LeaseGrant, LeaseGrantRequest.encode({ ID: 7n, TTL: 600 }));
  fixture.apply(RaftOp.LeaseCheckpoint, LeaseCheckpointRequest.encode({ checkpoints: [{ ID: 7n, remainingTTL: 40 }] }));
  const { lessor } = fixture.simulated.member.state;
  lessor.promote(0);
  assert.equal(lessor.timeToLive(7n)?.remainingSeconds, 40);
});

test("a read that another member put into the Raft log changes nothing", async () => {
  const fixture = await Fixture.open();
  assert.equal(fixture.apply(RaftOp.Range, RangeRequest.encode({ key: a })), "ok 1");
});

test("users and roles with any name are applied, as on etcd members, and survive a restart", async () => {
  const fixture = await Fixture.open();
  const long = "n".repeat(20_000);
  const add = AuthUserAddRequest.encode({ name: long, hashedPassword: Buffer.from("hash").toString("base64") });
  assert.match(fixture.apply(RaftOp.AuthUserAdd, add), /^ok/);
  assert.match(fixture.apply(RaftOp.AuthUserAdd, add), /^UserAlreadyExists/);
  assert.match(fixture.apply(RaftOp.AuthRoleAdd, AuthRoleAddRequest.encode({ name: long })), /^ok/);
  fixture.flush();
  const { storage } = fixture.simulated;
  const stored = new AuthStore({ put: () => {}, scan: (table, visit) => storage.scan(table, visit) });
  assert.deepEqual([[...stored.users()], [...stored.roles()]], [[long], [long]]);
  assert.match(fixture.apply(RaftOp.AuthUserDelete, AuthUserDeleteRequest.encode({ name: long })), /^ok/);
  assert.deepEqual([...fixture.simulated.resources.state.auth.users()], []);
});

for (const how of ["a put", "a txn"]) {
  test(`a long value is copied over several turns by ${how}, and becomes visible only when complete`, async () => {
    const fixture = await Fixture.open();
    const { store, lessor } = fixture.simulated.resources.state;
    lessor.grant(300n, 60);
    const put = { key: Buffer.from("k"), value: Buffer.alloc(5_000_001, "0123456789a"), lease: 300n };
    const record = { buffer: new Uint8Array(0), start: 0, end: 0, position: 0 };
    const isThere = (): boolean => store.get(put.key, 0, 1, 0, record);
    const [op, bytes] =
      how === "a put"
        ? [RaftOp.Put, PutRequest.encode(put)]
        : [RaftOp.Txn, TxnRequest.encode({ success: [{ requestPut: put }] })];
    const data = encodeRaftRequest(1, 1, Buffer.alloc(0), 0, op, bytes, 0, bytes.length);
    fixture.pace.left = 1;
    let turns = 1;
    let isDone = fixture.applier.apply(new Entry(EntryType.Normal, term(1), index(1), data));
    for (; !isDone; turns++) {
      assert.equal(isThere(), false);
      fixture.pace.left = 1;
      isDone = fixture.applier.resume();
    }
    assert.ok(turns >= 5, `${turns} turns`);
    assert.equal(isThere(), true);
    const expected = KeyValue.encode({ ...put, createRevision: 2, modRevision: 2, version: 1 });
    assert.ok(Buffer.from(record.buffer).subarray(record.start, record.end).equals(expected));
  });
}

test("a txn whose values are large in total yields between them", async () => {
  const fixture = await Fixture.open();
  const value = Buffer.alloc(700_000, "v");
  const success = Array.from({ length: 8 }, (_, i) => ({ requestPut: { key: Buffer.from(`k${i}`), value } }));
  const bytes = TxnRequest.encode({ success });
  const data = encodeRaftRequest(1, 1, Buffer.alloc(0), 0, RaftOp.Txn, bytes, 0, bytes.length);
  fixture.pace.left = 300;
  let turns = 1;
  for (let isDone = fixture.applier.apply(new Entry(EntryType.Normal, term(1), index(1), data)); !isDone; turns++) {
    assert.equal(fixture.simulated.resources.state.store.revision, 1);
    fixture.pace.left = 300;
    isDone = fixture.applier.resume();
  }
  assert.ok(turns >= 8, `${turns} turns`);
  assert.equal(fixture.simulated.resources.state.store.revision, 2);
});

test("a member that did not propose a transaction evaluates none of its ranges, and rejects it like the others", async () => {
  const [own, other] = [await Fixture.open(), await Fixture.open()];
  other.isOwn = false;
  const applyAll = (fixture: Fixture): string[] =>
    [{ key: a }, { key: a, rangeEnd: Buffer.of(0), countOnly: true }, { key: a, revision: 50 }].map((requestRange) =>
      fixture.apply(RaftOp.Txn, TxnRequest.encode({ success: [{ requestPut: { key: a } }, { requestRange }] })),
    );
  const expected = ["ok 2", "ok 3", "FutureRevision 3"];
  assert.deepEqual([applyAll(own), applyAll(other)], [expected, expected]);
  const rangesOf = ({ simulated }: Fixture): number => simulated.member.state.store.counts.ranges;
  assert.deepEqual([rangesOf(own), rangesOf(other)], [2, 0]);
});
