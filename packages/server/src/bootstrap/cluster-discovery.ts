/** Runs the discovery of lifecycle/src/bootstrap on this machine's sockets and DNS. */

import { discoverAgain, discoverCluster } from "@quorate/lifecycle/bootstrap/discover-cluster";
import type { DiscoveryWorld } from "@quorate/lifecycle/bootstrap/discovery-world";
import type { Bootstrap, Platform, WalIdentity } from "@quorate/member";
import type { Config } from "../config/config.ts";
import type { PeerClient } from "../peers/peer-client.ts";
import { machineNames } from "../system/dns.ts";
import { openRegistry } from "./v3-discovery-client.ts";

/** Finds out, while the log has no entries, who the others are; and which member this is, unless the log is there and says so. */
export function discover(
  stored: WalIdentity | null,
  config: Config,
  world: Platform,
  client: PeerClient,
): Promise<Bootstrap> {
  const outside = discoveryWorldOf(world, client);
  return stored === null ? discoverCluster(config, outside) : discoverAgain(stored, config, outside);
}

export function discoveryWorldOf(world: Platform, client: PeerClient): DiscoveryWorld {
  return {
    peers: peerQueriesOf(client),
    names: machineNames,
    openRegistry: (discovery) => openRegistry(discovery, world),
    clock: world.clock,
    timers: world.timers,
    log: world.log,
  };
}

function peerQueriesOf(client: PeerClient): DiscoveryWorld["peers"] {
  return {
    members: async (url, limitMs) => {
      const answer = await client.members([url], limitMs);
      if (answer.kind === "unreachable") throw new Error(answer.message);
      return answer;
    },
    version: async (url, limitMs) => {
      const answer = await client.version([url], limitMs);
      if (answer.kind === "unreachable") throw new Error(answer.message);
      return { server: answer.server, cluster: answer.cluster ?? "not_decided" };
    },
    downgradeEnabled: async (url, limitMs) => {
      const answer = await client.downgradeEnabled([url], limitMs);
      if (answer.kind !== "answered") throw new Error(answer.message);
      return answer.isEnabled;
    },
  };
}
