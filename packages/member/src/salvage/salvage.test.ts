import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import * as messages from "@quorate/api/messages";
import type { MemberFiles } from "./member-files.ts";
import { SalvageFixture } from "./testing/salvage-fixture.ts";

const FIRST_BLOCK = 128 * 1024;
const MANIFEST = "/data/member/db/manifest";
const WAL = "/data/member/wal";

/** Writes until the WAL has released everything that was written before. */
function pushOutOfWal(fixture: SalvageFixture): void {
  for (let i = 0; i < 200; i++) {
    fixture.put("filler", createHash("sha512").update(`${i}`).digest("hex"));
    if (i % 25 === 24) fixture.flush();
  }
}

/** "gone" and "changed" are written at revisions 2 and 3. The second block has revisions 4 to 6: "changed", "new", and the deletion of "gone". */
async function withTwoBlocks(
  seed = 1,
): Promise<{ fixture: SalvageFixture; harmed: <Result>(work: () => Result) => Result }> {
  const fixture = await SalvageFixture.start(seed, { snapshotCount: 20 });
  fixture.put("gone", "1");
  fixture.put("changed", `old ${seed}`);
  fixture.flush();
  const path = fixture.paths().find((each) => each.endsWith(".rev"))!;
  const start = fixture.disk.contents(path).length;
  fixture.put("changed", "2");
  fixture.put("new", "2");
  fixture.call("KV/DeleteRange", messages.DeleteRangeRequest, { key: Buffer.from("gone") });
  fixture.flush();
  const end = fixture.disk.contents(path).length;
  return { fixture, harmed: (work) => fixture.with(path, (bytes) => bytes.fill(0, start, end), work) };
}

test("a lost block is rebuilt from the WAL if it still has the entries, even when its first segments are released", async () => {
  const fixture = await SalvageFixture.start(1, { snapshotCount: 20 });
  pushOutOfWal(fixture);
  fixture.put("last", "value");
  fixture.flush();
  fixture.end("kill");
  assert.ok(fixture.read().log.entries[0]!.index > 1);
  const path = fixture.paths().findLast((each) => each.endsWith(".rev"))!;
  const { loss, contents } = fixture.with(
    path,
    (bytes) => bytes.fill(0, bytes.length - 12),
    () => fixture.salvage(),
  );
  assert.deepEqual([loss, contents], [null, fixture.expected]);
});

for (const isLast of [true, false]) {
  test(`the WAL rebuilds ${isLast ? "the last block" : "a block"} even after the manifest was rewritten, unless it contains a rejected write`, async () => {
    for (const isRejected of [false, true]) {
      const fixture = await SalvageFixture.start(1, { snapshotCount: 20 });
      pushOutOfWal(fixture);
      const path = fixture.paths().findLast((each) => each.endsWith(".rev"))!;
      const start = fixture.disk.contents(path).length;
      fixture.put("filler", "newer");
      if (isRejected) fixture.put("rejected", "there is no such lease", 9n);
      fixture.put("new", "1");
      fixture.flush();
      if (!isLast) fixture.put("behind", "1");
      fixture.flush();
      fixture.call("Maintenance/Defragment", messages.DefragmentRequest, {});
      fixture.end("kill");
      assert.equal(fixture.read().database.commits.length, 1);
      const { loss, contents } = fixture.with(
        path,
        (bytes) => bytes.fill(0, start, start + 9),
        () => fixture.salvage(),
      );
      if (isRejected) assert.deepEqual([loss!.unnamed.length, contents.keys.has("rejected")], [1, false]);
      else assert.deepEqual([loss, contents], [null, fixture.expected]);
    }
  });
}

test("the key index checkpoint identifies the keys of a lost block, and keeps a deleted key deleted", async () => {
  const { fixture, harmed } = await withTwoBlocks();
  pushOutOfWal(fixture);
  fixture.end("stop");
  const { loss, contents } = harmed(() => fixture.salvage());
  assert.deepEqual(Object.fromEntries(loss!.keys), {
    changed: { kind: "value", revision: 4, olderRevision: 3 },
    new: { kind: "value", revision: 5, olderRevision: 0 },
  });
  assert.deepEqual([loss!.unnamed, [...contents.keys.keys()]], [[], ["changed", "filler"]]);
});

test("without a checkpoint the lost revisions are reported, with a warning that keys may have reverted", async () => {
  const { fixture, harmed } = await withTwoBlocks();
  pushOutOfWal(fixture);
  fixture.end("kill");
  const { loss } = harmed(() => fixture.salvage());
  assert.deepEqual(loss!.unnamed, [{ first: 4, last: 6, recordCount: 3, mayHideChanges: true, likelyKeys: [] }]);
});

test("a backup fills a lost block, and the newer writes stay", async () => {
  const { fixture, harmed } = await withTwoBlocks();
  fixture.backUp();
  pushOutOfWal(fixture);
  fixture.put("newer", "1");
  fixture.end("kill");
  const { loss, contents, usedBackups } = harmed(() => fixture.salvage());
  assert.deepEqual([loss, contents, usedBackups], [null, fixture.expected, fixture.backupPaths]);
});

test("a key from a backup is reported as uncertain if a compaction may have hidden its deletion", async () => {
  const { fixture, harmed } = await withTwoBlocks();
  fixture.backUp();
  fixture.call("KV/DeleteRange", messages.DeleteRangeRequest, { key: Buffer.from("new") });
  pushOutOfWal(fixture);
  fixture.call("KV/Compact", messages.CompactionRequest, { revision: 20 });
  fixture.flush();
  fixture.end("kill");
  assert.deepEqual(harmed(() => fixture.salvage()).loss!.keys.get("new"), { kind: "deletion", revision: 5 });
});

test("a backup of another cluster with the same IDs is rejected", async () => {
  const [{ fixture, harmed }, other] = [await withTwoBlocks(1), await withTwoBlocks(2)];
  other.fixture.backUp();
  const bytes = other.fixture.disk.contents(other.fixture.backupPaths[0]!);
  fixture.disk.open("/other.db", "create").write(bytes, 0, bytes.length, 0);
  pushOutOfWal(fixture);
  fixture.end("kill");
  const { rejectedBackups, contents } = harmed(() => fixture.salvage(["/other.db"]));
  assert.deepEqual([rejectedBackups, contents.keys.has("new")], [["/other.db"], false]);
});

test("the keys of a WAL transaction that compares a lost key are reported", async () => {
  const { fixture, harmed } = await withTwoBlocks();
  pushOutOfWal(fixture);
  await fixture.restart();
  const success = [{ requestPut: { key: Buffer.from("dependent") } }];
  fixture.call("KV/Txn", messages.TxnRequest, { compare: [{ key: Buffer.from("new"), version: 1 }], success });
  fixture.put("changed", "3");
  fixture.end("kill");
  const { loss } = harmed(() => fixture.salvage());
  assert.deepEqual([loss!.uncertainKeys, [...loss!.keys.keys()]], [["dependent"], ["new"]]);
});

test("without its manifest a store with users is locked down, and its leases are granted again", async () => {
  const fixture = await SalvageFixture.start(1, { snapshotCount: 20 });
  fixture.enableAuth();
  fixture.call("Lease/LeaseGrant", messages.LeaseGrantRequest, { ID: 7n, TTL: 1000 });
  fixture.put("lock", "held", 7n);
  pushOutOfWal(fixture);
  fixture.put("unflushed", "1");
  fixture.end("kill");
  const { loss, contents } = fixture.with(
    MANIFEST,
    () => null,
    () => fixture.salvage(),
  );
  assert.deepEqual([contents.keys, contents.leases], [fixture.expected.keys, [7n]]);
  assert.deepEqual([contents.auth, loss!.recreatedLeases], [{ isEnabled: true, grants: ["root new: root"] }, [7n]]);
});

test("without its manifest a store is not locked down if its last write shows that authentication was disabled", async () => {
  const fixture = await SalvageFixture.start(1, { snapshotCount: 20 });
  pushOutOfWal(fixture);
  fixture.end("kill");
  const { loss, contents } = fixture.with(
    MANIFEST,
    () => null,
    () => fixture.salvage(),
  );
  assert.deepEqual([contents, loss!.areRowsLost, loss!.revokedRoles], [fixture.expected, true, null]);
});

test("a role that was revoked in a lost commit does not come back", async () => {
  const fixture = await SalvageFixture.start(1, { snapshotCount: 20 });
  fixture.enableAuth();
  fixture.flush();
  const start = fixture.disk.contents(MANIFEST).length;
  fixture.call("Auth/UserRevokeRole", messages.AuthUserRevokeRoleRequest, { name: "app", role: "reader" });
  fixture.flush();
  pushOutOfWal(fixture);
  fixture.end("kill");
  const { loss, contents } = fixture.with(
    MANIFEST,
    (bytes) => bytes.fill(0, start + 6, start + 30),
    () => fixture.salvage(),
  );
  assert.deepEqual([contents.keys, contents.auth.grants], [fixture.expected.keys, ["root new: root"]]);
  assert.deepEqual(loss!.revokedRoles, new Map([["app", ["reader"]]]));
});

test("a corrupt WAL record loses nothing if the database has it, and only that entry otherwise", async () => {
  const fixture = await SalvageFixture.start(1);
  fixture.put("flushed", "first value");
  fixture.flush();
  for (const key of ["lost", "later"]) fixture.put(key, `${key} value`);
  fixture.end("kill");
  const without = (text: string): ReturnType<SalvageFixture["salvage"]> => {
    const corrupt = (bytes: Uint8Array): Uint8Array => {
      const at = Buffer.from(bytes).indexOf(text);
      return bytes.fill(0, at, at + 5);
    };
    return fixture.with(`${WAL}/0000000000000001.wal`, corrupt, () => fixture.salvage());
  };
  assert.deepEqual([without("first value").loss, without("first value").contents], [null, fixture.expected]);
  const { loss, contents } = without("lost value");
  const index = fixture.changedByEntry.get("lost")!;
  assert.deepEqual(loss!.entries, [{ firstIndex: index, lastIndex: index, batchCountMax: 1 }]);
  assert.deepEqual([[...contents.keys.keys()], contents.auth.isEnabled], [["flushed", "later"], false]);
});

test("an unreadable disk page is treated like any other lost block", async () => {
  const { fixture } = await withTwoBlocks();
  fixture.end("kill");
  const open = fixture.disk.open.bind(fixture.disk);
  fixture.disk.open = (path, mode) => {
    const file = open(path, mode);
    const read = file.read.bind(file);
    if (!path.startsWith("/data") || !path.endsWith(".rev")) return file;
    file.read = (into, length, position) => {
      if (position + length > FIRST_BLOCK) throw Object.assign(new Error("EIO"), { code: "EIO" });
      return read(into, length, position);
    };
    return file;
  };
  assert.equal(fixture.read().database.holes.length, 1);
  assert.deepEqual(fixture.salvage().contents, fixture.expected);
});

test("revoking a lease in the WAL deletes its keys even if its grant is lost", async () => {
  const fixture = await SalvageFixture.start(1, { snapshotCount: 20 });
  fixture.call("Lease/LeaseGrant", messages.LeaseGrantRequest, { ID: 7n, TTL: 1000 });
  fixture.put("lock", "held", 7n);
  pushOutOfWal(fixture);
  fixture.call("Lease/LeaseRevoke", messages.LeaseRevokeRequest, { ID: 7n });
  fixture.end("kill");
  assert.deepEqual(
    fixture.with(
      MANIFEST,
      () => null,
      () => fixture.salvage(),
    ).contents,
    fixture.expected,
  );
});

test("a key stays deleted if the block with its lease's revocation is lost", async () => {
  const fixture = await SalvageFixture.start(1, { snapshotCount: 20 });
  fixture.call("Lease/LeaseGrant", messages.LeaseGrantRequest, { ID: 7n, TTL: 1000 });
  fixture.put("lock", "held", 7n);
  fixture.flush();
  const path = fixture.paths().find((each) => each.endsWith(".rev"))!;
  const start = fixture.disk.contents(path).length;
  fixture.call("Lease/LeaseRevoke", messages.LeaseRevokeRequest, { ID: 7n });
  fixture.flush();
  const end = fixture.disk.contents(path).length;
  pushOutOfWal(fixture);
  fixture.end("kill");
  const { contents, loss } = fixture.with(
    path,
    (bytes) => bytes.fill(0, start, end),
    () => fixture.salvage(),
  );
  assert.deepEqual([[...contents.keys.keys()], loss?.expiredKeys], [["filler"], ["lock"]]);
});

test("a flipped bit in the member ID file does not prevent startup, and another member's WAL is not used", async () => {
  const { fixture } = await withTwoBlocks();
  fixture.end("kill");
  const path = "/data/member/owner";
  assert.throws(
    () =>
      fixture.with(
        path,
        (bytes) => bytes.fill(0x31, 0, 16),
        () => fixture.salvage(),
      ),
    /is the WAL of member/,
  );
  fixture.disk.damage(path, 3, Uint8Array.of(fixture.disk.contents(path)[3] === 0x32 ? 0x33 : 0x32));
  assert.deepEqual(
    fixture.read().corruptions.map(({ severity }) => severity),
    ["harmless"],
  );
  await fixture.simulated.boot();
  fixture.end("stop");
  assert.deepEqual(fixture.read().corruptions, []);
});

/**
 * Runs `work` on a copy of the member's files without the first block, which has revisions 2 and 3 in
 * {@link withTwoBlocks}.
 */
function withoutFirstBlock(fixture: SalvageFixture, directory: string, work: (files: MemberFiles) => void): void {
  const path = fixture.disk.paths().find((each) => each.startsWith(directory) && each.endsWith(".rev"))!;
  fixture.with(
    path,
    (bytes) => bytes.fill(0, FIRST_BLOCK, FIRST_BLOCK + 12),
    () => work(fixture.read(directory)),
  );
}

test("two corrupt members that have lost different blocks lose nothing together", async () => {
  const { fixture, harmed } = await withTwoBlocks();
  pushOutOfWal(fixture);
  fixture.end("kill");
  withoutFirstBlock(fixture, fixture.copyTo("/donor"), (donor) => {
    assert.notEqual(harmed(() => fixture.salvage()).loss, null);
    const { loss, contents, usedDonors } = harmed(() => fixture.salvage([], { donors: new Map([["/donor", donor]]) }));
    assert.deepEqual([loss, contents, usedDonors], [null, fixture.expected, ["/donor"]]);
  });
});

test("a key stays deleted if its deletion is in the lost block and the donor has compacted it away", async () => {
  const { fixture } = await withTwoBlocks();
  const path = fixture.paths().find((each) => each.endsWith(".rev"))!;
  const end = fixture.disk.contents(path).length;
  pushOutOfWal(fixture);
  fixture.copyTo("/own");
  fixture.call("KV/Compact", messages.CompactionRequest, { revision: 20 });
  fixture.flush();
  fixture.end("kill");
  const { loss, contents } = fixture.with(
    path.replace("/data/member", "/own"),
    (bytes) => bytes.fill(0, end - 12, end),
    () => fixture.salvage([], { files: fixture.read("/own"), donors: new Map([["donor", fixture.read()]]) }),
  );
  assert.deepEqual([loss, contents], [null, fixture.expected]);
});

test("a corrupt member with the same IDs but a different history is not used as a donor", async () => {
  const [{ fixture, harmed }, other] = [await withTwoBlocks(1), await withTwoBlocks(2)];
  for (const each of [fixture, other.fixture]) {
    pushOutOfWal(each);
    each.end("kill");
  }
  const { loss, usedDonors } = harmed(() =>
    fixture.salvage([], { donors: new Map([["other", other.fixture.read()]]) }),
  );
  assert.deepEqual([loss!.unnamed.length, usedDonors], [1, []]);
});

test("a database with the same IDs but nothing in common with the member's is not used as a donor", async () => {
  const { fixture } = await withTwoBlocks();
  pushOutOfWal(fixture);
  fixture.end("kill");
  const other = await SalvageFixture.start(2, { snapshotCount: 20 });
  other.put("of another cluster", "1");
  other.flush();
  other.end("kill");
  const donors = new Map([["other", other.read()]]);
  withoutFirstBlock(fixture, fixture.copyTo("/own"), (files) => {
    const { contents, usedDonors } = fixture.salvage([], { files, donors });
    assert.deepEqual([contents.keys.has("of another cluster"), usedDonors], [false, []]);
  });
});
