/** Tests --leader-priority and --zone with real members. packages/member/src/leader tests the decisions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { allocateMembers, runQuorate, ServerProcess, type StartOptions, until } from "./harness/processes.ts";

test("a preferred member that starts last gets the leadership, and status shows priorities and zones", async (t) => {
  const cluster = await allocateMembers(3);
  const start = async (i: number, { flags = [], environment = {} }: StartOptions): Promise<ServerProcess> => {
    const all = ["--election-timeout=500", ...flags];
    const options = { ...cluster[i]!, cluster, flags: all, environment, waitUntilReady: false };
    const server = await ServerProcess.quorate(options);
    t.after(() => server.dispose());
    await server.untilReady();
    return server;
  };
  await Promise.all([0, 1].map((i) => start(i, { flags: ["--zone=east"] })));
  const { endpoint } = await start(2, { environment: { ETCD_LEADER_PRIORITY: "7", ETCD_ZONE: "west" } });
  await until("the preferred member leads", async () =>
    (await (await fetch(`http://${endpoint}/metrics`)).text()).includes("\netcd_server_is_leader 1\n"),
  );
  const status = await until("status names the zone that the quorum needs", async () => {
    const { stdout } = await runQuorate(["cluster", "status", `--endpoints=${endpoint}`, "-w", "json"]);
    return stdout.includes("Losing zone east (m1, m2)") && JSON.parse(stdout);
  });
  const [first, , last] = status.members;
  assert.deepEqual([first.zone, first.leaderPriority, last.zone, last.leaderPriority], ["east", undefined, "west", 7]);
});
