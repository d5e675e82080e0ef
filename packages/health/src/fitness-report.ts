/** A member's judgment of how well it serves its clients (member/src/fitness, decision 0021). */

/**
 * - "fit": the member serves without long waits;
 * - "impaired": its requests keep waiting for longer than an election timeout, and the other members are not known to do
 *   better;
 * - "unfit": it is impaired, and a quorum of the other voters serves promptly, or is out of its reach.
 */
export type FitnessVerdict = "fit" | "impaired" | "unfit";

/**
 * What the probes of one peer show. A peer whose process is paused or starved also looks like "large-packets", "loss" or
 * "slow", so the peer's own report has to rule that out.
 *
 * - "no-connection": new TCP connections are refused or time out;
 * - "large-packets": TCP connections open, but TLS handshakes or padded probes get no response;
 * - "loss": some round trips are quick, and others take as long as TCP's retransmissions;
 * - "slow": every round trip is long, as on a saturated link.
 */
export type LinkFault = "no-connection" | "large-packets" | "loss" | "slow";

/**
 * What a member's requests wait for.
 *
 * - "disk": its own WAL;
 * - "cpu": its own event loop, or the applying of entries that it has;
 * - "no-leader": it knows no leader, or gets no heartbeats;
 * - "replication": entries or responses from the leader. On the leader: responses from a quorum.
 */
export type DelayCause = "disk" | "cpu" | "no-leader" | "replication";

export interface FitnessReport {
  readonly verdict: FitnessVerdict;
  /** True if the member sends its clients to the others: it is unfit, and the feature gate is on. */
  readonly isRedirecting: boolean;
  /** The longest wait of the last election timeout. */
  readonly delayMs: number;
  /** The chief cause of the recent waits. Absent if none took half an election timeout. */
  readonly cause?: DelayCause;
  /** The replication lag: for how long the member has known of an entry that it has not applied. */
  readonly lagMs: number;
  /** The peers whose probes show a fault, by hexadecimal member ID. */
  readonly faultyLinks: readonly { readonly id: string; readonly fault: LinkFault }[];
  /** The IDs of the peers that have just reported waits for CPU time. Absent if there are none. */
  readonly starvedPeers?: readonly string[];
  /** True if this follower is sound, and the leader's responses or entries keep reaching it late. */
  readonly suspectsLeader: boolean;
  /** The slow leader that this member has helped to replace within the last 600 election timeouts. */
  readonly deposed?: { readonly id: string; readonly agoMs: number };
}
