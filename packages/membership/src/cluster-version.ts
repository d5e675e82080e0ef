/**
 * The rules for the cluster version, which is the lowest major and minor version among the members. The leader decides
 * the cluster version ({@link decideClusterVersion}), and the Raft log replicates it. It determines which operations
 * may be proposed, because an older member could not apply newer ones. It changes as follows:
 *
 * - It starts undecided. While some server's version is unknown, it is set to 3.0.0.
 * - Once all versions are known, it becomes the lowest of them. It rises when all servers have been upgraded.
 * - A downgrade lowers it to the target version. It rises again if the downgrade is cancelled, or if the downgrade is
 *   done and all servers are upgraded again.
 *
 * Only a downgrade lowers the version, and only to the minor version just below both the cluster version and
 * the oldest server's version.
 */

/** The parts of a version that matter for decisions; the patch level and pre-release tag are ignored. */
export interface Version {
  readonly major: number;
  readonly minor: number;
}

/** The cluster version until the versions of all members are known. */
const LOWEST_CLUSTER_VERSION = "3.0.0";

/** Parses a semantic version, such as "3.7.1" or "3.8.0-alpha.1"; null if the text is not one. */
export function parseVersion(text: string): Version | null {
  const match = /^(\d{1,9})\.(\d{1,9})\.\d+(?:-[0-9A-Za-z.-]+)?(?:\+[0-9A-Za-z.-]+)?$/.exec(text);
  return match === null ? null : { major: Number(match[1]), minor: Number(match[2]) };
}

/** Negative if `a` is lower than `b`, positive if it is higher, 0 if they are the same. */
export function compareVersions(a: Version, b: Version): number {
  return a.major - b.major || a.minor - b.minor;
}

/** Formats a cluster version as it is replicated and stored: "major.minor.0". */
export function clusterVersionText(version: Version): string {
  return `${version.major}.${version.minor}.0`;
}

/**
 * Returns the cluster version that the leader should propose, as "major.minor.0"; null to keep `current`. `servers` are
 * the server versions of all members including the leader, with null for a member that did not respond.
 * `downgradeTarget` is null if no downgrade is in progress.
 */
export function decideClusterVersion(
  current: string | null,
  servers: readonly (string | null)[],
  downgradeTarget: string | null,
): string | null {
  const lowest = lowestOf(servers);
  if (current === null) return lowest === null ? LOWEST_CLUSTER_VERSION : clusterVersionText(lowest);
  const decided = parseVersion(current);
  if (lowest === null || decided === null) return null;
  if (downgradeTarget !== null) {
    const target = parseVersion(downgradeTarget);
    const isNext = target !== null && isDowngradeOf(decided, target) && isDowngradeOf(lowest, target);
    return isNext ? clusterVersionText(target) : null;
  }
  return decided.major === lowest.major && compareVersions(decided, lowest) < 0 ? clusterVersionText(lowest) : null;
}

/** True if `to` is the minor version just below `from`, which is the only allowed downgrade. */
export function isDowngradeOf(from: Version, to: Version): boolean {
  return from.major === to.major && from.minor - 1 === to.minor;
}

/** Parses a downgrade target given as "major.minor" or as a full version; null if it is neither. */
export function parseDowngradeTarget(text: string): Version | null {
  return parseVersion(text) ?? parseVersion(`${text}.0`);
}

/** True if every server runs the target version. `servers` is as for {@link decideClusterVersion}. */
export function isDowngradeDone(target: string, servers: readonly (string | null)[]): boolean {
  const wanted = parseVersion(target);
  return servers.every((text) => {
    const server = text === null ? null : parseVersion(text);
    return wanted !== null && server !== null && compareVersions(server, wanted) === 0;
  });
}

/** True if the cluster version is undecided, or lower than `version`. */
export function isBefore(clusterVersion: string | null, version: string): boolean {
  return clusterVersion === null || isOlderThanCluster(clusterVersion, version);
}

/**
 * True if a server is older than the cluster version. Such a server must not run, because the Raft log may have entries
 * that the server cannot apply.
 */
export function isOlderThanCluster(server: string, cluster: string): boolean {
  const own = parseVersion(server);
  const decided = parseVersion(cluster);
  return own !== null && decided !== null && compareVersions(own, decided) < 0;
}

/**
 * Returns etcd's error message if the server is too old for this cluster version; null if it is not, or the version is
 * undecided.
 */
export function tooOldMessage(server: string, cluster: string | null): string | null {
  if (cluster === null || !isOlderThanCluster(server, cluster)) return null;
  return `invalid downgrade; server version is lower than determined cluster version: ${server}, the cluster runs at ${cluster}`;
}

/**
 * True if a server of version `server` may join a running cluster. `clusterVersions` are the cluster versions that the
 * members report; null or an invalid string means unknown. At least one cluster version must be known, and none may be
 * above the server's version. During a downgrade, all must be exactly one minor version above the server's version,
 * because only the target version may join.
 */
export function mayJoin(
  server: string,
  clusterVersions: readonly (string | null)[],
  isDowngradeEnabled: boolean,
): boolean {
  const own = parseVersion(server)!;
  const highest = isDowngradeEnabled ? { major: own.major, minor: own.minor + 1 } : own;
  const lowest = isDowngradeEnabled ? highest : parseVersion(LOWEST_CLUSTER_VERSION)!;
  const known = clusterVersions
    .map((each) => (each === null ? null : parseVersion(each)))
    .filter((each) => each !== null);
  return (
    known.length > 0 && known.every((each) => compareVersions(each, lowest) >= 0 && compareVersions(each, highest) <= 0)
  );
}

/** Returns the lowest version; null if any version is unknown. */
function lowestOf(servers: readonly (string | null)[]): Version | null {
  let lowest: Version | null = null;
  for (const text of servers) {
    const version = text === null ? null : parseVersion(text);
    if (version === null) return null;
    if (lowest === null || compareVersions(version, lowest) < 0) lowest = version;
  }
  return lowest;
}

/**
 * The stored downgrade state is malformed. It must be in etcd's format: {"target-version":"3.6.0","enabled":true}, or
 * an empty target and false if there is no downgrade.
 */
export class MalformedDowngrade extends Error {
  readonly kind = "MalformedDowngrade";
}

/** Encodes the downgrade state in etcd's format. `target` is null if there is no downgrade. */
export function encodeDowngrade(target: string | null): string {
  return JSON.stringify({ "target-version": target ?? "", enabled: target !== null });
}

/** Returns the target version of a stored downgrade state; null if there is no downgrade. Throws MalformedDowngrade. */
export function decodeDowngrade(text: string): string | null {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (error) {
    throw new MalformedDowngrade(`a downgrade of the cluster is not JSON: ${text}`, { cause: error });
  }
  const { "target-version": target, enabled } = (parsed ?? {}) as { "target-version"?: unknown; enabled?: unknown };
  if (typeof target !== "string" || typeof enabled !== "boolean") {
    throw new MalformedDowngrade(`a stored downgrade must have a target version and an enabled flag: ${text}`);
  }
  return enabled ? target : null;
}
