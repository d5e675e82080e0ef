/** A single member repairs a corrupt block automatically once the block's keys are overwritten and compacted. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as messages from "@quorate/api/messages";
import { StorageCorruptError } from "@quorate/mvcc";
import { silentLog } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { SalvageFixture } from "../salvage/testing/salvage-fixture.ts";

const KEYS = Array.from({ length: 60 }, (_, i) => `key/${String(i).padStart(2, "0")}`);
const FIRST_BLOCK = 128 * 1024;
const oldValueOf = (key: string): string => `${"the same for all ".repeat(5)}${key}`;

/** A running member with all keys in one transaction, the first few under a lease, whose oldest file is corrupt at `position`. */
async function corrupted(position: number): Promise<{ fixture: SalvageFixture; corruptKeys: string[] }> {
  const fixture = await SalvageFixture.start(1);
  fixture.call("Lease/LeaseGrant", messages.LeaseGrantRequest, { ID: 7n, TTL: 1000 });
  const success = KEYS.map((key, i) => ({
    requestPut: { key: Buffer.from(key), value: Buffer.from(oldValueOf(key)), lease: i < 3 ? 7n : 0n },
  }));
  fixture.call("KV/Txn", messages.TxnRequest, { success });
  fixture.flush();
  fixture.put("last", "1");
  await fixture.restart();
  const path = fixture.paths().find((each) => each.endsWith(".rev"))!;
  fixture.disk.damage(path, position, Uint8Array.of(1, 2, 3, 4));
  const { storage } = fixture.simulated;
  assert.throws(() => {
    storage.verifyDictionaries!();
    storage.scanRecords(0, 0, { visit: () => true });
  });
  fixture.flush();
  // A block holds at most this many keys.
  const corruptKeys = KEYS.slice(0, 32);
  return { fixture, corruptKeys };
}

function compact(fixture: SalvageFixture): void {
  fixture.call("KV/Compact", messages.CompactionRequest, { revision: fixture.simulated.member.state.store.revision });
  fixture.flush();
}

function valueAt(fixture: SalvageFixture, key: string): string | undefined {
  const answer = fixture.call("KV/Range", messages.RangeRequest, { key: Buffer.from(key) });
  const [found] = messages.RangeResponse.decode(answer, 0, answer.length).kvs;
  return found && Buffer.from(found.value).toString();
}

const damageOf = (fixture: SalvageFixture): string | null => fixture.simulated.member.state.corruption.text;

test("a corrupt block is dropped once its keys are overwritten or deleted and compacted, and stays dropped after a kill", async () => {
  const { fixture, corruptKeys } = await corrupted(FIRST_BLOCK + 5);
  const [deleted, ...overwritten] = corruptKeys as [string, ...string[]];
  fixture.call("KV/DeleteRange", messages.DeleteRangeRequest, { key: Buffer.from(deleted) });
  for (const key of overwritten) fixture.put(key, "new");
  assert.notEqual(damageOf(fixture), null);
  compact(fixture);
  assert.equal(damageOf(fixture), null);
  fixture.put("later", "1");
  compact(fixture);
  fixture.end("kill");
  assert.deepEqual(fixture.read().corruptions, []);
  fixture.disk.remove("/data/member/index");
  await fixture.simulated.boot();
  const expected = KEYS.map((key) =>
    key === deleted ? undefined : overwritten.includes(key) ? "new" : oldValueOf(key),
  );
  assert.deepEqual([KEYS.map((key) => valueAt(fixture, key)), damageOf(fixture)], [expected, null]);
});

test("a compaction that needs a corrupt record names its key and leaves the member startable, and the next compaction retries", async () => {
  const { fixture, corruptKeys } = await corrupted(FIRST_BLOCK + 5);
  const kept = corruptKeys[4]!;
  for (const key of corruptKeys) if (key !== kept) fixture.put(key, "new");
  compact(fixture);
  assert.notEqual(damageOf(fixture), null);
  fixture.end("kill");
  const named: unknown[] = [];
  const log = {
    ...silentLog,
    warn: (_: string, fields?: unknown) => named.push((fields as { keys?: string }).keys ?? []),
  };
  const opening = fixture.simulated.openOver({
    clock: fixture.simulated.platform,
    timers: fixture.simulated.platform,
    log,
  });
  (await opening)!.start();
  fixture.flush();
  assert.deepEqual(named.flat(), [`"${kept}"`]);
  fixture.put(kept, "new");
  compact(fixture);
  assert.deepEqual(
    [damageOf(fixture), valueAt(fixture, kept), valueAt(fixture, KEYS[40]!)],
    [null, "new", oldValueOf(KEYS[40]!)],
  );
});

test("a compaction up to a revision before a corrupt block completes, and the corruption stays reported", async () => {
  const fixture = await SalvageFixture.start(1);
  for (const value of ["1", "2"]) fixture.put("early", value);
  fixture.flush();
  fixture.put("late", "1");
  fixture.flush();
  const path = fixture.paths().find((each) => each.endsWith(".rev"))!;
  fixture.disk.damage(path, fixture.disk.contents(path).length - 6, Uint8Array.of(1, 2, 3));
  fixture.call("KV/Compact", messages.CompactionRequest, { revision: 3 });
  fixture.flush();
  assert.deepEqual(
    [fixture.simulated.member.state.store.pendingCompactions, damageOf(fixture)],
    [0, "this member's database is damaged at revision 4"],
  );
});

test("a corrupt dictionary stays reported while its file has records", async () => {
  const { fixture } = await corrupted(0);
  compact(fixture);
  assert.notEqual(damageOf(fixture), null);
});

test("a key with a lease can be overwritten although its record is unreadable, and is detached from the lease", async () => {
  const { simulated } = (await corrupted(FIRST_BLOCK + 5)).fixture;
  simulated.storage.readRecord = () => {
    throw new StorageCorruptError("simulated", 0, "corrupt");
  };
  simulated.call("/etcdserverpb.KV/Put", messages.PutRequest, { key: Buffer.from(KEYS[0]!) }, messages.PutResponse);
  assert.deepEqual([simulated.failure, simulated.member.state.lessor.keyCount(7n)], [null, 2]);
});

test("with random writes, compactions and kills around a flipped bit, no key is lost and no deleted key comes back", async () => {
  const [firstSeed, lastSeed] = (process.env.SALVAGE_SEEDS ?? sweep({ quick: "3-4", thorough: "1-10" }))
    .split("-")
    .map(Number) as [number, number];
  let repairCount = 0;
  for (let seed = firstSeed; seed <= lastSeed; seed++) {
    const random = new SeededRandom(seed);
    const fixture = await SalvageFixture.start(
      seed,
      { compactionBatchLimit: 1 + random.below(30) },
      2 ** (16 + random.below(6)),
    );
    const { simulated } = fixture;
    const model = new Map<string, string>();
    const send = <Request extends object>(
      method: string,
      type: messages.MessageType<Request>,
      request: messages.Init<Request>,
    ): void => {
      simulated.send(`/etcdserverpb.KV/${method}`, type, request);
      simulated.settle();
    };
    const write = (key: string): void => {
      const value = random.below(4) === 0 ? null : `${oldValueOf(key)} ${random.below(1e9)}`;
      if (value === null) send("DeleteRange", messages.DeleteRangeRequest, { key: Buffer.from(key) });
      else send("Put", messages.PutRequest, { key: Buffer.from(key), value: Buffer.from(value) });
      if (value === null) model.delete(key);
      else model.set(key, value);
    };
    const compactBack = (count: number): void =>
      send("Compact", messages.CompactionRequest, {
        revision: Math.max(1, simulated.member.state.store.revision - count),
      });
    const steps = (count: number): void => {
      for (let step = 0; step < count; step++) {
        write(KEYS[random.below(KEYS.length)]!);
        if (random.below(25) === 0) compactBack(random.below(30));
        if (random.below(8) === 0) simulated.advance(random.below(2) === 0 ? 15 : 1100);
      }
    };
    steps(120);
    simulated.advance(1100);
    const paths = fixture.paths().filter((each) => each.endsWith(".rev"));
    const path = paths[random.below(paths.length)]!;
    const bytes = fixture.disk.contents(path);
    const position = FIRST_BLOCK + random.below(bytes.length - FIRST_BLOCK);
    fixture.disk.damage(path, position, Uint8Array.of(bytes[position]! ^ 1));
    steps(random.below(200));
    const wasFound = damageOf(fixture) !== null;
    if (seed % 2 === 0) {
      for (const key of KEYS) write(key);
      compactBack(0);
      simulated.advance(10_000);
      assert.deepEqual([damageOf(fixture), simulated.member.state.store.pendingCompactions], [null, 0], `seed ${seed}`);
      repairCount += wasFound ? 1 : 0;
    }
    assert.equal(simulated.failure, null, `seed ${seed}`);
    simulated.kill();
    // Salvage corrects the bit, so it also reads whatever the compactions have left in the corrupt block.
    const salvaged = [...fixture.salvage().contents.keys].map(([key, { value }]) => [key, value] as const);
    assert.deepEqual(new Map(salvaged), model, `seed ${seed}`);
    if (seed % 2 === 1) continue;
    if (fixture.disk.exists("/data/member/index")) fixture.disk.remove("/data/member/index");
    await simulated.boot();
    assert.deepEqual(
      KEYS.map((key) => valueAt(fixture, key)),
      KEYS.map((key) => model.get(key)),
      `seed ${seed}`,
    );
  }
  assert.ok(repairCount > 0);
});
