/**
 * Decides when a member that is serving with a corrupt database stops, so that it can fetch an intact database from a
 * peer. The member first waits for its backoff delay. It then stops as soon as the other members' responses show that
 * stopping is safe (mayStopToRepair in member/src/startup/database-repair.ts).
 */
import { type DatabaseOffer, fanOut, type Member, mayStopToRepair } from "@quorate/member";
import type { Member as Peer } from "@quorate/membership";
import type { Disk } from "@quorate/platform";
import { readMarker } from "../directory/markers.ts";

export interface RepairMonitorOptions {
  readonly member: Member;
  /**
   * Asks a peer whether it can supply a copy of its database, with all entries up to `leastIndex` applied. Never
   * rejects.
   */
  readonly askForOffer: (peer: Peer, leastIndex: number) => Promise<DatabaseOffer>;
  /** Called when the member should stop for a repair, possibly more than once. */
  readonly offered: () => void;
}

export class RepairMonitor {
  readonly #options: RepairMonitorOptions;
  /** The monotonic time before which no peer is asked for an intact database. */
  #notBeforeMs = 0;
  #isAsking = false;

  constructor(options: RepairMonitorOptions) {
    this.#options = options;
  }

  /** Suspends the requests to peers for an intact database, for `delayMs`. */
  backOff(delayMs: number): void {
    this.#notBeforeMs = this.#options.member.options.clock.monotonicMs() + delayMs;
  }

  /**
   * Asks the peers whether they can supply an intact database. Call periodically. Does nothing while the local database
   * is intact, or while an earlier call is still waiting for responses.
   */
  async check(): Promise<void> {
    const { member, askForOffer, offered } = this.#options;
    const { corruption, membership, backend } = member.state;
    if (corruption.text === null || this.#isAsking || member.options.clock.monotonicMs() < this.#notBeforeMs) return;
    this.#isAsking = true;
    const others = membership.members().filter(({ id }) => id !== member.id);
    const answers: { readonly id: bigint; readonly offer: DatabaseOffer }[] = [];
    await fanOut(others, async (peer) => {
      const offer = await askForOffer(peer, backend.flushedIndex);
      answers.push({ id: peer.id, offer });
      const connected = answers.filter(({ id }) => member.network.activeSinceMs(id) !== null);
      const voters = membership.voters().map(({ id }) => id);
      // Check for corruption again, because a snapshot from the leader may have replaced the corrupt database while the
      // requests were in flight.
      if (corruption.text !== null && mayStopToRepair(member.id, voters, connected)) offered();
    });
    this.#isAsking = false;
  }
}

/**
 * Marks a newly opened member's database as corrupt if an earlier process has recorded corruption in the file
 * member/damaged. Otherwise the corruption could go unnoticed until the member happens to read the same data again.
 * Returns the file's text; null if there is no such file. Throws if the file cannot be read.
 */
export function recallCorruption(member: Member, dataDirectory: string, disk: Disk): string | null {
  const text = readMarker(dataDirectory, "corrupt", disk);
  if (text === null) return null;
  member.state.corruption.recall(text);
  member.state.recheckCorruption();
  return text;
}
