/**
 * Tests machines that are cloned, moved or left out of a restore while a client writes. No two processes may run as the
 * same member, and no two clusters as the same cluster.
 */
import assert from "node:assert/strict";
import { readFileSync, rmSync } from "node:fs";
import { basename, join } from "node:path";
import { after, before, describe, it, type TestContext } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { clone, move } from "./data-directory-faults.ts";
import {
  addressesOf,
  etcdFlagsOf,
  formCluster,
  type Machine,
  Machines,
  READY,
  untilHealthy,
  VOTES,
  Writer,
} from "./simulated-machines.ts";

/** A member that was away for a moment needs a snapshot, which the leader sends to its peer URL. */
const SHORT_LOG = ["--snapshot-count", "10", "--snapshot-catchup-entries", "10", "--backend-batch-limit", "10"];
const skip = withoutNamespaces();

/** The IDs of the cluster and of its members. */
async function idsAt(machine: Machine): Promise<string[]> {
  return (await machine.run("ctl member list -w json")).match(/"(cluster_id|ID)":\d+/g)!.sort();
}

describe("a cluster with a built-in CA", { skip }, () => {
  let machines: Machines;
  /** The machines on which the three members run now. */
  let a: Machine, b: Machine, c: Machine;
  let writer: Writer;
  let ids: string[];
  const scenario = (name: string, play: (t: TestContext) => Promise<void>): void =>
    void it(name, (t) => machines.during(() => play(t)));
  const moved = async (old: Machine): Promise<Machine> => {
    await old.kill();
    const next = await machines.add();
    move(old, next);
    next.flags = old.flags;
    return next;
  };

  before(async () => {
    machines = new Machines();
    [a, b, c] = [await machines.add(), await machines.add(), await machines.add()];
    await machines.during(() => formCluster([a, b, c], SHORT_LOG));
    ids = await idsAt(a);
    writer = machines.load([a], a.certificates);
  });
  after(() => machines.dispose());

  scenario("rejects a clone, even if only one other member reaches the original", async () => {
    const copy = await machines.add();
    clone(c, copy);
    for (const each of [copy, b]) machines.network.cutBothWays(each.host, c.host);
    assert.match(await copy.serve(c.flags).untilExited(), new RegExp(`cannot start: .* runs at .*${c.address}:2380`));
    machines.network.heal();
    assert.equal(c.member.hasExited, false);
  });

  scenario("lets a clone join with a token, as a new member with a key of its own", async () => {
    const copy = await machines.add();
    clone(c, copy);
    await copy.serve(["--join", a.token(), "--data-dir", basename(copy.dataDirectory)]).untilLogged(VOTES);
    const keyOf = ({ dataDirectory }: Machine): string =>
      readFileSync(join(dataDirectory, "authority/member.key"), "utf8");
    assert.notEqual(keyOf(copy), keyOf(c));
    assert.deepEqual((await untilHealthy(a)).voters, addressesOf([a, b, c, copy]));
    await a.run(`cluster remove ${copy.address} --yes`);
    await copy.untilExited();
  });

  scenario("lets a member move once its old copy could find no quorum", async () => {
    const old = c;
    c = await moved(c);
    await writer.untilWritten(100);
    // Without b, the old copy and b could become a second quorum.
    machines.network.cutBothWays(c.host, b.host);
    await c.serve().untilLogged(/waits for 1 more of the voters .* add --new-addresses/);
    machines.network.heal();
    await c.untilLogged(READY);
    assert.match(await c.run("ctl member list"), new RegExp(`https://${c.address}:2380, https://${c.address}:2379`));
    assert.match(await a.run(`cluster replace ${old.address} --with ${c.address} --yes`), /no member .* it has moved/);
  });

  scenario("lets two members move at once, without a flag", async (t) => {
    [b, c] = [await moved(b), await moved(c)];
    await Promise.all([b, c].map((each) => each.serve().untilLogged(READY)));
    await writer.verify(t);
    assert.deepEqual((await untilHealthy(a)).voters, addressesOf([a, b, c]));
  });

  scenario("lets all members move with one command on each, even to each other's addresses", async (t) => {
    await Promise.all([a, b, c].map((each) => each.kill()));
    await writer.stop();
    a = await moved(a);
    const spare = await moved(b);
    move(c, b);
    move(spare, c);
    await a.serve(["--address", a.address]).untilLogged(/start each member with --new-addresses/);
    await a.kill();
    const flag = ["--new-addresses", addressesOf([a, b, c]).join()];
    await Promise.all([a, b, c].map((each) => each.serve(["--address", each.address, ...flag]).untilLogged(READY)));
    writer = machines.load([a], a.certificates);
    await machines.verifyLoad(t, writer);
    assert.deepEqual((await untilHealthy(b)).voters, addressesOf([a, b, c]));
    assert.deepEqual(await idsAt(b), ids);
  });

  scenario("lets a member move while a voter is down, with the flag that its log output names", async (t) => {
    await b.kill();
    c = await moved(c);
    await c.serve(["--address", c.address]).untilLogged(/add --new-addresses/);
    const advised = /--new-addresses [\d.:]+/.exec(c.member.log)![0].split(" ");
    await c.kill();
    await c.serve([...c.flags, ...advised]).untilLogged(READY);
    await machines.verifyLoad(t, writer);
  });
});

describe("a cluster with etcd's flags", { skip }, () => {
  let machines: Machines;
  let a: Machine, b: Machine, c: Machine;
  let writer: Writer;

  before(async () => {
    machines = new Machines();
    [a, b, c] = [await machines.add(), await machines.add(), await machines.add()];
    await Promise.all([a, b, c].map((each) => each.serve(etcdFlagsOf(each, [a, b, c])).untilLogged(READY)));
  });
  after(async () => {
    await writer?.stop();
    await machines.dispose();
  });

  it("rejects a clone that advertises its original's URL", (t) =>
    machines.during(async () => {
      writer = new Writer([`http://${c.address}:2379`]);
      await writer.untilWritten();
      const termOf = async (): Promise<string> => /"raft_term":\d+/.exec(await a.run("get k -w json"))![0];
      const [term, copy] = [await termOf(), await machines.add()];
      clone(c, copy);
      const log = await copy.serve(c.flags).untilExited();
      assert.match(log, new RegExp(`cannot start: .* runs at .*${c.address}:2380.* a copy of it`));
      assert.doesNotMatch(log, READY);
      await writer.verify(t);
      assert.equal(await termOf(), term);
    }));

  it("fences a member that was left out of a snapshot restore with the same IDs", (t) =>
    machines.during(async () => {
      const members = [a, b, c];
      await writer.stop();
      // A cluster that began with an earlier release has no identity files.
      await Promise.all(members.map((each) => each.kill()));
      for (const each of members) rmSync(join(each.dataDirectory, "member/identity"));
      await Promise.all(members.map((each) => each.serve().untilLogged(/knows its cluster's history ID now/)));
      const backup = join(a.directory, "backup.db");
      await a.run(`ctl snapshot save ${backup}`);
      await c.run("put after-backup 1");
      await Promise.all([a.loseDisk(), b.loseDisk(), c.kill()]);
      for (const each of [a, b]) await each.run(`utl snapshot restore ${backup} ${each.flags.slice(0, 6).join(" ")}`);
      await Promise.all([a, b].map((each) => each.serve().untilLogged(READY)));
      writer = new Writer([`http://${a.address}:2379`]);
      await writer.untilWritten();
      assert.match(await c.serve().untilExited(), /has had a restore at .* goes on without this member/);
      assert.doesNotMatch(await b.run("ctl get after-backup"), /after-backup/);
      await writer.verify(t);
    }));
});
