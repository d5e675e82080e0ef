/**
 * Upgrades a cluster from an earlier release and rolls it back, one member at a time, under client load.
 * docs/reference/compatibility.md guarantees both directions, and older-releases.md has the rollback commands.
 */
import assert from "node:assert/strict";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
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
import { MAIN, NODE, RunningCommand, runQuorate, until } from "../harness/processes.ts";
import { send } from "../harness/rpc.ts";
import { release, withoutReleases } from "./release-builder.ts";

const LEASE = { ID: 7n, TTL: 600 };
const KEY = "leased";

export interface EarlierRelease {
  readonly title: string;
  /** Its tag or commit. */
  readonly name: string;
  /** If true, the rollback is a plain restart. */
  readonly readsOurFormat: boolean;
  /** Matches its version in `cluster status`. */
  readonly shownAs: RegExp;
}

/** Declares the test of an upgrade from this release, and of the way back. */
export function describeUpgrade({ title, name, readsOurFormat, shownAs }: EarlierRelease): void {
  const skip = withoutReleases(name);
  const main = skip === false ? release(name) : "";

  describe(`upgrades from ${title}`, { skip, timeout: 300_000 }, () => {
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
          const mustConvert = program === before && !readsOurFormat;
          if (mustConvert) await failToRoll(cluster, before, load);
          // A leader that has just sent a snapshot does not trim its log, and this one has sent none since its start.
          await cluster.lead(leader);
          // The leader is restarted last, and transfers leadership to a member of the other release.
          for (const member of [...followers, leader]) {
            // The first member gets a snapshot from a leader of the other release.
            const needsSnapshot = member === followers[0];
            load.speedUp();
            await member.end("SIGTERM");
            await (needsSnapshot ? load.untilLogTrimmed(STABLE_ELECTION_TIMEOUT_MS) : load.untilAnswered(20));
            if (mustConvert) await takeBack(member, main);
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
            if (program === THIS_PROGRAM && isFirstUpgraded) await checkVersionColumn(cluster, shownAs);
          }
        }
        await verify(cluster, load);
      }));
  });
}

/** Runs the documented rollback commands on a stopped member's directory. `main` is the older release's main file. */
async function takeBack({ directory }: ClusterMember, main: string): Promise<void> {
  const page = readFileSync(join(import.meta.dirname, "../../docs/reference/older-releases.md"), "utf8");
  const [, commands] = /^## Go back.*?^```sh\n(.*?)^```$/ms.exec(page)!;
  const script = `quorate() { "$NODE" "$MAIN" "$@"; }\nolder() { "$NODE" "$OLDER" "$@"; }\n${commands}`;
  const env = { ...process.env, NODE, MAIN, OLDER: main, DATA: join(directory, "data") };
  const { code, stderr } = await new RunningCommand("sh", ["-ec", script], { env }).end();
  assert.equal(code, 0, stderr);
}

/** `cluster roll` to a release that cannot read the data stops at the first member, which this release then starts again. */
async function failToRoll(cluster: Cluster, older: Program, load: Load): Promise<void> {
  // The command requests a restart by creating a file in the member's directory, and waits until the file is gone.
  const request = `'${cluster.members[0]!.directory}/../'{name}/restart`;
  const run = `--run=: > ${request}; while [ -e ${request} ]; do sleep 0.1; done`;
  const endpoints = `--endpoints=${cluster.members.map(({ clientUrl }) => clientUrl)}`;
  const rolling = runQuorate(["cluster", "roll", endpoints, run, "--wait=1s", "--yes", "--no-snapshot"]);
  const member = await until("a member is to be restarted", () =>
    cluster.members.find(({ directory }) => existsSync(join(directory, "restart"))),
  );
  await member.end("SIGTERM");
  member.program = older;
  await member.start();
  assert.equal((await member.ended()).code, 1);
  assert.match(member.exitReason, /has format "quorate-storage 2"; this program reads "quorate-storage 1"/);
  rmSync(join(member.directory, "restart"));
  const { code, stderr } = await rolling;
  assert.equal(code, 1);
  assert.match(stderr, new RegExp(`restart of ${member.name}.*no further member was touched.*an older release`, "s"));
  assert.equal(cluster.running.length, 2);
  await load.untilAnswered(50);
  member.program = THIS_PROGRAM;
  await member.start();
  await cluster.untilHealthy();
}

/** `cluster status` shows each member's own release while the cluster runs two. `older` matches that of the earlier one. */
async function checkVersionColumn({ members }: Cluster, older: RegExp): Promise<void> {
  const { stdout } = await runQuorate([
    "cluster",
    "status",
    `--endpoints=${members.map(({ clientUrl }) => clientUrl)}`,
  ]);
  const rows = stdout.split("\n").map((line) => line.split("|").map((cell) => cell.trim()));
  for (const { name, program } of members) {
    const shown = rows.find((row) => row[1] === name)?.[4] ?? stdout;
    if (program === THIS_PROGRAM) assert.equal(shown, `Quorate ${VERSIONS.own}`);
    else assert.match(shown, older);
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
