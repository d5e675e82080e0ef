/** A client that was given a host name for each member, and whose DNS falls silent together with its member. */
import assert from "node:assert/strict";
import dns from "node:dns";
import { test } from "node:test";
import { connect } from "@quorate/client";
import { lock } from "@quorate/client/recipes";
import { withCluster } from "../harness/cluster.ts";
import { until } from "../harness/processes.ts";

test("a client keeps its lock when its member dies while DNS is silent", async (t) => {
  await withCluster({ size: 3 }, async (cluster) => {
    const resolved = new Set<string>();
    const lookup = t.mock.method(dns, "lookup", (host: string, _: unknown, found: (...answer: unknown[]) => void) => {
      resolved.add(host);
      process.nextTick(found, null, [{ address: "127.0.0.1", family: 4 }]);
    });

    const urls = cluster.members.map(({ name, host }) => `http://${name}.test:${host.ports.client}`);
    await using store = connect(urls, { discover: false });
    await using job = await lock(store, "job");
    await until("the client has resolved all names", () => resolved.size === 3);

    const [firstName] = resolved;
    lookup.mock.mockImplementation(() => {});
    await cluster.members.find(({ name }) => `${name}.test` === firstName)!.end("SIGKILL");

    await store.put("after", "the failover", { timeout: "30s" });
    assert.equal(job.signal.aborted, false);
  });
});
