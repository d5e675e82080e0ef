/** Machines that are reverted to an earlier snapshot, or lose power, while a client writes. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { readCachedMemberList } from "@quorate/host/recovery/recovery-target";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { untilReported } from "./commands.ts";
import { corruptWal, snapshotOf } from "./data-directory-faults.ts";
import {
  addressesOf,
  formCluster,
  type Machine,
  Machines,
  READY,
  untilHealthy,
  VOTES,
  Writer,
} from "./simulated-machines.ts";

const PROBE_PORT = 2381;

describe("a cluster of three machines", { skip: withoutNamespaces(), timeout: 480_000 }, () => {
  let machines: Machines;
  let writer: Writer;
  let a: Machine, b: Machine, c: Machine;
  before(async () => {
    machines = new Machines();
    [a, b, c] = [await machines.add(), await machines.add(), await machines.add()];
    await machines.during(() => formCluster([a, b, c]));
    writer = new Writer(
      [a, b, c].map(({ address }) => `https://${address}:2379`),
      a.certificates,
    );
    // A member whose WAL is corrupt knows the voters from this file alone.
    await until(
      "c has recorded the voters",
      () => readCachedMemberList(c.dataDirectory)?.members.filter(({ isLearner }) => !isLearner).length === 3,
    );
  });
  after(async () => {
    await writer?.stop();
    await machines.dispose();
  });

  it("a member with a corrupt WAL waits after a power failure, answers probes, and rejoins once there is a leader", (t) =>
    machines.during(async () => {
      await writer.untilWritten();
      await Promise.all([a.kill(), b.kill(), c.kill()]);
      corruptWal(c);
      c.serve([...c.flags, `--listen-metrics-urls=http://${c.address}:${PROBE_PORT}`]);
      await c.untilLogged(/waiting for the other members to elect a leader/);
      const statusOf = async (path: string): Promise<number> =>
        (await fetch(`http://${c.address}:${PROBE_PORT}${path}`)).status;
      assert.deepEqual([await statusOf("/livez"), await statusOf("/readyz")], [200, 503]);
      a.serve();
      b.serve();
      await c.untilLogged(VOTES);
      assert.match(readdirSync(join(c.dataDirectory, "aside")).join(), /^\d+T[\d.]+Z-damaged$/);
      await writer.verify(t);
    }));

  it("a member that was reverted to an old copy does not vote with it, and repairs itself", (t) =>
    machines.during(async () => {
      const { leader } = await untilHealthy(a);
      // The last test expects one quarantine at b.
      const machine = leader === c.address ? a : c;
      await machine.member.end("SIGTERM");
      const revert = snapshotOf(machine);
      await machine.serve().untilLogged(READY);
      await writer.untilWritten();
      await machine.kill();
      revert();
      await machine.serve().untilLogged(VOTES);
      assert.match(machine.member.log, /has acknowledged and no longer has/);
      await writer.verify(t);
    }));

  it("keeps the only copy of writes that a reverted member has lost, and recovers them as status says", (t) =>
    machines.during(async () => {
      await writer.store.put("both", "before");
      await writer.store.put("deleted", "before");
      await writer.untilWritten();
      // a lags, c is reverted, and b is off meanwhile.
      await Promise.all([a.member.end("SIGTERM"), c.member.end("SIGTERM")]);
      const revert = snapshotOf(c);
      await c.serve().untilLogged(READY);
      await writer.untilWritten();
      await writer.store.put("both", "lost");
      await writer.store.delete("deleted");
      await writer.store.put("job", "lost");
      await writer.untilWritten(50);
      await Promise.all([b.kill(), c.kill()]);
      revert();
      await Promise.all([a.serve().untilLogged(READY), c.serve().untilLogged(READY)]);
      await writer.untilWritten();
      await writer.store.put("both", "later");
      await writer.store.put("job", "later");
      await writer.store.delete("job");

      await b.serve().untilLogged(/holds committed entries that the leader lacks/);
      for (const other of [a, c]) await other.untilLogged(/holds committed entries that this member lacks/);
      // The other members remember the rollback while the member is down.
      await Promise.all([b.kill(), a.kill()]);
      await a.serve().untilLogged(READY);
      const status = await untilReported(() => a.type("cluster", "status").end(), /holds acknowledged writes/, 1);
      assert.match(status, /holds acknowledged writes that the cluster has lost.*Keep its data directory/s);
      assert.doesNotMatch(status, /cluster replace|replace it/);
      await b.serve().untilLogged(/holds committed entries that the leader lacks/);
      await b.untilStatus(/Keep its data directory/, 1);

      const merge = /^ {2}.* (cluster merge.*)$/m.exec(status)![1]!;
      const plan = await b.run(`${merge} --dry-run`);
      assert.match(plan, /put +both +lost +\(conflict.*delete +deleted\n.*put +job +lost +\(conflict/s);
      assert.match(await b.run(`${merge} --yes`, 1), /\d+ changes applied. Not merged: 2 keys in conflict/);
      assert.match(
        await a.run(`${merge} --dismiss --yes`, 1),
        /no diverged member is here: run this on the machine of/,
      );
      await b.run(`${merge} --dismiss --yes`);
      await b.untilLogged(VOTES);
      await writer.verify(t);
      const values = await Promise.all(
        ["both", "deleted", "job"].map(async (key) => (await writer.store.get(key)).value),
      );
      assert.deepEqual(values, ["later", undefined, undefined]);
      assert.deepEqual((await untilHealthy(a)).voters, addressesOf([a, b, c]));
      assert.equal(readdirSync(join(b.dataDirectory, "aside")).length, 1);
    }));
});
