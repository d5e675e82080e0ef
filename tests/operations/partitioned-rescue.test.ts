/** An operator rescues a cluster whose other members are only partitioned, and clients write to both sides. */
import assert from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { Machines, untilHealthy, Writer } from "./simulated-machines.ts";

const READY = /ready to serve client requests/;

test("writes of the old side are reported until one command has merged them", {
  skip: withoutNamespaces(),
}, async (t) => {
  const machines = new Machines();
  t.after(() => machines.dispose());
  const all = [await machines.add(), await machines.add(), await machines.add()] as const;
  await machines.during(async () => {
    await all[0].serve(["--address", all[0].address]).untilLogged(READY);
    for (const machine of all.slice(1)) {
      await (await machine.serveWithPrintedCommand(all[0].type("cluster", "invite"))).untilLogged(
        /this member votes now/,
      );
    }
    const { leader } = await untilHealthy(all[0]);
    const rescued = all.find(({ address }) => address === leader)!;
    const old = all.filter((machine) => machine !== rescued);
    const write = (machine: (typeof all)[number], words: string): Promise<boolean> =>
      until(words, async () => (await machine.type("ctl", ...words.split(" ")).end()).code === 0);
    for (const key of ["changed", "deleted", "both", "kept"]) await write(rescued, `put ${key} before`);
    // Each client stays on its side of the partition. Its keys sort after those that the test lists.
    const [oldSide, newSide] = [old, [rescued]].map((side, i) => {
      const urls = side.map(({ address }) => `https://${address}:2379`);
      const writer = new Writer(urls, { ...rescued.certificates, discover: false }, `~${i}/`);
      t.after(() => writer.stop());
      return writer;
    }) as [Writer, Writer];
    await Promise.all([oldSide.untilWritten(), newSide.untilWritten()]);

    for (const machine of old) machines.network.cutBothWays(rescued.host, machine.host);
    for (const words of [
      "put created old",
      "put changed old",
      "del deleted",
      "put both old",
      "put job old",
      "role add r",
    ])
      await write(old[0]!, words);
    await rescued.run("cluster rescue --yes");
    for (const words of ["put both new", "put other new", "put job new", "del job"]) await write(rescued, words);
    await Promise.all([oldSide.untilWritten(), newSide.untilWritten()]);
    machines.network.heal();
    await Promise.all(old.map((machine) => machine.untilExited()));

    await rescued.kill();
    await rescued.serve().untilLogged(READY);
    const status = (await rescued.run("cluster status", 1)).replace(/\s+/g, " ");
    assert.match(status, /acknowledged writes that are missing here: its revisions \d+ to \d+ or later are held by/);
    const [, address, merge] = /On the machine of https:\/\/([\d.]+).*?"quorate (cluster merge .*?)"/.exec(status)!;
    const added = await (await machines.add()).serveWithPrintedCommand(rescued.type("cluster", "invite"));
    await added.untilLogged(/this member votes now/);
    await until("a new member has copied the finding", () => existsSync(join(added.dataDirectory, "unmerged.json")));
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
    assert.match(await rescued.run("cluster status", 1), /The old cluster kept running/);
    assert.match(plan, /role r: only in the copy/);
    await write(rescued, "role add r");
    assert.match(await holder.run(`${merge} --overwrite --yes`), /Done: 2 changes applied/);
    assert.equal(await contents(), "both old changed old created old job old kept before other new");
    await untilHealthy(rescued);
    await oldSide.verifyAt(newSide.store);
    await newSide.verify(t);
  });
});
