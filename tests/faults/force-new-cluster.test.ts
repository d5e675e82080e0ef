/**
 * --force-new-cluster is meant for permanent quorum loss. These tests use it by mistake, as when it is left in a unit
 * file: the other members must keep their data and serve it to clients.
 */
import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import { type ClusterMember, SharedCluster, withCluster } from "../harness/cluster.ts";
import { sleep, until } from "../harness/processes.ts";
import { Load } from "./load.ts";
import { verify } from "./verify.ts";

const FLAG = "--force-new-cluster";
/** A member that believes that it was removed exits after a second. */
const WOULD_HAVE_ENDED_MS = 2000;

describe("--force-new-cluster at the wrong time", { timeout: 300_000 }, () => {
  const shared = new SharedCluster(() => ({ size: 3 }));
  after(() => shared.dispose());

  // covers: MB-19
  it("is refused while others run, and loses nothing", () =>
    shared.with(async (cluster) => {
      const load = new Load(cluster);
      await load.untilAnswered(50);
      const member = await cluster.follower();
      await member.end("SIGTERM");
      await member.start([FLAG]);
      await until("the start is refused", () => member.hasExited);
      assert.match(
        member.log,
        /would discard the data of other members that are still running: m\d at http:.*, with revision \d+/,
      );
      await load.untilAnswered(50);
      await member.start();
      await verify(cluster, load);
    }));

  // covers: MB-19
  it("is refused also if all others were replaced while the member was away", () =>
    withCluster({ size: 3, flags: ["--strict-reconfig-check=false"] }, async (cluster) => {
      const load = new Load(cluster);
      const [away, ...replaced] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
      await cluster.untilHealthy();
      await away.end("SIGKILL");
      const joined = await cluster.add();
      await cluster.untilHealthy();
      await load.untilAnswered(50);
      // The last removal leaves two voters, of which one is away.
      for (const member of replaced) await cluster.remove(member);
      // A member that misses the commit of its removal exits only when most other voters report it, and one of two is away.
      // So wait until the remaining member has applied both removals, and stop the removed members.
      await until("both removals are applied", () => joined.log.match(/"msg":"removed member"/g)?.length === 2);
      await Promise.all(replaced.filter(({ hasExited }) => !hasExited).map((member) => member.end("SIGKILL")));
      await away.start([FLAG]);
      await until("the start is refused", () => away.hasExited);
      assert.match(away.exitReason, new RegExp(`are still running: \\w+ at ${joined.peerUrl}`));
      await away.start();
      await verify(cluster, load);
    }));

  // covers: MB-19
  it("after a power failure, members that start too late continue with every acknowledged write", () =>
    shared.with(async (cluster) => {
      const load = new Load(cluster);
      await load.untilAnswered(50);
      const forced = await cluster.follower();
      await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
      // The workload must use only the other members, or its history would span two clusters.
      cluster.members.splice(cluster.members.indexOf(forced), 1);
      const others = [...cluster.members];
      await forced.start([FLAG]);
      await forced.untilHealthy();
      await Promise.all(others.map((member) => member.start()));
      await cluster.untilHealthy();
      await load.untilAnswered(50);
      await until("the forced member has yielded", () => forced.hasExited);
      assert.match(forced.log, /the cluster goes on at http:.*, with a leader and another history/);
      await until("another member says why it stays", () =>
        others.some(({ log }) => log.includes("this member keeps running until most other voters agree")),
      );
      await sleep(WOULD_HAVE_ENDED_MS);
      assert.deepEqual(
        others.map(({ hasExited: hasEnded }) => hasEnded),
        [false, false],
      );
      await verify(cluster, load);
    }));
});
