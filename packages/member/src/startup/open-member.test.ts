import assert from "node:assert/strict";
import { test } from "node:test";
import { PutRequest, PutResponse } from "@quorate/api/messages";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import {
  Entry,
  EntryType,
  HistoryDiverged,
  index,
  LogRollbackDetected,
  Message,
  MessageType,
  type NodeId,
  term,
} from "@quorate/raft";
import type { PeerNetwork, PeerNetworkCallbacks } from "../consensus/peer-network.ts";
import { MEMBER_DIRECTORY, SimulatedMachine } from "../testing/simulated-machine.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";
import type { Bootstrap } from "./bootstrap.ts";
import { databasesIn, removeTree } from "./database-set.ts";
import { isDatabaseCorruption } from "./open-member.ts";

const CLUSTER = 77n;
const JOINED: Bootstrap = {
  kind: "join",
  memberId: 3n,
  clusterId: CLUSTER,
  members: [1n, 2n, 3n].map((id) => ({
    id,
    peerUrls: [`http://m${id}:2380`],
    isLearner: false,
    name: `m${id}`,
    clientUrls: [],
  })),
  token: "",
};

/** A member that was added to a running cluster and has not received anything yet. */
class JoiningMember {
  readonly machine = new SimulatedMachine({ random: new SeededRandom(1) });
  readonly platform = new ManualPlatform();
  readonly sent: Message[] = [];
  #owner: PeerNetworkCallbacks | null = null;

  async boot(): Promise<void> {
    await this.machine.openOver({
      clock: this.platform,
      timers: this.platform,
      identity: JOINED,
      peerDeps: { network: (owner) => this.#networkOf(owner) },
    });
    this.machine.member.start();
    this.settle();
  }

  /** Returns the type and the reject flag of each response. */
  answersTo(message: Message): readonly string[] {
    this.sent.length = 0;
    this.#owner!.step(message);
    this.settle();
    return this.sent.map(({ type, reject }) => `${type === MessageType.VoteResp ? "vote" : type} ${!reject}`);
  }

  crash(): void {
    this.machine.crash();
    this.platform.forget();
  }

  settle(): void {
    while (this.platform.runTurn() || this.machine.disk.pendingCount > 0 || this.machine.databases.step()) {
      this.machine.disk.runPending();
    }
  }

  #networkOf(owner: PeerNetworkCallbacks): PeerNetwork {
    this.#owner = owner;
    return {
      send: (message) => this.sent.push(message),
      flush: () => {},
      addPeer: () => {},
      addRemote: () => {},
      removePeer: () => {},
      activeSinceMs: () => null,
      probe: () => {},
      stop: () => {},
    };
  }
}

function candidacy(from: NodeId): Message {
  const message = new Message(MessageType.Vote, 3n, from);
  Object.assign(message, { term: term(5), index: index(9), logTerm: term(4) });
  return message;
}

// covers: RA-02
test("a joining member without entries remembers its vote", async () => {
  const joining = new JoiningMember();
  await joining.boot();
  assert.deepEqual(joining.answersTo(candidacy(1n)), ["vote true"]);
  joining.crash();
  await joining.boot();
  assert.equal(joining.machine.member.consensus.term, 5);
  assert.deepEqual(joining.answersTo(candidacy(2n)), ["vote false"]);
});

/**
 * Returns a member with the uncommitted entries 1 and 2 of term 2, and a heartbeat of term 3 whose commit index is 2.
 */
async function withOldCopy(): Promise<{ member: JoiningMember; heartbeat: Message }> {
  const member = new JoiningMember();
  await member.boot();
  const append = new Message(MessageType.App, 3n, 1n);
  append.term = term(2);
  append.entries = [1, 2].map((at) => new Entry(EntryType.Normal, term(2), index(at), new Uint8Array(0)));
  member.answersTo(append);
  const heartbeat = new Message(MessageType.Heartbeat, 3n, 2n);
  heartbeat.term = term(3);
  heartbeat.commit = index(2);
  return { member, heartbeat };
}

test("a member detects that its WAL was rolled back if a leader of an unknown term relies on its entries", async () => {
  const { member, heartbeat } = await withOldCopy();
  assert.deepEqual(member.answersTo(heartbeat), []);
  assert.ok(member.machine.failure instanceof LogRollbackDetected);
  const vote = Object.assign(new Message(MessageType.Vote, 3n, 1n), {
    term: term(9),
    logTerm: term(9),
    index: index(9),
  });
  assert.deepEqual(member.answersTo(vote), []);
  assert.equal(member.machine.member.consensus.commitIndex, 0);
});

test("a member detects that its WAL was rolled back if an entry that it has acknowledged differs from the leader's", async () => {
  const cases = [
    { name: "the acknowledged entry differs", acknowledged: 2, appendTerm: 4, logTerm: 3, isRolledBack: true },
    { name: "the acknowledged entry matches", acknowledged: 2, appendTerm: 4, logTerm: 2, isRolledBack: false },
    { name: "a later entry differs", acknowledged: 1, appendTerm: 4, logTerm: 3, isRolledBack: false },
    { name: "the append is from an earlier leader", acknowledged: 2, appendTerm: 3, logTerm: 3, isRolledBack: false },
    { name: "the append is from a later leader", acknowledged: 2, appendTerm: 5, logTerm: 3, isRolledBack: false },
  ];
  for (const { name, acknowledged, appendTerm, logTerm, isRolledBack } of cases) {
    const { member } = await withOldCopy();
    const receive = (type: MessageType, fields: object): readonly string[] =>
      member.answersTo(Object.assign(new Message(type, 3n, 2n), fields));
    receive(MessageType.Heartbeat, { term: 4 });
    receive(MessageType.Heartbeat, { term: 4, commit: acknowledged });
    assert.equal(member.machine.member.consensus.commitIndex, 0, name);

    receive(MessageType.App, { term: appendTerm, logTerm, index: 2 });
    assert.equal(member.machine.failure instanceof LogRollbackDetected, isRolledBack, name);
  }
});

test("a member does not respond to a leader whose entries conflict with committed ones, in term or only in data", async () => {
  const appendOf = (leaderTerm: number, previous: [number, number], entries: [number, number][]): Message =>
    Object.assign(new Message(MessageType.App, 3n, 2n), {
      term: term(leaderTerm),
      logTerm: term(previous[0]),
      index: index(previous[1]),
      commit: index(2),
      entries: entries.map(
        ([of, size], i) => new Entry(EntryType.Normal, term(of), index(previous[1] + i + 1), new Uint8Array(size)),
      ),
    });
  const table: [Message, boolean][] = [
    [appendOf(3, [2, 1], [[3, 0]]), true],
    [appendOf(3, [3, 2], []), true],
    [appendOf(2, [2, 1], [[2, 1]]), true],
    [appendOf(3, [2, 1], [[2, 0]]), false],
    [appendOf(1, [1, 1], [[1, 0]]), false],
  ];
  for (const [message, isDiverged] of table) {
    const { member } = await withOldCopy();
    member.answersTo(appendOf(2, [2, 2], []));
    const answers = member.answersTo(message);
    assert.equal(member.machine.failure instanceof HistoryDiverged, isDiverged);
    assert.equal(answers.length === 0, isDiverged);
  }
});

test("a member counts as diverged only if the conflicting leader keeps its quorum, and otherwise votes for other candidates", async () => {
  const from = (id: NodeId, type: MessageType, fields: object): Message =>
    Object.assign(new Message(type, 3n, id), fields);
  for (const keepsLeading of [true, false]) {
    const { member } = await withOldCopy();
    const { electionTicks, heartbeatMs } = member.machine.member.options;
    member.answersTo(from(1n, MessageType.App, { term: 2, logTerm: 2, index: 2, commit: 2 }));
    assert.deepEqual(member.answersTo(from(2n, MessageType.App, { term: 4, logTerm: 3, index: 2, commit: 2 })), []);
    for (let timeouts = 1; timeouts <= 5; timeouts++) {
      member.platform.nowMs += electionTicks * heartbeatMs;
      if (keepsLeading || timeouts < 3)
        assert.deepEqual(member.answersTo(from(2n, MessageType.Heartbeat, { term: 4 })), []);
      assert.equal(member.machine.failure instanceof HistoryDiverged, keepsLeading && timeouts >= 3);
    }
    if (keepsLeading) continue;
    member.platform.nowMs += electionTicks * heartbeatMs;
    member.machine.member.consensus.forgetLeader();
    const votes = [2n, 1n].map((id) => member.answersTo(from(id, MessageType.Vote, { term: 9, logTerm: 8, index: 9 })));
    assert.deepEqual(votes, [[], ["vote true"]]);
  }
});

test("a heartbeat commits no entry of an earlier term, which in a rolled-back WAL may differ from the leader's", async () => {
  const { member, heartbeat } = await withOldCopy();
  const first = new Message(MessageType.Heartbeat, 3n, 2n);
  first.term = term(3);
  member.answersTo(first);
  member.answersTo(heartbeat);
  assert.equal(member.machine.member.consensus.commitIndex, 0);
});

test("a server does not open the database of a cluster with a higher cluster version", async () => {
  const member = await SimulatedMember.serving();
  member.stop();
  await assert.rejects(member.open({ serverVersion: "3.6.5" }), {
    kind: "DataDirectory",
    message: /^invalid downgrade; .*: 3\.6\.5, the cluster runs at 3\.7\.0$/,
  });
});

test("a database that was never installed is not used in place of one that has lost its last commits", async () => {
  const simulated = new SimulatedMember();
  const { disk } = simulated;
  /** Writes a key, stops, and returns the files of a directory by name. */
  const filesAfterWrite = async (folder: string): Promise<[string, Uint8Array][]> => {
    await simulated.boot();
    simulated.call("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("a") }, PutResponse);
    simulated.stop();
    const directory = `${MEMBER_DIRECTORY}/${folder}`;
    return disk.readDirectory(directory).map((name) => [name, Uint8Array.from(disk.contents(`${directory}/${name}`))]);
  };
  const folders = {
    db: await filesAfterWrite("db"),
    wal: await filesAfterWrite("wal"),
    "db.00000000000000ff": await filesAfterWrite("db"),
  };
  for (const [folder, files] of Object.entries(folders)) {
    const directory = `${MEMBER_DIRECTORY}/${folder}`;
    removeTree(disk, directory);
    disk.makeDirectory(directory);
    for (const [name, bytes] of files) disk.open(`${directory}/${name}`, "create").write(bytes, 0, bytes.length, 0);
  }
  const refused = assert.rejects(simulated.boot(), (error) => isDatabaseCorruption(error));
  // The failing startup closes both databases first.
  for (let i = 0; i < 100; i++) await Promise.resolve(simulated.databases.step());
  await refused;
  assert.equal(databasesIn(disk, MEMBER_DIRECTORY).length, 2);
});

for (const isNeeded of [false, true]) {
  test(`an incomplete database is ${isNeeded ? "kept if the WAL needs it" : "removed if the WAL continues from another"}`, async () => {
    const settings = { snapshotCount: 5, snapshotCatchupEntries: 2 };
    const simulated = await SimulatedMember.serving({ settings, segmentBytes: 16_384 });
    const { disk } = simulated;
    // The WAL drops its first entries, so that it cannot rebuild the database.
    for (let i = 0; i < 30; i++) {
      const request = { key: Buffer.from("a"), value: Buffer.alloc(2000) };
      simulated.call("/etcdserverpb.KV/Put", PutRequest, request, PutResponse);
      simulated.advance(500);
    }
    simulated.stop();
    const [db, incomplete] = [`${MEMBER_DIRECTORY}/db`, `${MEMBER_DIRECTORY}/db.00000000000000ff`];
    disk.makeDirectory(incomplete);
    for (const name of disk.readDirectory(db)) {
      const bytes = disk.contents(`${db}/${name}`).subarray(0, name === "manifest" ? 4100 : undefined);
      const copy = `${incomplete}/${name.replace("manifest", "manifest.new")}`;
      disk.open(copy, "create").close();
      disk.replace(copy, bytes);
      if (isNeeded) disk.remove(`${db}/${name}`);
    }
    const names = disk.readDirectory(incomplete);
    const booted = isNeeded ? assert.rejects(simulated.boot(), isDatabaseCorruption) : simulated.boot();
    for (let i = 0; i < 100 && isNeeded; i++) await Promise.resolve(simulated.databases.step());
    await booted;
    assert.deepEqual(disk.exists(incomplete) && disk.readDirectory(incomplete), isNeeded && names);
  });
}
