/**
 * One member is sick but not dead, while clients keep using every member. Sending clients away and replacing a slow
 * leader must break nothing that verify.ts and lease-load.ts check. How soon they happen is the benchmark's question.
 */
import { describe, it } from "node:test";
import type { Cluster, ClusterMember } from "../harness/cluster.ts";
import {
  cutFromLeader,
  cutFromPeers,
  deaf,
  type Fault,
  firewalledPeerPort,
  largePacketsDropped,
  lossyLink,
  stalledDisk,
  starved,
  thinLink,
} from "../harness/gray/faults.ts";
import { Testbed, withoutTestbed } from "../harness/gray/testbed.ts";
import { sleep, until } from "../harness/processes.ts";
import { LeaseLoad } from "./lease-load.ts";
import { Load } from "./load.ts";
import { verify } from "./verify.ts";

/** The time within which the members react to a peer that is only slow. */
const REACTION_MS = 15_000;
const REFUSALS_MIN = 20;
/** Enough for the slow clients to fill a thin link. */
const VALUE_BYTES = 4000;

type Wait = (load: Load, cluster: Cluster, sick: ClusterMember) => Promise<unknown>;

const untilRefused: Wait = (load) => until("the member refuses writes", () => load.refusedWrites >= REFUSALS_MIN);
const untilReplaced: Wait = (_, cluster, sick) => Promise.all([cluster.leader(sick), sleep(REACTION_MS)]);
/** For the faults whose effect depends on chance, or on the load. */
const reactionTime: Wait = () => sleep(REACTION_MS);

/** Each fault gets a new cluster, because members remember relapses and handovers. */
function staysConsistent(role: "leader" | "follower", fault: Fault, wait: Wait): () => Promise<void> {
  return () =>
    Testbed.with({}, async (testbed) => {
      const { cluster } = testbed;
      const load = new Load(cluster, { isPinned: true, readsEverywhere: true, valueBytes: VALUE_BYTES });
      const leases = new LeaseLoad(cluster);
      await load.untilAnswered(50);

      const sick = await cluster[role]();
      const heal = await fault(testbed, sick);
      await wait(load, cluster, sick);
      await load.untilAnswered(20);
      await leases.untilLocked();
      await heal();

      await cluster.untilHealthy();
      await leases.untilLocked();
      await leases.verify();
      await verify(cluster, load);
    });
}

describe("histories stay linearizable, and locks and leases hold", { concurrency: 2, skip: withoutTestbed() }, () => {
  it("while the leader's disk stalls", staysConsistent("leader", stalledDisk, untilRefused));
  it("while a follower's disk stalls", staysConsistent("follower", stalledDisk, untilRefused));
  it("while the leader is cut from its peers", staysConsistent("leader", cutFromPeers, untilRefused));
  it("while a follower is cut from the leader", staysConsistent("follower", cutFromLeader, untilRefused));
  it("while a follower is deaf", staysConsistent("follower", deaf, untilRefused));
  it("while a follower's link drops large packets", staysConsistent("follower", largePacketsDropped, untilRefused));
  it("while a follower's link loses packets", staysConsistent("follower", lossyLink, reactionTime));
  it("while the leader's link drops large packets", staysConsistent("leader", largePacketsDropped, untilReplaced));
  it("while the leader's link loses packets", staysConsistent("leader", lossyLink, reactionTime));
  it("while the leader's link is thin", staysConsistent("leader", thinLink, reactionTime));
  it("while the leader is starved of CPU time", staysConsistent("leader", starved(1000), reactionTime));
  it(
    "while the leader's peer port is closed",
    staysConsistent("leader", firewalledPeerPort("all packets"), reactionTime),
  );
});
