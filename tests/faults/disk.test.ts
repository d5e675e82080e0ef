/**
 * A member whose disk is full may stop, but it must not acknowledge what it has not stored, must not hold up the others, and must
 * come back when there is room. verify.ts checks that afterwards. Skipped, with a warning, where file systems cannot be mounted.
 */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { withCluster, withoutMounts } from "../harness/cluster.ts";
import { Load } from "./load.ts";
import { verify } from "./verify.ts";

/** Room for the log and what is stored. */
const DISK_MEGABYTES = 300;

describe("a full disk", { timeout: 600_000, skip: withoutMounts() }, () => {
  for (const role of ["follower", "leader"] as const) {
    it(`of a ${role} stops nobody else, and it comes back when there is room`, () =>
      withCluster({ size: 3 }, async (cluster) => {
        const member = role === "leader" ? await cluster.leader() : await cluster.follower();
        await member.end("SIGTERM");
        member.limitDisk(DISK_MEGABYTES);
        await member.start();
        await cluster.untilHealthy();
        if (role === "leader") await cluster.lead(member);

        // Large values, so that the log needs new segments and the database more pages.
        const load = new Load(cluster, { valueBytes: 16_000 });
        await load.untilAnswered(100);
        member.fillDisk();
        await load.untilAnswered(1500);
        if (!member.hasEnded) await member.end("SIGKILL");
        else assert.notEqual((await member.ended()).code, 0, "it has failed and says so");
        await load.untilAnswered(100);
        member.freeDisk();
        await member.start();
        await member.untilHealthy();
        await load.untilAnswered(100);
        await verify(cluster, load);
      }));
  }
});
