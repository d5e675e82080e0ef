/** Runs the cluster discovery of lifecycle/src/bootstrap with real sockets and DNS. */

import type { Config } from "@quorate/host/config/config";
import type { PeerClient } from "@quorate/host/peers/peer-client";
import { machineNames } from "@quorate/host/system/dns";
import { discoverAgain, discoverCluster } from "@quorate/lifecycle/bootstrap/discover-cluster";
import type { DiscoveryDeps } from "@quorate/lifecycle/bootstrap/discovery-deps";
import type { Bootstrap, Platform, WalIdentity } from "@quorate/member";
import { EtcdRegistry } from "./v3-discovery-client.ts";

/**
 * Discovers the peers of a member whose WAL has no entries. Also determines the member's identity, unless the WAL
 * already stores it.
 */
export function discover(
  stored: WalIdentity | null,
  config: Config,
  platform: Platform,
  client: PeerClient,
): Promise<Bootstrap> {
  const deps: DiscoveryDeps = {
    ...platform,
    peers: client,
    names: machineNames,
    openRegistry: (discovery) => new EtcdRegistry(discovery, platform),
  };
  return stored === null ? discoverCluster(config, deps) : discoverAgain(stored, config, deps);
}
