/**
 * Runs peer discovery by shared secret (lifecycle/src/bootstrap/secret-discovery.ts) with real sockets, DNS and the
 * Kubernetes API.
 */
import { randomUUID } from "node:crypto";
import type { Config } from "@quorate/host/config/config";
import type { AutoBootstrapConfig } from "@quorate/host/config/join-flags";
import {
  type DiscoveryListener,
  discoverBySecret,
  type SecretDiscoveryDeps,
  type SecretDiscoveryOptions,
} from "@quorate/lifecycle/bootstrap/secret-discovery";
import { StatefulSet } from "../kubernetes/stateful-set.ts";
import { Handshakes } from "./discovery-handshake.ts";
import { PreJoinListeners } from "./pre-join-listeners.ts";

type Options = Pick<SecretDiscoveryOptions, "knowsCluster" | "redeem" | "refusalFor" | "storedToken"> & {
  readonly autoBootstrap: AutoBootstrapConfig;
};

/**
 * Finds the other machines that have the same --join-secret. If they have a cluster, it obtains a join token, passes it
 * to `redeem`, and resolves with the token once `redeem` accepts it. Resolves with null if this machine must bootstrap
 * the cluster. Rejects with a ListenError.
 */
export async function findCluster(
  config: Config,
  { autoBootstrap, ...options }: Options,
  { clock, timers, log, waiting }: Omit<SecretDiscoveryDeps, "network" | "listener">,
): Promise<string | null> {
  const { secret, seeds: endpoints, count, pod, followsStatefulSet } = autoBootstrap;
  const network = await Handshakes.of(secret, timers);
  const set = followsStatefulSet ? new StatefulSet(pod!.set, { timers, log }) : null;
  const listeners = new PreJoinListeners();
  const listener: DiscoveryListener = {
    open: (status, dialed) => listeners.open(config, network.router(status), dialed),
    close: () => listeners.close(),
  };
  const own = { name: config.name, peerUrl: config.advertisePeerUrls[0]!, run: randomUUID() };
  const replicas = async (): Promise<number | null> => (await set?.replicas()) ?? null;
  return discoverBySecret(
    { ...options, ...own, endpoints, count, pod, replicas },
    { network, listener, clock, timers, log, waiting },
  );
}
