import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { type ClusterMachine, MemoryWitness, SimulatedCluster } from "@quorate/member/testing";
import { sleep } from "@quorate/platform";
import { MessageType, newWitnessRecord, type WitnessRecord } from "@quorate/raft";
import { memoryWitnessStore } from "../testing/memory-witness-store.ts";
import { runProbe } from "./probe-responder.ts";
import type { WitnessStore } from "./store.ts";
import { type ProbeOutcome, WitnessAdmin } from "./witness-admin.ts";

/** `a` leads. A test changes what `b` does through `faults`. */
async function setUp(size = 2) {
  const cluster = await SimulatedCluster.serving(size);
  const [a, b] = [cluster.leader, cluster.followers[0]!];
  const faults = { store: {} as Partial<WitnessStore>, outcome: null as ProbeOutcome | null, delayMs: 1 };
  const store = memoryWitnessStore(cluster.witnesses, () => sleep(cluster.platform, faults.delayMs));
  const storeAtOf = (machine: ClusterMachine) => () => (machine === b ? { ...store, ...faults.store } : store);
  const adminOn = (machine: ClusterMachine) =>
    new WitnessAdmin({
      member: machine.member,
      storeAt: storeAtOf(machine),
      async probe({ id }, probe) {
        const target = cluster.machines.find((each) => each.id === id)!;
        if (target.isPartitioned) return { kind: "unreachable", message: "timed out" };
        return faults.outcome ?? runProbe(target.member, storeAtOf(target), probe);
      },
    });
  /** Advances time until the promise settles. */
  const run = async <T>(promise: Promise<T>): Promise<T> => {
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => {
      isSettled = true;
    });
    while (!isSettled) {
      await setImmediate();
      cluster.advance(10);
    }
    return promise;
  };
  const records = () => [...cluster.witnesses.values()].flatMap(({ record }) => record?.witnessId ?? []);
  const witness = () => a.member.state.membership.witness;
  return { cluster, a, b, faults, store, admin: adminOn(a), adminOn, run, records, witness };
}

for (const size of [2, 4]) {
  test(`half of ${size} voters can fail as soon as a witness is reported as added`, async () => {
    const { cluster, a, b, adminOn, run, records, witness } = await setUp(size);
    assert.equal((await run(adminOn(b).set("/share"))).isChanged, true);
    assert.deepEqual(records(), [witness()!.id]);
    for (const each of [a, b].slice(0, size / 2)) cluster.partition(each);
    cluster.advance(3000);
    assert.ok(cluster.leader.member.consensus.witnessStatus!.isEngaged);
  });
}

test("repeating a change does nothing, and a move or a removal leaves no old record", async () => {
  const { admin, run, records, witness } = await setUp();
  await run(admin.set("/share"));
  assert.equal((await run(admin.set("/share"))).isChanged, false);
  assert.equal((await run(admin.set("s3://bucket/site"))).previousLocation, "/share");
  assert.deepEqual([records(), witness()!.location], [[witness()!.id], "s3://bucket/site"]);
  assert.equal((await run(admin.remove())).isChanged, true);
  assert.deepEqual([records(), witness(), (await run(admin.remove())).isChanged], [[], null, false]);
});

test("a record that was deleted a moment ago is replaced under a new ID", async () => {
  const { cluster, admin, run, records, witness } = await setUp();
  await run(admin.set("/share"));
  const { id } = witness()!;
  cluster.witnesses.get(id)!.record = null;
  await run(admin.set("/share"));
  assert.notEqual(witness()!.id, id);
  assert.deepEqual(records(), [witness()!.id]);
});

/** Each function returns the faulty operations of a store. `write` replaces a record unconditionally. */
const BAD_STORAGE: [
  string,
  RegExp,
  (store: WitnessStore, write: (next: WitnessRecord) => Promise<boolean>) => Partial<WitnessStore>,
][] = [
  ["is not shared", /do not share this storage/, () => ({ read: async () => null })],
  ["serves old versions", /not strongly consistent/, () => ({ read: async (identity) => newWitnessRecord(identity) })],
  [
    "is read-only",
    /m. cannot use the storage: EROFS/,
    () => ({ compareAndSwap: () => Promise.reject(new Error("EROFS")) }),
  ],
  ["rejects all conditions", /rejects a valid/, () => ({ compareAndSwap: async () => false })],
  ["ignores conditions", /condition was false/, (_, write) => ({ compareAndSwap: (_, next) => write(next) })],
  [
    "compares and writes in two steps",
    /competing writes all succeeded/,
    (store, write) => ({ compareAndSwap: async (old, next) => (await store.compareAndSwap(old, old)) && write(next) }),
  ],
  [
    "ignores the condition for a missing record",
    /recreated a deleted record/,
    (store, write) => ({
      compareAndSwap: async (old, next) =>
        (await store.read(old)) === null ? write(next) : store.compareAndSwap(old, next),
    }),
  ],
];
for (const [what, message, faultsOf] of BAD_STORAGE) {
  test(`storage that ${what} is rejected, and the old witness stays`, async () => {
    const { admin, faults, store, run, records, witness } = await setUp();
    await run(admin.set("/good"));
    faults.store = faultsOf(store, (next) => store.create(next).then(() => true));
    await assert.rejects(run(admin.set("/bad")), message);
    assert.deepEqual([witness()!.location, records()], ["/good", [witness()!.id]]);
  });
}

test("the error names the member that cannot list the storage", async () => {
  const { b, adminOn, faults, run } = await setUp();
  faults.store = { list: () => Promise.reject(new Error("EACCES")) };
  await assert.rejects(run(adminOn(b).set("/share")), /m. cannot use the storage: EACCES/);
});

test("a relative path, slow storage and another cluster's location are rejected", async () => {
  const { cluster, admin, faults, run, records } = await setUp();
  await assert.rejects(run(admin.set("share")), /absolute path/);
  faults.delayMs = 800;
  await assert.rejects(run(admin.set("/share")), /too slow for an election timeout of 1000 ms/);
  faults.delayMs = 1;
  cluster.witnesses.set(7n, new MemoryWitness(newWitnessRecord({ clusterId: 0xabn, witnessId: 7n })));
  await assert.rejects(run(admin.set("/share")), /witness of another cluster, ab/);
  assert.deepEqual(records(), [7n]);
});

test("three voters and a member that runs etcd are rejected before anything is stored", async () => {
  const three = await setUp(3);
  await assert.rejects(three.run(three.admin.set("/share")), /has 3; with an odd number/);
  const { cluster, admin, faults, run } = await setUp();
  faults.outcome = { kind: "unsupported" };
  await assert.rejects(run(admin.set("/share")), /m. runs etcd, which supports no witness/);
  assert.equal(cluster.witnesses.size, 0);
});

test("the witness is neither moved nor removed while a member is down", async () => {
  const { cluster, b, admin, run } = await setUp();
  await run(admin.set("/share"));
  cluster.partition(b);
  cluster.advance(3000);
  await assert.rejects(run(admin.set("/other")), /all members must be up/);
  await assert.rejects(run(admin.remove()), /needs its witness for a quorum/);
});

test("a record is deleted only when every voter has flushed the removal", async () => {
  const { a, b, adminOn, faults, store, run, records } = await setUp();
  await run(adminOn(b).set("/share"));
  const { appliedIndex } = a.member.state.backend;
  faults.store.delete = (identity) => {
    for (const { member } of [a, b]) assert.ok(member.state.backend.flushedIndex > appliedIndex);
    return store.delete(identity);
  };
  assert.deepEqual([(await run(adminOn(b).remove())).warnings, records()], [[], []]);
});

test("the record stays, with a warning, for a voter that has missed the removal", async () => {
  const { cluster, b, admin, run, records, witness } = await setUp(4);
  await run(admin.set("/share"));
  cluster.partition(b);
  assert.match((await run(admin.remove())).warnings!.join(), /m. did not confirm the removal/);
  assert.deepEqual([witness(), records().length], [null, 1]);
});

test("a move whose removal is lost with the leader keeps the old witness, and leaves no new record", async () => {
  const { cluster, a, b, admin, adminOn, run, records, witness } = await setUp();
  await run(admin.set("/share"));
  const { id } = witness()!;
  cluster.isLost = ({ type }) => {
    if (type === MessageType.Prop) cluster.partition(a);
    return type === MessageType.Prop;
  };
  await assert.rejects(run(adminOn(b).set("/other")), /not confirmed.*needs its witness for a quorum/);
  assert.deepEqual([b.member.state.membership.witness?.id, records()], [id, [id]]);
});

test("of concurrent additions, one succeeds, and one whose proposal may still be committed keeps its record", async () => {
  const { b, admin, adminOn, run, records, witness } = await setUp();
  const outcomes = await run(Promise.allSettled([admin.set("/1"), admin.set("/2"), adminOn(b).set("/3")]));
  assert.equal(outcomes.filter(({ status }) => status === "fulfilled").length, 1);
  assert.deepEqual([records().length, records().includes(witness()!.id)], [2, true]);
});

test("a probe does not write the record of the cluster's witness", async () => {
  const { a, admin, store, run, witness } = await setUp();
  await run(admin.set("/share"));
  const probe = { location: "/share", witnessId: witness()!.id.toString(16), expected: { sequence: 0, writer: 0 } };
  assert.equal((await run(runProbe(a.member, () => store, { kind: "swap", ...probe, writers: [1] }))).kind, "failed");
});

test("a witness is rejected during a downgrade", async () => {
  const { a, admin, run } = await setUp();
  a.member.state.membership.setDowngradeTarget("3.6.0");
  await assert.rejects(run(admin.set("/share")), /a downgrade is in progress/);
});

test("storage that queues competing writes gets more than two of them from one voter only once", async () => {
  const { cluster, admin, faults, store, run } = await setUp();
  let [waitingCount, queuedCount] = [0, 0];
  faults.store.compareAndSwap = async (expected, next) => {
    if (++waitingCount > 2) queuedCount++;
    await sleep(cluster.platform, 1 + 1500 * (waitingCount - 1));
    waitingCount--;
    return store.compareAndSwap(expected, next);
  };
  assert.equal((await run(admin.set("/share"))).isChanged, true);
  assert.equal(queuedCount, 1);
});
