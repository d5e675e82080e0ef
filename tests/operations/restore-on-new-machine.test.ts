/** A restore on a new machine, as root: the files get the right owner, and the backup settings are passed on. */
import assert from "node:assert/strict";
import { chownSync, copyFileSync, mkdirSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "@quorate/client";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { untilReported } from "./commands.ts";
import { expectExit, Machines, READY, VOTES, Writer } from "./simulated-machines.ts";

const SERVICE_UID = 4321;

test("a restore on a new machine keeps the owner and the backup settings", { skip: withoutNamespaces() }, async (t) => {
  const machines = new Machines();
  t.after(() => machines.dispose());
  const [old, fresh, second] = [await machines.add(), await machines.add(), await machines.add()];
  await machines.during(async () => {
    const folder = join(old.directory, "backups");
    mkdirSync(folder);
    const flags = `--backup-to ${folder} --backup-every 1s --backup-keep 2d,8w`;
    await old.serve(["--address", old.address, ...flags.split(" ")]).untilLogged(READY);
    const writer = new Writer([`https://${old.address}:2379`], old.certificates);
    t.after(() => writer.stop());
    await writer.untilWritten();
    const earlier = readdirSync(folder);
    const name = await until("a backup is made", () =>
      readdirSync(folder).find((each) => /^quorate-.*\.db$/.test(each) && !earlier.includes(each)),
    );
    await old.kill();
    copyFileSync(join(folder, name), join(fresh.directory, "copy.db"));

    const home = join(fresh.directory, "service");
    mkdirSync(home);
    chownSync(home, SERVICE_UID, SERVICE_UID);
    const start = `--address ${fresh.address} --data-dir service/lib/data`;
    await fresh.run(`cluster restore copy.db ${start} --dry-run`);
    assert.deepEqual(readdirSync(home), []);
    const said = await fresh.run(`cluster restore copy.db ${start} --yes`);
    assert.match(said, /create a new CA/);
    assert.ok(
      said.includes(`The files belong to uid ${SERVICE_UID}.`) && said.endsWith(` serve ${start} ${flags}\n`),
      said,
    );
    for (const path of readdirSync(home, { recursive: true, encoding: "utf8" })) {
      assert.equal(statSync(join(home, path)).uid, SERVICE_UID, path);
    }

    await fresh.serve(start.split(" ")).untilLogged(READY);
    const authority = (name: string): string => readFileSync(join(home, "lib/data/authority", name), "latin1");
    const tls = { ca: authority("authority.pem"), cert: authority("member.pem"), key: authority("member.key") };
    const store = connect(`https://${fresh.address}:2379`, { tls });
    writer.restored(said);
    await writer.verifyAt(store).finally(() => store.close());
    assert.match(await fresh.run("cluster status"), new RegExp(`makes no backups, although .* with ${flags}\n`));
    assert.ok((await fresh.run("cluster invite --data-dir service/lib/data")).endsWith(` ${flags}\n`));
    const resize = fresh.type(
      "cluster",
      "resize",
      fresh.address,
      second.address,
      "--data-dir",
      "service/lib/data",
      "--yes",
    );
    await resize.until("it passes the flags on", () => resize.printed.find((line) => line.endsWith(flags)));
    await (await second.serveWithPrintedCommand(resize)).untilLogged(VOTES);
    await expectExit(resize);
    const status = await untilReported(
      () => fresh.type("cluster", "status", "--data-dir=service/lib/data").end(),
      /leader/,
      0,
    );
    assert.doesNotMatch(status, /makes no backups/);
  });
});
