/**
 * Fills real volumes. A member raises the NOSPACE alarm in time, the command that `cluster status` suggests frees
 * space, and no acknowledged write is lost. Skipped with a warning where file systems cannot be mounted.
 */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { statfsSync } from "node:fs";
import { describe, it } from "node:test";
import { type ClusterMember, STABLE_LEADER, withCluster, withoutMounts } from "../harness/cluster.ts";
import { runQuorate, until } from "../harness/processes.ts";
import { Load } from "./load.ts";
import { verify } from "./verify.ts";

const DISK_MEGABYTES = 100;
const KEY_COUNT = 20;
const VALUE_BYTES = 100_000;
/** The free space that a member asks for, beyond the records of a commit. */
const COMMIT_MARGIN_BYTES = 2 * 1024 * 1024;
const BLOCKED_COMPACTION = /they do not fit: enlarge the volume .* by (\d+) MB/;

function randomValue(): string {
  return randomBytes((VALUE_BYTES * 3) / 4).toString("base64");
}

async function onSmallDisk(member: ClusterMember): Promise<void> {
  await member.end("SIGTERM");
  member.limitDisk(DISK_MEGABYTES);
  await member.start();
  await member.untilHealthy();
}

/** Rewrites some keys, all at once, until a put fails. Returns that error, and for each key the values that it may have. */
async function fillWithHistory({ calls }: ClusterMember): Promise<{ error: unknown; values: string[][] }> {
  let error: unknown = null;
  const rewrite = async (key: number): Promise<string[]> => {
    let acknowledged = "";
    while (error === null) {
      const value = randomValue();
      try {
        await calls.put(`k${key}`, value);
        acknowledged = value;
      } catch (thrown) {
        error ??= thrown;
        return [acknowledged, value];
      }
    }
    return [acknowledged];
  };
  const values = await Promise.all(Array.from({ length: KEY_COUNT }, (_, key) => rewrite(key)));
  return { error, values };
}

async function statusOf({ clientUrl }: ClusterMember): Promise<string> {
  return (await runQuorate(["cluster", "status", `--endpoints=${clientUrl}`])).stdout;
}

/** Waits until `cluster status` prints a match. It first waits for the alarm with RPCs, which cost less than commands. */
async function untilAlarmStatus(member: ClusterMember, pattern: RegExp): Promise<RegExpExecArray> {
  await until(`${member.name} reports the alarm`, async () =>
    (await member.status().catch(() => null))?.errors.some((error) => error.includes("NOSPACE")),
  );
  return until(`the status matches ${pattern}`, async () => pattern.exec(await statusOf(member)));
}

/** Runs the command that `cluster status` prints. */
async function freeHistory(full: ClusterMember): Promise<{ code: number | string; output: string }> {
  const advice = /NOSPACE.*volume of the data directory.*\n.* (space free --history .*)/;
  const [, command] = await untilAlarmStatus(full, advice);
  const { code, stdout, stderr } = await runQuorate([...command!.split(" "), "--yes"]);
  return { code, output: stdout + stderr };
}

/** Checks that the volume is too full to commit the live keys, and enlarges it by what `output` asks for. */
async function enlargeAsAdvised(full: ClusterMember, output: string, keyCount: number): Promise<void> {
  assert.match(output, BLOCKED_COMPACTION);
  assert.match(await statusOf(full), BLOCKED_COMPACTION);
  const megabytes = Number(BLOCKED_COMPACTION.exec(output)![1]);
  const { bavail, bsize } = statfsSync(full.directory);
  const missingBytes = 1.01 * keyCount * VALUE_BYTES + COMMIT_MARGIN_BYTES - bavail * bsize;
  assert.ok(megabytes <= Math.ceil(missingBytes / 1e6), output);
  full.enlargeDisk(megabytes * 1e6);
  await full.untilHealthy();
}

/** Checks that the space is back, that writes work, and that every key has its value. */
async function verifyRecovery(full: ClusterMember, values: readonly string[][]): Promise<void> {
  await until("half of the volume is free", () => {
    const { bavail, blocks } = statfsSync(full.directory);
    return bavail > blocks / 2;
  });
  for (const [key, allowed] of values.entries()) {
    assert.ok(allowed.includes((await full.calls.get(`k${key}`)) ?? ""), `k${key}`);
  }
  await until("a write succeeds", () =>
    full.calls.put("probe", "").then(
      () => true,
      () => false,
    ),
  );
}

describe("a full disk", { timeout: 600_000, skip: withoutMounts() }, () => {
  it("on one follower raises the alarm under fast writers, and the suggested command frees space", () =>
    withCluster({ size: 3, flags: [STABLE_LEADER] }, async (cluster) => {
      const member = await cluster.follower();
      await onSmallDisk(member);
      const { error, values } = await fillWithHistory(await cluster.leader());
      assert.match(String(error), /database space exceeded/);
      const { code, output } = await freeHistory(member);
      assert.equal(code, 0, output);
      await verifyRecovery(member, values);
      assert.equal(member.hasExited, false);
    }));

  it("without a reserve, and without space for the live keys in the WAL, recovers once it is enlarged as advised", () =>
    withCluster({ size: 1 }, async (cluster) => {
      const member = cluster.members[0]!;
      // On a large volume the member keeps no reserve.
      for (let i = 0; i < 700; i++) await member.calls.put("k0", randomValue());
      await member.end("SIGTERM");
      await member.start(["--backend-batch-interval=1h"]);
      await member.untilHealthy();
      // These keys are too few to trigger a commit, and too many for the space of the WAL's spare segments.
      const values = Array.from({ length: 120 }, () => [randomValue()]);
      for (const [key, [value]] of values.entries()) await member.calls.put(`k${key}`, value!);

      await member.end("SIGKILL");
      member.limitDisk(DISK_MEGABYTES);
      member.fillDisk();
      await member.start();
      const { code, output } = await freeHistory(member);
      assert.equal(code, 1, output);
      await enlargeAsAdvised(member, output, values.length);
      await verifyRecovery(member, values);
    }));

  for (const role of ["follower", "leader"] as const) {
    it(`caused by another program on a ${role} raises the alarm, which survives a kill and clears when space is free`, () =>
      withCluster({ size: 3 }, async (cluster) => {
        const member = role === "leader" ? await cluster.leader() : await cluster.follower();
        await onSmallDisk(member);
        await cluster.untilHealthy();
        if (role === "leader") await cluster.lead(member);

        const load = new Load(cluster, { valueBytes: 16_000 });
        await load.untilAnswered(50);
        member.fillDisk();
        const advice = /NOSPACE.*deleting keys is not enough/;
        await untilAlarmStatus(member, advice);
        await load.untilAnswered(20);
        assert.equal(member.hasExited, false);
        await member.end("SIGKILL");
        await member.start();
        await untilAlarmStatus(member, advice);
        member.freeDisk();
        await verify(cluster, load);
      }));
  }
});
