import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import * as messages from "@quorate/api/messages";
import type { MemberFiles } from "./member-files.ts";
import { SalvageScene } from "./testing/salvage-fixture.ts";

const FIRST_BLOCK = 128 * 1024;
const MANIFEST = "/data/member/db/manifest";
const WAL = "/data/member/wal";

/** Writes until the WAL has released everything that was written before. */
function pushOutOfWal(scene: SalvageScene): void {
  for (let i = 0; i < 200; i++) {
    scene.put("filler", createHash("sha512").update(`${i}`).digest("hex"));
    if (i % 25 === 24) scene.flush();
  }
}

/** "gone" and "changed" are written at revisions 2 and 3. The second block has revisions 4 to 6: "changed", "new", and the deletion of "gone". */
async function withTwoBlocks(
  seed = 1,
): Promise<{ scene: SalvageScene; harmed: <Result>(work: () => Result) => Result }> {
  const scene = await SalvageScene.start(seed, { snapshotCount: 20 });
  scene.put("gone", "1");
  scene.put("changed", `old ${seed}`);
  scene.flush();
  const path = scene.paths().find((each) => each.endsWith(".rev"))!;
  const start = scene.disk.contents(path).length;
  scene.put("changed", "2");
  scene.put("new", "2");
  scene.call("KV/DeleteRange", messages.DeleteRangeRequest, { key: Buffer.from("gone") });
  scene.flush();
  const end = scene.disk.contents(path).length;
  return { scene, harmed: (work) => scene.with(path, (bytes) => bytes.fill(0, start, end), work) };
}

test("a block that the WAL still has is taken from there, also when the WAL's beginning is released", async () => {
  const scene = await SalvageScene.start(1, { snapshotCount: 20 });
  pushOutOfWal(scene);
  scene.put("last", "value");
  scene.flush();
  scene.end("kill");
  assert.ok(scene.read().log.entries[0]!.index > 1);
  const path = scene.paths().findLast((each) => each.endsWith(".rev"))!;
  const { loss, contents } = scene.with(
    path,
    (bytes) => bytes.fill(0, bytes.length - 12),
    () => scene.salvage(),
  );
  assert.deepEqual([loss, contents], [null, scene.expected]);
});

for (const isLast of [true, false]) {
  test(`the WAL fills ${isLast ? "the last block" : "a block"} also when the manifest was rewritten, unless it has a write that was rejected`, async () => {
    for (const isRejected of [false, true]) {
      const scene = await SalvageScene.start(1, { snapshotCount: 20 });
      pushOutOfWal(scene);
      const path = scene.paths().findLast((each) => each.endsWith(".rev"))!;
      const start = scene.disk.contents(path).length;
      scene.put("filler", "newer");
      if (isRejected) scene.put("rejected", "there is no such lease", 9n);
      scene.put("new", "1");
      scene.flush();
      if (!isLast) scene.put("behind", "1");
      scene.flush();
      scene.call("Maintenance/Defragment", messages.DefragmentRequest, {});
      scene.end("kill");
      assert.equal(scene.read().database.commits.length, 1);
      const { loss, contents } = scene.with(
        path,
        (bytes) => bytes.fill(0, start, start + 9),
        () => scene.salvage(),
      );
      if (isRejected) assert.deepEqual([loss!.unnamed.length, contents.keys.has("rejected")], [1, false]);
      else assert.deepEqual([loss, contents], [null, scene.expected]);
    }
  });
}

test("the checkpoint of the key index names the keys of a lost block, and keeps a deleted key away", async () => {
  const { scene, harmed } = await withTwoBlocks();
  pushOutOfWal(scene);
  scene.end("stop");
  const { loss, contents } = harmed(() => scene.salvage());
  assert.deepEqual(Object.fromEntries(loss!.keys), {
    changed: { kind: "value", revision: 4, olderRevision: 3 },
    new: { kind: "value", revision: 5, olderRevision: 0 },
  });
  assert.deepEqual([loss!.unnamed, [...contents.keys.keys()]], [[], ["changed", "filler"]]);
});

test("without a checkpoint the revisions are named, with the warning that keys may have gone back", async () => {
  const { scene, harmed } = await withTwoBlocks();
  pushOutOfWal(scene);
  scene.end("kill");
  const { loss } = harmed(() => scene.salvage());
  assert.deepEqual(loss!.unnamed, [{ first: 4, last: 6, recordCount: 3, mayHideChanges: true, likelyKeys: [] }]);
});

test("a backup fills a lost block, and the newer writes stay", async () => {
  const { scene, harmed } = await withTwoBlocks();
  scene.backUp();
  pushOutOfWal(scene);
  scene.put("newer", "1");
  scene.end("kill");
  const { loss, contents, usedBackups } = harmed(() => scene.salvage());
  assert.deepEqual([loss, contents, usedBackups], [null, scene.expected, scene.backupPaths]);
});

test("a key from a backup is doubted if a compaction may have hidden its deletion", async () => {
  const { scene, harmed } = await withTwoBlocks();
  scene.backUp();
  scene.call("KV/DeleteRange", messages.DeleteRangeRequest, { key: Buffer.from("new") });
  pushOutOfWal(scene);
  scene.call("KV/Compact", messages.CompactionRequest, { revision: 20 });
  scene.flush();
  scene.end("kill");
  assert.deepEqual(harmed(() => scene.salvage()).loss!.keys.get("new"), { kind: "deletion", revision: 5 });
});

test("a backup of another cluster with the same ids is rejected", async () => {
  const [{ scene, harmed }, other] = [await withTwoBlocks(1), await withTwoBlocks(2)];
  other.scene.backUp();
  const bytes = other.scene.disk.contents(other.scene.backupPaths[0]!);
  scene.disk.open("/other.db", "create").write(bytes, 0, bytes.length, 0);
  pushOutOfWal(scene);
  scene.end("kill");
  const { rejectedBackups, contents } = harmed(() => scene.salvage(["/other.db"]));
  assert.deepEqual([rejectedBackups, contents.keys.has("new")], [["/other.db"], false]);
});

test("a transaction in the WAL that compares a lost key has its keys named", async () => {
  const { scene, harmed } = await withTwoBlocks();
  pushOutOfWal(scene);
  await scene.restart();
  const success = [{ requestPut: { key: Buffer.from("dependent") } }];
  scene.call("KV/Txn", messages.TxnRequest, { compare: [{ key: Buffer.from("new"), version: 1 }], success });
  scene.put("changed", "3");
  scene.end("kill");
  const { loss } = harmed(() => scene.salvage());
  assert.deepEqual([loss!.uncertainKeys, [...loss!.keys.keys()]], [["dependent"], ["new"]]);
});

test("without its manifest a store with users is locked down, and its leases are granted again", async () => {
  const scene = await SalvageScene.start(1, { snapshotCount: 20 });
  scene.enableAuth();
  scene.call("Lease/LeaseGrant", messages.LeaseGrantRequest, { ID: 7n, TTL: 1000 });
  scene.put("lock", "held", 7n);
  pushOutOfWal(scene);
  scene.put("unflushed", "1");
  scene.end("kill");
  const { loss, contents } = scene.with(
    MANIFEST,
    () => null,
    () => scene.salvage(),
  );
  assert.deepEqual([contents.keys, contents.leases], [scene.expected.keys, [7n]]);
  assert.deepEqual([contents.auth, loss!.recreatedLeases], [{ isEnabled: true, grants: ["root new: root"] }, [7n]]);
});

test("without its manifest a store stays open if its last write shows that authentication was off", async () => {
  const scene = await SalvageScene.start(1, { snapshotCount: 20 });
  pushOutOfWal(scene);
  scene.end("kill");
  const { loss, contents } = scene.with(
    MANIFEST,
    () => null,
    () => scene.salvage(),
  );
  assert.deepEqual([contents, loss!.areRowsLost, loss!.revokedRoles], [scene.expected, true, null]);
});

test("a role that was revoked in a lost commit does not come back", async () => {
  const scene = await SalvageScene.start(1, { snapshotCount: 20 });
  scene.enableAuth();
  scene.flush();
  const start = scene.disk.contents(MANIFEST).length;
  scene.call("Auth/UserRevokeRole", messages.AuthUserRevokeRoleRequest, { name: "app", role: "reader" });
  scene.flush();
  pushOutOfWal(scene);
  scene.end("kill");
  const { loss, contents } = scene.with(
    MANIFEST,
    (bytes) => bytes.fill(0, start + 6, start + 30),
    () => scene.salvage(),
  );
  assert.deepEqual([contents.keys, contents.auth.grants], [scene.expected.keys, ["root new: root"]]);
  assert.deepEqual(loss!.revokedRoles, new Map([["app", ["reader"]]]));
});

test("a corrupt record of the WAL costs nothing if the database has it, and only itself otherwise", async () => {
  const scene = await SalvageScene.start(1);
  scene.put("flushed", "first value");
  scene.flush();
  for (const key of ["lost", "later"]) scene.put(key, `${key} value`);
  scene.end("kill");
  const without = (text: string): ReturnType<SalvageScene["salvage"]> => {
    const harm = (bytes: Uint8Array): Uint8Array => {
      const at = Buffer.from(bytes).indexOf(text);
      return bytes.fill(0, at, at + 5);
    };
    return scene.with(`${WAL}/0000000000000001.wal`, harm, () => scene.salvage());
  };
  assert.deepEqual([without("first value").loss, without("first value").contents], [null, scene.expected]);
  const { loss, contents } = without("lost value");
  const index = scene.changedByEntry.get("lost")!;
  assert.deepEqual(loss!.entries, [{ firstIndex: index, lastIndex: index, batchCountMax: 1 }]);
  assert.deepEqual([[...contents.keys.keys()], contents.auth.isEnabled], [["flushed", "later"], false]);
});

test("a page that the disk cannot read is a hole like any other", async () => {
  const { scene } = await withTwoBlocks();
  scene.end("kill");
  const open = scene.disk.open.bind(scene.disk);
  scene.disk.open = (path, mode) => {
    const file = open(path, mode);
    const read = file.read.bind(file);
    if (!path.startsWith("/data") || !path.endsWith(".rev")) return file;
    file.read = (into, length, position) => {
      if (position + length > FIRST_BLOCK) throw Object.assign(new Error("EIO"), { code: "EIO" });
      return read(into, length, position);
    };
    return file;
  };
  assert.equal(scene.read().database.holes.length, 1);
  assert.deepEqual(scene.salvage().contents, scene.expected);
});

test("a lease whose grant is lost still takes its keys along when the WAL revokes it", async () => {
  const scene = await SalvageScene.start(1, { snapshotCount: 20 });
  scene.call("Lease/LeaseGrant", messages.LeaseGrantRequest, { ID: 7n, TTL: 1000 });
  scene.put("lock", "held", 7n);
  pushOutOfWal(scene);
  scene.call("Lease/LeaseRevoke", messages.LeaseRevokeRequest, { ID: 7n });
  scene.end("kill");
  assert.deepEqual(
    scene.with(
      MANIFEST,
      () => null,
      () => scene.salvage(),
    ).contents,
    scene.expected,
  );
});

test("a key stays deleted if the block with its lease's end is lost", async () => {
  const scene = await SalvageScene.start(1, { snapshotCount: 20 });
  scene.call("Lease/LeaseGrant", messages.LeaseGrantRequest, { ID: 7n, TTL: 1000 });
  scene.put("lock", "held", 7n);
  scene.flush();
  const path = scene.paths().find((each) => each.endsWith(".rev"))!;
  const start = scene.disk.contents(path).length;
  scene.call("Lease/LeaseRevoke", messages.LeaseRevokeRequest, { ID: 7n });
  scene.flush();
  const end = scene.disk.contents(path).length;
  pushOutOfWal(scene);
  scene.end("kill");
  const { contents, loss } = scene.with(
    path,
    (bytes) => bytes.fill(0, start, end),
    () => scene.salvage(),
  );
  assert.deepEqual([[...contents.keys.keys()], loss?.expiredKeys], [["filler"], ["lock"]]);
});

test("a flipped bit in the note of the database's owner keeps no member from starting, and another member's WAL is not used", async () => {
  const { scene } = await withTwoBlocks();
  scene.end("kill");
  const path = "/data/member/owner";
  assert.throws(
    () =>
      scene.with(
        path,
        (bytes) => bytes.fill(0x31, 0, 16),
        () => scene.salvage(),
      ),
    /is the log of member/,
  );
  scene.disk.damage(path, 3, Uint8Array.of(scene.disk.contents(path)[3] === 0x32 ? 0x33 : 0x32));
  assert.deepEqual(
    scene.read().corruptions.map(({ severity }) => severity),
    ["harmless"],
  );
  await scene.simulated.boot();
  scene.end("stop");
  assert.deepEqual(scene.read().corruptions, []);
});

/** The files of a copy of the member whose first block is lost: that of revisions 2 and 3 in {@link withTwoBlocks}. */
function withoutFirstBlock(scene: SalvageScene, directory: string, work: (files: MemberFiles) => void): void {
  const path = scene.disk.paths().find((each) => each.startsWith(directory) && each.endsWith(".rev"))!;
  scene.with(
    path,
    (bytes) => bytes.fill(0, FIRST_BLOCK, FIRST_BLOCK + 12),
    () => work(scene.read(directory)),
  );
}

test("two corrupt members that have lost different blocks lose nothing together", async () => {
  const { scene, harmed } = await withTwoBlocks();
  pushOutOfWal(scene);
  scene.end("kill");
  withoutFirstBlock(scene, scene.copyTo("/donor"), (donor) => {
    assert.notEqual(harmed(() => scene.salvage()).loss, null);
    const { loss, contents, usedDonors } = harmed(() => scene.salvage([], { donors: new Map([["/donor", donor]]) }));
    assert.deepEqual([loss, contents, usedDonors], [null, scene.expected, ["/donor"]]);
  });
});

test("a key stays deleted if its deletion is in the lost block and the donor has compacted it away", async () => {
  const { scene } = await withTwoBlocks();
  const path = scene.paths().find((each) => each.endsWith(".rev"))!;
  const end = scene.disk.contents(path).length;
  pushOutOfWal(scene);
  scene.copyTo("/own");
  scene.call("KV/Compact", messages.CompactionRequest, { revision: 20 });
  scene.flush();
  scene.end("kill");
  const { loss, contents } = scene.with(
    path.replace("/data/member", "/own"),
    (bytes) => bytes.fill(0, end - 12, end),
    () => scene.salvage([], { files: scene.read("/own"), donors: new Map([["donor", scene.read()]]) }),
  );
  assert.deepEqual([loss, contents], [null, scene.expected]);
});

test("a corrupt member of another history with the same ids is no donor", async () => {
  const [{ scene, harmed }, other] = [await withTwoBlocks(1), await withTwoBlocks(2)];
  for (const each of [scene, other.scene]) {
    pushOutOfWal(each);
    each.end("kill");
  }
  const { loss, usedDonors } = harmed(() => scene.salvage([], { donors: new Map([["other", other.scene.read()]]) }));
  assert.deepEqual([loss!.unnamed.length, usedDonors], [1, []]);
});

test("a database with the same ids that has nothing in common with the member's is no donor", async () => {
  const { scene } = await withTwoBlocks();
  pushOutOfWal(scene);
  scene.end("kill");
  const other = await SalvageScene.start(2, { snapshotCount: 20 });
  other.put("of another cluster", "1");
  other.flush();
  other.end("kill");
  const donors = new Map([["other", other.read()]]);
  withoutFirstBlock(scene, scene.copyTo("/own"), (files) => {
    const { contents, usedDonors } = scene.salvage([], { files, donors });
    assert.deepEqual([contents.keys.has("of another cluster"), usedDonors], [false, []]);
  });
});
