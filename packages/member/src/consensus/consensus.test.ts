import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { type Log, silentLog } from "@quorate/platform";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import {
  ConfChangeType,
  type ConfState,
  Entry,
  EntryType,
  encodeConfChange,
  type HardState,
  index,
  MemoryLogStorage,
  Message,
  MessageType,
  type NodeId,
  RawNode,
  Role,
  type Snapshot,
  term,
} from "@quorate/raft";
import { MemberCounters } from "../counters/member-counters.ts";
import { FULL_QUEUE_LIMITS } from "../queue-limits.ts";
import { Consensus } from "./consensus.ts";
import type { ConsensusCallbacks, Proposal } from "./consensus-callbacks.ts";
import type { ReadWaiter } from "./read-index-batcher.ts";
import { RequestIds } from "./request-ids.ts";
import type { DurableLog } from "./wal-writer.ts";

interface Save {
  readonly entries: readonly Entry[];
  readonly hardState: HardState | null;
  readonly done: (error: Error | null) => void;
}

class FixedConfStorage extends MemoryLogStorage {
  readonly confState: ConfState;

  constructor(voters: readonly NodeId[]) {
    super();
    this.confState = { voters: [...voters], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
  }

  override initialState(): { readonly hardState: HardState; readonly confState: ConfState } {
    return { hardState: super.initialState().hardState, confState: this.confState };
  }
}

/** Member 1 of a Raft group, with a WAL that completes writes on demand and callbacks that record every call. */
class Fixture implements ConsensusCallbacks, DurableLog {
  readonly platform = new ManualPlatform();
  readonly counters = new MemberCounters(this.platform);
  readonly storage: FixedConfStorage;
  readonly raft: RawNode;
  readonly consensus: Consensus;
  readonly saves: Save[] = [];
  writesDone = 0;
  readonly events: string[] = [];
  readonly sent: Message[] = [];
  isStorageLagging = false;
  readonly windowBytes = (): number => Number.POSITIVE_INFINITY;
  readonly walFreeBytes = (): number => Number.POSITIVE_INFINITY;
  readonly guard: ConsensusCallbacks["guard"] = () => ({
    isActive: false,
    entryBefore: () => null,
    onHeartbeatResponse: () => {},
    annotateHeartbeatResponse: () => {},
  });
  onApply: (entry: Entry) => void = () => {};
  failure: Error | null = null;
  readonly installs: (() => void)[] = [];
  /** The number of entries applied per turn; 0 simulates a long-running entry. */
  entriesPerTurn = Number.POSITIVE_INFINITY;
  /** The number of messages queued on the network and not flushed. */
  unflushed = 0;
  /** Raft's log lines at level info. */
  readonly logged: string[] = [];

  constructor(voters: readonly NodeId[] = [1n], preVote = false) {
    this.storage = new FixedConfStorage(voters);
    this.raft = new RawNode({
      id: 1n,
      electionTicks: 10,
      heartbeatTicks: 1,
      storage: this.storage,
      applied: index(0),
      maxSizePerMessageBytes: 1024 * 1024,
      maxCommittedSizePerReadyBytes: 0,
      maxUncommittedSizeBytes: 1000,
      maxInflightMessages: 512,
      maxInflightBytes: 0,
      checkQuorum: true,
      preVote,
      readOnly: "safe",
      disableProposalForwarding: false,
      forwardInTerm: true,
      giveWay: true,
      disableConfChangeValidation: false,
      stepDownOnRemoval: false,
      asyncStorageWrites: true,
      random: new SeededRandom(1),
      log: { ...silentLog, info: (text) => void this.logged.push(text) } satisfies Log,
    });
    this.consensus = new Consensus(
      {
        raft: this.raft,
        storage: this.storage,
        wal: this,
        callbacks: this,
        clock: this.platform,
        timers: this.platform,
        log: silentLog,
        ids: new RequestIds(1n, 0),
        requestTimeoutMs: 7000,
        limits: FULL_QUEUE_LIMITS,
        stallMs: 1000,
        counters: this.counters,
      },
      0,
    );
  }

  save(entries: readonly Entry[], hardState: HardState | null, done: (error: Error | null) => void): void {
    this.saves.push({ entries: [...entries], hardState, done });
    this.events.push(`save ${names(entries)}`);
  }

  /** Completes the oldest write. */
  durable(error: Error | null = null): void {
    const save = this.saves.shift()!;
    this.events.push("durable");
    save.done(error);
  }

  apply(entries: readonly Entry[], first: number): number {
    const count = Math.min(entries.length, first + this.entriesPerTurn);
    const applied = entries.slice(first, count);
    this.events.push(`apply ${names(applied)}`);
    for (const entry of applied) this.onApply(entry);
    return count;
  }

  leaderChanged(leader: NodeId, role: Role): void {
    this.events.push(`leader ${leader}${role === Role.Leader ? " itself" : ""}`);
  }

  flushPeers(): void {
    this.unflushed = 0;
  }

  installSnapshot(snapshot: Snapshot, hardState: HardState, done: () => void): void {
    this.events.push(`install ${snapshot.metadata.index} commit ${hardState.commit}`);
    this.installs.push(done);
  }

  send(message: Message): void {
    this.sent.push(message);
    this.unflushed++;
  }

  walFailed(error: Error): void {
    this.failure = error;
  }

  turnEnded(): void {
    assert.equal(this.unflushed, 0, "every turn ends with its messages on their way");
  }

  saved(): void {}

  /** Makes the member the leader, with its first entry durable and applied. */
  lead(): this {
    this.consensus.campaign();
    while (this.saves.length > 0) this.durable();
    this.events.length = 0;
    return this;
  }

  proposalsDropped(proposals: readonly Proposal[]): void {
    for (const { data } of proposals) this.dropped.push(String(data));
  }

  changeDropped(): void {
    this.dropped.push("change");
  }
  readonly dropped: string[] = [];

  propose(text: string): Proposal {
    const proposal: Proposal = {
      data: Buffer.from(text),
      isAbandoned: false,
      isWanted: true,
      proposedTerm: 0,
      leaderTerm: null,
      precondition: null,
    };
    this.consensus.propose(proposal);
    return proposal;
  }

  turn(): void {
    while (this.platform.runTurn()) {
      // Run all turns.
    }
  }

  reader(name: string): ReadWaiter {
    return {
      readReady: () => this.events.push(`read ${name}`),
      readFailed: (reason) => this.events.push(`${name} ${reason}`),
    };
  }

  tick(ms: number): void {
    for (let left = ms; left > 0; left -= 100) {
      this.platform.nowMs += 100;
      this.consensus.tick();
    }
  }

  step(type: MessageType, from: NodeId, fields: Partial<Message>): void {
    const message = new Message(type, 1n, from);
    Object.assign(message, fields);
    this.consensus.step(message);
    this.turn();
  }
}

function names(entries: readonly Entry[]): string {
  return entries.map((each) => (each.data.length === 0 ? "-" : Buffer.from(each.data).toString())).join("");
}

// covers: AP-06 (etcd#14370), AP-13
test("a sole voter applies an entry only after its own WAL write has completed", () => {
  const fixture = new Fixture().lead();
  fixture.propose("a");
  fixture.turn();
  assert.deepEqual(fixture.events, ["save a"]);
  fixture.turn();
  fixture.tick(500);
  assert.deepEqual(fixture.events, ["save a"]);
  fixture.durable();
  assert.deepEqual(fixture.events, ["save a", "durable", "apply a"]);
});

test("proposals made during a WAL write are saved together in the next write, in order", () => {
  const fixture = new Fixture().lead();
  fixture.propose("a");
  fixture.turn();
  fixture.propose("b");
  fixture.turn();
  fixture.propose("c");
  fixture.propose("d");
  fixture.turn();
  assert.deepEqual(fixture.events, ["save a"]);
  fixture.durable();
  assert.deepEqual(fixture.events, ["save a", "durable", "save bcd", "apply a"]);
  fixture.durable();
  assert.deepEqual(fixture.events.slice(4), ["durable", "apply bcd"]);
});

test("a commit index alone causes no WAL write, and is included in the next one", () => {
  const fixture = new Fixture().lead();
  fixture.propose("a");
  fixture.turn();
  const commitBefore = fixture.saves[0]!.hardState!.commit;
  fixture.durable();
  assert.equal(fixture.consensus.appliedIndex, commitBefore + 1);
  fixture.tick(1000);
  assert.equal(fixture.saves.length, 0);
  fixture.propose("b");
  fixture.turn();
  assert.equal(fixture.saves[0]!.hardState!.commit, commitBefore + 1);
});

// covers: WA-08
test("after a failed WAL write nothing is applied, acknowledged, proposed or read", () => {
  const fixture = new Fixture().lead();
  fixture.propose("a");
  fixture.turn();
  fixture.propose("b");
  fixture.durable(new Error("EIO"));
  assert.equal(fixture.failure?.message, "EIO");
  fixture.turn();
  fixture.tick(10_000);
  fixture.consensus.read(fixture.reader("r"));
  fixture.turn();
  assert.deepEqual(fixture.events, ["save a", "durable", "r Stopped"]);
  assert.equal(fixture.saves.length, 0);
});

test("an abandoned proposal is not proposed", () => {
  const fixture = new Fixture();
  fixture.propose("a").isAbandoned = true;
  fixture.propose("b");
  fixture.turn();
  fixture.lead();
  const stored = fixture.storage.entries(index(1), index(fixture.storage.lastIndex() + 1), 1e6)!;
  assert.deepEqual(names(stored), "-b");
});

test("proposals and reads made while entries are applied are handled in the same turn", () => {
  const fixture = new Fixture().lead();
  fixture.onApply = (entry) => {
    if (Buffer.from(entry.data).toString() !== "a") return;
    fixture.propose("b");
    fixture.consensus.read(fixture.reader("r"));
  };
  fixture.propose("a");
  fixture.turn();
  fixture.durable();
  assert.deepEqual(fixture.events, ["save a", "durable", "apply a", "save b", "read r"]);
});

// covers: RA-18 (etcd#10167)
test("proposals that Raft drops are not fatal, and later ones are accepted", () => {
  const fixture = new Fixture().lead();
  fixture.propose("x".repeat(900));
  fixture.turn();
  fixture.propose("y".repeat(900));
  fixture.turn();
  fixture.durable();
  assert.equal(fixture.saves.length, 0);
  fixture.propose("b");
  fixture.turn();
  assert.equal(names(fixture.saves[0]!.entries), "b");
});

// covers: RA-02
test("a vote granted during a WAL write is saved before the response is sent", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  const entry = { type: EntryType.Normal, term: term(1), index: index(1), data: Buffer.from("a") } as Entry;
  fixture.step(MessageType.App, 2n, {
    term: term(1),
    index: index(0),
    logTerm: term(0),
    entries: [entry],
    commit: index(0),
  });
  assert.equal(fixture.saves.length, 1);
  // The leader of term 1 is gone, so member 3 campaigns in term 2; its log is as up to date as ours.
  fixture.step(MessageType.Vote, 3n, {
    term: term(2),
    index: index(1),
    logTerm: term(1),
    context: Buffer.from("CampaignTransfer"),
  });
  assert.equal(fixture.sent.length, 0);
  fixture.durable();
  assert.deepEqual(
    fixture.sent.map((each) => each.type),
    [MessageType.AppResp],
  );
  assert.equal(fixture.saves.length, 1, "the vote is written before it is told");
  assert.deepEqual([fixture.saves[0]!.hardState!.term, fixture.saves[0]!.hardState!.vote], [2, 3n]);
  fixture.durable();
  assert.equal(fixture.sent.at(-1)!.type, MessageType.VoteResp);
  assert.equal(fixture.sent.at(-1)!.reject, false);
});

// covers: RA-02
test("a vote in an already durable term is saved before the response is sent", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  fixture.step(MessageType.AppResp, 2n, { term: term(2) });
  fixture.durable();
  fixture.step(MessageType.Vote, 3n, { term: term(2) });
  assert.equal(fixture.sent.length, 0);
  assert.equal(fixture.saves[0]!.hardState!.vote, 3n);
  fixture.durable();
  assert.equal(fixture.sent.at(-1)!.type, MessageType.VoteResp);
});

// covers: RA-03
test("a follower acknowledges entries only when they are durable", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  const entry = { type: EntryType.Normal, term: term(1), index: index(1), data: Buffer.from("a") } as Entry;
  fixture.step(MessageType.App, 2n, {
    term: term(1),
    index: index(0),
    logTerm: term(0),
    entries: [entry],
    commit: index(1),
  });
  assert.equal(fixture.sent.length, 0);
  assert.deepEqual(
    fixture.events.filter((each) => each.startsWith("apply")),
    [],
  );
  fixture.durable();
  assert.equal(fixture.sent[0]!.type, MessageType.AppResp);
  assert.deepEqual(
    fixture.events.filter((each) => each.startsWith("apply")),
    ["apply a"],
  );
});

test("a follower does not respond to an append that only raises the commit index, but does respond to its repetition", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  const entries = [new Entry(EntryType.Normal, term(1), index(1), Buffer.from("a"))];
  fixture.step(MessageType.App, 2n, { term: term(1), entries });
  fixture.durable();
  const commit = { term: term(1), logTerm: term(1), index: index(1), commit: index(1) };
  fixture.step(MessageType.App, 2n, commit);
  assert.equal(fixture.events.at(-1), "apply a");
  assert.equal(fixture.sent.length, 1);
  fixture.step(MessageType.App, 2n, commit);
  assert.deepEqual(
    fixture.sent.map((each) => each.index),
    [1, 1],
  );
});

test("entries that commit during their own WAL write are reported as durable only once", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  const entry = (at: number): Entry => new Entry(EntryType.Normal, term(1), index(at), Buffer.from(`e${at}`));
  const append = { term: term(1), logTerm: term(1) };
  fixture.step(MessageType.App, 2n, {
    ...append,
    logTerm: term(0),
    index: index(0),
    entries: [entry(1)],
    commit: index(0),
  });
  fixture.step(MessageType.App, 2n, { ...append, index: index(1), entries: [], commit: index(1) });
  fixture.logged.length = 0;
  fixture.durable();
  assert.deepEqual(fixture.logged, []);
  assert.deepEqual(
    fixture.events.filter((each) => each.startsWith("apply")),
    ["apply e1"],
  );
  fixture.step(MessageType.App, 2n, { ...append, index: index(1), entries: [entry(2)], commit: index(1) });
  fixture.durable();
  assert.deepEqual(
    fixture.sent.map((each) => each.index),
    [1, 1, 2],
    "the next entry is stored and told as ever",
  );
});

test("entries whose WAL write completes after a term change are reported to Raft as durable with the next write", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  const entry = new Entry(EntryType.Normal, term(1), index(1), Buffer.from("a"));
  const from = { logTerm: term(0), index: index(0), entries: [entry], commit: index(0) };
  fixture.step(MessageType.App, 2n, { ...from, term: term(1) });
  // This is term 2, so Raft ignores the acknowledgement of the write from term 1.
  fixture.step(MessageType.App, 3n, {
    term: term(2),
    logTerm: term(1),
    index: index(1),
    entries: [],
    commit: index(1),
  });
  fixture.durable();
  fixture.durable();
  assert.deepEqual(
    fixture.events.filter((each) => each.startsWith("apply")),
    ["apply a"],
  );
});

test("the hard state for a snapshot marker is never older than the WAL's, and covers applied entries but no unsaved ones", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  const entry = (i: number) =>
    ({ type: EntryType.Normal, term: term(1), index: index(i), data: Buffer.from("a") }) as Entry;
  fixture.step(MessageType.App, 2n, {
    term: term(1),
    index: index(0),
    logTerm: term(0),
    entries: [entry(1)],
    commit: index(1),
  });
  fixture.step(MessageType.App, 2n, {
    term: term(1),
    index: index(1),
    logTerm: term(1),
    entries: [entry(2)],
    commit: index(2),
  });
  // Entry 2 is known to be committed, but its write has not started.
  assert.deepEqual(fixture.consensus.hardStateForMarker, { term: 1, vote: 0n, commit: 1 });
  fixture.durable();
  fixture.durable();
  assert.equal(fixture.consensus.hardStateForMarker.commit, 2);
});

test("a sole voter serves reads without ReadIndex only if it is leader and has applied everything", () => {
  const fixture = new Fixture();
  fixture.consensus.read(fixture.reader("early"));
  fixture.turn();
  assert.equal(fixture.events.length, 0);
  fixture.consensus.campaign();
  assert.equal(fixture.consensus.mayReadNow, false);
  while (fixture.saves.length > 0) {
    assert.equal(fixture.events.includes("read early"), false);
    fixture.durable();
  }
  assert.equal(fixture.events.at(-1), "read early");
  assert.equal(fixture.consensus.mayReadNow, true);
  fixture.events.length = 0;
  fixture.consensus.read(fixture.reader("r"));
  assert.deepEqual(fixture.events, ["read r"]);
  fixture.propose("a");
  fixture.turn();
  // The entry is not committed, so no client knows of it and reading is allowed.
  assert.equal(fixture.consensus.mayReadNow, true);
  fixture.onApply = () => assert.equal(fixture.consensus.mayReadNow, false);
  fixture.durable();
  assert.equal(fixture.consensus.mayReadNow, true);
});

/** Returns a leader whose followers, members 2 and 3, have acknowledged its first entry. */
function leadThree(): Fixture {
  const fixture = new Fixture([1n, 2n, 3n]);
  fixture.consensus.campaign();
  fixture.durable();
  fixture.step(MessageType.VoteResp, 2n, { term: term(1) });
  fixture.durable();
  fixture.step(MessageType.AppResp, 2n, { term: term(1), index: index(1) });
  assert.equal(fixture.consensus.isLeader, true);
  assert.equal(fixture.consensus.appliedIndex, 1);
  fixture.events.length = 0;
  fixture.sent.length = 0;
  return fixture;
}

function heartbeatContexts(fixture: Fixture): Buffer[] {
  const contexts = fixture.sent
    .filter((each) => each.type === MessageType.Heartbeat && each.to === 2n && each.context.length > 0)
    .map((each) => Buffer.from(each.context));
  fixture.sent.length = 0;
  return contexts;
}

// covers: RA-05 (etcd#21399, raft#397)
test("a read never uses a ReadIndex round that began before it", () => {
  const fixture = leadThree();
  fixture.consensus.read(fixture.reader("first"));
  fixture.turn();
  const [context] = heartbeatContexts(fixture);
  fixture.consensus.read(fixture.reader("second"));
  fixture.turn();
  assert.equal(heartbeatContexts(fixture).length, 0, "one round at a time");
  fixture.step(MessageType.HeartbeatResp, 2n, { term: term(1), context: context! });
  assert.deepEqual(fixture.events, ["read first"]);
  const [next] = heartbeatContexts(fixture);
  assert.notDeepEqual(next, context);
  fixture.step(MessageType.HeartbeatResp, 3n, { term: term(1), context: context! });
  assert.deepEqual(fixture.events, ["read first"]);
  fixture.step(MessageType.HeartbeatResp, 3n, { term: term(1), context: next! });
  assert.deepEqual(fixture.events, ["read first", "read second"]);
  assert.equal(fixture.counters.readRoundsSlow, 0, "both were answered in time");
});

// covers: RA-05
test("a follower does not mistake a late ReadIndex response for the response to the next round", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  fixture.step(MessageType.Heartbeat, 2n, { term: term(1) });
  fixture.durable();
  const ask = (name: string): Partial<Message> => {
    fixture.consensus.read(fixture.reader(name));
    fixture.turn();
    return { term: term(1), entries: fixture.sent.findLast(({ type }) => type === MessageType.ReadIndex)!.entries };
  };
  const first = ask("first");
  fixture.step(MessageType.ReadIndexResp, 2n, first);
  const second = ask("second");
  fixture.step(MessageType.ReadIndexResp, 2n, first);
  assert.equal(fixture.events.at(-1), "read first");
  fixture.step(MessageType.ReadIndexResp, 2n, second);
  assert.equal(fixture.events.at(-1), "read second");
});

// covers: RA-05, RA-07
test("each ReadIndex retry has its own ID, and a response to any attempt confirms the round", () => {
  const fixture = leadThree();
  fixture.consensus.read(fixture.reader("r"));
  fixture.turn();
  const first = heartbeatContexts(fixture)[0]!;
  fixture.tick(600);
  const all = heartbeatContexts(fixture).map((each) => each.toString("hex"));
  const retries = new Set(all.filter((each) => each !== first.toString("hex")));
  assert.equal(retries.size, 1);
  fixture.step(MessageType.HeartbeatResp, 2n, { term: term(1), context: Buffer.from([...retries][0]!, "hex") });
  assert.deepEqual(fixture.events, ["read r"]);
});

test("a confirmed read waits until the confirmed index is applied", () => {
  const fixture = leadThree();
  fixture.propose("a");
  fixture.turn();
  // Members 2 and 3 have the entry, so it is committed. Our own write is still in progress, so it is not applied here.
  fixture.step(MessageType.AppResp, 2n, { term: term(1), index: index(2) });
  fixture.step(MessageType.AppResp, 3n, { term: term(1), index: index(2) });
  fixture.consensus.read(fixture.reader("r"));
  fixture.turn();
  const context = heartbeatContexts(fixture).at(-1)!;
  fixture.step(MessageType.HeartbeatResp, 2n, { term: term(1), context });
  assert.equal(fixture.events.includes("read r"), false);
  fixture.durable();
  assert.deepEqual(fixture.events.slice(-2), ["apply a", "read r"]);
});

// covers: RA-06 (etcd#21375)
test("the reads of a round fail when the leader changes, even if the confirmation arrives in the same turn", () => {
  const fixture = leadThree();
  fixture.consensus.read(fixture.reader("r"));
  fixture.turn();
  const [context] = heartbeatContexts(fixture);
  const confirmation = new Message(MessageType.HeartbeatResp, 1n, 2n);
  confirmation.term = term(1);
  confirmation.context = context!;
  const deposed = new Message(MessageType.App, 1n, 3n);
  Object.assign(deposed, { term: term(2), index: index(1), logTerm: term(1), commit: index(1) });
  fixture.consensus.step(confirmation);
  fixture.consensus.step(deposed);
  fixture.turn();
  assert.deepEqual(
    fixture.events.filter((each) => each.startsWith("r")),
    ["r LeaderChanged"],
  );
  assert.equal(fixture.counters.readRoundsFailed, 1);
});

// covers: RA-07, RA-12
test("a round that is never confirmed times out", () => {
  const fixture = leadThree();
  fixture.consensus.read(fixture.reader("r"));
  fixture.turn();
  for (let i = 0; i < 80; i++) {
    fixture.tick(100);
    // The follower responds without the read context, so the quorum holds but the round is never confirmed.
    fixture.step(MessageType.HeartbeatResp, 2n, { term: term(1) });
  }
  assert.deepEqual(
    fixture.events.filter((each) => each.startsWith("r")),
    ["r Timeout"],
  );
  assert.deepEqual([fixture.counters.readRoundsFailed, fixture.counters.readRoundsSlow], [0, 1]);
});

test("without a leader, each read waits for its own full timeout", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  fixture.consensus.read(fixture.reader("first"));
  fixture.tick(6000);
  fixture.consensus.read(fixture.reader("second"));
  fixture.tick(1000);
  const heard = (): string[] => fixture.events.filter((each) => /^(first|second)/.test(each));
  assert.deepEqual(heard(), ["first Timeout"]);
  fixture.tick(5900);
  assert.deepEqual(heard(), ["first Timeout"]);
  fixture.tick(200);
  assert.deepEqual(heard(), ["first Timeout", "second Timeout"]);
});

test("a stop fails every read and halts all processing", () => {
  const fixture = leadThree();
  fixture.consensus.read(fixture.reader("first"));
  fixture.turn();
  fixture.consensus.read(fixture.reader("second"));
  fixture.propose("a");
  fixture.consensus.stop();
  fixture.turn();
  assert.deepEqual(fixture.events, ["first Stopped", "second Stopped"]);
});

/** Returns member 1, a follower of member 2 in term 1, which has received a snapshot at index 9. */
function sentSnapshot(): Fixture {
  const fixture = new Fixture([1n, 2n, 3n]);
  fixture.step(MessageType.Heartbeat, 2n, { term: term(1) });
  while (fixture.saves.length > 0) fixture.durable();
  fixture.events.length = 0;
  const confState = { voters: [1n, 2n, 3n], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
  const metadata = { index: index(9), term: term(1), confState };
  fixture.step(MessageType.Snap, 2n, { term: term(1), snapshot: { data: new Uint8Array(0), metadata } });
  return fixture;
}

// covers: SN-02
test("a snapshot is installed exclusively: later entries and the snapshot's acknowledgement wait for it", () => {
  const fixture = sentSnapshot();
  assert.deepEqual(fixture.events, ["install 9 commit 9"]);
  assert.equal(fixture.consensus.isInstalling(9), true);
  const next = new Entry(EntryType.Normal, term(1), index(10), Buffer.from("x"));
  fixture.step(MessageType.App, 2n, {
    term: term(1),
    logTerm: term(1),
    index: index(9),
    entries: [next],
    commit: index(10),
  });
  assert.deepEqual(fixture.events, ["install 9 commit 9"]);
  assert.equal(fixture.sent.filter((each) => each.type === MessageType.AppResp).length, 0);
  fixture.installs.shift()!();
  assert.deepEqual(fixture.events, ["install 9 commit 9", "save x"]);
  assert.equal(fixture.consensus.appliedIndex, 9);
  assert.equal(fixture.consensus.isInstalling(9), false);
  assert.equal(fixture.sent.find((each) => each.type === MessageType.AppResp)?.index, 9);
  fixture.durable();
  assert.deepEqual(fixture.events.slice(2), ["durable", "apply x"]);
});

test("a WAL write in progress when a snapshot arrives completes first, with its original hard state", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  const entry = new Entry(EntryType.Normal, term(1), index(1), Buffer.from("a"));
  fixture.step(MessageType.App, 2n, { term: term(1), entries: [entry], commit: index(1) });
  const confState = { voters: [1n, 2n, 3n], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
  const metadata = { index: index(9), term: term(1), confState };
  fixture.step(MessageType.Snap, 2n, { term: term(1), snapshot: { data: new Uint8Array(0), metadata } });
  assert.equal(fixture.saves[0]!.hardState!.commit, 1);
  assert.equal(
    fixture.events.some((each) => each.startsWith("install")),
    false,
  );
  fixture.durable();
  assert.equal(fixture.events.at(-1), "install 9 commit 9");
});

// covers: WA-11
test("a leader whose WAL stalls for an election timeout stops sending heartbeats", () => {
  const fixture = leadThree();
  fixture.propose("a");
  fixture.turn();
  fixture.tick(900);
  fixture.sent.length = 0;
  fixture.tick(500);
  assert.deepEqual(
    fixture.sent.filter((each) => each.type === MessageType.Heartbeat),
    [],
  );
  fixture.durable();
  fixture.tick(100);
  assert.notEqual(fixture.sent.filter((each) => each.type === MessageType.Heartbeat).length, 0);
});

test("a leader whose WAL write is slow but progressing stays leader", () => {
  const fixture = leadThree();
  fixture.propose("large");
  fixture.turn();
  fixture.tick(900);
  fixture.writesDone++;
  fixture.sent.length = 0;
  fixture.tick(500);
  assert.notEqual(fixture.sent.filter((each) => each.type === MessageType.Heartbeat).length, 0);
});

// covers: LE-01
test("Raft is not ticked on a leader whose WAL is stalled", () => {
  const fixture = leadThree();
  fixture.propose("a");
  fixture.turn();
  fixture.tick(900);
  const lastMs = fixture.platform.nowMs;
  assert.equal(fixture.consensus.lastTickMs, lastMs);
  fixture.tick(2000);
  assert.equal(fixture.consensus.lastTickMs, lastMs);
  fixture.durable();
  fixture.tick(100);
  assert.equal(fixture.consensus.lastTickMs, fixture.platform.nowMs);
});

// covers: WA-11
test("a leader whose WAL is stalled stays silent even while clients keep writing and reading", () => {
  const fixture = leadThree();
  fixture.propose("a");
  fixture.turn();
  fixture.tick(1000);
  fixture.sent.length = 0;
  fixture.propose("b");
  fixture.consensus.read(fixture.reader("r"));
  fixture.turn();
  // Incoming messages trigger nothing that would keep the followers from electing a new leader.
  fixture.step(MessageType.AppResp, 2n, { term: term(1), index: index(2) });
  fixture.tick(500);
  assert.equal(fixture.sent.length, 0);
  fixture.durable();
  fixture.turn();
  fixture.platform.fireNext(fixture.platform.nowMs + 10);
  assert.notEqual(fixture.sent.filter((each) => each.type === MessageType.App).length, 0);
});

test("a configuration change waits for a leader and is proposed then", () => {
  const fixture = new Fixture([1n]);
  const change = { id: 7n, type: ConfChangeType.AddNode, nodeId: 2n, context: new Uint8Array(0) };
  fixture.consensus.proposeConfChange(change, () => true);
  fixture.turn();
  assert.deepEqual(fixture.saves, []);
  fixture.lead();
  const stored = fixture.storage.entries(index(1), index(fixture.storage.lastIndex() + 1), 1e6)!;
  assert.deepEqual(
    stored.map((each) => each.type),
    [EntryType.Normal, EntryType.ConfChange],
  );
});

test("the commit index of an applied configuration change is written to the WAL without waiting for another entry", () => {
  for (const isCommittedOnArrival of [false, true]) {
    const fixture = new Fixture([1n, 2n, 3n]);
    const change = { id: 7n, type: ConfChangeType.RemoveNode, nodeId: 3n, context: new Uint8Array(0) };
    fixture.onApply = () => void fixture.consensus.applyConfChange(change);
    const entries = [new Entry(EntryType.ConfChange, term(1), index(1), encodeConfChange(change))];
    fixture.step(MessageType.App, 2n, { term: term(1), entries, commit: index(isCommittedOnArrival ? 1 : 0) });
    fixture.durable();
    fixture.step(MessageType.Heartbeat, 2n, { term: term(1), commit: index(1) });
    assert.deepEqual(fixture.consensus.confState.voters, [1n, 2n]);
    assert.deepEqual(
      fixture.saves.map(({ hardState }) => hardState!.commit),
      isCommittedOnArrival ? [] : [1],
    );
  }
});

function appendsTo(fixture: Fixture, to: NodeId): string[] {
  return fixture.sent
    .filter((each) => each.type === MessageType.App && each.to === to)
    .map((each) => `${names(each.entries)}@${each.commit}`);
}

test("a commit-only message is delayed until the next append, which carries the index too, but for at most 2 ms", () => {
  const fixture = leadThree();
  fixture.propose("a");
  fixture.turn();
  fixture.durable();
  fixture.step(MessageType.AppResp, 2n, { term: term(1), index: index(2) });
  fixture.propose("b");
  fixture.turn();
  assert.deepEqual(appendsTo(fixture, 2n), ["a@1", "b@2"]);
  fixture.durable();
  fixture.step(MessageType.AppResp, 2n, { term: term(1), index: index(3) });
  assert.deepEqual(appendsTo(fixture, 2n), ["a@1", "b@2"]);
  fixture.platform.fireNext(fixture.platform.nowMs + 2);
  assert.deepEqual(appendsTo(fixture, 2n), ["a@1", "b@2", "@3"]);
});

test("a follower that forwarded a request gets the commit index immediately, because its client is waiting", () => {
  const fixture = leadThree();
  fixture.step(MessageType.AppResp, 3n, { term: term(1), index: index(1) });
  const entry = new Entry(EntryType.Normal, term(0), index(0), Buffer.from("a"));
  fixture.step(MessageType.Prop, 2n, { entries: [entry] });
  fixture.durable();
  fixture.step(MessageType.AppResp, 2n, { term: term(1), index: index(2) });
  fixture.step(MessageType.AppResp, 3n, { term: term(1), index: index(2) });
  assert.deepEqual([appendsTo(fixture, 2n), appendsTo(fixture, 3n)], [["a@1", "@2"], ["a@1"]]);
});

test("while storage lags, local and forwarded proposals wait, and none is rejected", () => {
  const fixture = leadThree();
  fixture.step(MessageType.AppResp, 2n, { term: term(1), index: index(1) });
  fixture.events.length = 0;
  fixture.isStorageLagging = true;
  fixture.propose("a");
  const entry = new Entry(EntryType.Normal, term(0), index(0), Buffer.from("b"));
  fixture.step(MessageType.Prop, 2n, { entries: [entry] });
  fixture.turn();
  assert.deepEqual([fixture.events, fixture.dropped], [[], []]);
  fixture.isStorageLagging = false;
  fixture.consensus.resume();
  fixture.turn();
  while (fixture.saves.length > 0) fixture.durable();
  assert.deepEqual(fixture.events, ["save ba", "durable"]);
});

const passedOn = (data: Uint8Array): Partial<Message> => ({
  entries: [new Entry(EntryType.Normal, term(0), index(0), data)],
});

test("a proposal forwarded while storage lagged is dropped if Raft no longer accepts it", () => {
  const deposed = leadThree();
  deposed.isStorageLagging = true;
  deposed.step(MessageType.Prop, 2n, passedOn(Buffer.from("b")));
  // A peer has a higher term, so this member no longer knows a leader.
  deposed.step(MessageType.AppResp, 2n, { term: term(5) });
  while (deposed.saves.length > 0) deposed.durable();
  deposed.isStorageLagging = false;
  deposed.consensus.resume();

  const handingOver = leadThree();
  handingOver.isStorageLagging = true;
  handingOver.step(MessageType.Prop, 2n, passedOn(Buffer.from("b")));
  handingOver.consensus.transferLeadership(2n);
  handingOver.isStorageLagging = false;
  handingOver.consensus.resume();

  const overloaded = leadThree();
  overloaded.isStorageLagging = true;
  for (let i = 0; i < 3; i++) overloaded.step(MessageType.Prop, 2n, passedOn(Buffer.alloc(600)));
  overloaded.isStorageLagging = false;
  overloaded.consensus.resume();
  overloaded.turn();
  assert.equal(overloaded.saves[0]?.entries.length, 1);
});

test("forwarded proposals keep waiting while storage still lags, and their memory is bounded", () => {
  const fixture = leadThree();
  fixture.events.length = 0;
  fixture.isStorageLagging = true;
  const large = Buffer.alloc(1024 * 1024);
  for (let i = 0; i < 100; i++) fixture.step(MessageType.Prop, 2n, passedOn(large));
  fixture.consensus.resume();
  fixture.turn();
  assert.deepEqual(fixture.events, []);
  let taken = 0;
  fixture.raft.step = () => taken++;
  fixture.isStorageLagging = false;
  fixture.consensus.resume();
  assert.equal(taken, 63);
});

test("while storage lags, a follower with unsaved entries still votes and campaigns", () => {
  const behind = (): Fixture => {
    const fixture = new Fixture([1n, 2n, 3n], true);
    fixture.step(MessageType.Heartbeat, 2n, { term: term(1) });
    fixture.durable();
    fixture.isStorageLagging = true;
    const entry = new Entry(EntryType.Normal, term(1), index(1), Buffer.from("a"));
    fixture.step(MessageType.App, 2n, { term: term(1), entries: [entry] });
    return fixture;
  };
  const voter = behind();
  voter.consensus.forgetLeader();
  voter.step(MessageType.PreVote, 3n, { term: term(2), logTerm: term(1), index: index(1) });
  voter.turn();
  assert.deepEqual([countOf(voter, MessageType.PreVoteResp), voter.saves.length], [1, 0]);

  const candidate = behind();
  candidate.tick(5000);
  candidate.step(MessageType.PreVoteResp, 3n, { term: term(2) });
  // Its own vote in the new term, and with it the entry, becomes durable before it requests votes.
  while (candidate.saves.length > 0) candidate.durable();
  assert.ok(countOf(candidate, MessageType.Vote) > 0);
});

test("a candidate requests votes only when its term and its own vote are durable", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  fixture.consensus.campaign();
  assert.deepEqual([fixture.saves[0]!.hardState!.term, fixture.saves[0]!.hardState!.vote], [1, 1n]);
  assert.equal(countOf(fixture, MessageType.Vote), 0);
  fixture.durable();
  assert.deepEqual(
    fixture.sent.filter((each) => each.type === MessageType.Vote).map((each) => [each.to, each.term]),
    [
      [2n, 1],
      [3n, 1],
    ],
  );
  fixture.step(MessageType.VoteResp, 2n, { term: term(1) });
  assert.equal(fixture.raft.role, Role.Leader);
});

function countOf(fixture: Fixture, type: MessageType): number {
  return fixture.sent.filter((each) => each.type === type).length;
}

test("while storage lags, a follower neither saves nor acknowledges entries, but still votes", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  fixture.step(MessageType.Heartbeat, 2n, { term: term(1) });
  fixture.durable();
  fixture.isStorageLagging = true;
  const entry = new Entry(EntryType.Normal, term(1), index(1), Buffer.from("a"));
  fixture.step(MessageType.App, 2n, { term: term(1), entries: [entry] });
  fixture.turn();
  assert.deepEqual([fixture.saves.length, fixture.sent.filter((each) => each.type === MessageType.AppResp)], [0, []]);
  fixture.consensus.forgetLeader();
  fixture.step(MessageType.Vote, 3n, { term: term(2), logTerm: term(1), index: index(1) });
  fixture.turn();
  assert.equal(fixture.saves[0]?.hardState?.vote, 3n);
  fixture.durable();
  assert.deepEqual(
    fixture.sent.filter((each) => each.type === MessageType.VoteResp).map((each) => [each.to, each.reject]),
    [[3n, false]],
  );
});

test("a follower saves the delayed entries when storage has caught up", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  fixture.step(MessageType.Heartbeat, 2n, { term: term(1) });
  fixture.durable();
  fixture.isStorageLagging = true;
  const entry = new Entry(EntryType.Normal, term(1), index(1), Buffer.from("a"));
  fixture.step(MessageType.App, 2n, { term: term(1), entries: [entry] });
  fixture.turn();
  fixture.isStorageLagging = false;
  fixture.consensus.resume();
  fixture.turn();
  fixture.durable();
  const answers = fixture.sent.filter((each) => each.type === MessageType.AppResp);
  assert.deepEqual(
    answers.map((each) => each.index),
    [1],
  );
});

test("during a long-running entry the WAL is still written, and later commits, reads and proposals wait", () => {
  const fixture = new Fixture().lead();
  fixture.propose("a");
  fixture.turn();
  fixture.propose("b");
  fixture.entriesPerTurn = 0;
  fixture.durable();
  assert.deepEqual(fixture.events, ["save a", "durable", "save b", "apply "]);
  fixture.durable();
  fixture.consensus.read(fixture.reader("r"));
  fixture.propose("c");
  // Longer than the request timeout.
  for (let i = 0; i < 100; i++) {
    fixture.tick(100);
    assert.ok(fixture.platform.runTurn());
  }
  assert.ok(fixture.consensus.isApplyBlocked);
  assert.deepEqual(new Set(fixture.events.slice(4)), new Set(["durable", "apply "]));
  fixture.events.length = 0;
  fixture.entriesPerTurn = 1;
  fixture.turn();
  assert.deepEqual(fixture.events, ["apply a", "apply b", "save c", "read r"]);
});

test("during a long-running entry a leader keeps sending heartbeats, and a follower responds to them and votes", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  fixture.entriesPerTurn = 0;
  const entry = { type: EntryType.Normal, term: term(1), index: index(1), data: Buffer.from("a") } as Entry;
  const append = { term: term(1), index: index(0), logTerm: term(0), entries: [entry], commit: index(1) };
  const oneTurn = (type: MessageType, from: NodeId, fields: Partial<Message>): MessageType[] => {
    fixture.sent.length = 0;
    fixture.consensus.step(Object.assign(new Message(type, 1n, from), fields));
    for (let i = 0; i < 3; i++) fixture.platform.runTurn();
    while (fixture.saves.length > 0) fixture.durable();
    return fixture.sent.map((each) => each.type);
  };
  oneTurn(MessageType.App, 2n, append);
  assert.ok(fixture.consensus.isApplyBlocked);
  assert.deepEqual(oneTurn(MessageType.Heartbeat, 2n, { term: term(1), commit: index(1) }), [
    MessageType.HeartbeatResp,
  ]);
  const vote = { term: term(2), index: index(1), logTerm: term(1), context: Buffer.from("CampaignTransfer") };
  assert.deepEqual(oneTurn(MessageType.Vote, 3n, vote), [MessageType.VoteResp]);
  assert.equal(fixture.consensus.appliedIndex, 0);
});

// covers: AP-02 (etcd#13933)
test("a snapshot that arrives during a long-running entry aborts it, and nothing more is applied to the old state", () => {
  const fixture = new Fixture([1n, 2n, 3n]);
  fixture.entriesPerTurn = 0;
  const entry = { type: EntryType.Normal, term: term(1), index: index(1), data: Buffer.from("a") } as Entry;
  const append = { term: term(1), index: index(0), logTerm: term(0), entries: [entry], commit: index(1) };
  fixture.consensus.step(Object.assign(new Message(MessageType.App, 1n, 2n), append));
  fixture.platform.runTurn();
  while (fixture.saves.length > 0) fixture.durable();
  assert.ok(fixture.consensus.isApplyBlocked);
  fixture.entriesPerTurn = 1;
  fixture.events.length = 0;
  const confState = { voters: [1n, 2n, 3n], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
  const metadata = { index: index(9), term: term(1), confState };
  fixture.step(MessageType.Snap, 2n, { term: term(1), snapshot: { data: new Uint8Array(0), metadata } });
  fixture.turn();
  assert.deepEqual(fixture.events, ["install 9 commit 9"]);
  fixture.installs.shift()!();
  fixture.turn();
  assert.equal(fixture.consensus.appliedIndex, 9);
  assert.equal(fixture.consensus.isApplyBlocked, false);
  const next = { type: EntryType.Normal, term: term(1), index: index(10), data: Buffer.from("b") } as Entry;
  fixture.step(MessageType.App, 2n, {
    term: term(1),
    index: index(9),
    logTerm: term(1),
    entries: [next],
    commit: index(10),
  });
  while (fixture.saves.length > 0) fixture.durable();
  fixture.turn();
  assert.equal(fixture.events.at(-1), "apply b");
});
