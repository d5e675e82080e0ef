import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import type { UnmergedWrites } from "@quorate/health";
import type { Member, MemberResources } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { SimDisk } from "@quorate/wal/testing";
import type { Lineage, Supersession } from "../disaster-recovery/lineage.ts";
import type { Interruption } from "../supervisor/actions.ts";
import { bootstrapHistory, type History } from "./history.ts";
import { IdentityMonitor } from "./identity-monitor.ts";
import type { InquiryOutcome } from "./identity-protocol.ts";
import { MemberIdentity } from "./member-identity.ts";
import { depsOn, newDisk } from "./testing/identities.ts";

const urlOf = (id: bigint): string => `https://m${id}:2380`;
const UP_TO = { term: 2, index: 10 };
const RESCUE: History = { id: "77", by: "rescue", atMs: 1, formerUrls: [urlOf(2n)], unusedAtRevision: 1000 };
/** So recent that the former members are still polled. */
const RECENT: History = { ...RESCUE, atMs: 8e12 };
const FORCE: History = {
  ...RESCUE,
  by: "force",
  fork: {
    formerId: "c",
    removedIds: ["2"],
    removedUrls: [urlOf(2n)],
    upTo: UP_TO,
    uncommittedCount: 0,
    authVersion: 2,
  },
};

interface Cast {
  readonly id: bigint;
  readonly clusterId: bigint;
  readonly memberIds: readonly bigint[];
  readonly history: History | null;
  /** True if the member's cluster was created by a rescue of cluster c. */
  readonly isRescued?: boolean;
  readonly canMove?: boolean;
  /** Default: the URL of its ID. */
  readonly url?: string;
  /** Default: an empty one. */
  readonly disk?: SimDisk;
  /** True if this member rejects the certificates of all others as revoked. */
  readonly hasRotated?: boolean;
}

const rotated = new WeakSet<IdentityMonitor>();

/** A member that leads if it is alone, and whose WAL ends beyond the rescued one. */
function memberIn(network: Map<string, IdentityMonitor>, cast: Cast) {
  const { id, clusterId, memberIds, history, isRescued = false, canMove = true, url = urlOf(id) } = cast;
  const revisions = { shared: 5, rescued: 5, first: 1000, sharedAuthVersion: 2 };
  const lineage: Partial<Lineage> = { clusterId: idText(clusterId), replaces: ["c"], upTo: UP_TO, revisions };
  Object.assign(lineage, { successors: {} });
  const members = memberIds.map((each) => ({ id: each, peerUrls: [urlOf(each)], clientUrls: [], isLearner: false }));
  const state = {
    membership: { clusterId, members: () => members, member: (id: bigint) => members.find((each) => each.id === id) },
    backend: {
      revisionMetadata: { of: () => [] },
      storage: { get: () => (isRescued ? Buffer.from(JSON.stringify(lineage)) : undefined) },
    },
    store: { revision: 1_000_000 },
    auth: { revision: 1, isEnabled: false },
  };
  const deps = depsOn(cast.disk ?? newDisk());
  const connected = new Set<bigint>();
  const member = {
    id,
    state,
    upstream: null,
    isStopping: false,
    consensus: { isLeader: members.length === 1, leader: 0n, lastEntry: { term: 3, index: 20 }, appliedIndex: 20 },
    network: { activeSinceMs: (each: bigint) => (connected.has(each) ? 0 : null) },
    options: { ...deps, heartbeatMs: 100, electionTicks: 10 },
  } as unknown as Member;
  const identity = new MemberIdentity({ id, state } as unknown as MemberResources, url, "/data", deps);
  identity.update({ history });
  const [records, interruptions]: [UnmergedWrites[], string[]] = [[], []];
  const monitor = new IdentityMonitor({
    identity,
    member: () => member,
    inquire: async (url, question) => {
      await settle();
      const to = network.get(url);
      const answer = await (to && rotated.has(to) ? to.answerUntrusted(question) : to?.answer(question));
      return answer ? { kind: cast.hasRotated ? "untrusted" : "answered", answer } : { kind: "unreachable" };
    },
    firstPeers: [],
    canMove,
    unmerged: (record) => records.push(record),
    interrupt: ({ kind }) => interruptions.push(kind),
  });
  network.set(url, monitor);
  if (cast.hasRotated) rotated.add(monitor);
  return { member, monitor, connected, records, interruptions };
}

async function exchange(): Promise<void> {
  for (let count = 0; count < 10; count++) await settle();
}

test("a rescued member that has moved fences an old member, unless it is a copy or no CA authenticates it", async () => {
  for (const kind of ["successor", "hasOriginal", "beganElsewhere", "etcdFlags"]) {
    const network = new Map<string, IdentityMonitor>();
    const history = kind === "beganElsewhere" ? { ...RESCUE, formerUrls: [] } : RESCUE;
    const moved = memberIn(network, { id: 9n, clusterId: 0xdn, memberIds: [9n], history, isRescued: true });
    const canMove = kind !== "etcdFlags";
    const old = memberIn(network, { id: 2n, clusterId: 0xcn, memberIds: [1n, 2n], history: null, canMove });
    if (kind === "hasOriginal") old.connected.add(1n);
    await moved.monitor.ask(urlOf(2n));
    // A restart of the original does not turn its copy into a successor.
    old.connected.clear();
    await moved.monitor.ask(urlOf(2n));
    await exchange();
    assert.deepEqual(old.interruptions, kind === "successor" ? ["historyReplaced"] : [], kind);
    if (kind === "successor") assert.equal(moved.records[0]?.peerUrl, urlOf(2n));
  }
});

test("after a forced start and a move, each member fences an old one and records its writes, unless the original runs", async () => {
  // Member 1 was forced, and member 9 has joined it since.
  for (const id of [1n, 9n]) {
    for (const hasOriginal of [false, true]) {
      const network = new Map<string, IdentityMonitor>();
      const moved = memberIn(network, { id, url: urlOf(8n), clusterId: 0xcn, memberIds: [1n, 9n], history: FORCE });
      const old = memberIn(network, { id: 2n, clusterId: 0xcn, memberIds: [1n, 2n], history: bootstrapHistory(0xcn) });
      if (hasOriginal) old.connected.add(1n);
      await moved.monitor.ask(urlOf(2n));
      await exchange();
      assert.deepEqual(old.interruptions, hasOriginal ? [] : ["historyReplaced"], `member ${id} calls`);
      assert.deepEqual(
        moved.records.slice(0, 1).map(({ peerUrl, cause }) => [peerUrl, cause]),
        hasOriginal ? [] : [[urlOf(2n), "force"]],
      );
    }
  }
});

test("a member that accepts writes until it yields is recorded with its last write", async () => {
  const recoveries = [
    { clusterId: 0xdn, history: RESCUE, isRescued: true },
    { clusterId: 0xcn, history: FORCE },
  ];
  for (const recovery of recoveries) {
    const network = new Map<string, IdentityMonitor>();
    const later = memberIn(network, { id: 9n, memberIds: [9n], ...recovery });
    const old = memberIn(network, { id: 2n, clusterId: 0xcn, memberIds: [1n, 2n], history: bootstrapHistory(0xcn) });
    void later.monitor.ask(urlOf(2n));
    let index = 20;
    while (old.interruptions.length === 0 && index < 100) {
      Object.assign(old.member.consensus, { lastEntry: { term: 3, index: ++index } });
      await settle();
    }
    await old.monitor.reported();
    assert.equal(later.records.at(-1)?.lastEntry.index, index, recovery.history.by);
  }
});

test("a member that has met a copy is not fenced by it after a restart, although the original is down", async () => {
  const network = new Map<string, IdentityMonitor>();
  const copy = memberIn(network, { id: 9n, clusterId: 0xdn, memberIds: [9n], history: RESCUE, isRescued: true });
  const cast = { id: 2n, clusterId: 0xcn, memberIds: [1n, 2n], history: null, disk: newDisk() };
  memberIn(network, cast).connected.add(1n);
  await copy.monitor.ask(urlOf(2n));
  const restarted = memberIn(network, cast);
  await copy.monitor.ask(urlOf(2n));
  await exchange();
  assert.deepEqual(restarted.interruptions, []);
});

test("a recovered copy that no client has written to fences nobody, although its original is down", async () => {
  const network = new Map<string, IdentityMonitor>();
  const history = { ...RESCUE, unusedAtRevision: 1_000_000 };
  const copy = memberIn(network, { id: 9n, clusterId: 0xdn, memberIds: [9n], history, isRescued: true });
  const old = memberIn(network, { id: 2n, clusterId: 0xcn, memberIds: [1n, 2n], history: null });
  await copy.monitor.ask(urlOf(2n));
  await exchange();
  assert.deepEqual(old.interruptions, []);
});

test("a stranded member stops only after the rival has recorded what it holds", async () => {
  const network = new Map<string, IdentityMonitor>();
  const rival = memberIn(network, { id: 1n, clusterId: 0xdn, memberIds: [1n], history: RESCUE, isRescued: true });
  await rival.monitor.ready();
  const stranded = memberIn(network, { id: 3n, clusterId: 0xen, memberIds: [1n, 3n], history: null, isRescued: true });
  stranded.monitor.tick();
  await exchange();
  assert.deepEqual(stranded.interruptions, ["historyReplaced"]);
  assert.deepEqual(
    rival.records.map(({ peerUrl, cause }) => [peerUrl, cause]),
    [[urlOf(3n), "secondRecovery"]],
  );
});

test("a rescued member that has moved and rotated its CA fences an old member, and records its writes", async () => {
  const network = new Map<string, IdentityMonitor>();
  const rescued = { history: RECENT, isRescued: true, hasRotated: true };
  const moved = memberIn(network, { id: 9n, clusterId: 0xdn, memberIds: [9n], ...rescued });
  const old = memberIn(network, { id: 2n, clusterId: 0xcn, memberIds: [1n, 2n], history: null });
  await moved.monitor.ready();
  await exchange();
  assert.deepEqual(old.interruptions, ["historyReplaced"]);
  assert.deepEqual([moved.records[0]?.peerUrl, moved.records[0]?.isUnverified], [urlOf(2n), true]);
});

test("a forced member that has rotated its CA fences an old member, and records its writes", async () => {
  const network = new Map<string, IdentityMonitor>();
  const history = { ...FORCE, atMs: RECENT.atMs };
  const forced = memberIn(network, { id: 1n, clusterId: 0xcn, memberIds: [1n], history, hasRotated: true });
  const old = memberIn(network, { id: 2n, clusterId: 0xcn, memberIds: [1n, 2n], history: bootstrapHistory(0xcn) });
  await forced.monitor.ready();
  await exchange();
  assert.deepEqual(old.interruptions, ["historyReplaced"]);
  const [record] = forced.records;
  assert.deepEqual([record?.peerUrl, record?.cause, record?.isUnverified], [urlOf(2n), "force", true]);
});

test("a later recovery whose certificate is revoked stops no member, and is reported instead", async () => {
  for (const hasRotated of [false, true]) {
    const network = new Map<string, IdentityMonitor>();
    const history = { ...RESCUE, id: "78", atMs: RECENT.atMs + 1, formerUrls: [urlOf(1n)] };
    const later = memberIn(network, { id: 2n, clusterId: 0xen, memberIds: [2n], history, isRescued: true });
    const cast = { id: 1n, clusterId: 0xdn, memberIds: [1n], history: RECENT, isRescued: true, hasRotated };
    const own = memberIn(network, cast);
    await later.monitor.ready();
    await own.monitor.ready();
    await exchange();
    assert.deepEqual(
      [own.interruptions.length > 0, own.monitor.foreignClusters.map(({ peerUrl }) => peerUrl)],
      hasRotated ? [false, [urlOf(2n)]] : [true, []],
    );
  }
});

test("a caller with a revoked certificate gets no profile of its own history, and names no address to operators", () => {
  const network = new Map<string, IdentityMonitor>();
  const cast = { clusterId: 0xdn, memberIds: [8n, 9n], history: RESCUE, isRescued: true };
  const [own, removed] = [memberIn(network, { id: 9n, ...cast }), memberIn(network, { id: 8n, ...cast })];
  assert.equal(own.monitor.answerUntrusted({ from: removed.monitor.profile }), null);
  const old = memberIn(network, { id: 5n, clusterId: 0xcn, memberIds: [5n], history: null });
  own.monitor.answerUntrusted({ from: old.monitor.profile });
  own.monitor.noticeFor({ clusterId: "c", memberId: "5", peerUrl: urlOf(5n), position: "9,3,20,20,2" }, false);
  assert.deepEqual(
    own.records.map(({ peerUrl }) => peerUrl.includes("unlisted")),
    [true, true],
  );
});

test("an observer of another recovery of the same cluster is recorded before it hears of this one", () => {
  const own = memberIn(new Map(), { id: 9n, clusterId: 0xdn, memberIds: [9n], history: RESCUE, isRescued: true });
  for (const clusterId of ["d", "no ID", "e"]) {
    const sender = { clusterId: "c", memberId: "5", peerUrl: "https://o:2379", position: `1010,2,4,4,2@${clusterId}` };
    assert.equal(own.monitor.noticeFor(sender, true)?.clusterId, "d");
  }
  assert.deepEqual(
    own.records.map(({ clusterId, peerUrl, revision, cause }) => [clusterId, peerUrl, revision, cause]),
    [["e", "https://o:2379", 1010, "secondRecovery"]],
  );
});

const NEWS: Supersession = { clusterId: "d", by: "rescue", atMs: 1, memberId: "a" };

/** Creates member 1 of a replaced cluster, whose requests to member 2 have this outcome. */
function replacedMember(outcome: InquiryOutcome) {
  const { member, connected } = memberIn(new Map(), { id: 1n, clusterId: 0xcn, memberIds: [1n, 2n], history: null });
  connected.add(2n);
  const [toldIndexes, told]: [unknown[], Interruption[]] = [[], []];
  const monitor = new IdentityMonitor({
    identity: new MemberIdentity(member as unknown as MemberResources, urlOf(1n), "/data", depsOn(newDisk())),
    member: () => member,
    inquire: async (_url, _question, _limitMs, sender) => {
      toldIndexes.push(sender?.position.split(",")[2]);
      return outcome;
    },
    firstPeers: [],
    canMove: false,
    unmerged: () => {},
    interrupt: (interruption) => told.push(interruption),
  });
  return { member, monitor, toldIndexes, told };
}

test("a rejection that carries the supersession fences the member immediately, even if no request succeeds", () => {
  const { monitor, told } = replacedMember({ kind: "unreachable" });
  monitor.rejectedBy(2n, NEWS);
  assert.deepEqual(told, [{ ...NEWS, kind: "superseded", peerUrl: urlOf(2n) }]);
});

test("a peer that rejects without a supersession is queried, one request at a time, and its response fences the member", async () => {
  const { monitor, toldIndexes, told } = replacedMember({ kind: "superseded", news: NEWS });
  for (const id of [2n, 2n, 99n]) monitor.rejectedBy(id, null);
  assert.equal(toldIndexes.length, 1);
  await monitor.askOthers();
  assert.deepEqual(told, [{ ...NEWS, kind: "superseded", peerUrl: urlOf(2n) }]);
});

test("a member whose Raft log has grown since the rescue does not accept the offered ID", () => {
  const { monitor, told } = replacedMember({ kind: "unreachable" });
  for (const index of [20, 19]) monitor.rejectedBy(2n, { ...NEWS, upTo: { term: 3, index } });
  assert.deepEqual(
    told.map((each) => each.kind === "superseded" && each.memberId),
    ["a", null],
  );
});

test("a member fenced by a rescue reports the writes that it accepted while its request was in flight", async () => {
  const news = { ...NEWS, upTo: UP_TO };
  for (const isRejected of [false, true]) {
    const { member, monitor, toldIndexes } = replacedMember(
      isRejected ? { kind: "unreachable" } : { kind: "superseded", news },
    );
    monitor.rejectedBy(2n, null);
    Object.assign(member.consensus, { lastEntry: { term: 3, index: 22 } });
    if (isRejected) monitor.rejectedBy(2n, news);
    await monitor.askOthers();
    await monitor.reported();
    assert.deepEqual(toldIndexes, ["20", "22"]);
  }
});
