/** An observer of a real member. etcdctl-at-observer.test.ts has the calls that involve more than one read or write. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withCluster } from "./harness/cluster.ts";

test("an observer forwards writes, and serves reads from its own copy even while the voter is down", () =>
  withCluster({ size: 1 }, async (cluster) => {
    const voter = cluster.members[0]!;
    await voter.calls.put("earlier", "1");
    const observer = await cluster.observe();
    await observer.untilHealthy();
    assert.equal(await observer.calls.get("earlier"), "1");

    await observer.calls.put("forwarded", "2");
    assert.equal(await voter.calls.get("forwarded"), "2");
    await voter.calls.put("later", "3");
    assert.equal(await observer.calls.get("later"), "3");

    await voter.end("SIGKILL");
    assert.equal(await observer.calls.get("later", { serializable: true }), "3");
  }));
