/**
 * The headers with which members identify themselves to each other, and the check that two members are compatible. The
 * header names and the order of the checks are etcd's. etcd exits on a malformed version; Quorate treats it as
 * incompatible.
 */
import { idText } from "@quorate/membership";
import type { Log } from "@quorate/platform";
import { IDENTITY_HEADER } from "./identity-header.ts";

/** HTTP headers, keyed by lowercase name. */
export type ReceivedHeaders = Readonly<Record<string, string | string[] | undefined>>;

export interface LocalIdentity {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** This member's version, which must have the form `a.b.c`: etcd members panic on any other format. */
  readonly serverVersion: string;
  readonly minClusterVersion: string;
  /** The URLs that this member advertises to others. */
  readonly peerUrls: readonly string[];
  /**
   * Returns the value of the x-quorate-identity header, with which peers detect a cloned member or a member from before
   * a restore. Default: the header is not sent.
   */
  readonly claim?: (() => string) | undefined;
}

export type Incompatibility = "incompatible version" | "cluster ID mismatch";

/**
 * The string by which an observer identifies itself in the first bytes of each connection: as its user agent, or as a
 * protocol offered in the TLS handshake. A machine without data watches for connections from members, to learn whether
 * a cluster exists. This string lets that machine ignore observers, even before it has a certificate.
 */
export const OBSERVER_MARK = "quorate-observer";

/**
 * The response header with which a cluster created by disaster recovery rejects a member of the old cluster. The value
 * is JSON that describes the new cluster (a Supersession; see peer-client.ts).
 */
export const SUPERSEDED_HEADER = "x-quorate-superseded";
/** The response body of a rejection that has {@link SUPERSEDED_HEADER}. */
export const SUPERSEDED_TEXT = "another cluster has taken the place of yours";

/**
 * The header that lists features, separated by commas. In a request and in the response that opens a Raft stream, they
 * are those that the sender supports. In any other response, they are those that it requires. etcd neither sends nor
 * reads the header.
 */
export const FEATURES_HEADER = "x-quorate-features";
/** This release's value of {@link FEATURES_HEADER}. */
export const FEATURES = "witness";

/** The version assumed when the header is absent, because the sender predates that header. */
const OLDEST_VERSION = "2.0.0";

export function requestHeaders(local: LocalIdentity): Record<string, string> {
  return {
    "X-Server-From": idText(local.memberId),
    "X-Server-Version": local.serverVersion,
    "X-Min-Cluster-Version": local.minClusterVersion,
    "X-Etcd-Cluster-ID": idText(local.clusterId),
    "X-PeerURLs": local.peerUrls.join(","),
    ...(local.claim && { [IDENTITY_HEADER]: local.claim() }),
  };
}

/**
 * Checks whether the sender of a request is compatible with this member. Returns null if it is. Otherwise logs the
 * reason and returns it.
 */
export function incompatibilityOf(local: LocalIdentity, headers: ReceivedHeaders, log: Log): Incompatibility | null {
  const server = headerOf(headers, "x-server-version") || OLDEST_VERSION;
  const minCluster = headerOf(headers, "x-min-cluster-version") || OLDEST_VERSION;
  const clusterId = headerOf(headers, "x-etcd-cluster-id");
  const fields = {
    "local-member-id": idText(local.memberId),
    "local-member-cluster-id": idText(local.clusterId),
    "local-member-server-version": local.serverVersion,
    "local-member-server-minimum-cluster-version": local.minClusterVersion,
    "remote-peer-server-name": headerOf(headers, "x-server-from"),
    "remote-peer-server-version": server,
    "remote-peer-server-minimum-cluster-version": minCluster,
  };
  if (
    !(minorOf(server) >= minorOf(local.minClusterVersion)) ||
    !(minorOf(minCluster) <= minorOf(local.serverVersion))
  ) {
    log.warn("failed version compatibility check", { ...fields, error: "incompatible version" });
    return "incompatible version";
  }
  if (clusterId !== idText(local.clusterId)) {
    log.warn("request cluster ID mismatch", { ...fields, "remote-peer-cluster-id": clusterId });
    return "cluster ID mismatch";
  }
  return null;
}

/** Returns true if the dialed member supports Raft streams, as all but the oldest etcd versions do. */
export function servesStreams(headers: ReceivedHeaders): boolean {
  return minorOf(headerOf(headers, "x-server-version") || OLDEST_VERSION) >= minorOf("2.1.0");
}

/** Returns true if the sender of these headers can take part in a cluster with a witness. */
export function supportsWitness(headers: ReceivedHeaders): boolean {
  return headerOf(headers, FEATURES_HEADER).split(",").includes("witness");
}

/** The first value of a header, "" if it is absent. */
export function headerOf(headers: ReceivedHeaders, name: string): string {
  const value = headers[name];
  return (Array.isArray(value) ? value[0] : value) ?? "";
}

/** Parses a hexadecimal ID as Go does, in either case and with optional leading zeros; null if it is invalid. */
export function idOf(hex: string): bigint | null {
  if (!/^0*[0-9a-fA-F]{1,16}$/.test(hex)) return null;
  return BigInt(`0x${hex}`);
}

/**
 * Returns the major and minor version as one comparable number; NaN for a malformed version, so that every comparison
 * fails.
 */
function minorOf(version: string): number {
  const parts = /^(\d{1,6})\.(\d{1,6})\.\d{1,6}(?:[-+].*)?$/.exec(version);
  return parts === null ? Number.NaN : Number(parts[1]) * 1_000_000 + Number(parts[2]);
}
