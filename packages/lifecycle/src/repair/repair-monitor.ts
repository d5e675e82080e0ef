/**
 * Decides when a member that serves with a corrupt database stops for a repair: after its backoff, and as soon as the
 * other members' responses allow it (mayStopToRepair in member/src/startup/database-repair.ts).
 */
import { type DatabaseOffer, fanOut, type Member, mayStopToRepair } from "@quorate/member";
import type { Member as Peer } from "@quorate/membership";
import type { Disk } from "@quorate/platform";
import { readMarker } from "../directory/markers.ts";

export interface RepairMonitorOptions {
  readonly member: Member;
  /** Asks a peer whether it can donate a database that has applied the entry at `leastIndex`. Never rejects. */
  readonly askForOffer: (peer: Peer, leastIndex: number) => Promise<DatabaseOffer>;
  /** Called when the member should stop for a repair, possibly more than once. */
  readonly offered: () => void;
}

export class RepairMonitor {
  readonly #options: RepairMonitorOptions;
  /** The monotonic time before which no donor is queried. */
  #notBeforeMs = 0;
  #isAsking = false;

  constructor(options: RepairMonitorOptions) {
    this.#options = options;
  }

  /** Suspends the requests to donors for `delayMs`. */
  backOff(delayMs: number): void {
    this.#notBeforeMs = this.#options.member.options.clock.monotonicMs() + delayMs;
  }

  /** Call periodically. Does nothing while the database is intact, or an earlier call waits for answers. */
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
      // The leader's snapshot may have replaced the database meanwhile.
      if (corruption.text !== null && mayStopToRepair(member.id, voters, connected)) offered();
    });
    this.#isAsking = false;
  }
}

/**
 * Restores an opened member's knowledge of corruption that an earlier run found, which it might not encounter again for
 * a long time. Returns the marker file's text; null if there is none. Throws the system's error.
 */
export function recallCorruption(member: Member, dataDirectory: string, disk: Disk): string | null {
  const text = readMarker(dataDirectory, "corrupt", disk);
  if (text === null) return null;
  member.state.corruption.recall(text);
  member.state.recheckCorruption();
  return text;
}
