import assert from "node:assert/strict";
import { test } from "node:test";
import { ClosedError, LeaseLostError, NotFoundError, UnknownOutcomeError } from "../errors.ts";
import { carryOut } from "../testing/fake-cluster.ts";
import { FakeWaitQueue } from "../testing/fake-store.ts";
import { joinWaitQueue, type QueuePosition } from "./wait-queue.ts";

test("waiters acquire in FIFO order, and each watches only its predecessor", async () => {
  const waitQueue = new FakeWaitQueue();
  const places: QueuePosition[] = [];
  for (const id of [0x3c01n, 0x3c07n, 0x3c04n]) places.push(await waitQueue.join(waitQueue.lease(id)));
  const turns = await waitQueue.turns(places);
  assert.equal(await turns(), "T..");
  // The holder watches its own key, and the second waiter watches the holder's.
  assert.deepEqual(waitQueue.watched, ["jobs/3c01", "jobs/3c01", "jobs/3c07"]);
  assert.ok(places[0]!.revision < places[1]!.revision && places[1]!.revision < places[2]!.revision);
  await places[1]!.leave();
  assert.equal(await turns(), "Tx.");
  await places[0]!.leave();
  assert.equal(await turns(), "TxT");
  await places[2]!.leave();
  await waitQueue.settle();
  assert.deepEqual([waitQueue.keys, waitQueue.watched], [[], []]);
});

test("with two concurrent holders, each release admits the next waiter", async () => {
  const waitQueue = new FakeWaitQueue();
  const places: QueuePosition[] = [];
  for (const id of [1n, 2n, 3n, 4n, 5n]) places.push(await waitQueue.join(waitQueue.lease(id), { width: 2 }));
  const turns = await waitQueue.turns(places);
  assert.equal(await turns(), "TT...");
  await places[1]!.leave();
  assert.equal(await turns(), "TTT..");
  await Promise.all([places[0]!.leave(), places[2]!.leave()]);
  assert.equal(await turns(), "TTTTT");
});

test("the state of recipes with nested names is no waiter, and hides none", async () => {
  for (const [width, before, after] of [
    [1, "T..", "TT."],
    [2, "TT.", "TTT"],
  ] as const) {
    const waitQueue = new FakeWaitQueue();
    const places: QueuePosition[] = [];
    for (const id of [1n, 2n, 3n]) {
      for (let i = 0; i < 20; i++) waitQueue.cluster.write({ [`jobs/__urgent/taken/${id}${i}`]: "" });
      places.push(await waitQueue.join(waitQueue.lease(id), { width }));
    }

    const turns = await waitQueue.turns(places);
    assert.equal(await turns(), before);
    await places[0]!.leave();
    assert.equal(await turns(), after);
  }
});

test("compaction and member outages only delay a waiter", async () => {
  const waitQueue = new FakeWaitQueue();
  const places = [await waitQueue.join(waitQueue.lease(1n)), await waitQueue.join(waitQueue.lease(2n))];
  const turns = await waitQueue.turns(places);
  assert.equal(await turns(), "T.");
  waitQueue.cluster.isDown = true;
  for (const stream of [...waitQueue.cluster.streams]) stream.break();
  waitQueue.cluster.write({ "jobs/1": null });
  waitQueue.cluster.write({ other: "x" });
  waitQueue.cluster.compact(waitQueue.cluster.revision);
  assert.equal(await turns(), "T.");
  waitQueue.cluster.isDown = false;
  assert.equal(await turns(), "TT");
  assert.ok(places[0]!.signal.reason instanceof LeaseLostError, "its key was deleted");
});

test("a join whose response was lost creates one key", async () => {
  const waitQueue = new FakeWaitQueue();
  waitQueue.faults = ["answer lost"];
  const position = await waitQueue.join(waitQueue.lease(1n));
  assert.deepEqual(waitQueue.keys, ["jobs/1"]);
  assert.equal(position.revision, waitQueue.cluster.state().get("jobs/1")!.createRevision);
  assert.equal(await (await waitQueue.turns([position]))(), "T");
});

test("a join that is applied after the waiter has left leaves no key", async () => {
  for (const when of ["before anything is watched", "later"]) {
    const waitQueue = new FakeWaitQueue();
    const lease = waitQueue.lease(1n);
    waitQueue.faults = ["late"];
    const position = await waitQueue.join(lease);
    const [late] = waitQueue.asked;
    await position.leave();
    if (when === "later") await waitQueue.settle();
    carryOut(waitQueue.cluster, late!);
    assert.deepEqual(waitQueue.keys, ["jobs/1"]);
    // Meanwhile, another waiter with the same lease gets a different key.
    assert.equal((await waitQueue.join(lease)).key, "jobs/1-2");
    await waitQueue.settle();
    assert.deepEqual(waitQueue.keys, ["jobs/1-2"], when);
    waitQueue.platform.pass(60_000);
    await waitQueue.settle();
    assert.deepEqual(waitQueue.watched, []);
    assert.equal((await waitQueue.join(lease)).key, "jobs/1");
  }
});

test("a delayed delete does not remove the next key of the same lease", async () => {
  const waitQueue = new FakeWaitQueue();
  const lease = waitQueue.lease(1n);
  for (const fault of [null, new LeaseLostError("refused", { code: "NOT_FOUND" })]) {
    waitQueue.faults = [fault];
    await waitQueue.join(lease).then(
      (position) => position.leave(),
      () => waitQueue.settle(),
    );
    const late = waitQueue.asked.at(-1)!;
    const next = await waitQueue.join(lease);
    assert.equal(next.key, "jobs/1");
    carryOut(waitQueue.cluster, late);
    assert.deepEqual(waitQueue.keys, ["jobs/1"]);
    await next.leave();
  }
});

test("a lease never has the same key twice, also through different namespaces", async () => {
  const waitQueue = new FakeWaitQueue();
  const lease = waitQueue.lease(1n);
  const one = await waitQueue.join(lease);
  const other = await joinWaitQueue(waitQueue.store.namespace("jo"), "bs/", lease);
  assert.deepEqual(waitQueue.keys, ["jobs/1", "jobs/1-2"]);
  assert.equal(await (await waitQueue.turns([one, other]))(), "T.");
});

test("a value that arrives late does not replace a later one", async () => {
  const waitQueue = new FakeWaitQueue();
  const position = await waitQueue.join(waitQueue.lease(1n));
  waitQueue.faults = ["late"];
  await assert.rejects(position.write(Buffer.from("first")), UnknownOutcomeError);
  const late = waitQueue.asked.at(-1)!;
  await position.write(Buffer.from("second"));
  carryOut(waitQueue.cluster, late);
  assert.equal(String(waitQueue.cluster.state().get("jobs/1")!.value), "second");
  waitQueue.cluster.write({ "jobs/1": null });
  await assert.rejects(position.write(Buffer.from("third")), LeaseLostError);
  assert.deepEqual(waitQueue.keys, []);
});

test("a position is lost when its key is deleted or its lease expires, whatever was written meanwhile", async () => {
  const waitQueue = new FakeWaitQueue();
  const [deleted, late] = [await waitQueue.join(waitQueue.lease(1n)), await waitQueue.join(waitQueue.lease(2n, 10))];
  const turns = await waitQueue.turns([deleted, late]);
  assert.equal(await turns(), "T.");
  await deleted.write(Buffer.from("news"));
  await waitQueue.settle();
  assert.equal(deleted.signal.aborted, false);
  waitQueue.cluster.write({ "jobs/1": null });
  assert.equal(await turns(), "TT");
  assert.equal(deleted.signal.aborted, true);
  assert.equal(late.signal.aborted, false);
  // The process was paused: no timer has fired yet.
  waitQueue.platform.nowMs += 10_000;
  assert.equal(late.signal.aborted, true);
  assert.ok(late.signal.reason instanceof LeaseLostError);
});

test("a waiter whose key was deleted does not acquire", async () => {
  const waitQueue = new FakeWaitQueue();
  const places = [await waitQueue.join(waitQueue.lease(1n)), await waitQueue.join(waitQueue.lease(2n))];
  const turns = await waitQueue.turns(places);
  assert.equal(await turns(), "T.");
  waitQueue.cluster.write({ "jobs/2": null });
  await places[0]!.leave();
  assert.equal(await turns(), "Tx");
});

test("a waiter that finds its lease gone notifies all users of the lease", async () => {
  const waitQueue = new FakeWaitQueue();
  const lease = waitQueue.lease(1n);
  const held = await waitQueue.join(lease);
  const unknown = new NotFoundError("etcdserver: requested lease not found", { code: "NOT_FOUND" });
  waitQueue.faults = [unknown];
  await assert.rejects(waitQueue.join(lease), LeaseLostError);
  assert.equal(lease.state, "safe", "it was another cluster that did not know it");
  waitQueue.ended.add(lease.id);
  waitQueue.faults = [unknown];
  await assert.rejects(waitQueue.join(lease), LeaseLostError);
  assert.equal(lease.state, "lost");
  assert.equal(held.signal.aborted, true);
});

test("a lease is lost as soon as a holder finds that it has expired with its key", async () => {
  const waitQueue = new FakeWaitQueue();
  const lease = waitQueue.lease(1n);
  const turns = await waitQueue.turns([await waitQueue.join(lease)]);
  assert.equal(await turns(), "T");
  waitQueue.ended.add(lease.id);
  waitQueue.cluster.write({ "jobs/1": null });
  await waitQueue.settle();
  assert.equal(lease.state, "lost");
});

test("a waiter that cancels leaves the queue and frees its key name", async () => {
  const waitQueue = new FakeWaitQueue();
  const lease = waitQueue.lease(1n);
  const places = [await waitQueue.join(lease), await waitQueue.join(lease)];
  const enough = new AbortController();
  const turn = places[1]!.turn(enough.signal);
  await waitQueue.settle();
  enough.abort(new ClosedError("enough"));
  await assert.rejects(turn, /enough/);
  await waitQueue.settle();
  assert.deepEqual(waitQueue.keys, ["jobs/1"]);
  assert.equal((await waitQueue.join(lease)).key, "jobs/1-2");
});
