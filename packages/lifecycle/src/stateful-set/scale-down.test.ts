/** A StatefulSet shrinks from two pods to one. The pod that stays needs the other's vote until its disk has the removal. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { ScaleDown } from "./scale-down.ts";

const STAYING = { id: 1n, name: "db-0", peerUrls: ["http://db-0:2380"], clientUrls: [], isLearner: false };
const LEAVING = { ...STAYING, id: 2n, name: "db-1", peerUrls: ["http://db-1:2380"] };

function scaleDownOf(member: object, client: object, platform: ManualPlatform, replicas: number | null = 1): ScaleDown {
  const set = { name: "db", replicas: async () => replicas };
  return new ScaleDown({ member, client, set, clock: platform, timers: platform, log: silentLog } as never);
}

test("the remaining member confirms the other's removal only after it has flushed that removal", async () => {
  // The removal is applied before the request, or while the leader works on it.
  for (const isRemoved of [true, false]) {
    const waiting: (() => void)[] = [];
    const membership = { members: () => [STAYING], isRemoved: () => isRemoved, witness: null };
    const state = { membership, whenFlushed: (done: () => void) => waiting.push(done) };
    const fitness = { isImpaired: () => false };
    const member = { id: STAYING.id, state, fitness, consensus: { isLeader: true, progress: [], commitIndex: 0 } };
    const answers: (string | null)[] = [];
    void scaleDownOf(member, {}, new ManualPlatform())
      .removeLeaving("2", 1)
      .then((why) => answers.push(why));
    await nextTurn();
    assert.equal(answers.length, 0);
    for (const done of waiting) done();
    await nextTurn();
    assert.deepEqual(answers, [null]);
  }
});

test("a member that has applied its own removal keeps asking until the last voter confirms it", async () => {
  let members = [STAYING, LEAVING];
  const membership = { members: () => members, voters: () => members, isRemoved: () => members.length === 1 };
  const member = { id: LEAVING.id, state: { membership }, consensus: { isLeader: false, leader: STAYING.id } };
  const answers = [{ kind: "failed", message: "no answer in time" }, { kind: "left" }];
  const leave = async (): Promise<unknown> => {
    members = [STAYING];
    return answers.shift();
  };
  const platform = new ManualPlatform();
  const leaving = scaleDownOf(member, { leave }, platform).leave();
  await nextTurn();
  platform.fireNext(Number.POSITIVE_INFINITY);
  assert.equal(await leaving, true);
  assert.deepEqual(answers, []);
});

test("a leaving leader passes over an impaired voter when it transfers leadership", async () => {
  const members = [0, 1, 2].map((i) => ({ ...STAYING, id: BigInt(i + 1), name: `db-${i}` }));
  const transferees: bigint[] = [];
  const member = {
    id: 3n,
    state: { membership: { members: () => members, voters: () => members, isRemoved: () => false } },
    consensus: { isLeader: true },
    network: { activeSinceMs: () => 0 },
    fitness: { isImpaired: (id: bigint) => id === 1n },
    leadership: { transfer: (id: bigint) => transferees.push(id) },
    flush: () => {},
  };

  void scaleDownOf(member, {}, new ManualPlatform(), 2).leave();
  await nextTurn();
  assert.deepEqual(transferees, [2n]);
});

test("a member stays if its pod is among the replicas or of another StatefulSet, with 0 replicas, and if Kubernetes does not answer", async () => {
  for (const [name, replicas] of [
    ["db-1", 2],
    ["other-1", 1],
    ["db-1", 0],
    ["db-1", null],
  ] as const) {
    const member = { id: LEAVING.id, state: { membership: { members: () => [STAYING, { ...LEAVING, name }] } } };
    const platform = new ManualPlatform();
    const leaving = scaleDownOf(member, { leave: assert.fail }, platform, replicas).leave();
    do await nextTurn();
    while (platform.fireNext(Number.POSITIVE_INFINITY));
    assert.equal(await leaving, false);
  }
});
