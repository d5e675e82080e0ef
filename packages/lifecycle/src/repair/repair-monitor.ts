/**
 * Decides when a member that serves with a corrupt database stops for a repair: after its backoff, and as soon as the answers of the
 * other members allow it (mayStopToMend in member/src/startup/database-repair.ts).
 */
import { type DatabaseOffer, fanOut, type Member, mayStopToRepair } from "@quorate/member";
import type { Member as Peer } from "@quorate/membership";
import type { Disk } from "@quorate/platform";
import { readMarker } from "../directory/markers.ts";

export interface RepairMonitorOptions {
  readonly member: Member;
  /** Asks another member whether it could give a database that has applied the entry at `leastIndex`. Never rejects. */
  readonly askForOffer: (peer: Peer, leastIndex: number) => Promise<DatabaseOffer>;
  /** The member should stop for a repair. May be called more than once. */
  readonly offered: () => void;
}

export class RepairMonitor {
  readonly #options: RepairMonitorOptions;
  /** Monotonic time. */
  #notBeforeMs = 0;
  #isAsking = false;

  constructor(options: RepairMonitorOptions) {
    this.#options = options;
  }

  /** No member is asked during this time. */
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
 * Tells an opened member of corruption that an earlier run has found, and that it might not come upon again for long. Returns the
 * marker's text; null if there is none. Throws the system's error.
 */
export function recallCorruption(member: Member, dataDirectory: string, disk: Disk): string | null {
  const text = readMarker(dataDirectory, "corrupt", disk);
  if (text === null) return null;
  member.state.corruption.recall(text);
  member.state.recheckCorruption();
  return text;
}
