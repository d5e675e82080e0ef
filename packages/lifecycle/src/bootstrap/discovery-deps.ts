/**
 * The dependencies of cluster discovery, real or fake: the peers, DNS, and the cluster in which v3 discovery stores its
 * keys.
 */

import type { SelfReport } from "@quorate/health";
import type { DowngradeOutcome, Unreachable } from "@quorate/member";
import type { Member } from "@quorate/membership";
import type { Clock, Log, Timers } from "@quorate/platform";
import type { DiscoveryConfig } from "./initial-cluster.ts";

export interface DiscoveryDeps {
  readonly peers: PeerQueries;
  readonly names: NameService;
  /**
   * Opens a client of the cluster in which v3 discovery stores its keys. Throws BootstrapError for an invalid
   * configuration.
   */
  openRegistry(discovery: DiscoveryConfig): Registry;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
}

/**
 * Single requests to another member's peer port. Each uses the first of `urls` that gives a valid response in time, and
 * never rejects. Redirects are never followed, because an untrusted response could otherwise direct this member's requests
 * to any address.
 */
export interface PeerQueries {
  /** GET /members, with the cluster ID from the response header. */
  members: Query<MemberList>;
  /** GET /version. `cluster` is null while the cluster has no version. */
  version: Query<{ readonly cluster: string | null }>;
  /** GET /downgrade/enabled. */
  downgradeEnabled(urls: readonly string[], timeoutMs: number): Promise<DowngradeOutcome | Unreachable>;
  /** Fetches a member's status report. Default: none is available. */
  report?(
    member: Member,
    clusterId: bigint,
    timeoutMs: number,
  ): Promise<{ readonly kind: string; readonly report?: SelfReport }>;
}

type Query<Answer> = (
  urls: readonly string[],
  timeoutMs: number,
) => Promise<({ readonly kind: "answered" } & Answer) | Unreachable>;

export interface MemberList {
  readonly clusterId: bigint;
  readonly members: readonly Member[];
}

export interface NameService {
  /** SRV records of "_service._tcp.domain". Rejects if there are none. */
  services(name: string): Promise<readonly ServiceRecord[]>;
  /** IP addresses of a host, at least one. Rejects if there are none. */
  addresses(host: string): Promise<readonly string[]>;
}

export interface ServiceRecord {
  /** The target host, with or without a trailing dot. */
  readonly target: string;
  readonly port: number;
  /** Priority and weight as in RFC 2782. Both default to 0. */
  readonly priority?: number;
  readonly weight?: number;
}

/** The part of the discovery cluster's API that v3 discovery uses. Calls reject if that cluster does not respond. */
export interface Registry {
  /** Reads one key, or all keys in [key, rangeEnd). */
  range(key: string, rangeEnd?: string): Promise<RegistryView>;
  put(key: string, value: string): Promise<void>;
  /** Watches puts in [key, rangeEnd), starting at `fromRevision`. */
  watch(key: string, rangeEnd: string, fromRevision: number): RegistryWatch;
  close(): void;
}

export interface RegistryRow {
  readonly key: string;
  readonly value: string;
  readonly createRevision: number;
}

export interface RegistryView {
  readonly revision: number;
  readonly rows: readonly RegistryRow[];
}

export interface RegistryWatch {
  /** Resolves with the rows that were put since the last call, at least one. Rejects if the watch has failed. */
  next(): Promise<readonly RegistryRow[]>;
  cancel(): void;
}
