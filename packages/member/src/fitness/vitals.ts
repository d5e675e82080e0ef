/** What members tell each other about their fitness, in the request and in the response of each probe. */

/** The sender's state. A later release may add fields, which are ignored. */
export interface Vitals {
  readonly term: number;
  /** The index of the last entry in the sender's Raft log. A follower learns from the leader's what it has not received. */
  readonly lastIndex: number;
  /** True if the sender is ready, is not impaired, and has just had an election timeout without a noticeable delay. */
  readonly isServing: boolean;
  readonly isImpaired: boolean;
  /** True if anything has recently waited for half an election timeout at the sender. Its peers then probe more often. */
  readonly isWaiting: boolean;
  /** True if that wait took a whole election timeout. Idle followers then test themselves, so that they can be compared. */
  readonly isWaitingLong: boolean;
  /** True if the sender is waiting for CPU time. It may then be too slow to tell an operator itself. */
  readonly isStarved: boolean;
  /** True if the sender is a leader whose link is busy with a snapshot. */
  readonly isSendingSnapshot: boolean;
  /** True if the sender would take part in deposing the leader of `term`. */
  readonly wantsNewLeader: boolean;
}

export interface Probe {
  readonly vitals: Vitals;
  /** If true, the probe opens a connection of its own, which tests the peer's port. */
  readonly isOnNewConnection: boolean;
  /** If true, the request is larger than one packet, and so is the response of a peer that sends vitals. */
  readonly isPadded: boolean;
}

export type ProbeOutcome =
  /** `roundTripMs` does not include connecting. `vitals` is null from etcd. */
  | { readonly kind: "answered"; readonly roundTripMs: number; readonly vitals: Vitals | null }
  /** Nothing listens at the peer's address, so its process is taken to have exited. */
  | { readonly kind: "refused" }
  /** No TCP connection came about, for any other reason. */
  | { readonly kind: "unconnected" }
  /** There was a TCP connection, on which the TLS handshake or the request timed out. */
  | { readonly kind: "unanswered" }
  /** The connection broke, a certificate was rejected, or the response had an error status. */
  | { readonly kind: "failed" };
