/** The first start of an observer with etcd's flags: it asks the members that these name who is in the cluster, and makes up its own id. */
import { type Bootstrap, BootstrapError, type LogIdentity } from "@quorate/member";
import { randomId } from "../authority/authority.ts";
import type { ClusterMember } from "../config/bootstrap.ts";
import { type ClusterConfig, listsOfMembers } from "./configured-cluster.ts";
import type { DiscoveryWorld } from "./discovery-world.ts";

/** `stored` is what the log says if an earlier start has left one without entries. Rejects with {@link BootstrapError}. */
export async function observeCluster(
  stored: LogIdentity | null,
  config: ClusterConfig,
  cluster: readonly ClusterMember[],
  world: DiscoveryWorld,
): Promise<Bootstrap> {
  const urls = cluster.flatMap(({ peerUrls }) => peerUrls).filter((url) => !config.advertisePeerUrls.includes(url));
  const [list] = await listsOfMembers(urls, world);
  if (list === undefined) throw new BootstrapError(`no member of the cluster answers at ${urls.join(", ")}`);
  const { clusterId, members } = list;
  return { kind: "observer", memberId: stored?.memberId ?? randomId(), clusterId, members, token: "" };
}
