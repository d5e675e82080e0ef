import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../engine/prng.ts";
import { SimTime } from "../engine/simulated-time.ts";
import { type PacketPath, TcpFlow } from "./tcp.ts";

/** Sends messages of these sizes over a path of 1 ms. Returns the arrival times of the first minute, by position. */
function arrivalsOf(sizes: readonly number[], isDropped: (payloadBytes: number) => boolean): Map<number, number> {
  const time = new SimTime();
  const path: PacketPath = (payloadBytes, arrive) => {
    if (!isDropped(payloadBytes)) time.after(1, arrive);
  };
  const flow = new TcpFlow(time, path, path);
  const arrivals = new Map<number, number>();
  for (const [at, sizeBytes] of sizes.entries()) flow.send(sizeBytes, () => arrivals.set(at, time.nowMs));

  time.after(60_000, () => flow.close());
  while (time.step());
  return arrivals;
}

test("packet loss delays messages, and neither loses nor reorders them", () => {
  const rng = new Prng(1);
  const sizes = Array.from({ length: 50 }, () => 1 + rng.below(4000));
  assert.deepEqual([...arrivalsOf(sizes, () => rng.oneIn(5)).keys()], [...sizes.keys()]);
});

test("the retransmission timeout doubles", () => {
  let packetCount = 0;
  assert.equal(arrivalsOf([100], () => ++packetCount <= 3).get(0), 200 + 400 + 800 + 1);
});

test("a lost segment is resent within a round trip if a later one arrives", () => {
  let packetCount = 0;
  assert.deepEqual([...arrivalsOf([100, 100], () => ++packetCount === 1).values()], [3, 3]);
});

test("a packet that is too large for the path blocks the small messages behind it", () => {
  assert.deepEqual([...arrivalsOf([100, 2000, 100], (payloadBytes) => payloadBytes > 1000).keys()], [0]);
});
