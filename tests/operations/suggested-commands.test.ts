/** The commands that Quorate suggests in a cluster started with --address are safe, and work exactly as printed. */
import assert from "node:assert/strict";
import { copyFileSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { FlagValues } from "../../packages/cli/src/command/flags.ts";
import { suggestedCtlCommand } from "../../packages/cli/src/connection/suggested-commands.ts";
import { diagnoseMembers, member } from "../../packages/health/src/testing/reports.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { MAIN, NODE, RunningCommand } from "../harness/processes.ts";
import { untilReported } from "./commands.ts";
import { expectExit, formCluster, type Machine, Machines, VOTES, Writer } from "./simulated-machines.ts";

describe("advice in a cluster with a built-in CA", { skip: withoutNamespaces(), timeout: 240_000 }, () => {
  let machines: Machines;
  let a: Machine, b: Machine, c: Machine;
  before(async () => {
    machines = new Machines();
    [a, b, c] = [await machines.add(), await machines.add(), await machines.add()];
    await machines.during(() => formCluster([a, b]));
  });
  after(() => machines.dispose());

  it("names the missing certificates when `replace` runs in another directory, and advises no rescue", async (t) => {
    // Only a loopback port that needs a certificate says where the data directory is.
    const { flags } = a;
    const restartWith = async (given: readonly string[]): Promise<void> => {
      await a.kill();
      await a.serve(given).untilLogged(/ready to serve client/);
      await a.untilStatus(/leads 2 voting members/);
    };
    await restartWith([...flags, "--open-loopback-port"]);
    t.after(() => restartWith(flags));

    const replace = a.host.command(NODE, [MAIN, "cluster", "replace", b.address, "--yes"]);
    const said = await expectExit(new RunningCommand(...replace, { cwd: tmpdir() }), 1);
    assert.match(said, /nothing was changed.*\n.*unknown authority.*\n.*--data-dir/);
    assert.doesNotMatch(said, /rescue|restore/);
    const status = a.host.command(NODE, [MAIN, "cluster", "status", "--data-dir", a.dataDirectory]);
    await untilReported(
      () => new RunningCommand(...status, { cwd: tmpdir() }).end(),
      /env ETCD_DATA_DIR=\S+ .* cluster roll/,
      0,
    );
  });

  it("prints commands that work on a member's machine", async () => {
    const { members }: { members: { id: string; name: string; role: string }[] } = JSON.parse(
      await a.run("cluster status -w json"),
    );
    const [leader, follower] = members.sort((x, y) => Number(y.role === "leader") - Number(x.role === "leader"));
    // Build the finding about a leader's slow disk for these members.
    const reported = [leader!, follower!].map(({ id, name }, i) => {
      const log = { lastMs: Array(5).fill(i === 0 ? 1500 : 1), idleMs: 0, pendingMs: 0, stallsMs: [] };
      const writes = { log, database: { ...log, lastMs: [1] } };
      return member(i + 1, { id, leader: leader!.id, writes }, { id, name, clientUrls: [`https://${name}:2379`] });
    });
    const [moveLeader] = diagnoseMembers(reported).findings.flatMap(({ commands = [] }) => commands);
    const run = (words: string): Promise<string> =>
      b.run(suggestedCtlCommand(words, FlagValues.of({}), null, "", {}).trim());
    const outputs = await Promise.all(
      ["endpoint health --cluster", "endpoint hashkv --cluster", "defrag --cluster"].map(run),
    );
    for (const output of outputs) for (const { address } of [a, b]) assert.ok(output.includes(address), output);
    assert.match(await run(moveLeader!), new RegExp(`Leadership transferred from \\w+ to ${follower!.id}`));
  });

  it("advises no rescue if only a member's client port is closed to the other machines", () =>
    machines.during(async () => {
      const { flags } = b;
      await b.member.end("SIGTERM");
      await b.serve([...flags, "--listen-client-urls=http://127.0.0.1:2379"]).untilLogged(/ready to serve client/);
      for (const [words, code] of [
        ["cluster status", 2],
        [`cluster replace ${b.address} --yes`, 1],
      ] as const) {
        const said = await a.run(words, code);
        assert.doesNotMatch(said, /rescue|restore|Nothing can be written/);
        assert.match(said.replace(/\s+/g, " "), /other members are connected to it\. Open its client port/);
      }
      await b.member.end("SIGTERM");
      await b.serve(flags).untilLogged(/ready to serve client/);
      await b.untilServing();
    }));

  it("lets a running client follow a resize to all new machines, and tells how to update client files", (t) =>
    machines.during(async () => {
      await a.run("cluster client app");
      const file = join(c.directory, "app.pem");
      copyFileSync(join(a.directory, "app.pem"), file);
      const writer = new Writer([`https://${a.address}:2379`], { file });
      t.after(() => writer.stop());
      await writer.untilWritten();
      const resize = a.type("cluster", "resize", c.address, "--yes");
      await c.serveWithPrintedCommand(resize);
      const said = await expectExit(resize);
      assert.match(said, /No voter keeps its address.*kube-apiserver.*\nOn /);
      await Promise.all([a.untilExited(), b.untilExited()]);
      await writer.verify(t);
      const [, renew] = /Client files .* (cluster certificates --renew) FILE/.exec(said)!;
      await c.untilLogged(VOTES);
      await c.run(`${renew} app.pem --yes`);
      assert.ok(readFileSync(file, "latin1").includes(`https://${c.address}:2379`));
    }));
});
