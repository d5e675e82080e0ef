/** How a member is told to find the others at its first start, and the text form of a list of members. */
import { parseUrl } from "@quorate/membership";

export interface BootstrapConfig {
  /** Empty if DNS or v3 discovery will name the members. */
  readonly initialCluster: readonly ClusterMember[];
  readonly initialClusterState: "new" | "existing";
  readonly initialClusterToken: string;
  /** Domain whose SRV records name the members; null: do not ask. */
  readonly discoverySrv: string | null;
  /** Suffix of the service's name in those records; may be empty. */
  readonly discoverySrvName: string;
  /** v3 discovery: members find each other through keys in another cluster; null: not used. */
  readonly discovery: DiscoveryConfig | null;
}

export interface DiscoveryConfig {
  readonly token: string;
  /** As given: with or without a scheme. */
  readonly endpoints: readonly string[];
  readonly dialTimeoutMs: number;
  readonly requestTimeoutMs: number;
  readonly keepaliveTimeMs: number;
  readonly keepaliveTimeoutMs: number;
  /** Endpoints without a scheme are reached in plain text, unless a certificate or CA is given. */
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
  /** Sorted. */
  readonly peerUrls: readonly string[];
}

/**
 * Reads and writes the members of a cluster as text, `name=url,name=url2,other=url`, for --initial-cluster and v3 discovery.
 * A name that is repeated is one member with several URLs.
 *
 * Members in order of first mention; none for an empty text. Throws Error with etcd's text if a URL is not valid.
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

/** Sorted, as etcd shows a cluster in messages and stores it for discovery. */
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
