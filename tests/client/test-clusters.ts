/** Clusters for the client's tests: each test runs on Quorate and on etcd, since the client is for both. */
import { after, describe } from "node:test";
import { type Cluster, type ClusterOptions, type Program, SharedCluster, THIS_PROGRAM } from "../harness/cluster.ts";
import { pathOf, without } from "../harness/programs.ts";

/**
 * Defines the same tests for Quorate and etcd. The tests run in sequence on a shared cluster: `clusters.with(async
 * (cluster) => …)`.
 */
export function onBothStores(options: ClusterOptions, define: (clusters: SharedCluster, name: string) => void): void {
  const programs: readonly [string, Program, string | false][] = [
    ["Quorate", THIS_PROGRAM, false],
    ["etcd", [pathOf("etcd")], without("etcd 3.6")],
  ];
  for (const [name, program, skip] of programs) {
    describe(`on ${name}`, { skip }, () => {
      const clusters = new SharedCluster(() => ({ ...options, program }));
      after(() => clusters.dispose());
      define(clusters, name);
    });
  }
}

/** The client URLs of all members, as `connect` takes them. */
export function endpointsOf(cluster: Cluster): string[] {
  return cluster.members.map((member) => member.clientUrl);
}
