/**
 * Upgrades a cluster from the last release and rolls it back, one member at a time, under client load.
 * docs/reference/compatibility.md guarantees both directions.
 */
import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
} from "@quorate/api/messages";
import { VERSIONS } from "@quorate/membership";
import { Load } from "../faults/load.ts";
import { sameHash, verify } from "../faults/verify.ts";
import {
  type Cluster,
  type ClusterMember,
  type Program,
  SharedCluster,
  STABLE_ELECTION_TIMEOUT_MS,
  STABLE_LEADER,
  THIS_PROGRAM,
} from "../harness/cluster.ts";
import { runQuorate, until } from "../harness/processes.ts";
import { send } from "../harness/rpc.ts";
import { LAST_RELEASE, release, withoutReleases } from "./release-builder.ts";

const LEASE = { ID: 7n, TTL: 600 };
const KEY = "leased";

const skip = withoutReleases(LAST_RELEASE);
const main = skip === false ? release(LAST_RELEASE) : "";

describe("upgrades from the last release", { skip, timeout: 300_000 }, () => {
  const before: Program = [process.execPath, main, "serve"];
  const shared = new SharedCluster(() => ({
    size: 3,
    program: before,
    flags: [STABLE_LEADER, "--heartbeat-interval=300"],
  }));
  after(() => shared.dispose());

  it("to this release and back, no write is lost, members agree, and watches and leases continue", () =>
    shared.with(async (cluster) => {
      await grant(cluster.members[0]!);
      const load = new Load(cluster);
      await load.untilAnswered(100);
      const leader = await cluster.leader();
      const followers = cluster.members.filter((each) => each !== leader);
      for (const program of [THIS_PROGRAM, before]) {
        // A leader that has just sent a snapshot does not trim its log, and this one has sent none since its start.
        await cluster.lead(leader);
        // The leader is restarted last, and transfers leadership to a member of the other release.
        for (const member of [...followers, leader]) {
          // The first member gets a snapshot from a leader of the other release.
          const needsSnapshot = member === followers[0];
          load.speedUp();
          await member.end("SIGTERM");
          await (needsSnapshot ? load.untilLogTrimmed(STABLE_ELECTION_TIMEOUT_MS) : load.untilAnswered(20));
          member.program = program;
          const logStart = member.log.length;
          await member.start();
          await cluster.untilHealthy();
          if (needsSnapshot)
            await until("the member logs the snapshot", () => member.log.includes("applied snapshot", logStart));
          await load.untilAnswered(50);
          await sameHash(cluster);
          await checkLease(member);
          const isFirstUpgraded = cluster.members.filter((each) => each.program === THIS_PROGRAM).length === 1;
          if (program === THIS_PROGRAM && isFirstUpgraded) await checkVersionColumn(cluster);
        }
      }
      await verify(cluster, load);
    }));
});

/** `cluster status` shows each member's own release while the cluster runs two. */
async function checkVersionColumn({ members }: Cluster): Promise<void> {
  const { stdout } = await runQuorate([
    "cluster",
    "status",
    `--endpoints=${members.map(({ clientUrl }) => clientUrl)}`,
  ]);
  const rows = stdout.split("\n").map((line) => line.split("|").map((cell) => cell.trim()));
  for (const { name, program } of members) {
    const shown = rows.find((row) => row[1] === name)?.[4] ?? stdout;
    if (program === THIS_PROGRAM) assert.equal(shown, `Quorate ${VERSIONS.own}`);
    else assert.match(shown, /^Quorate \d+\.\d+\.\d+$/);
  }
}

async function grant({ calls }: ClusterMember): Promise<void> {
  await calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, LEASE);
  await calls.put(KEY, KEY, { lease: LEASE.ID });
}

/** The lease has its key, and can be renewed through the member. */
async function checkLease({ calls }: ClusterMember): Promise<void> {
  const request = { ID: LEASE.ID, keys: true };
  const method = "etcdserverpb.Lease/LeaseTimeToLive";
  const { TTL, keys } = await calls.unary(method, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, request);
  // A new leader extends every lease by the election timeout.
  assert.ok(TTL > 0 && TTL <= LEASE.TTL + STABLE_ELECTION_TIMEOUT_MS / 1000, `${TTL} s are left`);
  assert.deepEqual(
    keys.map((key) => Buffer.from(key)),
    [Buffer.from(KEY)],
  );
  const renewed = await new Promise<number>((resolve, reject) => {
    const call = calls.stream(
      "etcdserverpb.Lease/LeaseKeepAlive",
      LeaseKeepAliveResponse,
      (response) => {
        resolve(response.TTL);
        call.cancel();
      },
      (error) => reject(error ?? new Error("the stream ended without an answer")),
    );
    send(call, LeaseKeepAliveRequest, { ID: LEASE.ID });
  });
  assert.equal(renewed, LEASE.TTL);
}
