/** `cluster status` with a client file that was issued when the cluster had one member. */
import assert from "node:assert/strict";
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { type Machine, READY, untilHealthy, VOTES, withMachines } from "./simulated-machines.ts";

/** The members may be electing a leader, and a busy machine may delay their answers. */
function untilStatusSays(machine: Machine, text: RegExp): Promise<unknown> {
  return until(`the status says ${text}`, async () => {
    const { stdout } = await machine.type("cluster", "status", "--client-file=early.pem").end();
    return text.test(stdout) && !stdout.includes("DOWN");
  });
}

test("status names the members that the file lacks, and does not say DOWN while they serve", {
  skip: withoutNamespaces(),
}, async (t) => {
  await withMachines(t, async (machines) => {
    const [a, b, c, app] = [await machines.add(), await machines.add(), await machines.add(), await machines.add()];
    await a.serve(["--address", a.address]).untilLogged(READY);
    await a.run("cluster client early");
    for (const each of [b, c]) await each.serve(["--join", a.token()]).untilLogged(VOTES);
    for (const each of [b, app]) copyFileSync(join(a.directory, "early.pem"), join(each.directory, "early.pem"));
    await untilHealthy(a);

    await untilStatusSays(app, /Note: The client file lacks the addresses of .*, .*--renew/s);

    await a.kill();
    for (const each of [a, b]) await untilStatusSays(each, /Degraded: .* does not answer/);

    const elsewhere = await app.run("cluster status --client-file early.pem", 2);
    assert.match(elsewhere, /^Unknown: No endpoint answers.*those may be serving/s);
  });
});
