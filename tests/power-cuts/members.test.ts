/** Members lose power under load, and while they install a snapshot or compact. site.ts describes a cut. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { existsSync, globSync } from "node:fs";
import { describe, it } from "node:test";
import { CompactionRequest, CompactionResponse, RangeRequest, RangeResponse } from "@quorate/api/messages";
import { Load } from "../faults/load.ts";
import { sameHash, verify } from "../faults/verify.ts";
import { type ClusterMember, LONG_RAFT_LOG, STABLE_LEADER } from "../harness/cluster.ts";
import { throughElections } from "../harness/rpc.ts";
import { withoutVolumes } from "../harness/volume.ts";
import { Ledger } from "./ledger.ts";
import { at, dataOf, logFromNow, onceDurable, optional, withSite } from "./site.ts";

type Three = [ClusterMember, ClusterMember, ClusterMember];

describe("a power cut", { skip: withoutVolumes() }, () => {
  it("loses the writes of a member that runs with --unsafe-no-fsync", () =>
    withSite({ size: 1 }, async (site) => {
      const member = site.cluster.members[0]!;
      const [synced, unsynced] = [new Ledger(), new Ledger()];
      await site.start();
      await synced.write(member);
      await site.cut();
      await site.start([member], ["--unsafe-no-fsync"]);
      await unsynced.write(member);
      await site.cut();
      await site.start();
      await synced.verify(member);
      assert.notDeepEqual(await unsynced.missingAt(member), []);
    }));

  // covers: AP-06, WA-07, WA-13
  it("of a single member loses no acknowledged write, during its first start or under load", () =>
    withSite({ size: 1 }, async (site) => {
      const member = site.cluster.members[0]!;
      await site.save();
      for (const moment of site.moments(optional(at(/^sync m1$/)), optional(onceDurable(/^rename .*\.wal$/)))) {
        await site.revert();
        await site.cutAt(moment, { begin: () => member.start().then(() => () => member.isHealthy()) });
        await site.start();
      }
      const load = new Load(site.cluster, { clientCount: 3 });
      for (let i = 0; i < 2; i++) {
        await load.untilAnswered(50);
        await site.cut();
        await site.start();
      }
      await verify(site.cluster, load);
    }));

  // covers: WA-13
  it("of a follower, the leader or all members under load loses no acknowledged write", () =>
    withSite({ size: 3 }, async (site) => {
      const { cluster } = site;
      await site.start();
      const load = new Load(cluster, { clientCount: 3 });
      for (const role of ["follower", "leader", "all"] as const) {
        await load.untilAnswered(50);
        await site.cut(role === "all" ? cluster.members : [await cluster[role]()]);
        await site.start();
      }
      await verify(cluster, load);
    }));

  // covers: SN-01
  it("during a snapshot install leaves a follower that starts, and that has every write", () =>
    withSite({ size: 3 }, async (site) => {
      const [a, b, lagging] = site.cluster.members as Three;
      const ledger = new Ledger();
      await site.start();
      await site.cut([lagging]);
      await ledger.write(await site.cluster.leader(), 300);
      // A restarted member's Raft log lacks most of the entries that it had applied. A follower applies them after the
      // acknowledgement, and at the latest for this read.
      await ledger.verify(a, b);
      await Promise.all([a.end("SIGTERM"), b.end("SIGTERM")]);
      await site.save();
      const moments = site.moments(
        optional(onceDurable(/^rename m3.*\.snap\.db$/)),
        optional(at(/^sync m3.*\/db\.\w+\/manifest\.new$/)),
        onceDurable(/^rename m3.*\/db\.\w+\/manifest\.new /),
        // The WAL has restarted at the snapshot, and the old database is being removed.
        onceDurable(/^rename m3\S*\/manifest /),
      );
      for (const moment of moments) {
        await site.revert();
        // Without the third member, the cluster has a quorum only if the follower works.
        await a.start();
        const logged = logFromNow(lagging);
        // The old database is removed after the install is logged.
        const isDone = (): boolean =>
          moment === "success" ? logged().includes('"applied snapshot"') : !existsSync(`${dataOf(lagging)}/member/db`);
        const begin = () => lagging.start().then(() => isDone);
        await site.cutAt(moment, { begin, victims: site.oneOrAll(lagging) });
        await site.start([a, lagging]);
        await ledger.verify(a, lagging);
      }

      // Of the members that return, only the one with the installed snapshot has the last writes.
      await ledger.write(a);
      await site.cut();
      await site.start([b, lagging]);
      await ledger.verify(b, lagging);
    }));

  it("during a compaction loses no live key, and does not undo a compaction that was acknowledged", () =>
    withSite({ size: 3, flags: [STABLE_LEADER, LONG_RAFT_LOG] }, async (site) => {
      const { members } = site.cluster;
      const member = members[0]!;
      const ledger = new Ledger();
      await site.start();
      // The rewritten revision file is durable, but not in the manifest yet. Later the old file is deleted.
      for (const moment of site.moments(at(/^sync m1.*\/db$/), at(/^unlink m1.*\.rev$/))) {
        await ledger.write(member);
        const revision = await writeGarbage(member);
        let writing: Promise<void> | undefined;
        let isCompacted = false;
        const begin = async () => {
          const [oldest] = globSync(`${dataOf(member)}/member/db*/*.rev`).sort();
          writing = ledger.keepWriting(member);
          compact(member, revision).then(
            () => {
              isCompacted = true;
            },
            () => {},
          );
          // The file disappears just before its deletion is recorded, so that ends only a sweep past the named moments.
          return () => isCompacted && (moment === "success" || (moment.syncCount > 1 && !existsSync(oldest!)));
        };
        await site.cutAt(moment, { begin, victims: site.oneOrAll(member) });
        await writing;
        await site.start();
        await ledger.verify(...members);
        await sameHash(site.cluster);
        if (isCompacted) await assert.rejects(readAt(member, revision - 1), /has been compacted/);
      }
    }));
});

/** Stores so many revisions of a key that a compaction must rewrite the revision file. Returns the last revision. */
async function writeGarbage(member: ClusterMember): Promise<number> {
  const value = randomBytes(1_000_000);
  const put = () => throughElections("a value is written", (options) => member.calls.put("garbage", value, options));
  const first = await put();
  let last = first;
  for (let i = 0; i < 5; i++) last = await put();
  // This flushes the records. Those that are still in memory when they are compacted never reach a file.
  await compact(member, first - 1);
  return last;
}

function compact({ calls }: ClusterMember, revision: number): Promise<unknown> {
  return calls.unary("etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, { revision, physical: true });
}

function readAt({ calls }: ClusterMember, revision: number): Promise<unknown> {
  const request = { key: Buffer.from("garbage"), revision, serializable: true };
  return calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, request);
}
