/** The versions that this server reports. */
import manifest from "../../../package.json" with { type: "json" };

/**
 * The version numbers. The server reports an etcd version, because tools use it to decide which requests they may send.
 */
export const VERSIONS = {
  /** The etcd version whose API this server implements. */
  etcd: "3.7.5",
  /** Quorate's own version. Its only source is package.json. */
  own: manifest.version as string,
  /** The highest cluster version that this server supports, and the storage version that it writes. */
  cluster: "3.7.0",
  /** The lowest cluster version that this server can join. */
  minCluster: "3.0.0",
} as const;

/** Defined by build/build.js. */
declare const BUILT_COMMIT: string | null;

/**
 * The abbreviated hash of the commit that this program was built from, followed by "-dirty" if the sources had
 * uncommitted changes. It is null if the sources are run directly, or if the build could not find the commit.
 */
export const COMMIT: string | null = typeof BUILT_COMMIT === "string" ? BUILT_COMMIT : null;
