/** The decisions of one member, with a real store and a destination whose responses the test controls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PutRequest } from "@quorate/api/messages";
import { Backend, noLeases, Store } from "@quorate/mvcc";
import { MemoryStorage } from "@quorate/mvcc/testing";
import { silentLog } from "@quorate/platform";
import { ManualTime } from "@quorate/platform/testing";
import { CHAIN_LIMITS } from "./chain-writer.ts";
import { BaseMissingError, ContinuousBackup, type ContinuousDeps } from "./continuous-backup.ts";

/** Returns a member whose first full backup is stored, or else will be with `storeBase`. Its increments hold about one revision each. */
function writer(isStored = true) {
  const time = new ManualTime();
  const backend = new Backend({ storage: new MemoryStorage() });
  const store = Store.open({ backend, leases: noLeases, log: silentLog });
  const applied = { store, backend, membership: { clusterId: 1n }, rowListener: null };
  const state = { ...applied, state: applied, unpin: (revision: number) => store.unpin(revision) };
  const uploads: ((error: Error | null) => void)[] = [];
  const continuous = new ContinuousBackup({
    ...{ everyMs: 10_000, backupEveryMs: 3_600_000, log: silentLog, newChainId: () => "aaaaaaaa" },
    limits: { ...CHAIN_LIMITS, incrementBytes: 1, sliceBytes: 1 },
    member: { state, options: { clock: time } } as unknown as ContinuousDeps["member"],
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
  const put = (): unknown => store.put({ ...PutRequest.zero(), key: Buffer.from("a") }, false);
  return { continuous, store, uploads, pass, put, storeBase };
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
