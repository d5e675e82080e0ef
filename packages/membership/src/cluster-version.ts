/**
 * The rules for the version at which a cluster runs: the lowest major and minor version of its members. The leader decides on
 * it ({@link decideClusterVersion}) and the log replicates it. It determines which operations may be put into the log,
 * because an older member could not apply newer ones.
 *
 *   undecided ──some server's version unknown──▶ 3.0.0 ──all known──▶ lowest ──all raised──▶ higher
 *       └─all known───────────────────────────────────────────────────▲ │  ▲
 *                                           downgrade to the next lower │  │ cancelled, or done and all raised again
 *                                                                       ▼  │
 *                                                                     target
 *
 * Invariant: the version only ever gets lower by a downgrade, which goes to the minor version just below that of the cluster
 * and of its oldest server.
 */

/** The parts of a version that decisions depend on; patch and pre-release do not matter. */
export interface Version {
  readonly major: number;
  readonly minor: number;
}

/** The version of a cluster until the versions of all members are known. */
const LOWEST_CLUSTER_VERSION = "3.0.0";

/** Parses a semantic version, such as "3.7.1" or "3.8.0-alpha.1"; null if the text is none. */
export function parseVersion(text: string): Version | null {
  const match = /^(\d{1,9})\.(\d{1,9})\.\d+(?:-[0-9A-Za-z.-]+)?(?:\+[0-9A-Za-z.-]+)?$/.exec(text);
  return match === null ? null : { major: Number(match[1]), minor: Number(match[2]) };
}

/** Negative if `a` is lower than `b`, positive if it is higher, 0 if they are the same. */
export function compareVersions(a: Version, b: Version): number {
  return a.major - b.major || a.minor - b.minor;
}

/** The form in which a cluster version is replicated and stored. */
export function clusterVersionText(version: Version): string {
  return `${version.major}.${version.minor}.0`;
}

/**
 * The cluster version that the leader should propose, "major.minor.0"; null if `current` should stay. `servers` are the
 * versions of all members' servers, the leader's included; null for a member that did not answer. `downgradeTarget` is null
 * if no downgrade has been started.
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

/** Whether `to` is the minor version just below `from`: no other downgrade is possible. */
export function isDowngradeOf(from: Version, to: Version): boolean {
  return from.major === to.major && from.minor - 1 === to.minor;
}

/** Parses the target of a downgrade as operators write it, "major.minor" or a whole version; null if it is neither. */
export function parseDowngradeTarget(text: string): Version | null {
  return parseVersion(text) ?? parseVersion(`${text}.0`);
}

/** Whether every server runs the target's version. `servers` is as for {@link decideClusterVersion}. */
export function isDowngradeDone(target: string, servers: readonly (string | null)[]): boolean {
  const wanted = parseVersion(target);
  return servers.every((text) => {
    const server = text === null ? null : parseVersion(text);
    return wanted !== null && server !== null && compareVersions(server, wanted) === 0;
  });
}

/** Whether a server is older than its cluster. It must not run then, as the log may hold entries that it can't apply. */
export function isOlderThanCluster(server: string, cluster: string): boolean {
  const own = parseVersion(server);
  const decided = parseVersion(cluster);
  return own !== null && decided !== null && compareVersions(own, decided) < 0;
}

/** Why a server must not run in a cluster of this version, in etcd's words; null if it may, or the version is not decided. */
export function tooOldMessage(server: string, cluster: string | null): string | null {
  if (cluster === null || !isOlderThanCluster(server, cluster)) return null;
  return `invalid downgrade; server version is lower than determined cluster version: ${server}, the cluster runs at ${cluster}`;
}

/**
 * Whether a server of version `server` may join a running cluster. `clusterVersions` is what the members say the cluster's
 * version is; null or an invalid text stands for an unknown one. At least one must be known, and none may be above the
 * server's version. During a downgrade all must be exactly one minor version above it, since only the target's version may
 * join.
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

/** The lowest version; null if any is unknown. */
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
 * Encodes and decodes the stored state of a downgrade, in etcd's form: {"target-version":"3.6.0","enabled":true}, or with an
 * empty target and false if there is none.
 *
 * The stored text is not a downgrade.
 */
export class MalformedDowngrade extends Error {
  readonly kind = "MalformedDowngrade";
}

/** `target` is null if there is no downgrade. */
export function encodeDowngrade(target: string | null): string {
  return JSON.stringify({ "target-version": target ?? "", enabled: target !== null });
}

/** The target's version; null if there is no downgrade. Throws MalformedDowngrade. */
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
