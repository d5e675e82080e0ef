/** Revocation in a cluster that the last release began, whose members recorded nothing of what they issued. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { it } from "node:test";
import { invite, inviteObservers } from "../../packages/host/src/pki/local-ca.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { NODE, RunningCommand, until } from "../harness/processes.ts";
import { clientOf, type Identity, isOnRecord, revoke, verdictAt } from "../operations/certificate-probe.ts";
import { expectExit, Machines, QUORATE } from "../operations/simulated-machines.ts";
import { release, withoutReleases } from "./release-builder.ts";

/** The last release without a certificate registry. */
const EARLIER = "f942494b";
const READY = /ready to serve client requests/;
const skip = withoutNamespaces() || withoutReleases(EARLIER);

it("an earlier release's client file and observer are revoked, and its member runs on until it is upgraded", {
  skip,
  timeout: 480_000,
}, async (t) => {
  const machines = new Machines();
  t.after(() => machines.dispose());
  const [a, b, observer] = [await machines.add(), await machines.add(), await machines.add()];
  const earlier = release(EARLIER);
  await machines.during(async () => {
    for (const machine of [a, b, observer]) machine.server = [NODE, earlier, "serve"];
    await a.serve(["--address", a.address]).untilLogged(READY);
    const seeds = [[`https://${a.address}:2380`], Date.now() + 3_600_000] as const;
    await b.serve(["--join", invite(a.dataDirectory, ...seeds)]).untilLogged(/this member votes now/);
    await observer
      .serve(["--join", inviteObservers(a.dataDirectory, ...seeds), "--observer", "--name=edge"])
      .untilLogged(READY);
    await expectExit(
      new RunningCommand(...a.host.command(NODE, [earlier, "cluster", "client", "app"]), { cwd: a.directory }),
    );
    const pem = readFileSync(join(a.directory, "app.pem"), "latin1");
    const app: Identity = { key: pem, cert: pem, ca: (a.certificates.tls as Identity).ca };

    await a.kill();
    a.server = QUORATE;
    assert.equal(await verdictAt(a.serve(), app), "admitted");
    await until("both are on record", () => isOnRecord(a, "edge") && isOnRecord(a, "app"));
    const said = await a.run("cluster revoke app", 1);
    assert.match(said, new RegExp(`NOT ENFORCED by ${b.address}, observer edge`));
    assert.match(await verdictAt(a, app), /has been revoked/);
    const reissued = clientOf(a, "app");
    for (const machine of [a, b, observer]) assert.equal(await verdictAt(machine, reissued), "admitted");

    await b.kill();
    b.server = QUORATE;
    assert.match(await verdictAt(b.serve(), app), /has been revoked/);
    assert.deepEqual(await revoke(a, "edge"), []);
    for (const machine of [a, b])
      assert.match(await verdictAt(machine, observer.certificates.tls as Identity), /has been revoked/);
    assert.ok(!observer.member.hasExited);
  });
});
