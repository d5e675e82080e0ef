/** An operator rescues a cluster whose other members are only partitioned, and clients write to both sides. */
import assert from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { formCluster, Machines, READY, untilHealthy, VOTES, Writer } from "./simulated-machines.ts";

test("writes of the old side are reported until one command has merged them", {
  skip: withoutNamespaces(),
}, async (t) => {
  const machines = new Machines();
  t.after(() => machines.dispose());
  const all = [await machines.add(), await machines.add(), await machines.add()] as const;
  await machines.during(async () => {
    await formCluster(all);
    // The first member leads, so the old side has to elect another.
    const [rescued, ...old] = all;
    // Each client stays on its side of the partition. Its keys sort after those that the test lists.
    const [oldSide, newSide] = [old, [rescued]].map((side, i) => {
      const urls = side.map(({ address }) => `https://${address}:2379`);
      const writer = new Writer(urls, { ...rescued.certificates, discover: false }, `~${i}/`);
      t.after(() => writer.stop());
      return writer;
    }) as [Writer, Writer];
    for (const key of ["changed", "deleted", "both", "kept"]) await newSide.store.put(key, "before");
    await Promise.all([oldSide.untilWritten(), newSide.untilWritten()]);

    for (const machine of old) machines.network.cutBothWays(rescued.host, machine.host);
    await oldSide.untilWritten();
    for (const key of ["created", "changed"]) await oldSide.store.put(key, "old");
    await oldSide.store.delete("deleted");
    for (const key of ["both", "job"]) await oldSide.store.put(key, "old");
    await old[0].run("ctl role add r");
    await rescued.run("cluster rescue --yes");
    await Promise.all([oldSide.untilWritten(), newSide.untilWritten()]);
    for (const key of ["both", "other", "job"]) await newSide.store.put(key, "new");
    await newSide.store.delete("job");
    machines.network.heal();
    await Promise.all(old.map((machine) => machine.untilExited()));
    await oldSide.stop();

    await rescued.kill();
    await rescued.serve().untilLogged(READY);
    const status = await rescued.untilStatus(/cluster merge/, 1);
    assert.match(status, /acknowledged writes that are missing here: its revisions \d+ to \d+ or later are held by/);
    const [, address, merge] = /On the machine of https:\/\/([\d.]+).*?"quorate (cluster merge .*?)"/.exec(status)!;
    const holder = old.find((machine) => machine.address === address)!;
    const contents = async (): Promise<string> => (await rescued.run("ctl get a z")).trim().split("\n").join(" ");

    assert.match(await rescued.run("cluster merge --yes", 1), /takes part in the cluster: run this on the machine of/);
    const aside = join(rescued.dataDirectory, "aside");
    const own = join(aside, readdirSync(aside)[0]!);
    assert.match(await rescued.run(`cluster merge ${own} --yes`, 1), /has nothing beyond the data that was rescued/);
    const plan = await holder.run(`${merge} --dry-run`);
    assert.match(plan, /put +created +old\n.* put +changed +old\n.* delete +deleted\n.* put +both +old +\(conflict/s);
    assert.equal(await contents(), "both new changed before deleted before kept before other new");
    assert.match(await holder.run(`${merge} --yes`, 1), /Not merged: 2 keys in conflict/);
    assert.equal(await contents(), "both new changed old created old kept before other new");
    assert.match(plan, /role r: only in the copy/);

    // The holder rejoins, which moves its old files to aside/. The same command finds them there.
    await (await holder.serveWithPrintedCommand(rescued.type("cluster", "invite"))).untilLogged(VOTES);
    await until("a new member has copied the finding", () => existsSync(join(holder.dataDirectory, "unmerged.json")));
    await rescued.untilStatus(/The old cluster kept running/, 1);
    await rescued.untilServing();
    await rescued.run("ctl role add r");
    assert.match(await holder.run(`${merge} --overwrite --yes`), /Done: 2 changes applied/);
    assert.equal(await contents(), "both old changed old created old job old kept before other new");
    await untilHealthy(rescued);
    await oldSide.verifyAt(newSide.store);
    await newSide.verify(t);
  });
});
