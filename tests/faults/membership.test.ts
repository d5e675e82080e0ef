/** Adds and removes members under client load. verify.ts checks the invariants after each test. */
import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import { PutRequest, PutResponse } from "@quorate/api/messages";
import { SharedCluster, withCluster } from "../harness/cluster.ts";
import { until } from "../harness/processes.ts";
import { Load } from "./load.ts";
import { verify } from "./verify.ts";

describe("membership under load", { timeout: 600_000 }, () => {
  // The strict check would delay each change until all peers have been connected for five seconds.
  const shared = new SharedCluster(() => ({ size: 3, flags: ["--strict-reconfig-check=false"] }));
  after(() => shared.dispose());

  //
  it("a member that lost its disk is removed and added again, and catches up fully", () =>
    shared.with(async (cluster) => {
      const load = new Load(cluster);
      await load.untilLogTrimmed(0);
      const lost = await cluster.follower();
      const before = await lost.id();
      await lost.end("SIGKILL");
      await cluster.remove(lost);
      await cluster.addAgain(lost);
      await lost.untilHealthy();
      assert.notEqual(await lost.id(), before);
      await until("the new member logs the snapshot", () => lost.log.includes('"applied snapshot"'));
      await verify(cluster, load);
    }));

  it("learners are added, promoted and removed again, over and over", () =>
    shared.with(async (cluster) => {
      const load = new Load(cluster);
      for (let round = 0; round < 3; round++) {
        await load.untilAnswered(50);
        const added = await cluster.add({ isLearner: true });
        await cluster.promote(added);
        await added.untilHealthy();
        await load.untilAnswered(50);
        // Remove the newest member in one round and an original member in another, so that the membership turns over.
        const leaver = round === 1 ? cluster.members[0]! : added;
        await cluster.remove(leaver);
        await until(`${leaver.name}, which was removed, stops by itself`, () => leaver.hasExited);
        await cluster.untilHealthy();
      }
      await verify(cluster, load);
    }));

  // covers: MB-06
  it("a member that was removed while down exits whenever it is started again", () =>
    shared.with(async (cluster) => {
      const removed = await cluster.follower();
      await removed.id();
      await removed.end("SIGKILL");
      await cluster.remove(removed);
      for (let start = 0; start < 2; start++) {
        await removed.start();
        await until("the member that was removed stops by itself", () => removed.hasExited);
      }
    }));

  // covers: MB-05
  it("a removed leader exits, and the other members continue", () =>
    shared.with(async (cluster) => {
      const load = new Load(cluster);
      await load.untilAnswered(50);
      const leader = await cluster.leader();
      await cluster.remove(leader);
      await until("the removed leader stops by itself", () => leader.hasExited);
      await load.untilAnswered(50);
      await cluster.add();
      await verify(cluster, load);
    }));
});

describe("one of two voters is removed", { timeout: 120_000 }, () => {
  for (const role of ["leader", "follower"] as const) {
    // covers: MB-05
    it(`the ${role} exits, and the remaining member accepts writes`, () =>
      // The strict check would refuse the removal until the two have been connected for five seconds.
      withCluster({ size: 2, flags: ["--strict-reconfig-check=false"] }, async (cluster) => {
        const removed = await cluster[role]();
        await cluster.remove(removed);
        await until(`the removed ${role} stops by itself`, () => removed.hasExited);
        const { calls } = await cluster.leader();
        const write = { key: Buffer.from("key"), value: Buffer.from("value") };
        const options = { deadlineMs: performance.now() + 10_000 };
        const { header } = await calls.unary("etcdserverpb.KV/Put", PutRequest, PutResponse, write, options);
        assert.equal(header!.revision, 2);
      }));
  }
});
