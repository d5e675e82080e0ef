/** SeaweedFS queues competing writes for a second each, so its storage test takes about 20 seconds. */
import assert from "node:assert/strict";
import { test } from "node:test";
import "../packages/host/src/testing/no-aws.ts";
import { witnessDirectory } from "../packages/host/src/testing/witness-records.ts";
import { withCluster } from "./harness/cluster.ts";
import { runQuorate } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { throughElections } from "./harness/rpc.ts";
import { startSeaweedFs } from "./harness/seaweedfs.ts";

test("a witness on SeaweedFS is accepted, and lets one member continue", { skip: without("weed") }, async (t) => {
  const { process: server, environment } = await startSeaweedFs(witnessDirectory(t));
  try {
    await withCluster({ size: 2, flags: ["--election-timeout=1000"], environment }, async (cluster) => {
      const [survivor, leader] = cluster.members;
      const endpoints = `--endpoints=${survivor!.clientUrl}`;
      const { code, stderr } = await runQuorate(["cluster", "witness", "s3://vault/site", endpoints]);
      assert.equal(code, 0, stderr);
      await cluster.lead(leader!);
      await leader!.end("SIGKILL");
      assert.equal(await cluster.leader(), survivor);
      await throughElections("the survivor writes", (options) => survivor!.calls.put("a", "b", options));
    });
  } finally {
    await server.stop();
  }
});
