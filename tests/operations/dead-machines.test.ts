/** Machines die without refusing a connection, and the operator gets out by what the commands print. */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { MAIN, NODE, RunningCommand } from "../harness/processes.ts";
import { untilReported } from "./commands.ts";
import { expectExit, formCluster, type Machine, Machines, untilHealthy, VOTES } from "./simulated-machines.ts";

/** The name of the member that joins later. */
const NAME = "c\x1b[2J\nforged";

function assertEscaped(output: string): void {
  assert.ok(output.includes("c\\x1b[2J\\nforged"), output);
  assert.doesNotMatch(output, /[^\P{Cc}\n]|^forged/mu);
}

describe("two members, of which one dies silently", { skip: withoutNamespaces(), timeout: 300_000 }, () => {
  let machines: Machines;
  let a: Machine, b: Machine, c: Machine;
  const scene = (name: string, play: () => Promise<void>): unknown => it(name, () => machines.during(play));

  before(async () => {
    machines = new Machines();
    [a, b, c] = [await machines.add(), await machines.add(), await machines.add()];
    c.settings = { ...c.settings, ETCD_NAME: NAME };
    await machines.during(() => formCluster([a, b]));
  });
  after(() => machines.dispose());

  scene("with a witness and during a rotation of the CA, the advice leads to a new member", async () => {
    await a.run(`cluster witness ${join(a.directory, "../share")}`);
    // The rotation stays in its first phase, because b cannot store the new key.
    mkdirSync(join(b.dataDirectory, "authority/authority-next.key.new/occupied"), { recursive: true });
    const rotation = a.type("cluster", "certificates", "--rotate-ca", "--yes");
    await b.untilLogged(/cannot take the next step of the CA rotation/);
    await machines.destroy(b);
    await rotation.stop("SIGINT");
    await a.untilLogged(/engaged the witness/);

    const advice =
      /waits for \S+, and no machine can join.* "quorate (.*?)" then .* "quorate (.*?)" lets.*\n {2}.* (cluster remove .*)/;
    const status = await untilReported(() => a.type("cluster", "status").end(), /lost for good, replace/, 1);
    const [, replace] =
      /no answer within .* lost for good.*\n {2}.* (cluster replace .*)/.exec(status) ?? assert.fail(status);
    const refusal = await a.run(`${replace} --with ${c.address} --yes`, 1);
    const [text, rotate, invite, remove] = advice.exec(refusal) ?? assert.fail(refusal);
    assert.ok(status.includes(text));
    await a.run(`${remove} --yes`);
    assert.match(await a.run(`${rotate} --yes`), /The CA is rotated/);
    await (await c.serveWithPrintedCommand(a.type(...invite!.split(" ")))).untilLogged(VOTES);
    // The witness stays engaged until the new member has kept up for a while.
    await untilHealthy(a);
  });

  scene("a member's name controls no terminal and forges no line, and JSON has it unchanged", async () => {
    for (const [words, code] of [
      ["certificates", 0],
      ["certificates --rotate-ca --dry-run", 0],
      [`remove ${c.address} --dry-run`, 0],
      ["remove nobody", 1],
      ["roll --run={name} --dry-run", 0],
    ] as const)
      assertEscaped(await a.run(`cluster ${words}`, code));
    const { members } = JSON.parse((await a.type("cluster", "status", "-w", "json").end()).stdout);
    assert.ok(members.some(({ name }: { name: string }) => name === NAME));
    assertEscaped((await a.type("cluster", "status").end()).stdout);
  });

  scene(
    "with authentication, only a user who can read the data learns the names, and all learn of the rescue",
    async () => {
      // Only through this port can a user come with nothing but a password.
      await a.kill();
      await a.serve([...a.flags, "--open-loopback-port"]).untilServing();

      for (const words of ["cluster witness --remove", "ctl user add root:secret", "ctl auth enable"])
        await a.run(words);
      await machines.destroy(c);
      const user = "--user=root:secret";
      const elsewhere = (...words: string[]) =>
        new RunningCommand(...a.host.command(NODE, [MAIN, "cluster", ...words, user]), { cwd: tmpdir() });
      const advice = /"quorate cluster (status --data-dir) DIR" names them.* run "quorate cluster rescue"/;
      const said = await untilReported(() => elsewhere("status").end(), advice, 2);
      const refusal = await expectExit(elsewhere("remove", "gone", "--yes"), 1);
      assert.match(refusal, advice);
      assert.ok(!(said + refusal).includes(c.address));

      const status = await expectExit(elsewhere(...advice.exec(said)![1]!.split(" "), a.dataDirectory), 2);
      assert.match(status, new RegExp(` at ${c.address}:2379 does not answer`));
      const [, rescue] =
        /^DOWN: Only 1 of 2 voting .* permanently lost.*\n {2}.* (cluster rescue)$/m.exec(status) ??
        assert.fail(status);
      assertEscaped(status);
      assertEscaped(await a.run(`${rescue} --yes`));
      await a.run(`put key value ${user}`);
    },
  );
});
