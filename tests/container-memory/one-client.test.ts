/** Whatever one client makes grow at full speed, it gets a refusal, and the member goes on serving. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:http2";
import { type TestContext, test } from "node:test";
import { RangeRequest } from "@quorate/api/messages";
import { SeededRandom } from "@quorate/platform/simulated";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { RUN_SEED } from "../harness/processes.ts";
import { type Calls, throughElections } from "../harness/rpc.ts";
import {
  type Growth,
  grant,
  growUntilRefused,
  history,
  keys,
  leases,
  renew,
  roles,
  streams,
  users,
  watchers,
} from "./growth.ts";
import { ALL_KEYS, type SmallCluster, smallCluster, watchOutcome } from "./small-cluster.ts";

const OPTIONS = { skip: withoutMemoryCgroups(), timeout: 540_000 };
const ALONE = { names: ["a"] };

interface Case {
  readonly limitMiB: number;
  readonly growth: (calls: Calls, lease: bigint) => Growth;
  /** So many must fit. */
  readonly leastCount: number;
  readonly isOnParent?: boolean;
}

const CASES: Readonly<Record<string, Case>> = {
  watchers: { limitMiB: 512, growth: (calls) => watchers(calls, 16), leastCount: 80_000 },
  "watchers with keys of 4 kB": { limitMiB: 512, growth: (calls) => watchers(calls, 4000), leastCount: 7000 },
  "leased keys with names of 1,000 bytes": {
    limitMiB: 512,
    growth: (calls, lease) => keys(calls, 1000, lease),
    leastCount: 100_000,
  },
  "users with names of 1,000 bytes": { limitMiB: 512, growth: (calls) => users(calls, 1000), leastCount: 7000 },
  "keys of 2 kB, with the limit on the parent cgroup": {
    limitMiB: 256,
    growth: (calls) => keys(calls, 2000),
    leastCount: 50_000,
    isOnParent: true,
  },
  "watchers of ranges": {
    limitMiB: 256,
    growth: (calls) => watchers(calls, 16, { isRange: true }),
    leastCount: 60_000,
  },
  "short keys": { limitMiB: 256, growth: (calls) => keys(calls, 0), leastCount: 800_000 },
  revisions: { limitMiB: 256, growth: history, leastCount: 2_000_000 },
  leases: { limitMiB: 256, growth: leases, leastCount: 150_000 },
  "users with short names": { limitMiB: 256, growth: (calls) => users(calls, 0), leastCount: 50_000 },
  "roles with permissions": { limitMiB: 256, growth: (calls) => roles(calls, 100), leastCount: 4000 },
};

/** Prepares a key and a lease. The result asserts that they can be read, renewed and deleted, also after a restart. */
async function bystanderOf(cluster: SmallCluster): Promise<{ lease: bigint; assertServed(): Promise<void> }> {
  const lease = await grant(cluster.calls);
  const startRevision = await cluster.calls.put("big/", "kept");

  const assertServed = async (): Promise<void> => {
    assert.equal(await throughElections("it reads", (options) => cluster.calls.get("big/", options)), "kept");
    assert.equal(await renew(cluster.calls, lease), 3600);

    const calls = await cluster.restartOne();
    assert.equal(await watchOutcome(calls, { startRevision, rangeEnd: Buffer.alloc(0) }), "1 events");

    await throughElections("it deletes", () => cluster.deleteAll());
    await cluster.assertEmptyAndAlive();
  };
  return { lease, assertServed };
}

for (const [name, { limitMiB, growth, leastCount, isOnParent = false }] of Object.entries(CASES)) {
  test(`a member in ${limitMiB} MiB refuses more ${name}`, OPTIONS, async (t) => {
    const cluster = await smallCluster(t, limitMiB, { ...ALONE, isOnParent });
    const { lease, assertServed } = await bystanderOf(cluster);

    const count = await growUntilRefused(cluster, growth(cluster.calls, lease));
    t.diagnostic(`refused at ${count}, with ${cluster.residentMiB()} MiB resident`);
    assert.ok(count >= leastCount, `refused at ${count}`);

    await assertServed();
  });
}

test("three members in 256 MiB each that were freed of their keys refuse more leases", OPTIONS, async (t) => {
  const cluster = await smallCluster(t, 256);
  await growUntilRefused(cluster, keys(cluster.calls, 67));
  await cluster.freeSpace("big/");

  const { assertServed } = await bystanderOf(cluster);
  const count = await growUntilRefused(cluster, leases(cluster.calls));
  t.diagnostic(`refused at ${count}, with ${cluster.residentMiB()} MiB resident`);
  assert.ok(count >= 50_000, `refused at ${count}`);

  await assertServed();
});

/** Asks for all keys in many calls, and reads only the beginning of the responses. */
async function leaveResponsesUnread(t: TestContext, cluster: SmallCluster): Promise<void> {
  const range = RangeRequest.encode(ALL_KEYS);
  const request = Buffer.concat([Buffer.from([0, 0, 0, 0, range.length]), range]);
  const headers = { ":method": "POST", ":path": "/etcdserverpb.KV/Range", "content-type": "application/grpc" };

  const stall = async (): Promise<void> => {
    const session = connect(`http://127.0.0.1:${cluster.clientPort}`).on("error", () => {});
    t.after(() => session.destroy());

    const stream = session
      .request(headers)
      .on("error", () => {})
      .end(request);
    await Promise.race([once(stream, "response"), once(stream, "close")]).catch(() => {});
  };
  await Promise.all(Array.from({ length: 150 }, stall));
}

test(
  "a member that keys have filled in 256 MiB limits unread responses, watchers, open calls and connections",
  OPTIONS,
  async (t) => {
    const cluster = await smallCluster(t, 256, ALONE);
    const { lease, assertServed } = await bystanderOf(cluster);
    await growUntilRefused(cluster, keys(cluster.calls, 2000));

    await leaveResponsesUnread(t, cluster);
    const greedy = cluster.connect();
    const counts = [
      await growUntilRefused(cluster, watchers(greedy, 16)),
      await growUntilRefused(
        cluster,
        streams(() => greedy, lease),
      ),
      await growUntilRefused(
        cluster,
        streams(() => cluster.connect(), lease),
      ),
    ];
    t.diagnostic(`refused at ${counts.join(", ")}, with ${cluster.residentMiB()} MiB resident`);
    assert.ok(Math.min(...counts) >= 100, `refused at ${counts}`);

    await assertServed();
  },
);

/** Grows a few random resources in turn, each by a random amount, and then all of them together until each is refused. */
async function growMix(t: TestContext, seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const cluster = await smallCluster(t, 256, random.oneIn(2) ? ALONE : {});
  const { calls } = cluster;
  const { lease, assertServed } = await bystanderOf(cluster);

  const nameBytes = (): number => random.pick([0, 100, 1000]);
  const kinds = [
    () => keys(calls, random.pick([0, 100, 2000, 20_000])),
    () => keys(calls, nameBytes(), lease),
    () => history(calls),
    () => leases(calls),
    () => users(calls, nameBytes()),
    () => roles(calls, nameBytes()),
    () => watchers(calls, nameBytes(), { isRange: random.oneIn(2) }),
  ];
  const growths = Array.from({ length: 3 }, () => random.pick(kinds)());

  for (const growth of growths) await growUntilRefused(cluster, growth, random.pick([1000, 10_000, 100_000]));
  const counts = await Promise.all(growths.map((growth) => growUntilRefused(cluster, growth)));
  t.diagnostic(`refused after ${counts.join(", ")} more, with ${cluster.residentMiB()} MiB resident`);

  await assertServed();
}

for (const number of [1, 2, 3]) {
  test(`members in 256 MiB refuse random mix ${number} of all these`, OPTIONS, (t) =>
    growMix(t, 3 * RUN_SEED + number),
  );
}
