/** Machines that get new addresses, have several, or are behind NAT. Nothing is typed but what the manual and the errors say. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, renameSync } from "node:fs";
import { basename, join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { addressesOf, type Machine, Machines, untilWell, Writer } from "./machines.ts";

const READY = /ready to serve client requests/;
/** A member that was away for an election timeout needs a snapshot, which the leader sends to the listed peer URL. */
const SHORT_LOG = ["--snapshot-count", "10", "--snapshot-catchup-entries", "10", "--backend-batch-limit", "10"];
/** Reserved for documentation. Nothing is sent there. */
const PUBLIC = "192.0.2.1";

function scene(name: string, play: (machines: Machines, t: TestContext) => Promise<void>): void {
  it(name, async (t) => {
    const machines = new Machines();
    t.after(() => machines.dispose());
    await machines.during(() => play(machines, t));
  });
}

/** Stops the member, and gives its files to a machine with another address. */
async function renumber(machines: Machines, old: Machine): Promise<Machine> {
  await old.kill();
  const next = await machines.add();
  renameSync(old.dataDirectory, join(next.directory, basename(old.dataDirectory)));
  return next;
}

/** The ids of the cluster and of its members. */
async function idsAt(machine: Machine): Promise<string[]> {
  const list = await machine.run("ctl member list -w json");
  return list.match(/"(cluster_id|ID)":\d+/g)!.sort();
}

function ip(machine: Machine, words: string): void {
  execFileSync(...machine.host.command("ip", words.split(" ")));
}

/** The flags that follow `lead` in the member's error. */
async function advised(machine: Machine, lead: RegExp): Promise<string[]> {
  const log = await machine.untilEnded();
  const flags = new RegExp(`${lead.source} ((?:--[a-z-]+ [^ ";]+ ?)+)`).exec(log);
  assert.ok(flags !== null, log);
  return flags[1]!.trim().split(" ");
}

describe("addresses", { skip: withoutNamespaces(), timeout: 480_000, concurrency: true }, () => {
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
  });

  scene("one member moves, then all do, and a clone never runs as its original", async (machines, t) => {
    const [a, b, c] = [await machines.add(), await machines.add(), await machines.add()];
    await a.serve(["--address", a.address, ...SHORT_LOG]).untilLogged(READY);
    for (const each of [b, c]) {
      const token = /q1-\S+/.exec(await a.run("cluster invite"))![0];
      await each.serve(["--join", token, ...SHORT_LOG]).untilLogged(/this member votes now/);
    }
    const before = await idsAt(a);
    const [clone, a2, b2] = [await machines.add(), await machines.add(), await machines.add()];
    const urls = [a, b, a2, b2].map(({ address }) => `https://${address}:2379`);
    const file = (name: string): string => readFileSync(join(a.dataDirectory, "authority", name), "latin1");
    const writer = new Writer(urls, {
      tls: { ca: file("authority.pem"), cert: file("member.pem"), key: file("member.key") },
    });
    t.after(() => writer.stop());
    await writer.untilWritten();

    // Only the other members can reach the original.
    await c.kill();
    cpSync(c.directory, clone.directory, { recursive: true });
    await c.serve().untilLogged(READY);
    machines.network.cutBothWays(clone.host, c.host);
    assert.match(
      await clone.serve(c.flags).untilEnded(),
      new RegExp(`cannot start: .* runs at https://${c.address}:2380`),
    );
    machines.network.heal();

    const c2 = await renumber(machines, c);
    await writer.untilWritten(100);
    await c2.serve(c.flags).untilLogged(READY);
    assert.match(await c2.run("ctl member list"), new RegExp(`https://${c2.address}:2380, https://${c2.address}:2379`));
    assert.deepEqual((await untilWell(c2)).voters, addressesOf([a, b, c2]));
    assert.match(await a.run(`cluster replace ${c.address} --with ${c2.address} --yes`), /no member .* it has moved/);

    // A copy from before the move finds its own address in its member list.
    cpSync(clone.directory, c.directory, { recursive: true });
    assert.match(await c.serve().untilEnded(), new RegExp(`runs at https://${c2.address}:2380`));
    await writer.verify(t);

    // The third member takes an address that the first still has in the member list.
    await Promise.all([a, b, c2].map((each) => each.kill()));
    const moves = [
      [a, a2],
      [b, b2],
      [c2, a],
    ] as const;
    for (const [from, to] of moves) renameSync(from.dataDirectory, join(to.directory, basename(from.dataDirectory)));
    const moved = [a2, b2, a];
    await a2.serve(["--address", a2.address]).untilLogged(/start each member with --new-addresses/);
    await a2.kill();
    const flag = ["--new-addresses", addressesOf(moved).join()];
    await Promise.all(moved.map((each) => each.serve(["--address", each.address, ...flag]).untilLogged(READY)));
    assert.deepEqual((await untilWell(b2)).voters, addressesOf(moved));
    assert.deepEqual(await idsAt(b2), before);
    await writer.verify(t);
  });

  scene(
    "status and replace tell of a member with etcd's flags that has moved, until the list is updated",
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
      await next.run("cluster status");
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
    await b.loseDisk();

    // The members have no route to the second address.
    ip(b, `address add ${PUBLIC}/32 dev lo`);
    const token = /q1-\S+/.exec(await a.run("cluster invite"))![0];
    const log = await b.serve(["--address", PUBLIC, "--join", token]).untilEnded();
    assert.match(
      log,
      new RegExp(`cannot reach this machine .* has .*${b.address}.* give --address the address at which`),
    );
    await b.serve(["--address", b.address, "--join", token]).untilLogged(READY);
  });
});
