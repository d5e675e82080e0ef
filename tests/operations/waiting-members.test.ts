/** Members that run, but that no client can write to: `cluster status` names the cause, and its advice is followed. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { readCachedMemberList } from "@quorate/host/recovery/recovery-target";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { move } from "./data-directory-faults.ts";
import { formCluster, READY, untilHealthy, withMachines } from "./simulated-machines.ts";

describe("members that serve no client", { skip: withoutNamespaces(), concurrency: true }, () => {
  it("a machine with a join secret says what it waits for before it has any data", (t) =>
    withMachines(t, async (machines) => {
      const [a, b] = [await machines.add(), await machines.add()];
      a.settings = { ...a.settings, ETCD_JOIN_SECRET: "a secret that is long enough for the check of its length" };
      await a.serve(["--address", a.address, "--join", `${a.address},${b.address}`]).untilLogged(/to become a member/);
      await a.untilStatus(/does not serve clients: waiting to become a member: /, 2);
    }));

  it("the survivor of two is rescued at its new address", (t) =>
    withMachines(t, async (machines) => {
      const [a, b, moved] = [await machines.add(), await machines.add(), await machines.add()];
      await formCluster([a, b]);
      await machines.load([a, b], a.certificates).untilWritten();
      await until("the member list is cached", () => readCachedMemberList(a.dataDirectory)?.members.length === 2);
      await Promise.all([a.kill(), b.kill()]);
      await a.serve().untilLogged(/waiting for one more member/);
      await a.untilStatus(new RegExp(`DOWN: .* does not serve clients: waiting for one more member, ${b.address}`), 2);
      await a.kill();

      move(a, moved);
      const wait =
        /has a new address, and waits for 1 more .* stop this member, run \\?"quorate (cluster rescue)\\?" here, and start it again/;
      await moved.serve(["--address", moved.address]).untilLogged(wait);
      const [, command] = wait.exec(await moved.untilStatus(wait, 2))!;
      assert.match(await moved.run(`${command} --yes`, 1), wait);
      await moved.kill();
      await moved.run(`${command} --yes`);
      await moved.serve().untilLogged(READY);
      await machines.verifyLoad(t, machines.load([moved], moved.certificates));
      assert.deepEqual((await untilHealthy(moved)).voters, [moved.address]);
    }));
});
