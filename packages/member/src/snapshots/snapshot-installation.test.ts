import assert from "node:assert/strict";
import { test } from "node:test";
import { RaftOp } from "@quorate/api";
import { PutRequest } from "@quorate/api/messages";
import { BrokenInvariant } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import {
  EMPTY_CONF_STATE,
  Entry,
  EntryType,
  HistoryDiverged,
  index,
  Message,
  MessageType,
  type SnapshotMetadata,
  term,
} from "@quorate/raft";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";
import { install, put, type Received, withLaggingFollower } from "./testing/lagging-follower.ts";

/** Delivers the same snapshot again. */
function receiveAgain({ message, file }: Received, follower: ClusterMachine, heard: (string | null)[]): void {
  const path = "/data/member/again.db";
  follower.disk.open(path, "create").write(file, 0, file.length, 0);
  follower.networkCallbacks!.receiveSnapshot(message, path, (error) => heard.push(error?.message ?? null));
}

// covers: SN-02
test("a snapshot that is already installed or out of date is ignored, and no database is built from it", async () => {
  const { cluster, follower, received } = await withLaggingFollower();
  install(cluster, follower);
  const receive = follower.databases.receive.bind(follower.databases);
  let made = 0;
  follower.databases.receive = (...args) => {
    made++;
    receive(...args);
  };
  const heard: (string | null)[] = [];
  receiveAgain(received[0]!, follower, heard);
  cluster.settle();
  assert.equal(made, 0);
  assert.deepEqual(heard, [null], "raft has told the leader how far we are");
  assert.equal(follower.disk.exists("/data/member/again.db"), false);
  put(cluster, "after");
  cluster.advance(1000);
  assert.equal(follower.failure, null);
  assert.equal(follower.member.consensus.appliedIndex, cluster.leader.member.consensus.appliedIndex);
});

// covers: RA-20
test("an inconsistent snapshot is rejected, even if it is out of date", async () => {
  const { cluster, follower, received } = await withLaggingFollower();
  install(cluster, follower);
  const { message, file } = received[0]!;
  const bad = new Message(MessageType.Snap, message.to, message.from);
  bad.term = message.term;
  const { metadata, data } = message.snapshot!;
  const confState = { ...metadata.confState, learners: metadata.confState.voters };
  bad.snapshot = { data, metadata: { ...metadata, confState } };
  const heard: (string | null)[] = [];
  receiveAgain({ message: bad, file }, follower, heard);
  assert.equal(heard.length, 1);
  assert.notEqual(heard[0], null);
});

test("a snapshot that lacks a write which the follower has committed is rejected, and the follower's state stays", async () => {
  const { cluster, follower } = await withLaggingFollower();
  const { consensus, proposals, state } = follower.member;
  const last = consensus.lastEntry;
  const append = new Message(MessageType.App, follower.member.id, cluster.leader.member.id);
  const data = proposals.ownEntry(RaftOp.Put, PutRequest.encode({ key: Buffer.from("lost") }));
  append.entries = [new Entry(EntryType.Normal, term(last.term), index(last.index + 1), data)];
  follower.networkCallbacks!.step(
    Object.assign(append, { term: last.term, logTerm: last.term, index: last.index, commit: last.index + 1 }),
  );
  cluster.settle();
  const { store } = state;
  assert.equal(store.keyCount, 1);
  cluster.reconnect(follower);
  for (let i = 0; i < 200 && follower.failure === null; i++) cluster.advance(100);
  assert.ok(follower.failure instanceof HistoryDiverged);
  assert.equal(state.store, store);
});

test("a snapshot whose database is not what its message announces is rejected, and leaves no file; the next is installed", async () => {
  const { cluster, follower } = await withLaggingFollower();
  const withVoters = (metadata: SnapshotMetadata, voters: readonly bigint[]): SnapshotMetadata => ({
    ...metadata,
    confState: { ...metadata.confState, voters: voters as typeof metadata.confState.voters },
  });
  const mistakes: readonly [(metadata: SnapshotMetadata) => SnapshotMetadata, RegExp][] = [
    [(it) => ({ ...it, index: index(it.index + 1) }), /its database is at/],
    [(it) => ({ ...it, term: term(it.term - 1) }), /its database is at/],
    [(it) => withVoters(it, [...it.confState.voters, 2n ** 64n - 1n]), /lists different members/],
    [(it) => withVoters(it, [follower.id, 1n, 2n]), /lists different members/],
  ];
  const { store } = follower.member.state;
  const heard: string[] = [];
  const { receiveSnapshot } = follower.networkCallbacks!;
  follower.networkCallbacks!.receiveSnapshot = (message, path, done) => {
    const mistake = mistakes[heard.length]?.[0];
    if (mistake === undefined) return receiveSnapshot(message, path, done);
    const snapshot = { ...message.snapshot!, metadata: mistake(message.snapshot!.metadata) };
    const wrong = Object.assign(new Message(MessageType.Snap, message.to, message.from), message, { snapshot });
    receiveSnapshot(wrong, path, (error) => {
      heard.push(String(error?.message));
      assert.equal(follower.member.state.store, store);
      done(error);
    });
  };
  install(cluster, follower);
  cluster.advance(1000);
  for (const [at, [, reason]] of mistakes.entries()) assert.match(String(heard[at]), reason);
  assert.deepEqual([follower.failure, follower.databases.directories.length], [null, 1]);
});

test("a snapshot with a storage version that the next start would reject is rejected, and the state is unchanged", async () => {
  const { cluster, follower } = await withLaggingFollower();
  const { backend } = cluster.leader.member.state;
  backend.put("meta", Buffer.from("storageVersion"), Buffer.from("3.8.0"));
  put(cluster, "later");
  cluster.advance(1000);
  const { store } = follower.member.state;
  const heard: string[] = [];
  const { receiveSnapshot } = follower.networkCallbacks!;
  follower.networkCallbacks!.receiveSnapshot = (message, path, done) => {
    receiveSnapshot(message, path, (error) => {
      heard.push(String(error?.message));
      done(error);
    });
  };
  cluster.reconnect(follower);
  for (let i = 0; i < 200 && heard.length === 0; i++) cluster.advance(100);
  assert.equal(heard[0], "the database has storage version 3.8.0, this server supports versions up to 3.7.0");
  assert.equal(follower.member.state.store, store);
  assert.equal(follower.failure, null);
});

/** Runs until the write that replaces the follower's WAL is in progress. */
function untilReplacing(cluster: SimulatedCluster, follower: ClusterMachine): void {
  const { wal } = follower.resources;
  const replace = wal.replaceWithSnapshot.bind(wal);
  let isReplacing = false;
  wal.replaceWithSnapshot = (...args) => {
    isReplacing = true;
    replace(...args);
  };
  cluster.reconnect(follower);
  for (let i = 0; i < 100_000 && !isReplacing; i++) {
    let isBusy = cluster.platform.runTurn();
    for (const { disk, databases } of cluster.machines) {
      if (isReplacing) break;
      if (disk.pendingCount > 0) {
        disk.runPending(1);
        isBusy = true;
      }
      if (databases.step()) isBusy = true;
    }
    if (!isBusy) cluster.platform.fireNext(cluster.platform.nowMs + 100);
  }
  assert.ok(isReplacing, "the log is being replaced");
}

test("a stop while a snapshot is replacing the WAL waits for it, and closes the new state", async () => {
  const { cluster, follower } = await withLaggingFollower();
  untilReplacing(cluster, follower);
  const stopped: (Error | null)[] = [];
  follower.member.stop((error) => stopped.push(error));
  cluster.settle();
  assert.deepEqual(stopped, [null]);
  assert.equal(follower.failure, null);
  assert.equal(follower.resources.wal.lastIndex, follower.member.state.backend.flushedIndex);
});

test("a flush requested while a snapshot is replacing the WAL completes after the installation", async () => {
  const { cluster, follower } = await withLaggingFollower();
  untilReplacing(cluster, follower);
  let isFlushed = false;
  follower.member.state.whenFlushed(() => {
    isFlushed = true;
  });
  cluster.advance(1000);
  assert.ok(isFlushed);
});

/** Gives the leader's snapshot to a lagging follower, and runs this many steps of the installation. */
async function stepsOfInstalling(
  steps: number,
): Promise<{ follower: ClusterMachine; before: number; isOver: boolean }> {
  const cluster = await SimulatedCluster.serving(3);
  const { leader } = cluster;
  const [follower] = cluster.followers as [ClusterMachine];
  put(cluster, "a");
  cluster.advance(1000);
  cluster.partition(follower);
  for (let i = 0; i < 10; i++) put(cluster, `k${i}`);
  cluster.advance(1000);
  const before = follower.member.state.backend.flushedIndex;
  const asked = new Message(MessageType.Snap, follower.id, leader.id);
  asked.term = term(leader.member.consensus.term);
  const metadata = { index: index(before), term: term(1), confState: EMPTY_CONF_STATE };
  asked.snapshot = { data: new Uint8Array(0), metadata };
  leader.networkCallbacks!.openSnapshot(asked, (error, snapshot) => {
    assert.equal(error, null);
    const path = "/data/member/incoming.db";
    const file = leader.disk.contents(snapshot!.path);
    follower.disk.open(path, "create").write(file, 0, file.length, 0);
    follower.networkCallbacks!.receiveSnapshot(snapshot!.message, path, (useless) => assert.equal(useless, null));
  });
  while (leader.databases.step()) {
    // Run until the snapshot is written and delivered to the follower.
  }
  for (let i = 0; i < steps; i++) {
    if (cluster.platform.runTurn()) continue;
    if (follower.disk.pendingCount > 0) follower.disk.runPending(1);
    else if (!follower.databases.step()) return { follower, before, isOver: true };
  }
  return { follower, before, isOver: false };
}

// covers: SN-01, SN-04
test("after a crash at any step of an installation, startup finds the old or the new state, and one database", async () => {
  const found = new Set<string>();
  for (let steps = 0, isOver = false; !isOver; steps++) {
    for (const end of ["crash", "kill"] as const) {
      const installing = await stepsOfInstalling(steps);
      const { follower, before } = installing;
      isOver = installing.isOver;
      follower[end]();
      const platform = new ManualPlatform();
      const member = (await follower.openOver({ clock: platform, timers: platform }))!;
      member.start();
      while (platform.runTurn() || follower.disk.pendingCount > 0 || follower.databases.step())
        follower.disk.runPending();
      const revision = member.state.store.revision;
      found.add(`${member.consensus.appliedIndex > before ? "after" : "before"} at ${revision}`);
      assert.equal(follower.failure, null, `${steps} ${end}`);
      assert.equal(follower.databases.directories.length, 1, `${steps} ${end}`);
    }
  }
  assert.deepEqual([...found], ["before at 2", "after at 12"]);
});

test("a broken invariant during an installation crashes the process instead of rejecting the snapshot", async () => {
  const { cluster, follower } = await withLaggingFollower();
  const receive = follower.databases.receive.bind(follower.databases);
  follower.databases.receive = (path, at, done) =>
    receive(path, at, (error, storage) => {
      storage!.scan = () => {
        throw new BrokenInvariant("made up");
      };
      done(error, storage);
    });
  assert.throws(() => install(cluster, follower), { name: "BrokenInvariant" });
});
