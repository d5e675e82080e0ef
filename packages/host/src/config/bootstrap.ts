/**
 * Parses the flags that define how a member finds its peers at its first start: a static list, DNS SRV records, or v3
 * discovery.
 */

import {
  type BootstrapConfig,
  type ClusterMember,
  type DiscoveryConfig,
  parseClusterMap,
} from "@quorate/lifecycle/bootstrap/initial-cluster";
import { ConfigError, type SettingValues } from "./settings.ts";

/**
 * Returns the bootstrap settings. `alone` is this member, which forms a single-member cluster if no flag names others.
 * Throws {@link ConfigError} for invalid flags.
 */
export function bootstrapOf(values: SettingValues, alone: ClusterMember): BootstrapConfig {
  const initialClusterState = values.text("initial-cluster-state");
  if (initialClusterState !== "new" && initialClusterState !== "existing") {
    throw new ConfigError(`unexpected clusterState ${JSON.stringify(initialClusterState)}`);
  }
  const discovery = discoveryOf(values);
  return {
    initialCluster: initialClusterOf(values, alone, discovery !== null),
    initialClusterState,
    initialClusterToken: values.text("initial-cluster-token"),
    discoverySrv: values.textOrNull("discovery-srv"),
    discoverySrvName: values.text("discovery-srv-name"),
    discovery,
  };
}

/**
 * Returns the members in --initial-cluster, or only this member by default. Returns an empty list if discovery is used.
 */
function initialClusterOf(
  values: SettingValues,
  alone: ClusterMember,
  isDiscovered: boolean,
): readonly ClusterMember[] {
  const given = values.text("initial-cluster");
  const hasDomain = values.text("discovery-srv") !== "";
  if ([given !== "", hasDomain, isDiscovered].filter(Boolean).length > 1) {
    throw new ConfigError(
      "multiple discovery or bootstrap flags are set. " +
        'Choose one of "initial-cluster", "discovery-endpoints" or "discovery-srv"',
    );
  }
  if (values.isSet("initial-cluster")) {
    try {
      return parseClusterMap(given);
    } catch (error) {
      throw new ConfigError(`error setting up initial cluster: ${(error as Error).message}`, { cause: error });
    }
  }
  const isFoundElsewhere = hasDomain || isDiscovered || values.text("discovery-srv-name") !== "";
  return isFoundElsewhere ? [] : [alone];
}

function discoveryOf(values: SettingValues): DiscoveryConfig | null {
  const endpoints = [...new Set(values.list("discovery-endpoints"))];
  const token = values.text("discovery-token");
  if ((token !== "") !== endpoints.length > 0) {
    throw new ConfigError("both --discovery-token and --discovery-endpoints must be set");
  }
  if (endpoints.includes("")) throw new ConfigError("--discovery-endpoints must not contain empty endpoints");
  if (endpoints.length === 0) return null;
  return {
    token,
    endpoints,
    dialTimeoutMs: values.duration("discovery-dial-timeout"),
    requestTimeoutMs: values.duration("discovery-request-timeout"),
    keepaliveTimeMs: values.duration("discovery-keepalive-time"),
    keepaliveTimeoutMs: values.duration("discovery-keepalive-timeout"),
    insecureTransport: values.boolean("discovery-insecure-transport"),
    insecureSkipTlsVerify: values.boolean("discovery-insecure-skip-tls-verify"),
    certFile: values.textOrNull("discovery-cert"),
    keyFile: values.textOrNull("discovery-key"),
    caFile: values.textOrNull("discovery-cacert"),
    user: values.textOrNull("discovery-user"),
    password: values.text("discovery-password"),
  };
}
