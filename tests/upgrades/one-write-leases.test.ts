/** A leader ends the leases of writes with a TTL in a way that the last release and etcd apply alike. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import { withCluster } from "../harness/cluster.ts";
import { NODE, until } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { LAST_RELEASE, release, withoutReleases } from "./release-builder.ts";

const skip = withoutReleases(LAST_RELEASE) || without("etcd 3.6");

test("every member of a mixed cluster keeps just the leases that keys need", { skip }, () =>
  withCluster({ size: 1 }, async (cluster) => {
    const leader = cluster.members[0]!;
    await cluster.promote(await cluster.add({ isLearner: true, program: [NODE, release(LAST_RELEASE), "serve"] }));
    await cluster.promote(await cluster.add({ isLearner: true, program: [pathOf("etcd")] }));
    await cluster.lead(leader);

    await using stack = new AsyncDisposableStack();
    const stores = cluster.members.map(({ clientUrl }) => stack.use(connect(clientUrl, { discover: false })));
    for (const [index, store] of stores.entries()) {
      for (let i = 0; i < 20; i++) await store.put(`key-${index}`, String(i), { ttl: "30d" });
    }

    for (const store of stores) {
      const leases = async (): Promise<Set<bigint>> =>
        new Set((await store.core.cluster.call(methods.leaseLeases, {})).leases.map(({ ID }) => ID));
      await until("a lease is left for each key", async () => (await leases()).size === stores.length);
      assert.deepEqual(await leases(), new Set((await store.getAll("")).map(({ lease }) => lease)));
    }
  }),
);
