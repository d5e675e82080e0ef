/** The decisions of one member, with a real store and a destination whose responses the test controls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PutRequest } from "@quorate/api/messages";
import { Backend, noLeases, Store } from "@quorate/mvcc";
import { MemoryStorage } from "@quorate/mvcc/testing";
import { type Log, silentLog } from "@quorate/platform";
import { ManualTime } from "@quorate/platform/testing";
import { CHAIN_LIMITS } from "./chain-writer.ts";
import { BaseMissingError, ContinuousBackup, type ContinuousDeps } from "./continuous-backup.ts";
import type { PeerReport } from "./drain.ts";

const NO_QUORUM = { holdsNow: false, outlastsStop: false };
const LAST_QUORUM = { holdsNow: true, outlastsStop: false };
const LASTING_QUORUM = { holdsNow: true, outlastsStop: true };

/** Returns a member whose first full backup is stored, or else will be with `storeBase`. Its increments hold about one revision each. */
function writer(isStored = true, earlierPutCount = 0) {
  const time = new ManualTime();
  const backend = new Backend({ storage: new MemoryStorage() });
  const store = Store.open({ backend, leases: noLeases, log: silentLog });
  const put = (): unknown => store.put({ ...PutRequest.zero(), key: Buffer.from("a") }, false);
  for (let i = 0; i < earlierPutCount; i++) put();
  const applied = { store, backend, membership: { clusterId: 1n }, rowListener: null };
  const state = { ...applied, state: applied, unpin: (revision: number) => store.unpin(revision) };
  const uploads: ((error: Error | null) => void)[] = [];
  const finalBackups: (() => void)[] = [];
  const losses: string[] = [];
  const warn: Log["warn"] = (message, fields) => {
    if (fields !== undefined && "changes" in fields) losses.push(`${message}: ${fields.changes}`);
  };
  const continuous = new ContinuousBackup({
    everyMs: 10_000,
    backupEveryMs: 3_600_000,
    log: { ...silentLog, warn },
    newChainId: () => "aaaaaaaa",
    limits: { ...CHAIN_LIMITS, incrementBytes: 1, sliceBytes: 1 },
    member: { state, options: { clock: time, timers: time } } as unknown as ContinuousDeps["member"],
    openUploader: () => ({
      spool: (_slice, _position, done) => time.after(1, () => done(null)),
      store: (_spooled, _baseName, done) => uploads.push(done),
      close() {},
    }),
  });
  const link = continuous.link();
  const storeBase = (): void => {
    continuous.claimed(link);
    continuous.attempted({ name: "base", timeMs: time.wallMs(), revision: 1, link });
  };
  if (isStored) storeBase();
  const pass = (seconds: number): void => {
    for (let i = 0; i < seconds; i++) {
      continuous.tick();
      time.pass(1000);
    }
  };
  const grantLease = (): void => {
    const { rowListener } = applied as unknown as ContinuousDeps["member"]["state"]["state"];
    rowListener!(1, 0, false, [{ table: "lease", key: Buffer.from("id"), value: Buffer.from("ttl") }]);
  };
  /** Begins a graceful stop. The test may change `others` during it. */
  const drain = (others: PeerReport[] = [], quorum = NO_QUORUM, obstacle: string | null = null) => {
    const stop = { hasEnded: false, losses };
    continuous.prepareStop({
      obstacle: () => obstacle,
      isBackingUp: () => !isStored,
      backUp: (done) => finalBackups.push(done),
      askOthers: (onReport, done) => {
        for (const report of others) onReport(report);
        done(quorum);
      },
    });
    continuous.drain(() => {
      stop.hasEnded = true;
    });
    return stop;
  };
  return { continuous, store, uploads, pass, put, storeBase, grantLease, drain, finalBackups };
}

test("a member whose uploads stall leaves the next backup to the others, and resumes if none has taken over", () => {
  const { continuous, uploads, pass, put } = writer();
  put();
  pass(59);
  assert.deepEqual([continuous.isReady, continuous.report(false).isWriting], [true, true]);
  pass(2);
  assert.deepEqual(
    [continuous.isReady, continuous.report(false).isWriting, continuous.report(false).lagMs],
    [false, false, 61_000],
  );
  uploads.shift()!(null);
  assert.deepEqual(
    [continuous.isReady, continuous.report(false).isWriting, continuous.report(false).lagMs],
    [true, true, 0],
  );
});

test("a destination that is slower than the writes delays a compaction for a minute at most", () => {
  const { continuous, store, uploads, pass, put } = writer();
  for (let i = 0; i < 20; i++) put();
  store.compact(store.revision);
  for (let i = 0; i < 2; i++) {
    pass(29);
    uploads.shift()!(null);
  }
  assert.equal(store.pinCount, 1);
  pass(3);
  assert.deepEqual([store.pinCount, continuous.needsChain], [0, true]);
});

test("the time that the first full backup takes does not count towards that minute", () => {
  const { continuous, store, pass, put, storeBase } = writer(false);
  for (let i = 0; i < 20; i++) put();
  store.compact(store.revision);
  pass(300);
  storeBase();
  pass(30);
  assert.deepEqual([store.pinCount, continuous.needsChain], [1, false]);
});

test("a chain ends when its backup is deleted, or when the member's data must not be stored", () => {
  const [first, second] = [writer(), writer()];
  first.put();
  first.pass(1);
  first.uploads.shift()!(new BaseMissingError("deleted"));
  second.continuous.tick("another member encrypts backups");
  for (const { continuous, store } of [first, second])
    assert.deepEqual([store.pinCount, continuous.needsChain], [0, true]);
});

test("a new chain is due only after a writer has missed two polls", () => {
  const { continuous, pass } = writer();
  const other = { continuous: { everyMs: 10_000, isWriting: true, lagMs: 0 } };
  continuous.observe([other], { name: "newer", timeMs: 0, revision: 1 });
  assert.equal(continuous.report(false).isWriting, false);
  pass(11);
  continuous.observe([], undefined);
  assert.equal(continuous.needsChain, false);
  pass(7);
  assert.equal(continuous.needsChain, true);
});

const CLEAN_STOP = { hasEnded: true, losses: [] };
const IDLE = { everyMs: 10_000, isWriting: false, lagMs: 0 };

/** Returns a member without a chain, which does not know whether revision 2 is stored. */
function nonWriter() {
  const member = writer();
  member.continuous.observe([{ continuous: { ...IDLE, isWriting: true } }], { name: "newer", timeMs: 0, revision: 1 });
  member.put();
  return member;
}

test("a stop with nothing to store does not wait", () => {
  assert.deepEqual(writer().drain(), CLEAN_STOP);
  assert.deepEqual(writer(false).drain(), CLEAN_STOP);
});

test("a stop waits for the upload in flight and for a lease behind it, but not for later writes", () => {
  const { uploads, pass, put, grantLease, drain } = writer();
  put();
  pass(1);
  grantLease();
  const stop = drain();

  uploads.shift()!(null);
  pass(1);
  assert.equal(stop.hasEnded, false);

  put();
  uploads.shift()!(null);
  pass(1);
  assert.deepEqual(stop, CLEAN_STOP);
});

test("a stop ends the backoff, retries, and names the revisions that it gives up after five seconds", () => {
  const { store, uploads, pass, put, drain } = writer();
  put();
  put();
  for (let i = 0; i < 5; i++) {
    pass(11);
    uploads.shift()!(new Error("away"));
  }

  const stop = drain();
  for (let i = 0; i < 5; i++) {
    uploads.shift()!(new Error("away"));
    pass(1);
  }
  assert.deepEqual(stop, { hasEnded: true, losses: ["the last changes are not backed up: revisions 2 to 3"] });
  assert.equal(store.pinCount, 0);
});

test("a stop waits for the first full backup, and warns if that takes too long", () => {
  const quick = writer(false);
  quick.put();
  const stop = quick.drain();
  quick.pass(1);
  quick.storeBase();
  quick.pass(1);
  quick.uploads.shift()!(null);
  quick.pass(1);
  assert.deepEqual(stop, CLEAN_STOP);

  const slow = writer(false);
  slow.put();
  const { losses } = slow.drain();
  slow.pass(5);
  assert.deepEqual(losses, ["the last changes may not be backed up: revisions up to 2"]);
});

test("a corrupt member stores nothing when it stops", () => {
  const { uploads, pass, put, drain } = writer();
  put();
  const { losses } = drain([], LAST_QUORUM, "its database is corrupt");
  pass(1);
  assert.equal(uploads.length, 0);
  assert.equal(losses.length, 1);
});

test("a member without a chain warns only if no running member will store its changes", () => {
  assert.deepEqual(nonWriter().drain([{ continuous: IDLE }], LASTING_QUORUM), CLEAN_STOP);
  assert.deepEqual(nonWriter().drain([{ continuous: { ...IDLE, isWriting: true } }], LAST_QUORUM), CLEAN_STOP);

  const useless: PeerReport[] = [
    { continuous: IDLE, failure: { cause: "access denied", ageMs: 0 } },
    { continuous: { ...IDLE, stopping: "waiting" } },
  ];
  assert.equal(nonWriter().drain(useless, LASTING_QUORUM).hasEnded, false);
  assert.deepEqual(nonWriter().drain(useless).losses, ["the last changes may not be backed up: revisions up to 2"]);
});

test("a member whose stop ends the quorum makes a full backup if nobody writes a chain", () => {
  const { continuous, pass, drain, finalBackups } = nonWriter();
  const stop = drain([{ continuous: IDLE }], LAST_QUORUM);
  pass(1);
  assert.equal(continuous.needsChain, true);
  assert.equal(continuous.report(false).stopping, "storing");

  continuous.attempted({ name: "final", timeMs: 0, revision: 2, link: continuous.link() });
  finalBackups.shift()!();
  pass(1);
  assert.deepEqual(stop, CLEAN_STOP);
});

test("a stop does not repeat a full backup that has failed", () => {
  const { pass, drain, finalBackups } = nonWriter();
  const { losses } = drain([], LAST_QUORUM);
  finalBackups.shift()!();
  pass(1);
  assert.deepEqual(losses, ["the last changes may not be backed up: revisions up to 2"]);
  assert.equal(finalBackups.length, 0);
});

test("a stop makes no full backup if nothing has changed since the start", () => {
  const { drain, finalBackups } = writer(false, 5);
  assert.equal(drain([], LAST_QUORUM).hasEnded, true);
  assert.equal(finalBackups.length, 0);
});

test("a writer with nothing to store stays until the other stopping members know that", () => {
  const { pass, drain } = writer();
  const others: PeerReport[] = [{ continuous: { ...IDLE, stopping: "waiting" } }];
  const stop = drain(others);
  assert.equal(stop.hasEnded, false);

  others.pop();
  pass(1);
  assert.deepEqual(stop, CLEAN_STOP);
});

test("members that stop together wait for each other", () => {
  const storing = writer();
  const waiting = nonWriter();
  storing.put();
  waiting.put();
  const writersPeers: PeerReport[] = [{ continuous: { ...IDLE, stopping: "waiting" } }];
  const writersStop = storing.drain(writersPeers);
  const othersStop = waiting.drain([
    {
      get continuous() {
        return storing.continuous.report(false);
      },
    },
  ]);

  storing.pass(1);
  storing.uploads.shift()!(null);
  storing.put();
  storing.pass(1);
  waiting.pass(1);
  assert.equal(writersStop.hasEnded || othersStop.hasEnded, false);

  storing.uploads.shift()!(null);
  waiting.pass(1);
  assert.deepEqual(othersStop, CLEAN_STOP);

  writersPeers.pop();
  storing.pass(1);
  assert.deepEqual(writersStop, CLEAN_STOP);
});
