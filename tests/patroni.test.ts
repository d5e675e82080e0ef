/**
 * Patroni, which keeps PostgreSQL available, with its own module for etcd's v3 API. It finds the members, holds the leader key by a
 * lease and follows the changes through a watch, here without PostgreSQL. FAULTS_PROGRAM=etcd asks the same of etcd itself.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { withCluster } from "./harness/cluster.ts";
import { without } from "./harness/programs.ts";
import { startPython } from "./harness/third-party-clients.ts";

const EXPECTED = `\
the member's API has the prefix: "/v3"
the members it found: 3
a token was received: false
a initializes the cluster: true
b initializes it as well: false
a stores the system's id: true
a sets the configuration: true
a is a member: true
b is a member: true
a takes the leader key: true
b takes it as well: false
b sees the leader a: true
a keeps it: true
b sees how far a has written: true
the cluster's id: "7001"
its configuration: {"ttl": 20}
its members: [["a", "postgres://a/"], ["b", "postgres://b/"]]
b asks for a switchover: true
a sees that: true
a clears it: true
b clears it by the same revision: false
a stores the history: true
a gives the leader key up: true
b hears of that at once: true
b takes the leader key: true
a sees the leader b: true
a sees that the lease of b has gone: true
a sees no member b: true
b comes back with a new lease: true
the member may go: true
b keeps the leader key: true
a sees how far b has written: true
the cluster is deleted: true
nothing is left: true`.split("\n");

test(
  "Patroni keeps its leader key, also when the leading member is killed",
  { skip: without("python3-patroni"), timeout: 300_000 },
  () =>
    withCluster({ size: 3 }, async (cluster) => {
      const leader = await cluster.leader();
      const calls = startPython("python3-patroni", "patroni_calls.py", [new URL(leader.clientUrl).host]);
      await calls.untilLineStartsWith("the member may go");
      await leader.end("SIGKILL");
      calls.write("\n");
      const { stdout, stderr } = await calls.end();
      assert.deepEqual(stdout.trimEnd().split("\n"), EXPECTED, stderr);
    }),
);
