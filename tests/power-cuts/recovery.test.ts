/**
 * Machines lose power during a restore, a rescue and an import from etcd. Then the operator starts the members, or
 * repeats the command that was interrupted. site.ts describes a cut.
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { type ClusterMember, STABLE_LEADER } from "../harness/cluster.ts";
import { until } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { withoutVolumes } from "../harness/volume.ts";
import { Ledger } from "./ledger.ts";
import {
  at,
  DIES_WITH_TEST,
  dataOf,
  onceDurable,
  optional,
  type Site,
  snapshotRestore,
  snapshotSave,
  withSite,
} from "./site.ts";

type Three = [ClusterMember, ClusterMember, ClusterMember];

const WORK_BEGINS = optional(at(/^sync m1\/data\/recovering$/));
const IS_STAGED = optional(onceDurable(/^rename m1.*\/member\.(restored|rescued)$/));
const OLD_FILES_HAVE_LEFT = onceDurable(/^rename m1\/data\/member\/wal /);

describe("a power cut", { skip: withoutVolumes() }, () => {
  it("during a restore of running members leaves all of them restored, or all of them as they were", () =>
    withSite({ size: 3, flags: [STABLE_LEADER] }, async (site) => {
      const members = site.cluster.members as Three;
      const [a] = members;
      const backup = join(site.directory, "backup.db");
      const ledger = new Ledger();
      await site.start();
      await ledger.write(a);
      await site.run(a, ...snapshotSave(a, backup));
      const restore = ["cluster", "restore", backup, `--data-dir=${dataOf(a)}`, "--yes"];
      const followerSwaps = onceDurable(/^rename m[23]\/data\/member\/wal /);
      for (const moment of site.moments(WORK_BEGINS, IS_STAGED, OLD_FILES_HAVE_LEFT, followerSwaps)) {
        const later = new Ledger();
        await later.write(a);
        const oldId = await untilOneCluster(members);
        const victims = moment === followerSwaps ? members : site.oneOrAll(a);
        await site.cutAt(moment, { begin: async () => site.command(a, ...restore), victims });
        await site.start();
        const isRestored = (await untilOneCluster(members)) !== oldId;
        if (moment === "success") assert.ok(isRestored, "a restore that has reported success stays");
        await ledger.verify(...members);
        for (const member of members) assert.equal((await later.missingAt(member)).length, isRestored ? later.size : 0);
      }
    }));

  it("during a rescue loses no write that the survivor had", () =>
    withSite({ size: 2 }, async (site) => {
      const survivor = site.cluster.members[0]!;
      const ledger = new Ledger();
      await site.start();
      await ledger.write(survivor);
      await site.save();
      const rescue = ["cluster", "rescue", `--data-dir=${dataOf(survivor)}`, "--yes"];
      for (const moment of site.moments(WORK_BEGINS, IS_STAGED, OLD_FILES_HAVE_LEFT)) {
        await site.revert();
        // The command stages the new files, and the member swaps them in when it starts.
        const begin = async () => {
          const hasSucceeded = site.command(survivor, ...rescue);
          let isStarted = false;
          return async () => {
            if (moment === "success" || !hasSucceeded()) return hasSucceeded();
            if (!isStarted) await survivor.start();
            isStarted = true;
            return survivor.isHealthy();
          };
        };
        await site.cutAt(moment, { begin });
        if (existsSync(join(dataOf(survivor), "member/swap"))) {
          await assert.rejects(site.run(survivor, ...rescue), /start the member here first/);
          const fromCopy = [...rescue, dataOf(survivor), `--data-dir=${dataOf(survivor)}-other`];
          await assert.rejects(site.run(survivor, ...fromCopy), /start the member of \S+ first/);
        } else if (moment !== "success") await site.run(survivor, ...rescue);
        await site.start([survivor]);
        await ledger.verify(survivor);
      }
    }));

  it("during a start with --import-etcd loses no write that etcd acknowledged", { skip: without("etcd 3.6") }, () =>
    withEtcdData(async (site, member, ledger) => {
      const moments = site.moments(
        optional(at(/^sync .*\/conversion/)),
        onceDurable(/^rename .*\/conversion\/outgoing\./),
        onceDurable(/^rename .*\/conversion\/incoming$/),
      );
      for (const moment of moments) {
        await site.revert();
        await site.cutAt(moment, { begin: () => member.start(["--import-etcd"]).then(() => () => member.isHealthy()) });
        await site.start([member], moment === "success" ? [] : ["--import-etcd"]);
        await ledger.verify(member);
      }
    }),
  );

  it("during `utl import-etcd` leaves a complete member or none", { skip: without("etcd 3.6") }, () =>
    withEtcdData(async (site, member, ledger) => {
      const directory = join(member.directory, "imported");
      await cutWhileCreating(site, directory, ["utl", "import-etcd", dataOf(member)], ledger);
    }),
  );

  it("during `utl snapshot restore` leaves a complete member or none", () =>
    withSite({ size: 1 }, async (site) => {
      const member = site.cluster.members[0]!;
      const ledger = new Ledger();
      await site.start();
      await ledger.write(member);
      await site.run(member, ...snapshotSave(member, "backup.db"));
      await site.save();
      await cutWhileCreating(site, join(member.directory, "restored"), snapshotRestore(member, "backup.db"), ledger);
    }));
});

/** Waits until the members serve as one cluster, and returns its ID. */
function untilOneCluster(members: readonly ClusterMember[]): Promise<bigint> {
  return until("the members are in one cluster", async () => {
    const statuses = await Promise.all(members.map((member) => member.status().catch(() => null)));
    const [id, ...others] = statuses.map((status) => (status?.leader ? status.header!.clusterId : null));
    return others.every((other) => other === id) && id;
  });
}

/** Runs `test` with a saved volume on which etcd has acknowledged the ledger's writes. */
function withEtcdData(test: (site: Site, member: ClusterMember, ledger: Ledger) => Promise<void>): Promise<void> {
  return withSite({ size: 1 }, async (site) => {
    const member = site.cluster.members[0]!;
    const ledger = new Ledger();
    const { program } = member;
    member.program = [...DIES_WITH_TEST, pathOf("etcd")];
    await site.start();
    await ledger.write(member, 300);
    await site.save();
    member.program = program;
    await test(site, member, ledger);
  });
}

/** Cuts the power while a command creates a data directory, which must then serve the ledger's writes. */
async function cutWhileCreating(site: Site, directory: string, words: string[], ledger: Ledger): Promise<void> {
  const member = site.cluster.members[0]!;
  const flag = `--data-dir=${directory}`;
  for (const moment of site.moments(optional(onceDurable(/\.unfinished/)), optional(onceDurable(/^rename .*\.wal$/)))) {
    await site.revert();
    await site.cutAt(moment, { begin: async () => site.command(member, ...words, flag) });
    if (moment !== "success" && !existsSync(directory)) await site.run(member, ...words, flag);
    await site.start([member], [flag]);
    await ledger.verify(member);
  }
}
