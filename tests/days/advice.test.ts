/** What commands advise in a cluster that began with --address is safe, and works as it is printed. */
import assert from "node:assert/strict";
import { copyFileSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { connect } from "@quorate/client";
import { followUp } from "../../packages/cli/src/cluster/own-command.ts";
import { judge, member } from "../../packages/health/src/testing/reports.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { MAIN, NODE, RunningCommand, until } from "../harness/processes.ts";
import { ended, type Machine, Machines, untilWell } from "./machines.ts";

const VOTES = /this member votes now/;

describe("advice in a cluster with a built-in CA", { skip: withoutNamespaces(), timeout: 240_000 }, () => {
  let machines: Machines;
  let a: Machine, b: Machine, c: Machine;
  before(async () => {
    machines = new Machines();
    [a, b, c] = [await machines.add(), await machines.add(), await machines.add()];
    await machines.during(async () => {
      await a.serve(["--address", a.address]).untilLogged(/ready to serve client requests/);
      await (await b.serveAsTold(a.type("cluster", "invite"))).untilLogged(VOTES);
      await untilWell(a);
    });
  });
  after(() => machines.dispose());

  it("names the missing certificates when `replace` runs in another directory, and advises no rescue", async () => {
    const replace = a.host.command(NODE, [MAIN, "cluster", "replace", b.address, "--yes"]);
    const said = await ended(new RunningCommand(...replace, { cwd: tmpdir() }), 1);
    assert.match(said, /nothing was changed.*\n.*unknown authority.*\n.*--data-dir/);
    assert.doesNotMatch(said, /rescue|restore/);
  });

  it("prints commands that work on a member's machine", async () => {
    const { members }: { members: { id: string; name: string; role: string }[] } = JSON.parse(
      await a.run("cluster status -w json"),
    );
    const [leader, follower] = members.sort((x, y) => Number(y.role === "leader") - Number(x.role === "leader"));
    // The finding about a leader's slow disk, for these members.
    const reported = [leader!, follower!].map(({ id, name }, i) => {
      const log = { lastMs: Array(5).fill(i === 0 ? 1500 : 1), idleMs: 0, pendingMs: 0, stallsMs: [] };
      const writes = { log, database: { ...log, lastMs: [1] } };
      return member(i + 1, { id, leader: leader!.id, writes }, { id, name, clientUrls: [`https://${name}:2379`] });
    });
    const [moveLeader] = judge(reported).findings.flatMap(({ commands = [] }) => commands);
    const run = (words: string): Promise<string> => b.run(followUp(words, {}, null, "", {}).trim());
    const outputs = await Promise.all(
      ["endpoint health --cluster", "endpoint hashkv --cluster", "defrag --cluster"].map(run),
    );
    for (const output of outputs) for (const { address } of [a, b]) assert.ok(output.includes(address), output);
    assert.match(await run(moveLeader!), new RegExp(`Leadership transferred from \\w+ to ${follower!.id}`));
  });

  it("lets a running client follow a resize to all new machines, and tells how to update client files", () =>
    machines.during(async () => {
      await a.run("cluster client app");
      const file = join(c.directory, "app.pem");
      copyFileSync(join(a.directory, "app.pem"), file);
      const store = connect({ file });
      try {
        await store.put("before", "1");
        const resize = a.type("cluster", "resize", c.address, "--yes");
        await c.serveAsTold(resize);
        const said = await ended(resize);
        await Promise.all([a.untilEnded(), b.untilEnded()]);
        await until("the client writes", () =>
          store.put("after", "2").then(
            () => true,
            () => false,
          ),
        );
        const [, renew] = /Client files .* (cluster certificates --renew) FILE/.exec(said)!;
        await c.untilLogged(VOTES);
        await c.run(`${renew} app.pem --yes`);
        assert.ok(readFileSync(file, "latin1").includes(`https://${c.address}:2379`));
      } finally {
        await store.close();
      }
    }));
});
