/** Runs the cluster discovery of lifecycle/src/bootstrap with real sockets and DNS. */

import { discoverAgain, discoverCluster } from "@quorate/lifecycle/bootstrap/discover-cluster";
import type { DiscoveryDeps } from "@quorate/lifecycle/bootstrap/discovery-deps";
import type { Bootstrap, Platform, WalIdentity } from "@quorate/member";
import type { Config } from "../config/config.ts";
import type { PeerClient } from "../peers/peer-client.ts";
import { machineNames } from "../system/dns.ts";
import { openRegistry } from "./v3-discovery-client.ts";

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
  const deps = discoveryDepsOf(platform, client);
  return stored === null ? discoverCluster(config, deps) : discoverAgain(stored, config, deps);
}

export function discoveryDepsOf(platform: Platform, client: PeerClient): DiscoveryDeps {
  return {
    peers: peerQueriesOf(client),
    names: machineNames,
    openRegistry: (discovery) => openRegistry(discovery, platform),
    clock: platform.clock,
    timers: platform.timers,
    log: platform.log,
  };
}

function peerQueriesOf(client: PeerClient): DiscoveryDeps["peers"] {
  return {
    members: async (url, timeoutMs) => {
      const answer = await client.members([url], timeoutMs);
      if (answer.kind === "unreachable") throw new Error(answer.message);
      return answer;
    },
    version: async (url, timeoutMs) => {
      const answer = await client.version([url], timeoutMs);
      if (answer.kind === "unreachable") throw new Error(answer.message);
      return { server: answer.server, cluster: answer.cluster ?? "not_decided" };
    },
    witness: async (member, clusterId, timeoutMs) => {
      const answer = await client.report(member, clusterId, timeoutMs);
      return answer.kind === "reported" ? (answer.report.witness ?? null) : null;
    },
    downgradeEnabled: async (url, timeoutMs) => {
      const answer = await client.downgradeEnabled([url], timeoutMs);
      if (answer.kind !== "answered") throw new Error(answer.message);
      return answer.isEnabled;
    },
  };
}
