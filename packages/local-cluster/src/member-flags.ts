/** The flags of `quorate serve`, and of etcd, that tell a member where it lives and which cluster it belongs to. */

export interface MemberLocation {
  readonly name: string;
  readonly dataDirectory: string;
  readonly clientUrl: string;
  /** Where other members reach it. */
  readonly peerUrl: string;
  /** Where it listens for them. Default: `peerUrl`. */
  readonly peerListenUrl?: string;
}

/** `initialCluster`: as {@link initialClusterOf} gives it. */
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

/** Whoever runs a cluster sets these flags for each member, so its user may not. */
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

/** The first of these `names` that is set among `flags`; undefined if none is. */
export function flagAmong(names: readonly string[], flags: readonly string[]): string | undefined {
  return flags.map((flag) => /^--?([^=]+)/.exec(flag)?.[1]).find((name) => name !== undefined && names.includes(name));
}
