import assert from "node:assert/strict";
import { test } from "node:test";
import { ClosedError, LeaseLostError, NotFoundError, UnknownOutcomeError } from "../errors.ts";
import { carryOut } from "../testing/fake-cluster.ts";
import { FakeLine } from "../testing/fake-store.ts";
import { joinLine, type Place } from "./wait-queue.ts";

test("places have their turn in the order in which they came, and each watches only the one before", async () => {
  const line = new FakeLine();
  const places: Place[] = [];
  for (const id of [0x3c01n, 0x3c07n, 0x3c04n]) places.push(await line.join(line.lease(id)));
  const turns = await line.turns(places);
  assert.equal(await turns(), "T..");
  // The holder watches its own key, and the second that of the holder.
  assert.deepEqual(line.watched, ["jobs/3c01", "jobs/3c01", "jobs/3c07"]);
  assert.ok(places[0]!.revision < places[1]!.revision && places[1]!.revision < places[2]!.revision);
  await places[1]!.leave();
  assert.equal(await turns(), "Tx.");
  await places[0]!.leave();
  assert.equal(await turns(), "TxT");
  await places[2]!.leave();
  await line.settle();
  assert.deepEqual([line.keys, line.watched], [[], []]);
});

test("where two have their turn at once, each that is given back goes to the next", async () => {
  const line = new FakeLine();
  const places: Place[] = [];
  for (const id of [1n, 2n, 3n, 4n, 5n]) places.push(await line.join(line.lease(id), { width: 2 }));
  const turns = await line.turns(places);
  assert.equal(await turns(), "TT...");
  await places[1]!.leave();
  assert.equal(await turns(), "TTT..");
  await Promise.all([places[0]!.leave(), places[2]!.leave()]);
  assert.equal(await turns(), "TTTTT");
});

test("a history that was compacted, or members that are down, only make a place wait longer", async () => {
  const line = new FakeLine();
  const places = [await line.join(line.lease(1n)), await line.join(line.lease(2n))];
  const turns = await line.turns(places);
  assert.equal(await turns(), "T.");
  line.cluster.isDown = true;
  for (const stream of [...line.cluster.streams]) stream.break();
  line.cluster.write({ "jobs/1": null });
  line.cluster.write({ other: "x" });
  line.cluster.compact(line.cluster.revision);
  assert.equal(await turns(), "T.");
  line.cluster.isDown = false;
  assert.equal(await turns(), "TT");
  assert.ok(places[0]!.signal.reason instanceof LeaseLostError, "its key was deleted");
});

test("a place whose answer was lost is taken once", async () => {
  const line = new FakeLine();
  line.faults = ["answer lost"];
  const place = await line.join(line.lease(1n));
  assert.deepEqual(line.keys, ["jobs/1"]);
  assert.equal(place.revision, line.cluster.state().get("jobs/1")!.createRevision);
  assert.equal(await (await line.turns([place]))(), "T");
});

test("an attempt that is carried out after its place was given up leaves no key", async () => {
  for (const when of ["before anything is watched", "later"]) {
    const line = new FakeLine();
    const lease = line.lease(1n);
    line.faults = ["late"];
    const place = await line.join(lease);
    const [late] = line.asked;
    await place.leave();
    if (when === "later") await line.settle();
    carryOut(line.cluster, late!);
    assert.deepEqual(line.keys, ["jobs/1"]);
    // Meanwhile the lease has another key for another place.
    assert.equal((await line.join(lease)).key, "jobs/1-2");
    await line.settle();
    assert.deepEqual(line.keys, ["jobs/1-2"], when);
    line.world.pass(60_000);
    await line.settle();
    assert.deepEqual(line.watched, []);
    assert.equal((await line.join(lease)).key, "jobs/1");
  }
});

test("an attempt to give a place up that is carried out late does not take away the next place of the same lease", async () => {
  const line = new FakeLine();
  const lease = line.lease(1n);
  for (const fault of [null, new LeaseLostError("refused", { code: "NOT_FOUND" })]) {
    line.faults = [fault];
    await line.join(lease).then(
      (place) => place.leave(),
      () => line.settle(),
    );
    const late = line.asked.at(-1)!;
    const next = await line.join(lease);
    assert.equal(next.key, "jobs/1");
    carryOut(line.cluster, late);
    assert.deepEqual(line.keys, ["jobs/1"]);
    await next.leave();
  }
});

test("a lease never has the same key twice, also through different namespaces", async () => {
  const line = new FakeLine();
  const lease = line.lease(1n);
  const one = await line.join(lease);
  const other = await joinLine(line.store.namespace("jo"), "bs/", lease);
  assert.deepEqual(line.keys, ["jobs/1", "jobs/1-2"]);
  assert.equal(await (await line.turns([one, other]))(), "T.");
});

test("a value that arrives late does not replace a later one", async () => {
  const line = new FakeLine();
  const place = await line.join(line.lease(1n));
  line.faults = ["late"];
  await assert.rejects(place.write(Buffer.from("first")), UnknownOutcomeError);
  const late = line.asked.at(-1)!;
  await place.write(Buffer.from("second"));
  carryOut(line.cluster, late);
  assert.equal(String(line.cluster.state().get("jobs/1")!.value), "second");
  line.cluster.write({ "jobs/1": null });
  await assert.rejects(place.write(Buffer.from("third")), LeaseLostError);
  assert.deepEqual(line.keys, []);
});

test("a place is lost when its key is deleted, and when its time is up, whatever was written meanwhile", async () => {
  const line = new FakeLine();
  const [deleted, late] = [await line.join(line.lease(1n)), await line.join(line.lease(2n, 10))];
  const turns = await line.turns([deleted, late]);
  assert.equal(await turns(), "T.");
  await deleted.write(Buffer.from("news"));
  await line.settle();
  assert.equal(deleted.signal.aborted, false);
  line.cluster.write({ "jobs/1": null });
  assert.equal(await turns(), "TT");
  assert.equal(deleted.signal.aborted, true);
  assert.equal(late.signal.aborted, false);
  // The process was paused: no timer has fired yet.
  line.world.nowMs += 10_000;
  assert.equal(late.signal.aborted, true);
  assert.ok(late.signal.reason instanceof LeaseLostError);
});

test("a turn that comes after the key was deleted is none", async () => {
  const line = new FakeLine();
  const places = [await line.join(line.lease(1n)), await line.join(line.lease(2n))];
  const turns = await line.turns(places);
  assert.equal(await turns(), "T.");
  line.cluster.write({ "jobs/2": null });
  await places[0]!.leave();
  assert.equal(await turns(), "Tx");
});

test("who finds that the store does not know a lease tells all who share it", async () => {
  const line = new FakeLine();
  const lease = line.lease(1n);
  const held = await line.join(lease);
  const unknown = new NotFoundError("etcdserver: requested lease not found", { code: "NOT_FOUND" });
  line.faults = [unknown];
  await assert.rejects(line.join(lease), LeaseLostError);
  assert.equal(lease.state, "safe", "it was another cluster that did not know it");
  line.ended.add(lease.id);
  line.faults = [unknown];
  await assert.rejects(line.join(lease), LeaseLostError);
  assert.equal(lease.state, "lost");
  assert.equal(held.signal.aborted, true);
});

test("a lease is lost as soon as a holder finds that it has ended with its key", async () => {
  const line = new FakeLine();
  const lease = line.lease(1n);
  const turns = await line.turns([await line.join(lease)]);
  assert.equal(await turns(), "T");
  line.ended.add(lease.id);
  line.cluster.write({ "jobs/1": null });
  await line.settle();
  assert.equal(lease.state, "lost");
});

test("who gives up waiting leaves the line, and frees the name", async () => {
  const line = new FakeLine();
  const lease = line.lease(1n);
  const places = [await line.join(lease), await line.join(lease)];
  const enough = new AbortController();
  const turn = places[1]!.turn(enough.signal);
  await line.settle();
  enough.abort(new ClosedError("enough"));
  await assert.rejects(turn, /enough/);
  await line.settle();
  assert.deepEqual(line.keys, ["jobs/1"]);
  assert.equal((await line.join(lease)).key, "jobs/1-2");
});
