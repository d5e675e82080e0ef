/** Restores members that have a volume or a symlink at member/ or member/wal. All files must stay on their volumes. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, lstatSync, mkdirSync, readdirSync, rmSync, statfsSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { withoutMounts } from "../harness/cluster.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { etcdFlagsOf, expectExit, type Machine, Machines, READY, Writer } from "./simulated-machines.ts";

const skip = withoutNamespaces() || withoutMounts();

test("members with volumes and links in their data directories are restored in place", { skip }, async (t) => {
  const machines = new Machines();
  const mounted: string[] = [];
  t.after(async () => {
    for (const path of mounted) execFileSync("umount", ["--lazy", path]);
    await machines.dispose();
  });
  const [a, b] = [await machines.add(), await machines.add()];
  const memberOf = ({ directory }: Machine): string => join(directory, "data/member");
  const mount = (path: string, ...how: string[]): void => {
    mkdirSync(path, { recursive: true });
    execFileSync("mount", [...how, path]);
    mounted.unshift(path);
  };
  const [linked, bound] = [join(a.directory, "fast"), join(b.directory, "fast")];
  for (const path of [linked, bound]) mkdirSync(path);
  mount(memberOf(a), "-t", "tmpfs", "tmpfs");
  symlinkSync(linked, join(memberOf(a), "wal"));
  mount(join(memberOf(b), "wal"), "--bind", bound);
  const hasWal = (path: string): boolean => readdirSync(path).some((name) => name.endsWith(".wal"));

  await machines.during(async () => {
    for (const each of [a, b]) each.serve([...etcdFlagsOf(each, [a, b]), "--data-dir", "data"]);
    await Promise.all([a.untilLogged(READY), b.untilLogged(READY)]);
    const writer = new Writer([a, b].map(({ address }) => `http://${address}:2379`));
    t.after(() => writer.stop());
    await writer.untilWritten();
    await a.run("put key old");
    await a.run("snapshot save backup.db");
    await a.run("put key new");

    const { blocks, bfree, bsize } = statfsSync(memberOf(a));
    execFileSync("mount", ["-o", `remount,size=${(blocks - bfree) * bsize + 512 * 1024}`, memberOf(a)]);
    assert.match(await a.run("cluster restore backup.db --data-dir data --yes", 1), /data\/member has \d+ bytes free/);
    assert.ok(!existsSync(join(a.directory, "data/member.restored")));
    execFileSync("mount", ["-o", `remount,size=${blocks * bsize}`, memberOf(a)]);

    await writer.verify(t);
    const said = await a.run("cluster restore backup.db --data-dir data --yes");
    assert.match(said, /Done: 2 of 2 voters/);
    writer.restored(said);
    await writer.verify(t);
    assert.equal(await b.run("get key --print-value-only"), "old\n");
    assert.ok(lstatSync(join(memberOf(a), "wal")).isSymbolicLink() && hasWal(linked) && hasWal(bound));
    const [kept] = readdirSync(join(memberOf(a), "aside"));
    assert.equal(readdirSync(join(b.directory, "data/aside")).length, 1);

    await Promise.all([a.kill(), b.kill()]);
    rmSync(linked, { recursive: true });
    assert.match(
      await a.run("cluster rescue --data-dir data --yes", 1),
      /member\/wal is a link that leads to no directory/,
    );
    await expectExit(b.type("cluster", "restore", join(memberOf(a), "aside", kept!), "--data-dir", "data", "--yes"));
    await b.serve().untilLogged(READY);
    assert.equal(await b.run("get key --print-value-only"), "new\n");
    assert.ok(hasWal(bound));
  });
});
