/** Two members with the built-in CA and a witness restart alone, from an old copy, and with corrupt files. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { readCachedMemberList } from "@quorate/server/recovery";
import { invite, inviteObservers } from "../../packages/server/src/pki/local-ca.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { clientOf, type Identity, verdictAt } from "./certificate-probe.ts";
import { corruptWal, snapshotOf } from "./data-directory-faults.ts";
import { type Machine, Machines } from "./simulated-machines.ts";

const READY = /ready to serve client requests/;
const VOTES = /this member votes now/;

describe("two members with the built-in CA and a witness", { skip: withoutNamespaces(), timeout: 480_000 }, () => {
  let machines: Machines;
  let a: Machine, b: Machine, observer: Machine;
  let kept: Identity, revoked: Identity;
  let revertB: () => void;

  const scenario = (name: string, scene: () => Promise<void>): void => void it(name, () => machines.during(scene));
  const tokenOf = ({ dataDirectory, address }: Machine, issue = invite): string =>
    issue(dataDirectory, [`https://${address}:2380`], Date.now() + 3_600_000);
  const assertServes = async (machine: Machine): Promise<void> => {
    assert.equal(await verdictAt(machine, kept), "admitted");
    assert.match(await verdictAt(machine, revoked), /has been revoked$/);
    assert.match(await machine.run("get key"), /alone/);
  };

  before(async () => {
    machines = new Machines();
    [a, b, observer] = [await machines.add(), await machines.add(), await machines.add()];
    await machines.during(async () => {
      await a.serve(["--address", a.address]).untilLogged(READY);
      await b.serve(["--join", tokenOf(a)]).untilLogged(VOTES);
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

  scenario("after a power failure, one member and a new observer serve, and enforce the revocations", async () => {
    await Promise.all([a.kill(), b.kill()]);
    revertB = snapshotOf(b, "old");
    await b.serve().untilLogged(READY);
    await b.run("put key alone");
    await observer.serve(["--join", tokenOf(b, inviteObservers), "--observer"]).untilLogged(READY);
    for (const machine of [b, observer]) await assertServes(machine);
    await Promise.all([b.kill(), observer.kill()]);
  });

  scenario(
    "neither the member that missed a write nor an old copy of the other is elected, and both say why",
    async () => {
      const restore = snapshotOf(b, "newest");
      revertB();
      // Without pre-vote, the copy's campaigns raise its stored term, which must not hide it at the next start.
      for (const flags of [[...b.flags, "--pre-vote=false"], b.flags]) {
        await b.serve(flags).untilLogged(/waiting for one more member.* is an old copy/);
        await b.untilLogged(/became (pre-)?candidate/);
        await b.kill();
      }
      restore();
      await a.serve().untilLogged(/waiting for one more member.* may have acknowledged writes that this member lacks/);
    },
  );

  scenario("a member with a corrupt WAL keeps the only copy of a write", async () => {
    const restore = snapshotOf(b, "intact");
    corruptWal(b);
    const advice = /may be the only copy of writes.*? (cluster rescue[^"]*)/.exec(await b.serve().untilExited())!;
    assert.match(await b.run(`${advice[1]} --dry-run`), /It is salvaged/);
    await Promise.all([a.kill(), b.kill()]);
    assert.ok(!existsSync(join(b.dataDirectory, "aside")));
    restore();
  });

  scenario("the survivor restarts alone, and the other rejoins with a corrupt WAL", async () => {
    corruptWal(a);
    await a.serve().untilLogged(/waiting for the other members to elect a leader/);
    b.serve();
    await a.untilLogged(VOTES);
    await assertServes(a);
  });
});
