/**
 * The outside as discovery sees it, real or in a test: other members, DNS, and the cluster that v3 discovery keeps its keys in.
 */

import type { Member } from "@quorate/membership";
import type { Clock, Log, Timers } from "@quorate/platform";
import type { DiscoveryConfig } from "./initial-cluster.ts";

export interface DiscoveryDeps {
  readonly peers: PeerQueries;
  readonly names: NameService;
  /** A client of the cluster that v3 discovery keeps its keys in. Throws BootstrapError for a bad configuration. */
  openRegistry(discovery: DiscoveryConfig): Registry;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
}

/**
 * Single requests to the peer port of another member. They reject if no good answer comes in time. Redirects are never followed:
 * a stranger's answer could otherwise make this member send requests to any address.
 */
export interface PeerQueries {
  /** GET /members, and the cluster's id from the header of the answer. */
  members(url: string, timeoutMs: number): Promise<MemberList>;
  /** GET /version, as the server writes it; `cluster` may be "not_decided". */
  version(url: string, timeoutMs: number): Promise<{ readonly server: string; readonly cluster: string }>;
  /** GET /downgrade/enabled. */
  downgradeEnabled(url: string, timeoutMs: number): Promise<boolean>;
}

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
  /** With or without the dot at its end. */
  readonly target: string;
  readonly port: number;
  /** As in RFC 2782. Default of both: 0. */
  readonly priority?: number;
  readonly weight?: number;
}

/** The other cluster's API, as far as v3 discovery uses it. Calls reject if the cluster does not answer. */
export interface Registry {
  /** The row of a key, or all rows of [key, rangeEnd). */
  range(key: string, rangeEnd?: string): Promise<RegistryView>;
  put(key: string, value: string): Promise<void>;
  /** Watches puts into [key, rangeEnd) from a revision on. */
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
  /** Resolves with the rows that were put since the last call, at least one. Rejects when the watch has broken. */
  next(): Promise<readonly RegistryRow[]>;
  cancel(): void;
}
