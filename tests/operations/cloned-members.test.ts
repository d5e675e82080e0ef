/**
 * Tests machines that are cloned, moved or restored twice while a client writes. No two processes may run as the same
 * member, and no two clusters as the same cluster.
 */
import assert from "node:assert/strict";
import { cpSync, readFileSync, renameSync, rmSync } from "node:fs";
import { basename, join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { addressesOf, type Machine, Machines, untilHealthy, Writer } from "./simulated-machines.ts";

const READY = /ready to serve client requests/;
/** A member that was away for a moment needs a snapshot, which the leader sends to its peer URL. */
const SHORT_LOG = ["--snapshot-count", "10", "--snapshot-catchup-entries", "10", "--backend-batch-limit", "10"];
const SECRET = ["--join-secret", "a secret of the test, long enough"];

function scene(name: string, play: (machines: Machines, t: TestContext) => Promise<void>): void {
  it(name, async (t) => {
    const machines = new Machines();
    t.after(() => machines.dispose());
    await machines.during(() => play(machines, t));
  });
}

async function add(machines: Machines, count: number): Promise<[Machine, Machine, Machine]> {
  const added: Machine[] = [];
  while (added.length < count) added.push(await machines.add());
  return added as [Machine, Machine, Machine];
}

async function tokenOf(machine: Machine, words = ""): Promise<string> {
  return /q1-\S+/.exec(await machine.run(`cluster invite${words}`))![0];
}

async function cluster(machines: Machines, flags: readonly string[] = []): Promise<[Machine, Machine, Machine]> {
  const [a, b, c] = await add(machines, 3);
  await a.serve(["--address", a.address, ...flags]).untilLogged(READY);
  for (const each of [b, c])
    await each.serve(["--join", await tokenOf(a), ...flags]).untilLogged(/this member votes now/);
  return [a, b, c];
}

/** The flags that `serve` and `utl snapshot restore` share. */
function identityFlags({ address }: Machine, members: readonly Machine[]): string {
  const initial = members.map((each) => `${each.address}=http://${each.address}:2380`).join();
  return `--name ${address} --initial-cluster ${initial} --initial-advertise-peer-urls http://${address}:2380`;
}

async function clusterByFlags(machines: Machines): Promise<[Machine, Machine, Machine]> {
  const members = await add(machines, 3);
  const listen = "--listen-peer-urls http://0.0.0.0:2380 --listen-client-urls http://0.0.0.0:2379";
  const flagsOf = (each: Machine): string[] =>
    `${identityFlags(each, members)} ${listen} --advertise-client-urls http://${each.address}:2379`.split(" ");
  await Promise.all(members.map((each) => each.serve(flagsOf(each)).untilLogged(READY)));
  return members;
}

async function writerAt(t: TestContext, machines: readonly Machine[]): Promise<Writer> {
  const file = (name: string): string => readFileSync(join(machines[0]!.dataDirectory, "authority", name), "latin1");
  const tls = { ca: file("authority.pem"), cert: file("member.pem"), key: file("member.key") };
  const writer = new Writer(
    machines.map(({ address }) => `https://${address}:2379`),
    { tls },
  );
  t.after(() => writer.stop());
  await writer.untilWritten();
  return writer;
}

/** Copies the disk of a running machine at one moment, as a hypervisor does. */
function clone(original: Machine, copy: Machine): void {
  process.kill(original.member.pid!, "SIGSTOP");
  try {
    cpSync(original.directory, copy.directory, { recursive: true });
  } finally {
    process.kill(original.member.pid!, "SIGCONT");
  }
}

function move(from: Machine, to: Machine): void {
  renameSync(from.dataDirectory, join(to.directory, basename(from.dataDirectory)));
}

/** The ids of the cluster and of its members. */
async function idsAt(machine: Machine): Promise<string[]> {
  return (await machine.run("ctl member list -w json")).match(/"(cluster_id|ID)":\d+/g)!.sort();
}

describe("identity", { skip: withoutNamespaces(), timeout: 480_000, concurrency: 2 }, () => {
  scene("a clone is rejected without a join token, and becomes a new member with one", async (machines, t) => {
    const [a, b, c] = await cluster(machines);
    const writer = await writerAt(t, [a, b]);
    const copy = await machines.add();
    clone(c, copy);

    // Only one other member can reach the original.
    machines.network.cutBothWays(copy.host, c.host);
    machines.network.cutBothWays(b.host, c.host);
    assert.match(await copy.serve(c.flags).untilExited(), new RegExp(`cannot start: .* runs at .*${c.address}:2380`));
    machines.network.heal();
    assert.deepEqual((await untilHealthy(c)).voters, addressesOf([a, b, c]));

    const flags = ["--join", await tokenOf(a), "--data-dir", basename(copy.dataDirectory)];
    await copy.serve(flags).untilLogged(/this member votes now/);
    assert.match(await a.run("ctl member list"), /(.*, started, .*\n){4}/);
    const keyOf = ({ dataDirectory }: Machine): string =>
      readFileSync(join(dataDirectory, "authority/member.key"), "utf8");
    assert.notEqual(keyOf(copy), keyOf(c));
    assert.equal(c.member.hasExited, false);
    await writer.verify(t);
  });

  scene("a clone with etcd's flags that advertises its original's URL is rejected", async (machines, t) => {
    const [a, , c] = await clusterByFlags(machines);
    const writer = new Writer([`http://${c.address}:2379`]);
    t.after(() => writer.stop());
    await writer.untilWritten();
    const { term } = await untilHealthy(a);
    const copy = await machines.add();
    clone(c, copy);
    const log = await copy.serve(c.flags).untilExited();
    assert.match(log, new RegExp(`cannot start: .* runs at .*${c.address}:2380.* a copy of it`));
    assert.doesNotMatch(log, READY);
    assert.equal((await untilHealthy(a)).term, term);
    await writer.verify(t);
  });

  scene("a cloned observer gets an id of its own", async (machines) => {
    const [a, observer, copy] = await add(machines, 3);
    await a.serve(["--address", a.address]).untilLogged(READY);
    await a.run("put greeting hello");
    const flags = ["--observer", "--data-dir", "observer.etcd", "--join", await tokenOf(a, " --observer")];
    await observer.serve(flags).untilLogged(READY);
    clone(observer, copy);
    await copy.serve(flags).untilLogged(/this observer is a clone[\s\S]*ready to serve client requests/);
    await until("status lists both", async () => {
      const { stdout } = await a.type("cluster", "status").end();
      return [observer, copy].every(({ address }) => stdout.includes(address));
    });
    assert.match(await copy.run("get greeting"), /hello/);
    assert.doesNotMatch(observer.member.log, /this observer is a clone/);
  });

  scene("one member moves, and its old copy finds no quorum, even with a partitioned member", async (machines, t) => {
    const [a, b, c] = await cluster(machines, SHORT_LOG);
    const before = await idsAt(a);
    const writer = await writerAt(t, [a]);
    const c2 = await machines.add();
    await c.kill();
    cpSync(c.directory, c2.directory, { recursive: true });
    await writer.untilWritten(100);

    // Without b, the old copy and b could become a second quorum.
    machines.network.cutBothWays(c2.host, b.host);
    await c2.serve(c.flags).untilLogged(/waits for 1 more of the voters .* add --new-addresses/);
    machines.network.heal();
    await c2.untilLogged(READY);
    assert.match(await c2.run("ctl member list"), new RegExp(`https://${c2.address}:2380, https://${c2.address}:2379`));
    assert.deepEqual((await untilHealthy(c2)).voters, addressesOf([a, b, c2]));
    assert.match(await a.run(`cluster replace ${c.address} --with ${c2.address} --yes`), /no member .* it has moved/);

    await b.kill();
    for (const near of [b, c]) for (const far of [a, c2]) machines.network.cutBothWays(near.host, far.host);
    b.serve();
    const log = await c.serve().untilExited();
    assert.match(log, new RegExp(`runs at .*${c2.address}:2380`));
    assert.doesNotMatch(log, READY);
    machines.network.heal();
    assert.deepEqual(await idsAt(a), before);
    await writer.verify(t);

    // A voter is down, so the operator must confirm the next move as the log output instructs.
    await Promise.all([b.kill(), c2.kill()]);
    const c3 = await machines.add();
    move(c2, c3);
    await c3.serve(c.flags).untilLogged(/add --new-addresses/);
    const advised = /--new-addresses [\d.:]+/.exec(c3.member.log)![0].split(" ");
    await c3.kill();
    await c3.serve([...c.flags, ...advised]).untilLogged(READY);
    await writer.verify(t);
  });

  scene("all members move with one command on each, even to each other's addresses", async (machines, t) => {
    const [a, b, c] = await cluster(machines);
    const before = await idsAt(a);
    const [a2, spare] = await add(machines, 2);
    const writer = await writerAt(t, [a, b, c, a2]);
    await Promise.all([a, b, c].map((each) => each.kill()));
    move(a, a2);
    move(b, spare);
    move(c, b);
    move(spare, c);
    const moved = [a2, b, c];
    await a2.serve(["--address", a2.address]).untilLogged(/start each member with --new-addresses/);
    await a2.kill();
    const flag = ["--new-addresses", addressesOf(moved).join()];
    await Promise.all(moved.map((each) => each.serve(["--address", each.address, ...flag]).untilLogged(READY)));
    assert.deepEqual((await untilHealthy(b)).voters, addressesOf(moved));
    assert.deepEqual(await idsAt(b), before);
    await writer.verify(t);
  });

  scene("two of three members with a join secret move at once, without a flag", async (machines, t) => {
    const [a, b, c] = await add(machines, 3);
    const flags = ["--join", addressesOf([a, b, c]).join(), ...SECRET, "--data-dir", "data.etcd"];
    await Promise.all([a, b, c].map((each) => each.serve(flags).untilLogged(READY)));
    await until("all vote", async () => (await untilHealthy(a)).voters.length === 3);
    const writer = await writerAt(t, [a]);
    const [b2, c2] = await add(machines, 2);
    await Promise.all([b.kill(), c.kill()]);
    move(b, b2);
    move(c, c2);
    await Promise.all([b2, c2].map((each) => each.serve(flags).untilLogged(READY)));
    assert.deepEqual((await untilHealthy(a)).voters, addressesOf([a, b2, c2]));
    await writer.verify(t);
  });

  scene(
    "of two restores on stopped members one survives, and reports the writes that the other acknowledged",
    async (machines) => {
      const [a, b, c] = await cluster(machines);
      await a.run("put greeting hello");
      const backup = join(a.directory, "backup.db");
      await a.run(`ctl snapshot save ${backup}`);
      await Promise.all([a, b, c].map((each) => each.kill()));
      for (const each of [a, b, c]) await each.run(`cluster restore ${backup} --yes`);

      // The latest restore is rejected before it serves, because an earlier one has taken a write.
      await a.serve().untilLogged(READY);
      await a.run("put from-a 1");
      const log = await c.serve().untilExited();
      assert.match(log, new RegExp(`the cluster goes on at https://${a.address}:2380`));
      assert.doesNotMatch(log, READY);

      // Both clusters accept writes before they can connect, so the later restore wins.
      machines.network.cutBothWays(a.host, b.host);
      await b.serve().untilLogged(READY);
      await b.run("put from-b 1");
      machines.network.heal();
      assert.match(await a.untilExited(), /goes on without this member\. Keep its data directory/);
      const status = (await b.run("cluster status", 1)).replace(/\s+/g, " ");
      assert.match(status, new RegExp(`made a second cluster.* held by https://${a.address}:2380`));
      const merge = /"quorate (cluster merge [^"]+)"/.exec(status)![1]!;
      assert.match(await a.run(`${merge} --yes`, 1), /from-a/);
      await a.run(`${merge} --yes --create-missing`, 1);
      await a.run(`${merge} --yes --dismiss`);
      assert.match(await b.run("get from- --prefix"), /from-a[\s\S]*from-b/);
      assert.doesNotMatch((await b.type("cluster", "status").end()).stdout, /second cluster/);
    },
  );

  scene("a rescued member that has moved fences the old members, and names their writes", async (machines) => {
    const [a, b, c] = await cluster(machines);
    const a2 = await machines.add();
    // Afterwards the WALs of both say that the last promotion is committed.
    for (const each of [b, c]) await each.run("put shared 1");
    await Promise.all([b.kill(), c.kill()]);
    await a.run("cluster rescue --yes");
    await a.run("put from-a 1");
    await a.kill();
    move(a, a2);
    await Promise.all([b, c].map((each) => each.serve().untilLogged(READY)));
    await b.run("put from-b 1");
    await a2.serve(["--address", a2.address]).untilLogged(READY);
    for (const each of [b, c])
      assert.match(await each.untilExited(), /has had a rescue .* goes on without this member/);
    const status = (await a2.run("cluster status", 1)).replace(/\s+/g, " ");
    assert.match(status, new RegExp(`alongside the rescued one.* held by .*${b.address}:2380`));
    await b.run(`${/"quorate (cluster merge [^"]+)"/.exec(status)![1]} --yes`);
    assert.match(await a2.run("get from-b"), /1/);
  });

  scene("a forced start that clients have written to fences the others, and names their writes", async (machines) => {
    const [a, b, c] = await clusterByFlags(machines);
    await a.run("put shared 1");
    await a.kill();
    for (const each of [b, c]) machines.network.cutBothWays(a.host, each.host);
    await b.run("put from-b 1");
    await a.serve([...a.flags, "--force-new-cluster"]).untilLogged(READY);
    await a.run("put from-a 1");
    machines.network.heal();
    for (const each of [b, c]) assert.match(await each.untilExited(), /has had a start with --force-new-cluster/);
    const status = (await a.run("cluster status", 1)).replace(/\s+/g, " ");
    assert.match(status, new RegExp(`alongside the forced one.* held by .*${b.address}:2380`));
    await b.run(`${/"quorate (cluster merge [^"]+)"/.exec(status)![1]} --yes`);
    assert.match(await a.run("get from- --prefix"), /from-a[\s\S]*from-b/);
    await untilHealthy(a);
  });

  scene("a member that was left out of a snapshot restore with the same IDs is fenced", async (machines, t) => {
    const members = await clusterByFlags(machines);
    const [a, b, c] = members;
    // A cluster that began with an earlier release has no identity files.
    await Promise.all(members.map((each) => each.kill()));
    for (const each of members) rmSync(join(each.dataDirectory, "member/identity"));
    await Promise.all(members.map((each) => each.serve().untilLogged(/knows its cluster's history ID now/)));
    const backup = join(a.directory, "backup.db");
    await a.run(`ctl snapshot save ${backup}`);
    await c.run("put after-backup 1");
    await Promise.all([a.loseDisk(), b.loseDisk(), c.kill()]);
    for (const each of [a, b]) await each.run(`utl snapshot restore ${backup} ${identityFlags(each, members)}`);
    await Promise.all([a, b].map((each) => each.serve().untilLogged(READY)));
    const writer = new Writer([`http://${a.address}:2379`]);
    t.after(() => writer.stop());
    await writer.untilWritten();
    assert.match(await c.serve().untilExited(), /has had a restore at .* goes on without this member/);
    assert.doesNotMatch(await b.run("ctl get after-backup"), /after-backup/);
    await writer.verify(t);
  });

  scene("a forced start that no client has written to yields, although its leases expire", async (machines) => {
    const [a, b, c] = await clusterByFlags(machines);
    await a.run(`ctl put lock 1 --lease ${/lease (\S+) granted/.exec(await a.run("ctl lease grant 8"))![1]}`);
    await a.kill();
    for (const each of [b, c]) machines.network.cutBothWays(a.host, each.host);
    // A member needs none of the flags of its first start again.
    const listen = `--listen-peer-urls http://${a.address}:2380`;
    await a.serve(`--name ${a.address} ${listen} --force-new-cluster`.split(" ")).untilLogged(READY);
    await until("the lease has expired", async () => !/lock/.test(await a.run("ctl get lock")));
    machines.network.heal();
    assert.match(await a.untilExited(), /the cluster goes on at/);
    await b.run("put from-b 1");
  });
});
