/**
 * Tests machines that change addresses, have several, or are behind NAT, using only commands from the docs and from
 * error messages.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { invite } from "../../packages/host/src/pki/local-ca.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { NODE } from "../harness/processes.ts";
import { move } from "./data-directory-faults.ts";
import {
  addressesOf,
  formCluster,
  type Machine,
  type Machines,
  READY,
  untilHealthy,
  withMachines,
} from "./simulated-machines.ts";

/** Reserved for documentation. Nothing is sent there. */
const PUBLIC = "192.0.2.1";

function scene(name: string, play: (machines: Machines) => Promise<void>): void {
  it(name, (t) => withMachines(t, play));
}

/** Stops the member, and moves its files to a machine with another address. */
async function renumber(machines: Machines, old: Machine): Promise<Machine> {
  await old.kill();
  const next = await machines.add();
  move(old, next);
  return next;
}

function ip(machine: Machine, words: string): void {
  execFileSync(...machine.host.command("ip", words.split(" ")));
}

/** The flags that follow `lead` in the member's error. */
async function advised(machine: Machine, lead: RegExp): Promise<string[]> {
  const log = await machine.untilExited();
  const flags = new RegExp(`${lead.source} ((?:--[a-z-]+ [^ ";)]+ ?)+)`).exec(log);
  assert.ok(flags !== null, log);
  return flags[1]!.trim().split(" ");
}

describe("addresses", { skip: withoutNamespaces(), timeout: 240_000, concurrency: true }, () => {
  scene("the only member keeps its data at a new address, and no empty cluster starts beside it", async (machines) => {
    const first = await machines.add();
    await first.serve(["--address", first.address]).untilLogged(READY);
    await first.run("put greeting hello");
    const next = await renumber(machines, first);

    // While the machine has both addresses, the directory may be another member's.
    ip(next, `address add ${first.address}/32 dev lo`);
    const flags = await advised(next.serve(["--address", next.address]), /add/);
    assert.deepEqual(flags, ["--data-dir", `${first.address}.etcd`]);
    ip(next, `address del ${first.address}/32 dev lo`);

    await next.serve().untilLogged(READY);
    assert.match(await next.run("get greeting"), /hello/);
    assert.match(
      await next.run("ctl member list"),
      new RegExp(`https://${next.address}:2380, https://${next.address}:2379`),
    );
    assert.deepEqual(readdirSync(next.directory), [`${first.address}.etcd`]);

    // Without data, the member must not bootstrap a cluster, although it has the CA key.
    await next.kill();
    rmSync(join(next.dataDirectory, "member"), { recursive: true });
    const log = await next.serve([...next.flags, ...flags]).untilExited();
    assert.match(log, /has been a member, and its data is gone/);
  });

  scene("a restored member with only --join keeps its data at a new address, or says how to", async (machines) => {
    const [a, b] = [await machines.add(), await machines.add()];
    await formCluster([a, b]);
    await a.run("ctl snapshot save backup.db");
    await a.run("cluster restore backup.db --yes");
    const next = await renumber(machines, b);
    await next.serve(b.flags).untilLogged(READY);
    assert.deepEqual(readdirSync(next.directory), [`${b.address}.etcd`]);
    // The other member reads no token and serves no TLS client until it has had this one's certificate registry.
    await a.untilServing();

    // Release 1.1.0 does not record its token, so that one looks like any other expired token.
    const last = await renumber(machines, next);
    const expired = ["--join", a.token((directory, urls) => invite(directory, urls, Date.now() - 60_000))];
    const flags = await advised(last.serve(expired), /replace --join with/);
    const address = await advised(last.serve([...expired, ...flags.slice(2)]), /replace --join with/);
    assert.deepEqual(flags, [...address, "--data-dir", `${b.address}.etcd`]);
    await last.serve(flags).untilLogged(READY);
    assert.deepEqual((await untilHealthy(a)).voters, addressesOf([a, last]));
  });

  scene("containers that share a working directory leave each other's data alone", async (machines) => {
    const [a, b] = [await machines.add(), await machines.add()];
    // The lock of a process in another PID namespace is not in /proc/locks.
    const container = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "env", `--chdir=${a.directory}`];
    for (const each of [a, b]) {
      each.server = [...container, ...each.server];
      await each.serve(["--address", each.address]).untilLogged(READY);
    }
    assert.deepEqual(readdirSync(a.directory).sort(), [`${a.address}.etcd`, `${b.address}.etcd`]);
  });

  scene("a member inside a program keeps its data at a new address", async (machines) => {
    const library = JSON.stringify(new URL("../../dist/index.js", import.meta.url));
    const program = `import(${library}).then((quorate) => quorate.startMember({ address: process.argv[1], logOutputs: ["stderr"] }))`;
    const server = [NODE, "--eval", `${program}; setInterval(() => {}, 1000)`];
    const first = Object.assign(await machines.add(), { server });
    await first.serve([first.address]).untilLogged(READY);
    await first.run("put greeting hello");
    const next = Object.assign(await renumber(machines, first), { server });
    await next.serve([next.address]).untilLogged(READY);
    assert.match(await next.run("get greeting"), /hello/);
  });

  scene(
    "status and replace report a member with etcd's flags that has moved, until the member list is updated",
    async (machines) => {
      const flagsOf = ({ address }: Machine): string[] =>
        ["--listen-peer-urls", "--initial-advertise-peer-urls"].flatMap((flag) => [flag, `http://${address}:2380`]);
      const first = await machines.add();
      await first.serve(flagsOf(first)).untilLogged(READY);
      const next = await renumber(machines, first);
      await next.serve(flagsOf(next)).untilLogged(READY);
      assert.match(
        await next.run(`cluster replace ${first.address} --with ${next.address} --yes`, 1),
        /but the member list has/,
      );
      await next.run(/ctl .*member update .*/.exec(await next.run("cluster status", 1))![0]);
      await untilHealthy(next);
    },
  );

  scene("errors about an address name the flag that helps", async (machines) => {
    const [a, b] = [await machines.add(), await machines.add()];
    const nat = await advised(b.serve(["--address", PUBLIC]), /keep it and add/);
    assert.match(
      b.member.log,
      /cannot start: this machine does not have the address of --address=192\.0\.2\.1; it has /,
    );
    await Promise.all([
      b.serve(["--address", PUBLIC, ...nat]).untilLogged(READY),
      a.serve(["--address", a.address]).untilLogged(READY),
    ]);
    // Commands find the member, although its certificate names no address of the machine.
    assert.match(await b.run("cluster invite"), /serve --join q1-/);
    await b.loseDisk();

    // The members have no route to the second address.
    ip(b, `address add ${PUBLIC}/32 dev lo`);
    const token = /q1-\S+/.exec(await a.run("cluster invite"))![0];
    const log = await b.serve(["--address", PUBLIC, "--join", token]).untilExited();
    assert.match(
      log,
      new RegExp(`cannot reach this machine .* has .*${b.address}.* give --address the address at which`),
    );
    await b.serve(["--address", b.address, "--join", token]).untilLogged(READY);
  });
});
