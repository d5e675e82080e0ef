/**
 * Decides whether the link to one peer is active, which is what `PeerNetwork.activeSinceMs` reports. Membership changes
 * and leadership transfers count only on active peers. The server's transport and the simulator's both run this class.
 *
 *   inactive ── a dial or POST succeeds, or a recheck finds the streams working ──▶ active
 *            ◀── a dial, read, write or POST fails ──
 */
import type { Clock } from "@quorate/platform";
import type { NodeId } from "@quorate/raft";
import type { PeerNetworkCallbacks } from "../consensus/peer-network.ts";

export class LinkActivity {
  readonly #id: NodeId;
  readonly #clock: Clock;
  #activeSinceMs: number | null = null;
  #failedMs = Number.NEGATIVE_INFINITY;

  constructor(id: NodeId, clock: Clock) {
    this.#id = id;
    this.#clock = clock;
  }

  /** The monotonic time since which the peer has been continuously reachable, or null if it is unreachable. */
  get activeSinceMs(): number | null {
    return this.#activeSinceMs;
  }

  /** Call when a stream has opened or a POST has succeeded. Returns true if the link was inactive. */
  activate(): boolean {
    if (this.#activeSinceMs !== null) return false;

    this.#activeSinceMs = this.#clock.monotonicMs();
    return true;
  }

  /** Call when a dial, read, write or POST has failed, or the link is shut down. Returns true if the link was active. */
  deactivate(): boolean {
    const wasActive = this.#activeSinceMs !== null;
    this.#activeSinceMs = null;
    this.#failedMs = this.#clock.monotonicMs();
    return wasActive;
  }

  /**
   * Call at each link heartbeat. A POST can fail while the streams stay open, and then nothing else would ever activate
   * the link. Returns true if this call has activated it.
   *
   * `heardMs` is the monotonic time of the last bytes on the peer's quieter stream, or -Infinity unless all streams are
   * open in both directions.
   */
  recheck(heardMs: number, member: Pick<PeerNetworkCallbacks, "needsSnapshot">): boolean {
    const isHeardSinceFailure = heardMs > this.#failedMs;
    if (this.#activeSinceMs !== null || !isHeardSinceFailure) return false;

    // A peer that needs a snapshot stores no entries, although its streams work. After a failed transfer it must not
    // count toward the quorum that a membership change leaves.
    if (member.needsSnapshot(this.#id)) return false;

    return this.activate();
  }
}
