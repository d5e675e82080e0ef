/**
 * Two members with the built-in CA, a witness and an observer. Member a is off while b continues under writes and then
 * dies, so only the observer has the last writes.
 */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "@quorate/client";
import { readCachedMemberList } from "@quorate/host/recovery/recovery-target";
import { inviteObservers } from "../../packages/host/src/pki/local-ca.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { untilReported } from "./commands.ts";
import { formCluster, type Machine, READY, withMachines } from "./simulated-machines.ts";

const RESYNCED = /this observer resyncs.*the cluster was rescued at.*ready to serve/s;
const FROM_OBSERVER = /The copies, the best first:\n {2}\S+:2379 \(an observer\)/;

test("a rescue takes the data of an observer that is ahead of the member", { skip: withoutNamespaces() }, (t) =>
  withMachines(t, async (machines) => {
    const [a, b, observer] = [await machines.add(), await machines.add(), await machines.add()];
    await formCluster([a, b]);
    const share = join(a.directory, "../share");
    mkdirSync(share);
    await a.run(`cluster witness ${share}`);
    await observer.serve(["--join", a.token(inviteObservers), "--observer"]).untilLogged(READY);
    const writer = machines.load([b], a.certificates);
    const assertHasAll = async ({ address }: Machine): Promise<void> => {
      const store = connect(`https://${address}:2379`, { ...a.certificates, discover: false });
      await writer.verifyAt(store).finally(() => store.close());
    };
    await writer.untilWritten();
    await until("a has cached the witness", () => readCachedMemberList(a.dataDirectory)?.witness !== undefined);
    await a.kill();
    await writer.untilWritten(50);
    await writer.stop();
    await assertHasAll(observer);
    await b.kill();

    // The observer calls only once it has noticed that it has no leader, and a starting member does not report at once.
    const untilPlanNamesObserver = async (): Promise<void> => {
      const plan = await untilReported(() => a.type("cluster", "rescue", "--dry-run").end(), FROM_OBSERVER);
      assert.doesNotMatch(plan, /no acknowledged write is missing/);
    };
    await untilPlanNamesObserver();
    await a.serve().untilLogged(/the witness does not vote for this member/);
    await untilPlanNamesObserver();
    const said = await a.run("cluster rescue --yes");
    await a.run(`${/cluster certificates --rotate-ca/.exec(said)![0]} --dry-run`);
    assert.match(said, FROM_OBSERVER);
    await assertHasAll(a);
    await observer.untilLogged(RESYNCED);
    assert.doesNotMatch(await a.untilStatus(/leader/), /cluster merge/);
  }),
);
