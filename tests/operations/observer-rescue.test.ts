/**
 * Two members with the built-in CA, a witness and two observers. Member a is off while b continues under writes and then
 * dies, so only the observers have the last writes. The one that has more is unreachable during the rescue. Clients write to
 * both members throughout.
 */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it, type TestContext } from "node:test";
import { connect } from "@quorate/client";
import { readCachedMemberList } from "@quorate/server/recovery";
import { invite, inviteObservers } from "../../packages/server/src/pki/local-ca.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { type Machine, Machines, type Writer } from "./simulated-machines.ts";

const READY = /ready to serve client requests/;
const RESYNCED = /this observer resyncs.*the cluster was rescued at.*ready to serve/s;
const FROM_OBSERVER = /The copies, the best first:\n {2}\S+:2379 \(an observer\)/;

describe("a rescue of a member that observers are ahead of", { skip: withoutNamespaces(), timeout: 480_000 }, () => {
  let machines: Machines;
  let a: Machine, b: Machine, near: Machine, far: Machine;
  /** `near` has the writes of the first, and `far` those of both. */
  const writers: Writer[] = [];
  let atA: Writer;

  const scenario = (name: string, scene: (t: TestContext) => Promise<void>): void =>
    void it(name, (t) => machines.during(() => scene(t)));
  const token = (issue = invite): string => issue(a.dataDirectory, [`https://${a.address}:2380`], Date.now() + 600_000);
  const status = async (): Promise<string> => (await a.type("cluster", "status").end()).stdout.replace(/\s+/g, " ");
  const assertHas = async ({ address }: Machine, writer: Writer): Promise<void> => {
    const store = connect(`https://${address}:2379`, a.certificates);
    await writer.verifyAt(store).finally(() => store.close());
  };
  const write = async (): Promise<Writer> => {
    const writer = machines.load([b], a.certificates);
    writers.push(writer);
    await writer.untilWritten();
    return writer;
  };

  before(async () => {
    machines = new Machines();
    [a, b, near, far] = [await machines.add(), await machines.add(), await machines.add(), await machines.add()];
    await machines.during(async () => {
      await a.serve(["--address", a.address]).untilLogged(READY);
      await b.serve(["--join", token()]).untilLogged(/this member votes now/);
      for (const each of [near, far]) each.serve(["--join", token(inviteObservers), "--observer"]);
      const share = join(a.directory, "../share");
      mkdirSync(share);
      await a.run(`cluster witness ${share}`);
      for (const each of [near, far]) await each.untilLogged(READY);
      atA = machines.load([a], a.certificates);
      const atB = machines.load([b], a.certificates);
      const first = await write();
      await until("a has cached the witness", () => readCachedMemberList(a.dataDirectory)?.witness !== undefined);
      await a.kill();
      await first.untilWritten(50);
      await first.stop();
      await assertHas(near, first);
      machines.network.cutBothWays(near.host, b.host);
      const second = await write();
      await second.stop();
      await assertHas(far, second);
      await far.kill();
      await atB.untilWritten();
      await b.kill();
    });
  });
  after(() => machines.dispose());

  /** The observer calls only once it has noticed that it has no leader, and a starting member does not report at once. */
  async function untilPlanNamesObserver(): Promise<void> {
    let said = "";
    await until("the plan names the observer", async () => {
      said = (await a.type("cluster", "rescue", "--dry-run").end()).stdout;
      return FROM_OBSERVER.test(said);
    }).catch(() => assert.match(said, FROM_OBSERVER));
    assert.doesNotMatch(said, /no acknowledged write is missing/);
  }

  async function mergeAsAdvisedOn(holder: Machine, port: number): Promise<void> {
    const text = await status();
    const [, machine, command] = /On the machine of (\S+), .*? (cluster merge [^"]*)"/.exec(text) ?? assert.fail(text);
    assert.equal(machine, `https://${holder.address}:${port}`);
    assert.match(await holder.run(`${command} --yes`), /Done: [\d,]+ changes applied/);
  }

  scenario("finds the running observer while the member is stopped", untilPlanNamesObserver);

  scenario("takes that observer's data while the member runs, and advises a command that works at once", async () => {
    await a.serve().untilLogged(/the witness does not vote for this member/);
    await untilPlanNamesObserver();
    const said = await a.run("cluster rescue --yes");
    await a.run(`${/cluster certificates --rotate-ca/.exec(said)![0]} --dry-run`);
    assert.match(said, FROM_OBSERVER);
    await assertHas(a, writers[0]!);
    await near.untilLogged(RESYNCED);
    assert.doesNotMatch(await status(), /cluster merge/);
  });

  scenario("names the observer that returns with more, and the command that brings its writes back", async () => {
    await far.serve().untilLogged(RESYNCED);
    await mergeAsAdvisedOn(far, 2379);
    await assertHas(a, writers[1]!);
    assert.doesNotMatch(await status(), /cluster merge/);
  });

  scenario("names the member that returns with writes that no observer had, and then lacks none", async (t) => {
    assert.match(await b.serve().untilExited(), /the cluster was rescued at/);
    await mergeAsAdvisedOn(b, 2380);
    await machines.verifyLoad(t, atA);
    assert.doesNotMatch(await status(), /cluster merge/);
  });
});
