/** What the registry service (registry-service.ts) needs from its machine. The server and the simulator supply it. */
import type { Clock, Log, Timers } from "@quorate/platform";
import type { Registry, RegistryParts } from "./registry.ts";

export interface StoredRegistry {
  /** Empty if there is none, or if it is lost. */
  readonly registry: Registry;
  /** What the spool holds; see {@link RegistryStorage.readSpool}. */
  readonly spooled: Registry;
  /** Null if the stored registry is intact or there never was one. Otherwise says why it is lost. */
  readonly loss: string | null;
}

export interface RegistryStorage {
  load(): StoredRegistry;
  /** Replaces the stored registry atomically and durably. Calls never overlap. Rejects with system errors. */
  save(encoded: string): Promise<void>;
  /**
   * Reads the spool, in which commands on this machine leave records. Resolves with null if it is empty. `remove`
   * deletes what was read. Neither rejects.
   */
  readSpool(): Promise<{ readonly registry: Registry; remove(): Promise<void> } | null>;
}

export interface RegistryMember {
  /** The member ID, in hexadecimal. */
  readonly id: string;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly isVoter: boolean;
  /** When this machine's Raft or replication stream to the member came up; null while it is down. */
  readonly activeSinceMs: number | null;
}

export interface RegistryObserver {
  readonly id: string;
  readonly name: string;
  readonly isConnected: boolean;
}

export interface RegistryCluster {
  /** This machine's member ID or observer ID, in hexadecimal. */
  selfId(): string;
  /** The current members, including this one. */
  members(): readonly RegistryMember[];
  /** True if the cluster has a witness, and so keeps its quorum with half of its voting members. */
  hasWitness(): boolean;
  /** The observers that replicate from this member or have lost their connection to it, except revoked ones. */
  observers(): readonly RegistryObserver[];
  /** The fingerprints of all CAs that may have issued a credential of this cluster. */
  cas(): readonly string[];
}

export interface RegistryRequest {
  /** The digest of the responder's registry that the caller has merged and stored. Empty if there is none. */
  readonly digest: string;
  /** True if the responder may hold the request for {@link HOLD_MS}, until its registry has another digest. */
  readonly waits: boolean;
  /** True if the responder should first merge the registries of a majority of the voters. Default: false. */
  readonly needsMajority?: boolean;
  /** True if the response may leave out what the registry with `digest` had. Default: false. */
  readonly acceptsDelta?: boolean;
}

export interface RegistryResponse {
  readonly kind: "registry";
  /** The encoded registry. Null if it has the digest in the request. */
  readonly encoded: string | null;
  /** Set if `encoded` is a delta ({@link RegistryRequest.acceptsDelta}): the digest of the whole registry. */
  readonly wholeDigest?: string;
  /** True if the responder has lost its stored registry, and so may lack revocations that it had confirmed. */
  readonly isLost: boolean;
  /** True if the responder has done what {@link RegistryRequest.needsMajority} asks. Default: false. */
  readonly hasMajority?: boolean;
}

export type FetchOutcome =
  | RegistryResponse
  /** The member rejects this observer's certificate, for the reason `why`. */
  | { readonly kind: "rejected"; readonly why: string }
  | { readonly kind: "unreachable" };

/** The longest time for which a member holds a request that waits for a change. */
export const HOLD_MS = 60_000;

export interface RegistryDeps {
  readonly storage: RegistryStorage;
  readonly cluster: RegistryCluster;
  /** Requests a member's registry at its peer URL. Always resolves, also after a timeout or an abort. */
  fetch(member: RegistryMember, request: RegistryRequest, signal?: AbortSignal): Promise<FetchOutcome>;
  /** Returns the part of a registry fetched from a member that may be merged into `own`. */
  admit(own: Registry, fetched: Registry): RegistryParts;
  /** Applies a change to the connections. It is called after the service's listeners. */
  enforce(): void;
  /** Returns a random ID for a revocation, in hexadecimal. */
  newId(): string;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
}
