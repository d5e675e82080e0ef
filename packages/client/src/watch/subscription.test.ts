import assert from "node:assert/strict";
import { test } from "node:test";
import type { Event } from "@quorate/api/messages";
import { sweep } from "@quorate/platform/testing";
import { FakeStore } from "../testing/fake-store.ts";
import { Subscription } from "./subscription.ts";
import { ASK_MS } from "./watch-streams.ts";

/** A subscription to all changes from `from` on, which may be a future revision. */
class Scene extends FakeStore {
  readonly revisions: number[] = [];
  error: unknown;

  constructor(seed: number, from: number) {
    super(seed);
    const failed = (error: unknown): void => {
      this.error = error;
    };
    const receiver = {
      received: (events: readonly Event[]) => void this.revisions.push(...events.map(({ kv }) => kv!.modRevision)),
      progressed: () => {},
      lost: failed,
      failed,
    };
    const all = { key: Buffer.alloc(1), rangeEnd: Buffer.alloc(1) };
    new Subscription(this.store.core.watches, all, from, {}, receiver, { awaitsStart: true }).start();
  }
}

test("a subscription from a future revision delivers exactly the changes from that revision on", async () => {
  for (let seed = 1; seed <= sweep({ quick: 15, thorough: 60 }); seed++) {
    const scene = new Scene(seed, 12);
    const { cluster } = scene;
    const { random } = cluster;
    while (cluster.revision < 20) {
      cluster.write({ a: `${cluster.revision}` });
      if (random.oneIn(6)) cluster.streams[0]?.break();
      if (random.oneIn(6)) cluster.lag = random.below(3);
      await scene.settle(random.below(6));
    }
    await scene.settle(300);
    assert.deepEqual(scene.revisions, [12, 13, 14, 15, 16, 17, 18, 19, 20], `seed ${seed}`);
    assert.equal(scene.error, undefined);
  }
});

test("a subscription from a future revision does not block progress notifications on its stream", async () => {
  const scene = new Scene(1, 99);
  await scene.settle();
  scene.platform.pass(ASK_MS);
  await scene.settle();
  assert.notEqual(scene.cluster.streams[0]!.progressCount, 0);
});

test("once the start revision was reached, a store with a lower revision counts as replaced", async () => {
  const scene = new Scene(1, 4);
  for (let i = 0; i < 5; i++) scene.cluster.write({ a: `${i}` });
  await scene.settle();
  scene.cluster.restore(2);
  await scene.settle();
  assert.match(String(scene.error), /restored or recreated/);
});
