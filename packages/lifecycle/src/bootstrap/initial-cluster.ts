/** The settings with which a member discovers its peers at its first start, and the text format of a member list. */
import { parseUrl } from "@quorate/membership";

export interface BootstrapConfig {
  /** Empty if DNS or v3 discovery provides the members. */
  readonly initialCluster: readonly ClusterMember[];
  readonly initialClusterState: "new" | "existing";
  readonly initialClusterToken: string;
  /** The domain whose SRV records list the members; null disables DNS discovery. */
  readonly discoverySrv: string | null;
  /** The suffix of the service name in the SRV records; may be empty. */
  readonly discoverySrvName: string;
  /**
   * The settings of v3 discovery, in which members find each other through keys in another cluster; null if it is
   * disabled.
   */
  readonly discovery: DiscoveryConfig | null;
}

export interface DiscoveryConfig {
  readonly token: string;
  /** The discovery cluster's endpoints as configured, with or without a scheme. */
  readonly endpoints: readonly string[];
  readonly dialTimeoutMs: number;
  readonly requestTimeoutMs: number;
  readonly keepaliveTimeMs: number;
  readonly keepaliveTimeoutMs: number;
  /** If true, endpoints without a scheme are reached without TLS, unless a certificate or CA is given. */
  readonly insecureTransport: boolean;
  readonly insecureSkipTlsVerify: boolean;
  readonly certFile: string | null;
  readonly keyFile: string | null;
  readonly caFile: string | null;
  readonly user: string | null;
  readonly password: string;
}

export interface ClusterMember {
  readonly name: string;
  /** The member's peer URLs, sorted. */
  readonly peerUrls: readonly string[];
}

/**
 * Parses a member list of the form `name=url,name=url2,other=url`, as used by --initial-cluster and v3 discovery. A
 * repeated name is one member with several URLs.
 *
 * Returns the members in order of first appearance; none for empty text. Throws an Error with etcd's message if a URL
 * is invalid.
 */
export function parseClusterMap(text: string): ClusterMember[] {
  const members = new Map<string, string[]>();
  for (const pair of text.split(",")) {
    if (pair === "") continue;
    const equals = pair.indexOf("=");
    const name = equals < 0 ? pair : pair.slice(0, equals);
    const url = parseUrl(equals < 0 ? "" : pair.slice(equals + 1).trim()).text;
    const urls = members.get(name);
    if (urls === undefined) members.set(name, [url]);
    else urls.push(url);
  }
  return [...members].map(([name, urls]) => ({ name, peerUrls: urls.sort() }));
}

/** Formats the members as sorted `name=url` pairs, as etcd does in messages and in the discovery registry. */
export function formatClusterMap(cluster: readonly ClusterMember[]): string {
  return cluster
    .flatMap(({ name, peerUrls }) => peerUrls.map((url) => `${name}=${url}`))
    .sort()
    .join(",");
}

export function hasDuplicateUrl(cluster: readonly ClusterMember[]): boolean {
  const urls = cluster.flatMap((each) => each.peerUrls);
  return new Set(urls).size < urls.length;
}
