import type { StorageCorruptError } from "@quorate/mvcc";
import type { PeerNetwork, PeerNetworkCallbacks } from "./consensus/peer-network.ts";
import type { FetchVersions } from "./leader/leader-tasks.ts";
import type { UpstreamLink } from "./observer/replication-stream.ts";
import type { OpenWitness } from "./witness-manager.ts";

export interface MemberCallbacks {
  /** Sends the responses written since the last call. */
  flush(): void;
  /**
   * Called on a fatal error. The process must exit, unless the error is MemberHalted, LogRollbackDetected,
   * HistoryDiverged, ObserverDiverged or ObserverCloned. After one of those errors the process may keep running,
   * provided that it closes all connections immediately and stops the member.
   */
  failed(error: Error): void;
  /**
   * Called when the database is found to be corrupt; the member keeps running if it can
   * (state-machine/corruption-tracker.ts). Must not call back into the member.
   */
  corruptionFound?(error: StorageCorruptError): void;
  /**
   * Called when the leader's snapshot has replaced the corrupt database, or a compaction has repaired it. Must not call
   * back into the member.
   */
  corruptionCleared?(): void;
  /** Called when the member knows a leader and has published its name, so that clients can be served. */
  ready(): void;
  /** Called when the member was removed from the cluster. The process should shut down gracefully. */
  removed(): void;
  /** Called when nothing has been written for a while, which is a good moment to release memory. */
  idle(): void;
}

/** The dependencies through which a member reaches its peers. */
export interface PeerDeps {
  /** Creates the network, which must not call back before `Member.start`. */
  readonly network: (callbacks: PeerNetworkCallbacks) => PeerNetwork;
  readonly fetchVersions: FetchVersions;
  /** The connections to the cluster's members, which an observer uses instead of `network`. */
  readonly upstream?: UpstreamLink | undefined;
  /** Opens the storage of a witness. By default, the member cannot reach one. */
  readonly openWitness?: OpenWitness | undefined;
  /** Called on the leader that has removed a witness which the cluster had outgrown. Its record should be deleted. */
  readonly witnessRetired?: ((witness: { readonly location: string }) => void) | undefined;
}
