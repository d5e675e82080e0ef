import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { type Admission, CountedAdmission, PacedAdmission } from "./load-generator.ts";

/** A client that is answered at once. Returns how many requests it has sent. */
function client(admission: Admission): () => number {
  let sent = 0;
  void (async () => {
    while (await admission.next()) sent++;
  })();
  return () => sent;
}

async function settle(): Promise<void> {
  for (let i = 0; i < 50; i++) await null;
}

test("requests are paced, however many clients there are", async () => {
  const world = new ManualPlatform();
  const admission = new PacedAdmission(100, 10, { clock: world, timers: world });
  const clients = [client(admission), client(admission)];
  for (let ms = 0; ms < 1000; ms++) {
    world.pass(1);
    await settle();
  }
  const total = (): number => clients.reduce((sum, sent) => sum + sent(), 0);
  assert.ok(Math.abs(total() - 100) <= 1, String(total()));
  admission.end();
  const atEnd = total();
  world.pass(1000);
  await settle();
  assert.equal(total(), atEnd);
  assert.equal(await admission.next(), false);
});

test("requests that no client was free for are made up for only to a limit", async () => {
  const world = new ManualPlatform();
  const admission = new PacedAdmission(100, 10, { clock: world, timers: world });
  world.pass(60_000);
  const clients = Array.from({ length: 50 }, () => client(admission));
  world.pass(1);
  await settle();
  assert.equal(
    clients.reduce((sum, sent) => sum + sent(), 0),
    10,
  );
  admission.end();
});

test("a number of requests is shared by all clients", async () => {
  const admission = new CountedAdmission(5);
  const clients = [client(admission), client(admission)];
  await settle();
  assert.equal(clients[0]!() + clients[1]!(), 5);
});
