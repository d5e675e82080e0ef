/**
 * Builds the flags of `quorate serve` (and of etcd) that set a member's name, data directory, URLs and initial cluster.
 */

export interface MemberLocation {
  readonly name: string;
  readonly dataDirectory: string;
  readonly clientUrl: string;
  /** The advertised peer URL. */
  readonly peerUrl: string;
  /** The URL on which the member listens for peers. Default: `peerUrl`. */
  readonly peerListenUrl?: string;
}

/** Returns the member's flags. `initialCluster` is the result of {@link initialClusterOf}. */
export function memberFlags(
  location: MemberLocation,
  initialCluster: string,
  state: "new" | "existing" = "new",
): string[] {
  const { name, dataDirectory, clientUrl, peerUrl, peerListenUrl = peerUrl } = location;
  return [
    `--name=${name}`,
    `--data-dir=${dataDirectory}`,
    `--listen-client-urls=${clientUrl}`,
    `--advertise-client-urls=${clientUrl}`,
    `--listen-peer-urls=${peerListenUrl}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
    `--initial-cluster=${initialCluster}`,
    `--initial-cluster-state=${state}`,
  ];
}

export function initialClusterOf(members: readonly Pick<MemberLocation, "name" | "peerUrl">[]): string {
  return members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",");
}

/**
 * The flags that the process which launches the members sets for each of them. The user therefore cannot set these
 * flags.
 */
export const PER_MEMBER_FLAGS: readonly string[] = [
  "name",
  "data-dir",
  "listen-client-urls",
  "advertise-client-urls",
  "listen-peer-urls",
  "initial-advertise-peer-urls",
  "initial-cluster",
  "initial-cluster-state",
  "initial-cluster-token",
];

/** Returns the first flag in `flags` whose name is in `names`, or undefined. */
export function flagAmong(names: readonly string[], flags: readonly string[]): string | undefined {
  return flags.map((flag) => /^--?([^=]+)/.exec(flag)?.[1]).find((name) => name !== undefined && names.includes(name));
}
