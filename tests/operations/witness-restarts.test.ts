/** Two members with the built-in CA and a witness restart alone and with corrupt files, and one loses its network. */
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it, type TestContext } from "node:test";
import { readCachedMemberList } from "@quorate/host/recovery/recovery-target";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { clientOf, type Identity, verdictAt } from "./certificate-probe.ts";
import { corruptWal, snapshotOf } from "./data-directory-faults.ts";
import { formCluster, type Machine, Machines, READY, untilHealthy } from "./simulated-machines.ts";

describe("two members with the built-in CA and a witness", { skip: withoutNamespaces(), timeout: 480_000 }, () => {
  let machines: Machines;
  let a: Machine, b: Machine;
  let kept: Identity, revoked: Identity;

  const scenario = (name: string, scene: (t: TestContext) => Promise<void>): void =>
    void it(name, (t) => machines.during(() => scene(t)));
  const assertServes = async (machine: Machine): Promise<void> => {
    assert.equal(await verdictAt(machine, kept), "admitted");
    assert.match(await verdictAt(machine, revoked), /has been revoked$/);
    assert.match(await machine.run("get key"), /alone/);
  };

  before(async () => {
    machines = new Machines();
    [a, b] = [await machines.add(), await machines.add()];
    await machines.during(async () => {
      await formCluster([a, b]);
      const share = join(a.directory, "../share");
      mkdirSync(share);
      await a.run(`cluster witness ${share}`);
      [kept, revoked] = [clientOf(a, "kept"), clientOf(a, "stolen")];
      await a.run("cluster revoke stolen");
      // A write makes the commit index durable on both members, so that either knows of the witness after a restart.
      await a.run("put key both");
      await until("a has cached the witness", () => readCachedMemberList(a.dataDirectory)?.witness !== undefined);
    });
  });
  after(() => machines.dispose());

  scenario("after a power failure, one member serves, and enforces the revocations", async () => {
    await Promise.all([a.kill(), b.kill()]);
    await b.serve().untilLogged(READY);
    await b.run("put key alone");
    await assertServes(b);
    await b.kill();
    await a.serve().untilLogged(/waiting for one more member.* may have acknowledged writes that this member lacks/);
  });

  scenario("a member with a corrupt WAL keeps the only copy of a write", async () => {
    const restore = snapshotOf(b, "intact");
    corruptWal(b);
    const advice = /may be the only copy of writes.*? (cluster rescue[^"]*)/.exec(await b.serve().untilExited())!;
    assert.match(await b.run(`${advice[1]} --dry-run`), /It is salvaged/);
    assert.ok(!existsSync(join(b.dataDirectory, "aside")));
    restore();
  });

  scenario("a leader that reaches only the witness is named on both machines, and its data is rescued", async (t) => {
    // Only b has every write, so it is elected.
    await Promise.all([b.serve(), a].map((each) => each.untilLogged(READY)));
    const load = machines.load([a, b], a.certificates);
    await load.untilWritten();
    await untilHealthy(a);
    const logged = b.member.log.length;
    machines.network.unplug(b.host);
    await until("the leader goes on alone", () => b.member.log.includes("engaged the witness", logged));
    await b.run("put key unplugged");
    const countBefore = load.acknowledged.length;
    const advice =
      /has lost only its network, .* stop it, copy its data directory .* run "quorate (cluster rescue COPY)"/;
    const [status] = await Promise.all([
      a.untilStatus(advice, 2),
      b.untilStatus(/that has lost its network, clients elsewhere cannot write/, 1),
    ]);
    assert.equal(load.acknowledged.length, countBefore);

    await b.kill();
    const copy = join(a.directory, "copy");
    cpSync(b.dataDirectory, copy, { recursive: true });
    await a.run(`${advice.exec(status)![1]!.replace("COPY", copy)} --yes`);
    assert.match(await a.run("get key"), /unplugged/);
    // A client follows a new cluster ID only at an endpoint that it has used before.
    await machines.verifyLoad(t, machines.load([a], a.certificates));
  });
});
