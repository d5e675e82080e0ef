/** A StatefulSet shrinks from two pods to one. The pod that stays needs the other's vote until its disk has the removal. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { silentLog } from "@quorate/world";
import { ManualWorld } from "@quorate/world/simulated";
import { Shrinking } from "./shrinking.ts";
import { StatefulSet } from "./stateful-set.ts";

const STAYING = { id: 1n, name: "db-0", peerUrls: ["http://db-0:2380"], clientUrls: [], isLearner: false };
const LEAVING = { ...STAYING, id: 2n, name: "db-1", peerUrls: ["http://db-1:2380"] };

function shrinkingOf(member: object, client: object, world: ManualWorld): Shrinking {
  return new Shrinking(member as never, client as never, "db", { clock: world, timers: world, log: silentLog });
}

test("the member that stays says that the other has left only when its database has the removal", async () => {
  // The removal is applied before the request, or while the leader works on it.
  for (const isRemoved of [true, false]) {
    const waiting: (() => void)[] = [];
    const membership = { members: () => [STAYING], isRemoved: () => isRemoved };
    const state = { membership, whenFlushed: (done: () => void) => waiting.push(done) };
    const member = { id: STAYING.id, state, consensus: { isLeader: true, progress: [], commitIndex: 0 } };
    const statuses: number[] = [];
    const request = { headers: { "x-server-from": "2", "x-quorate-replicas": "1" } };
    shrinkingOf(member, {}, new ManualWorld()).answer({
      request: request as never,
      respond: ({ status }) => statuses.push(status),
    });
    await nextTurn();
    assert.equal(statuses.length, 0);
    for (const done of waiting) done();
    await nextTurn();
    assert.deepEqual(statuses, [200]);
  }
});

test("a member that has applied its own removal goes on asking until the last voter says that it has left", async (t) => {
  t.mock.method(StatefulSet.prototype, "replicas", async () => 1);
  let members = [STAYING, LEAVING];
  const membership = { members: () => members, voters: () => members, isRemoved: () => members.length === 1 };
  const member = { id: LEAVING.id, state: { membership }, consensus: { isLeader: false, leader: STAYING.id } };
  const answers = [{ kind: "failed", message: "no answer in time" }, { kind: "left" }];
  const leave = async (): Promise<unknown> => {
    members = [STAYING];
    return answers.shift();
  };
  const world = new ManualWorld();
  const leaving = shrinkingOf(member, { leave }, world).leave();
  await nextTurn();
  world.fireNext(Number.POSITIVE_INFINITY);
  assert.equal(await leaving, true);
  assert.deepEqual(answers, []);
});
