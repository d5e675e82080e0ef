/** Complete members on simulated volumes that fill up: the alarm is raised in time, and the space is reclaimed. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createCipheriv } from "node:crypto";
import { test } from "node:test";
import { AlarmAction, AlarmType } from "@quorate/api";
import {
  AlarmRequest,
  CompactionRequest,
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  RangeResponse,
  SpaceUsageRequest,
  SpaceUsageResponse,
} from "@quorate/api/messages";
import { sweep } from "@quorate/platform/testing";
import { MessageType } from "@quorate/raft";
import { systemError } from "@quorate/wal/testing";
import type { FakeCall } from "../testing/fake-call.ts";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";
import { MEMBER_DIRECTORY, type SimulatedMachine } from "../testing/simulated-machine.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";

const MIB = 1024 * 1024;
/** All margins derive from the segment size, and the tests' run time grows with the bytes written. */
const SEGMENT_BYTES = MIB / 8;
const VOLUME_BYTES = 48 * SEGMENT_BYTES;
const SIZES = {
  segmentBytes: SEGMENT_BYTES,
  fileBytes: 32 * SEGMENT_BYTES,
  recordMemory: { chunkBytes: SEGMENT_BYTES, cacheBytes: 8 * SEGMENT_BYTES },
};
const VALUE_BYTES = 25_000;
const KEY_COUNT = 5;
const NO_SPACE = "etcdserver: mvcc: database space exceeded";
const RESERVE = `${MEMBER_DIRECTORY}/reserve`;
const FOREIGN_FILE = "/data/foreign";
const WAL = `${MEMBER_DIRECTORY}/wal`;

interface Driver {
  settle(): void;
  advance(ms: number): void;
}

/** Writes values that do not compress, and remembers the acknowledged ones. */
class Writer {
  readonly acknowledged = new Map<string, Buffer>();
  count = 0;
  readonly #noise = createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16));
  readonly #driver: Driver;
  readonly #keyCount: number;

  constructor(driver: Driver, keyCount: number = KEY_COUNT) {
    this.#driver = driver;
    this.#keyCount = keyCount;
  }

  /** Sends `count` puts in one turn. Returns how many were rejected. */
  burst(machine: SimulatedMachine, count = 1): number {
    const sent: [string, Buffer, FakeCall][] = [];
    for (let i = 0; i < count; i++) {
      const key = `k${this.count++ % this.#keyCount}`;
      const value = this.#noise.update(Buffer.alloc(VALUE_BYTES));
      sent.push([key, value, machine.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from(key), value })]);
    }
    this.#driver.settle();
    for (let i = 0; i < 40 && sent.some(([, , call]) => call.status === null); i++) this.#driver.advance(100);
    let refused = 0;
    for (const [key, value, { status }] of sent) {
      if (status?.message === "") this.acknowledged.set(key, value);
      else {
        assert.equal(status?.message, NO_SPACE);
        refused++;
      }
    }
    return refused;
  }

  untilRefused(machine: SimulatedMachine, count = 1): void {
    const limit = this.count + 1000;
    while (this.burst(machine, count) === 0) assert.ok(this.count < limit, "a write is refused at last");
  }

  verify(machine: SimulatedMachine): void {
    for (const [key, value] of this.acknowledged) {
      const call = machine.send("/etcdserverpb.KV/Range", RangeRequest, { key: Buffer.from(key), serializable: true });
      this.#driver.settle();
      const bytes = Buffer.concat(call.messages);
      assert.ok(value.equals(RangeResponse.decode(bytes, 0, bytes.length).kvs[0]!.value), key);
    }
  }
}

function alarmsOf({ member }: SimulatedMachine): bigint[] {
  return member.state.alarms.list(AlarmType.NOSPACE).map(({ memberId }) => memberId);
}

function compact(machine: SimulatedMachine, driver: Driver): void {
  machine.send("/etcdserverpb.KV/Compact", CompactionRequest, { revision: machine.member.state.store.revision });
  driver.advance(4000);
}

async function alone(settings: Partial<SimulatedMachine["settings"]> = {}): Promise<SimulatedMember> {
  const simulated = new SimulatedMember({ ...SIZES, settings });
  simulated.disk.capacityBytes = VOLUME_BYTES;
  await simulated.boot();
  return simulated;
}

/** Simulates another program that uses all free space. */
function fillUp({ disk }: SimulatedMachine): void {
  const file = disk.open(FOREIGN_FILE, disk.exists(FOREIGN_FILE) ? "write" : "create");
  file.truncate(file.sizeBytes() + disk.freeBytes);
  file.close();
}

test("a volume with plenty of space has no reserve file and no append window", async () => {
  const simulated = await SimulatedMember.serving();
  simulated.disk.capacityBytes = 2048 * MIB;
  new Writer(simulated).burst(simulated);
  simulated.advance(2000);
  assert.equal(simulated.disk.exists(RESERVE), false);
  assert.equal(simulated.member.volumes.windowBytes, Number.POSITIVE_INFINITY);
});

// A burst of 300 puts is larger than the volume.
for (const [burst, rounds] of [
  [1, sweep({ quick: 1, thorough: 2 })],
  [300, 1],
] as const) {
  test(`history written ${burst} puts at a time raises the alarm before the volume is full, and a compaction clears it`, async () => {
    const simulated = await alone();
    const writer = new Writer(simulated);
    for (let round = 0; round < rounds; round++) {
      writer.untilRefused(simulated, burst);
      simulated.advance(5000);
      assert.deepEqual(alarmsOf(simulated), [simulated.member.id], "and it does not flap");
      assert.ok(simulated.storage.diskBytes() > 0.55 * VOLUME_BYTES, "most of the volume is used");
      assert.equal(simulated.member.state.isStorageFull, false);
      simulated.crash();
      await simulated.boot();
      assert.equal(writer.burst(simulated), 1);
      compact(simulated, simulated);
      assert.deepEqual([alarmsOf(simulated), simulated.failure], [[], null]);
      assert.ok(simulated.disk.usedBytes < 0.25 * VOLUME_BYTES);
      writer.verify(simulated);
    }
  });
}

test("deleting every third key on a volume full of live keys reclaims their space, although another program took the rest", async () => {
  const simulated = await alone();
  const writer = new Writer(simulated, 1000);
  writer.untilRefused(simulated);
  simulated.advance(1000);
  const diskBytes = simulated.storage.diskBytes();
  fillUp(simulated);
  for (let i = 0; i < writer.count; i += 3) {
    simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key: Buffer.from(`k${i}`) });
    writer.acknowledged.delete(`k${i}`);
  }
  simulated.advance(1000);
  compact(simulated, simulated);
  assert.ok(simulated.storage.diskBytes() < 0.7 * diskBytes);
  assert.deepEqual([alarmsOf(simulated), simulated.failure], [[], null]);
  writer.verify(simulated);
});

test("when another program fills the volume, the member keeps running, raises the alarm without a write, and clears it when there is space", async () => {
  const simulated = await alone();
  const writer = new Writer(simulated);
  simulated.advance(1000);
  writer.burst(simulated, 3);
  for (let i = 0; i < 20; i++) {
    fillUp(simulated);
    simulated.advance(100);
  }
  assert.deepEqual([alarmsOf(simulated), simulated.failure], [[simulated.member.id], null]);
  assert.equal(simulated.stop(), null);
  fillUp(simulated);
  await simulated.boot();
  writer.verify(simulated);
  simulated.disk.remove(FOREIGN_FILE);
  simulated.advance(2000);
  assert.equal(writer.burst(simulated), 0);
  assert.ok(simulated.disk.contents(RESERVE).length >= 2 * SEGMENT_BYTES, "the reserve is made again");
});

test("a member on a full volume without a reserve, whose WAL holds more than the database can absorb, starts and can be compacted", async () => {
  const simulated = new SimulatedMember(SIZES);
  await simulated.boot();
  const writer = new Writer(simulated);
  writer.burst(simulated, 10);
  simulated.advance(200);
  // The database is not written any more.
  new Writer({ settle: () => simulated.saveLog(), advance: () => {} }).burst(simulated, 60);
  const last = new Writer({ settle: () => simulated.saveLog(), advance: () => {} });
  last.burst(simulated, KEY_COUNT);
  simulated.kill();
  simulated.disk.capacityBytes = simulated.disk.usedBytes + 2 * SEGMENT_BYTES;
  for (const end of ["crash", "stop"] as const) {
    await simulated.boot();
    simulated.advance(3000);
    assert.deepEqual([simulated.member.state.isStorageFull, alarmsOf(simulated).length], [true, 1]);
    assert.equal(simulated[end]() ?? null, null);
  }
  await simulated.boot();
  compact(simulated, simulated);
  assert.deepEqual([alarmsOf(simulated), simulated.failure], [[], null]);
  simulated.crash();
  await simulated.boot();
  for (const [key, value] of last.acknowledged) writer.acknowledged.set(key, value);
  writer.verify(simulated);
});

function usageOf(simulated: SimulatedMember): SpaceUsageResponse {
  const bytes = Buffer.concat(simulated.send("/quorate.Space/SpaceUsage", SpaceUsageRequest, {}).messages);
  return SpaceUsageResponse.decode(bytes, 0, bytes.length);
}

for (const freeBytes of sweep({ quick: [50_000], thorough: [5000, 50_000, 200_000] })) {
  test(`a compaction whose commit does not fit into ${freeBytes} free bytes reports what is missing, and that is enough`, async () => {
    const simulated = new SimulatedMember(SIZES);
    await simulated.boot();
    new Writer(simulated).burst(simulated, 150);
    assert.equal(simulated.stop(), null);
    await simulated.boot();
    const unflushed = new Writer({ settle: () => simulated.saveLog(), advance: () => {} }, 30);
    unflushed.burst(simulated, 60);
    simulated.kill();
    simulated.disk.capacityBytes = simulated.disk.usedBytes + freeBytes;
    await simulated.boot();
    simulated.advance(1000);
    assert.equal(usageOf(simulated).compactionMissingBytes, 0);
    compact(simulated, simulated);
    simulated.advance(60_000);
    const { isCompacting, compactionMissingBytes, volumeMissingBytes } = usageOf(simulated);
    assert.deepEqual([simulated.member.state.isStorageFull, isCompacting], [true, false]);
    assert.ok(compactionMissingBytes > 0 && compactionMissingBytes < volumeMissingBytes / 2);
    simulated.disk.capacityBytes += compactionMissingBytes;
    simulated.advance(4000);
    assert.deepEqual([alarmsOf(simulated), usageOf(simulated).compactionMissingBytes], [[], 0]);
    simulated.crash();
    await simulated.boot();
    unflushed.verify(simulated);
  });
}

test("a large commit that cannot fit does not take the last free bytes from the WAL, even briefly", async () => {
  const simulated = new SimulatedMember(SIZES);
  const { disk } = simulated;
  await simulated.boot();
  new Writer({ settle: () => simulated.saveLog(), advance: () => {} }).burst(simulated, 60);
  simulated.kill();
  disk.capacityBytes = disk.usedBytes + 5000;
  await simulated.boot();
  simulated.advance(1000);
  disk.capacityBytes = disk.usedBytes + 5000;
  const touched = new Set<string>();
  disk.onCall = (call, path) => {
    if (path.endsWith(".rev")) touched.add(call);
    return null;
  };
  simulated.advance(10_000);
  assert.deepEqual([simulated.member.state.isStorageFull, [...touched]], [true, []]);
});

test("a compaction counts as in progress until it is committed, because it frees no disk space before", async () => {
  const simulated = await alone({ flushIntervalMs: 10_000 });
  new Writer(simulated).burst(simulated, 10);
  simulated.advance(11_000);
  compact(simulated, simulated);
  assert.deepEqual([simulated.member.state.store.pendingCompactions, usageOf(simulated).isCompacting], [0, true]);
  simulated.advance(10_000);
  assert.equal(usageOf(simulated).isCompacting, false);
});

test("on a full copy-on-write volume, a member that has exited restarts and can be compacted", async () => {
  const simulated = await alone();
  const { disk } = simulated;
  const writer = new Writer(simulated);
  writer.untilRefused(simulated, 10);
  simulated.advance(1000);
  disk.onCall = (call, path) =>
    call.startsWith("write") && disk.freeBytes === 0 ? systemError("ENOSPC", "write", path) : null;
  fillUp(simulated);
  simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key: Buffer.from("absent") });
  simulated.settle();
  assert.equal(simulated.failure?.name, "WalNoSpaceError");
  simulated.kill();
  await simulated.boot();
  compact(simulated, simulated);
  assert.deepEqual([alarmsOf(simulated), simulated.failure], [[], null]);
  writer.verify(simulated);
});

test("a file system quota, which measurements do not reveal, also raises the alarm, and a compaction clears it", async () => {
  const simulated = await alone();
  const { disk } = simulated;
  disk.capacityBytes = 4096 * MIB;
  simulated.advance(1000);
  disk.onCall = (call, path) =>
    call === "write" && path.endsWith(".rev") && disk.usedBytes > VOLUME_BYTES
      ? systemError("EDQUOT", call, path)
      : null;
  const writer = new Writer({ settle: () => simulated.advance(100), advance: (ms) => simulated.advance(ms) });
  // The first time, trimming the WAL frees enough space.
  for (let i = 0; i < 2; i++) {
    writer.untilRefused(simulated, 5);
    simulated.advance(5000);
  }
  assert.deepEqual([alarmsOf(simulated).length, simulated.member.volumes.reports[0]!.limitedBy], [1, "quota"]);
  compact(simulated, simulated);
  assert.deepEqual([alarmsOf(simulated), simulated.failure], [[], null]);
  writer.verify(simulated);
});

test("a WAL on a small volume of its own stays within it under any load, and raises the alarm when another program fills it", async () => {
  const simulated = new SimulatedMember(SIZES);
  const mount = { directory: WAL, capacityBytes: 5 * SEGMENT_BYTES };
  simulated.disk.mount = mount;
  await simulated.boot();
  const writer = new Writer(simulated);
  assert.equal(writer.burst(simulated, 200), 0);
  mount.capacityBytes -= simulated.disk.spaceOf(WAL).freeBytes;
  simulated.advance(1000);
  assert.deepEqual([alarmsOf(simulated).length, writer.burst(simulated, 200), simulated.failure], [1, 200, null]);
  mount.capacityBytes = 5 * SEGMENT_BYTES;
  simulated.advance(2000);
  assert.equal(writer.burst(simulated), 0);
  writer.verify(simulated);
});

test("automatic compaction runs before the volume is full", async () => {
  const simulated = await alone({ autoCompaction: { mode: "recent", retentionMs: 86_400_000 } });
  // A member keeps 8 MiB of history in any case, so this volume is larger.
  simulated.disk.capacityBytes = 16 * MIB;
  const writer = new Writer(simulated);
  while (writer.count * VALUE_BYTES < 1.25 * simulated.disk.capacityBytes) {
    assert.equal(writer.burst(simulated, 10), 0);
    simulated.advance(200);
  }
  assert.ok(simulated.member.state.store.index.historyBytes > 2 * MIB, "and keeps some history");
});

test("a large delete is compacted only once the volume is short of room", async () => {
  const simulated = await alone({ autoCompaction: { mode: "recent", retentionMs: 86_400_000 } });
  const leaveFree = (bytes: number): void => {
    simulated.disk.capacityBytes += bytes - simulated.disk.spaceOf(WAL).freeBytes;
    simulated.advance(2000);
  };
  simulated.disk.capacityBytes = 32 * MIB;
  assert.equal(new Writer(simulated, 320).burst(simulated, 320), 0);
  simulated.advance(2000);
  leaveFree(6 * MIB);

  simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, {
    key: Buffer.from("k"),
    rangeEnd: Buffer.from("l"),
  });
  simulated.advance(2000);
  assert.ok(simulated.member.state.store.compactRevision <= 0);

  leaveFree(MIB);
  assert.ok(simulated.member.state.store.compactRevision > 0);
});

async function withSmallFollower(): Promise<{
  cluster: SimulatedCluster;
  small: ClusterMachine;
  other: ClusterMachine;
}> {
  const cluster = await SimulatedCluster.serving(3, {}, {}, SIZES);
  const [small, other] = cluster.followers as [ClusterMachine, ClusterMachine];
  small.disk.capacityBytes = VOLUME_BYTES;
  cluster.advance(1000);
  return { cluster, small, other };
}

for (const through of ["the leader", "the other follower"] as const) {
  test(`the leader raises the alarm of a follower that lags, for a burst through ${through} that is larger than its volume`, async () => {
    const { cluster, small, other } = await withSmallFollower();
    const writer = new Writer(cluster);
    cluster.isLost = ({ type, to }) => type === MessageType.App && to === small.id;
    const refused = writer.burst(through === "the leader" ? cluster.leader : other, 300);
    assert.ok(refused > 0 && refused < 200, `${refused} were refused`);
    assert.deepEqual(alarmsOf(cluster.leader), [small.id]);
    cluster.isLost = () => false;
    cluster.advance(3000);
    assert.deepEqual(
      [small.member.consensus.appliedIndex, small.failure],
      [cluster.leader.member.consensus.appliedIndex, null],
    );
    compact(cluster.leader, cluster);
    assert.equal(writer.burst(other), 0);
    cluster.advance(500);
    writer.verify(small);
  });
}

test("clients that keep retrying during the alarm do not fill the WAL", async () => {
  const { cluster, small } = await withSmallFollower();
  fillUp(small);
  cluster.advance(1000);
  const { writtenBytes } = small.resources.wal;
  const writer = new Writer(cluster);
  for (let i = 0; i < 20; i++) {
    assert.equal(writer.burst(cluster.leader, 10), 10);
    cluster.advance(100);
  }
  assert.ok(small.resources.wal.writtenBytes - writtenBytes < MIB / 2);
});

test("once the full member is down and its alarm disarmed, the other members continue, and it rejoins without exiting", async () => {
  const { cluster, small } = await withSmallFollower();
  fillUp(small);
  cluster.advance(1000);
  assert.deepEqual(alarmsOf(cluster.leader), [small.id]);
  cluster.partition(small);
  cluster.advance(2000);
  const disarm = { action: AlarmAction.DEACTIVATE, memberID: small.id, alarm: AlarmType.NOSPACE };
  cluster.leader.send("/etcdserverpb.Maintenance/Alarm", AlarmRequest, disarm);
  cluster.settle();
  const writer = new Writer(cluster);
  assert.equal(writer.burst(cluster.leader, 100), 0);
  cluster.reconnect(small);
  cluster.advance(5000);
  assert.deepEqual([alarmsOf(cluster.leader), small.failure], [[small.id], null]);
  small.disk.capacityBytes = Number.POSITIVE_INFINITY;
  cluster.advance(10_000);
  assert.deepEqual(alarmsOf(cluster.leader), []);
  writer.verify(small);
});

test("an observer whose volume is full raises no alarm", async () => {
  const cluster = await SimulatedCluster.serving(1, {}, {}, SIZES);
  const observer = await cluster.observe("o1");
  observer.disk.capacityBytes = VOLUME_BYTES;
  cluster.advance(3000);
  fillUp(observer);
  cluster.advance(2000);
  assert.equal(new Writer(cluster).burst(cluster.leader, 50), 0);
  cluster.advance(2000);
  assert.deepEqual([alarmsOf(cluster.leader), observer.failure], [[], null]);
});
