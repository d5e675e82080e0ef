/** Computes the seed URLs: the peer URLs that an observer contacts while it knows no reachable member. */
import { isIPv6 } from "node:net";
import type { Config } from "@quorate/host/config/config";
import { isWrittenTheSame } from "@quorate/lifecycle/bootstrap/configured-cluster";
import type { NameService } from "@quorate/lifecycle/bootstrap/discovery-deps";
import { discoverByDns } from "@quorate/lifecycle/bootstrap/dns-discovery";
import { parseClusterMap } from "@quorate/lifecycle/bootstrap/initial-cluster";
import { decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { silentLog } from "@quorate/platform";

export type SeedConfig = Pick<
  Config,
  "advertisePeerUrls" | "builtInCa" | "discoverySrv" | "discoverySrvName" | "initialCluster" | "name"
>;

/**
 * Returns the peer URLs from --join or --initial-cluster at which an observer first contacts the cluster. The
 * observer's own entry is excluded. By default that is the only entry in --initial-cluster.
 */
export function givenSeeds({ builtInCa, initialCluster, name, advertisePeerUrls }: SeedConfig): string[] {
  if (builtInCa === null) {
    const others = initialCluster.filter(
      (each) => each.name !== name || !isWrittenTheSame(each.peerUrls, advertisePeerUrls),
    );
    return others.flatMap(({ peerUrls }) => peerUrls);
  }
  const invited = builtInCa.joinToken === null ? [] : decodeJoinToken(builtInCa.joinToken).peers;
  const seeds = builtInCa.autoBootstrap?.seeds ?? [];
  const named = seeds.map(({ host, port }) => `${isIPv6(host) ? `[${host}]` : host}:${port}`);
  return [...invited, ...named].map((peer) => `https://${peer}`);
}

/**
 * Returns the peer URLs in the SRV records of --discovery-srv, or none without that flag. The caller is an observer, so
 * the records need not list this host.
 */
export async function seedsInDns(
  { discoverySrv: domain, discoverySrvName: serviceName, name }: SeedConfig,
  names: NameService,
): Promise<{ readonly urls: readonly string[]; readonly problems: readonly string[] }> {
  if (domain === null) return { urls: [], problems: [] };
  const asked = { domain, serviceName, name, advertisePeerUrls: [], names, log: silentLog };
  const { nodes, problems } = await discoverByDns(asked);
  const urls = parseClusterMap(nodes.join(",")).flatMap(({ peerUrls }) => peerUrls);
  return { urls, problems: urls.length === 0 ? problems : [] };
}
