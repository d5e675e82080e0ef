/**
 * A running member's part in a rescue or a restore. Twice a second it brings its roster up to date and looks for a staged directory. A
 * cluster that has replaced its own says so when it rejects a stream (lineage.ts).
 * If its database is damaged, it also asks the others whether one of them could give it a whole one (mending.ts).
 */
import type { Interruption } from "@quorate/lifecycle";
import { encodeRoster, rosterOf } from "@quorate/lifecycle/directory/roster";
import { LineageInquiry } from "@quorate/lifecycle/disaster-recovery/lineage";
import { type Member, mayStopToMend } from "@quorate/member";
import { VERSIONS } from "@quorate/membership";
import { NO_NODE } from "@quorate/raft";
import { type Intervals, type Log, throwIfBroken } from "@quorate/world";
import { type PeerClient, supersessionIn } from "../peers/peer-client.ts";
import { stagedIn, withdraw } from "./directories.ts";
import { writeRoster } from "./roster.ts";

const LOOK_EVERY_MS = 500;

interface RecoveryWatchOptions {
  readonly member: Member;
  readonly client: Pick<PeerClient, "databaseOffer" | "supersession">;
  readonly dataDirectory: string;
  readonly log: Log;
  /** May be called more than once. */
  readonly replaced: (interruption: Interruption) => void;
}

/** What a member that is connected has said when it was asked for its database. */
interface Answer {
  readonly id: bigint;
  readonly offer: Awaited<ReturnType<PeerClient["databaseOffer"]>>;
}

export class RecoveryWatch {
  /** The member is not stopped for mending before this monotonic time. */
  mendsFromMs = 0;
  readonly #options: RecoveryWatchOptions;
  readonly #inquiry: LineageInquiry;
  #writtenRoster = "";
  #isSeeking = false;

  constructor(options: RecoveryWatchOptions) {
    this.#options = options;
    this.#inquiry = new LineageInquiry(options);
  }

  start(intervals: Intervals): void {
    intervals.every(LOOK_EVERY_MS, () => {
      this.keepRoster();
      this.#lookForSuccessor();
      void this.#seekDatabase();
    });
  }

  async #seekDatabase(): Promise<void> {
    const { member, client, replaced } = this.#options;
    const { damage, membership, backend } = member.state;
    if (damage.text === null || this.#isSeeking || member.options.clock.monotonicMs() < this.mendsFromMs) return;
    this.#isSeeking = true;
    const versions = { serverVersion: VERSIONS.etcd, minClusterVersion: VERSIONS.minCluster };
    const local = { memberId: member.id, clusterId: membership.clusterId, ...versions, peerUrls: [] };
    const others = membership.members().filter(({ id }) => id !== member.id);
    const answers: Answer[] = [];
    await Promise.all(
      others.map(async ({ id, peerUrls }) => {
        answers.push({ id, offer: await client.databaseOffer(peerUrls, local, backend.flushedIndex) });
        const connected = answers.filter((each) => member.network.activeSinceMs(each.id) !== null);
        const voters = membership.voters().map((each) => each.id);
        // The leader's snapshot may have replaced the database meanwhile.
        if (damage.text !== null && mayStopToMend(member.id, voters, connected)) replaced({ kind: "repairOffered" });
      }),
    );
    this.#isSeeking = false;
  }

  /** See {@link LineageInquiry.rejectedBy}. */
  streamRejected(by: bigint, supersession: string): void {
    this.#inquiry.rejectedBy(by, supersessionIn(supersession));
  }

  /** See {@link LineageInquiry.askOthers}. */
  askOthers(): Promise<void> {
    return this.#inquiry.askOthers();
  }

  keepRoster(): void {
    const { member, dataDirectory, log } = this.#options;
    const encoded = encodeRoster(rosterOf(member));
    if (encoded === this.#writtenRoster) return;
    this.#writtenRoster = encoded;
    try {
      writeRoster(dataDirectory, encoded);
    } catch (error) {
      throwIfBroken(error);
      log.warn("cannot write down who the members are", { error });
    }
  }

  #lookForSuccessor(): void {
    const { member, dataDirectory, log, replaced } = this.#options;
    const kind = stagedIn(dataDirectory);
    if (kind === null) return;
    const { isLeader, leader } = member.consensus;
    // A learner remembers a leader that is gone.
    const isLed = isLeader || (leader !== NO_NODE && member.network.activeSinceMs(leader) !== null);
    if (kind !== "rescued" || !isLed) return replaced({ kind: "staged" });
    // The others are back, and may have acknowledged writes that the rescued copy lacks.
    if (withdraw(dataDirectory, kind)) log.warn("the rescue is called off, because the cluster has a leader again");
  }
}
