/** Tests member selection and monotonic reads with latency-aware routing. The fake members ignore staleness bounds. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeMember, FakePlatform } from "../testing/fake-members.ts";
import { Cluster } from "./cluster.ts";
import { readEndpoints } from "./endpoints.ts";
import { put, range } from "./rpc-methods.ts";

/** Creates members with these round-trip times, and a client configured with the first `givenCount`. */
function setUp(tripsMs: readonly number[], { givenCount = tripsMs.length, prefersNear = true } = {}) {
  const platform = new FakePlatform();
  const members = tripsMs.map((tripMs, i) => Object.assign(new FakeMember(platform, `http://m${i}:2379`), { tripMs }));
  const endpoints = readEndpoints(members.slice(0, givenCount).map(({ url }) => url));
  const discovers = givenCount < members.length;
  const cluster = new Cluster(platform, { endpoints, user: null, discovers, prefersNear, timeoutMs: 10_000 });
  const ended = async <Result>(call: Promise<Result>): Promise<Result> => {
    await platform.passes(3_000);
    return call;
  };
  const used = async (): Promise<number> => Number((await ended(cluster.call(put, {}))).header!.memberId) - 1;
  return { platform, members, cluster, ended, used };
}

test("the client moves to the nearest member, fails over to the next, and returns, keeping one connection", async () => {
  const { platform, members, cluster, used } = setUp([80, 40, 5, 60]);
  await used();
  assert.equal(await used(), 2);
  await members[2]!.kill();
  assert.equal(await used(), 1);
  await platform.passes(600_000);
  members[2]!.isUp = true;
  await platform.passes(80_000);
  assert.equal(await used(), 2);
  assert.deepEqual(
    members.map((each) => each.connectionCount),
    [0, 0, 1, 0],
  );
  cluster.close();
  await platform.passes(2_000);
  assert.equal(platform.clientTimerCount, 0);
});

test("the client does not move for a small gain, nor to a partitioned member or one of another cluster", async () => {
  const { platform, members, used } = setUp([40, 35, 5, 5]);
  for (const member of members.slice(1)) member.isUp = false;
  await used();
  for (const member of members) member.isUp = true;
  members[2]!.answers.set("AuthStatus", "NoLeader");
  members[3]!.clusterId = 8n;
  await platform.passes(300_000);
  assert.equal(await used(), 0);
});

test("reads never see a revision before the client's own write, except in a restored store", async () => {
  const { members, cluster, ended } = setUp([0]);
  const revisions = { local: 5, current: 9 };
  members[0]!.answers.set("Put", { header: { revision: 9 } });
  members[0]!.answers.set("Range", (_, needsLeader) => ({
    header: { revision: revisions[needsLeader ? "current" : "local"] },
  }));
  const read = async () =>
    (await ended(cluster.call(range, { serializable: true }, { isSerializable: true }))).header!.revision;
  assert.equal(await read(), 5);
  await ended(cluster.call(put, {}));
  assert.equal(await read(), 9);
  Object.assign(revisions, { local: 3, current: 4 });
  assert.equal(await read(), 4);
  assert.equal(cluster.seenRevision, 4);
});

for (const prefersNear of [false, true]) {
  test(`given only an observer, a client ${prefersNear ? "with" : "without"} near returns to it although voters are unresponsive`, async () => {
    const { members, used } = setUp([5, 0, 0, 0], { givenCount: 1, prefersNear });
    const [observer, ...voters] = members;
    observer!.answers.set("MemberList", {
      members: voters.map(({ memberId, url }) => ({ ID: memberId, clientURLs: [url] })),
    });
    for (const voter of voters) voter.isPaused = true;
    assert.equal(await used(), 0);
    await observer!.kill();
    observer!.isUp = true;
    assert.equal(await used(), 0);
  });
}

test("the client moves to the nearest address of a name", async () => {
  const { platform, used } = setUp([80, 40, 5], { givenCount: 1 });
  platform.names.set("m0", ["m0", "m1", "m2"]);
  await used();
  assert.equal(await used(), 2);
});
