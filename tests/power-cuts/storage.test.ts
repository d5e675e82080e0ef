/** Members and the machine that stores their backups or their witness lose power. site.ts describes a cut. */
import assert from "node:assert/strict";
import { existsSync, globSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { directoryStorage } from "../faults/witness-storage.ts";
import { type ClusterMember, STABLE_LEADER } from "../harness/cluster.ts";
import { until } from "../harness/processes.ts";
import { withoutVolumes } from "../harness/volume.ts";
import { Ledger } from "./ledger.ts";
import {
  at,
  dataOf,
  logFromNow,
  onceDurable,
  optional,
  type Site,
  snapshotRestore,
  snapshotSave,
  withSite,
} from "./site.ts";

describe("a power cut", { skip: withoutVolumes() }, () => {
  it("during a scheduled backup leaves only complete backups, among them each that was reported", () =>
    withBackupStorage(async (site, member, directory, ledger) => {
      const flags = [`--backup-to=${directory}`];
      const listed = (): string[] => globSync(`${directory}/quorate-*.db`);
      for (const moment of site.moments(
        optional(at(/^sync storage/)),
        at(/^sync .*\.partial$/),
        onceDurable(/^link /),
      )) {
        await site.revert();
        const logged = logFromNow(member);
        const reported = (): string | undefined => /"made a backup".*"name":"([^"]+)"/.exec(logged())?.[1];
        const begin = () => member.start(flags).then(() => () => reported() !== undefined);
        await site.cutAt(moment, { begin, victims: site.oneOrAll(member) });
        if (reported() !== undefined) assert.deepEqual(listed(), [join(directory, reported()!)]);
        await site.start([member], flags);
        await ledger.verify(member);
        await until("there is a backup", () => listed().length > 0);
        await site.cut();
        for (const backup of listed()) await verifyBackup(site, member, backup, ledger);
      }
    }));

  it("during an increment leaves a chain that restores every write that was reported as stored", () =>
    withBackupStorage(async (site, member, directory, ledger) => {
      const isStored = async (): Promise<boolean> =>
        /^quorate_backup_lag_seconds 0$/m.test(await (await fetch(`${member.clientUrl}/metrics`)).text());
      await site.revert();
      await site.start([member], [`--backup-to=${directory}`, "--backup-continuous=1s"]);
      await until("there is a backup", isStored);
      await ledger.write(member);
      await until("there is an increment", isStored);
      await site.cutAt(at(/^sync .*\.inc\..*\.partial$/), {
        begin: () => new Ledger().write(member).then(() => () => false),
      });
      await site.run(member, "backup", "export", `${directory}.db`, "--to=latest", `--from=${directory}`);
      await site.cut();
      await verifyBackup(site, member, `${directory}.db`, ledger);
    }));

  it("during `ctl snapshot save` leaves a complete file or none", () =>
    withBackupStorage(async (site, member, directory, ledger) => {
      const backup = `${directory}.db`;
      const save = snapshotSave(member, backup);
      for (const moment of site.moments(optional(at(/^sync storage/)))) {
        await site.revert();
        await site.start();
        await site.cutAt(moment, { begin: async () => site.command(member, ...save) });
        if (moment !== "success" && !existsSync(backup)) {
          await site.start();
          await site.run(member, ...save);
          await site.cut();
        }
        await verifyBackup(site, member, backup, ledger);
      }
    }));

  it("during a witness's write loses no acknowledged write, and lets no member lead that lacks one", () =>
    withSite({ size: 2, flags: [STABLE_LEADER] }, async (site) => {
      const { cluster } = site;
      const directory = join(site.addStorage("storage").path, "witness");
      const storage = directoryStorage(directory);
      const ledger = new Ledger();
      await site.start();
      await site.run(
        cluster.members[0]!,
        "cluster",
        "witness",
        directory,
        `--endpoints=${cluster.members[0]!.clientUrl}`,
      );
      await site.cut();
      await site.start();
      for (const moment of site.moments(at(/^rename storage/), onceDurable(/^rename storage.*\.engaged\./))) {
        const leader = await until("the witness is released", async () => {
          const found = await cluster.leader();
          const { leaderTerm, lastIndex } = await storage.record();
          return (lastIndex !== null || leaderTerm < (await found.status()).raftTerm) && found;
        });
        const follower = cluster.members.find((member) => member !== leader)!;
        await ledger.write(follower);
        let writing: Promise<void> | undefined;
        const begin = async () => {
          await site.cut([follower]);
          const before = ledger.size;
          writing = ledger.keepWriting(leader);
          return () => ledger.size > before;
        };
        await site.cutAt(moment, { begin });
        await writing;
        // The member that lacks the last writes returns first.
        const logged = logFromNow(follower);
        await follower.start();
        const isRefused = (): boolean => logged().includes("the witness does not vote for this member");
        await until("the witness has decided", () => isRefused() || follower.isHealthy());
        if (!isRefused()) await ledger.verify(follower);
        await site.start();
        await ledger.verify(leader, follower);
      }
    }));
});

type BackupTest = (site: Site, member: ClusterMember, destination: string, ledger: Ledger) => Promise<void>;

/** Runs `test` with the saved volumes of a member that has the ledger's writes, and of empty storage. */
function withBackupStorage(test: BackupTest): Promise<void> {
  return withSite({ size: 1 }, async (site) => {
    const member = site.cluster.members[0]!;
    const storage = site.addStorage("storage");
    const ledger = new Ledger();
    await site.start();
    await ledger.write(member);
    await site.save();
    await test(site, member, join(storage.path, "backups"), ledger);
  });
}

/** Restores the backup in place of the stopped member's data, and checks that it has the ledger's writes. */
async function verifyBackup(site: Site, member: ClusterMember, backup: string, ledger: Ledger): Promise<void> {
  member.wipe();
  await site.run(member, ...snapshotRestore(member, backup), `--data-dir=${dataOf(member)}`);
  await site.start();
  await ledger.verify(member);
  await site.cut();
}
