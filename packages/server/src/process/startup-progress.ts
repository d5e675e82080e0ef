/**
 * Logs what a starting member is waiting for before it can serve clients. Otherwise an operator who starts the first of
 * three members would see no output until the second one runs.
 */

import type { Consensus, PeerNetwork, UpstreamConnection } from "@quorate/member";
import { type Member as ClusterMember, idText, type Membership } from "@quorate/membership";
import type { Log, Timers } from "@quorate/platform";
import { Intervals } from "@quorate/platform";
import { NO_NODE, type WitnessStatus } from "@quorate/raft";

/** The delay before the first check, and the interval between checks. A faster startup logs nothing. */
const CHECK_INTERVAL_MS = 3000;
/** An unchanged message is logged again after this many checks. */
const REPEAT_CHECKS = 10;

/** The parts of a starting member that show what it is waiting for. */
export interface StartedMember {
  readonly id: bigint;
  readonly consensus: Pick<Consensus, "leader" | "witnessStatus">;
  readonly state: { readonly membership: Pick<Membership, "voters"> };
  readonly network: Pick<PeerNetwork, "activeSinceMs">;
  /**
   * The connections over which an observer replicates from members. Null or absent unless this process is an observer.
   */
  readonly upstream?: { readonly connections: readonly UpstreamConnection[]; readonly isFetching: boolean } | null;
}

export class StartupProgress {
  readonly #intervals: Intervals;
  #text = "";
  #checks = 0;

  /** Logs what `member` is waiting for whenever that changes, and passes the message to `notify`, until {@link end}. */
  constructor(member: StartedMember, timers: Timers, log: Log, notify: (text: string) => void) {
    this.#intervals = new Intervals(timers);
    this.#intervals.every(CHECK_INTERVAL_MS, () => {
      const { text, isStuck, fields } = waitOf(member);
      if (text === this.#text && ++this.#checks % REPEAT_CHECKS !== 0) return;
      if (text !== this.#text) this.#checks = 0;
      this.#text = text;
      // Log a warning only if the operator has to act. Other reasons for waiting resolve on their own, though more
      // slowly on a busy host.
      if (isStuck) log.warn(text, fields);
      else log.info(text, fields);
      notify(text);
    });
  }

  end(): void {
    this.#intervals.stop();
  }
}

export interface Wait {
  readonly text: string;
  /** True if the wait lasts until the operator starts more members. */
  readonly isStuck: boolean;
  readonly fields: Readonly<Record<string, unknown>>;
}

/** Describes what a member that is not ready yet is waiting for. */
export function waitOf(member: StartedMember): Wait {
  if (member.upstream) return observersWaitOf(member.upstream, member.consensus.leader !== NO_NODE);
  const voters = member.state.membership.voters();
  if (voters.length === 0)
    return { text: "waiting for the cluster's leader to send its log", isStuck: false, fields: {} };
  const isReached = ({ id }: ClusterMember): boolean => id === member.id || member.network.activeSinceMs(id) !== null;
  const running = voters.filter(isReached);
  const unreachable = voters.filter((each) => !isReached(each));
  const { leader, witnessStatus } = member.consensus;
  const obstacle = witnessStatus === null || leader !== NO_NODE ? null : witnessObstacle(witnessStatus, voters);
  const quorum = Math.floor((voters.length + (witnessStatus === null ? 0 : 1)) / 2) + 1;
  const neededCount = witnessStatus !== null && obstacle === null ? quorum - 1 : quorum;
  const missingCount = neededCount - running.length;
  const fields = { running: running.map(nameOf), "not-reached": unreachable.map(addressOf) };
  if (missingCount > unreachable.length) return { text: `waiting, because ${obstacle}`, isStuck: true, fields };
  if (missingCount > 0) {
    const others = missingCount === 1 ? "one more member" : `${missingCount} more members`;
    const whom = unreachable.length === missingCount ? "" : "any of ";
    return {
      text:
        `waiting for ${others}, ${whom}${unreachable.map(addressOf).join(", ")}: ` +
        `${neededCount} of ${voters.length} have to run before clients are served${obstacle === null ? "" : `, because ${obstacle}`}`,
      isStuck: true,
      fields,
    };
  }
  return {
    text: leader === NO_NODE ? "waiting for the members to elect a leader" : "waiting for the leader's answer",
    isStuck: false,
    fields,
  };
}

/** Says why the witness does not vote for this member; null if it would. */
function witnessObstacle(
  { problem, error, lacksEntriesOf }: WitnessStatus,
  voters: readonly ClusterMember[],
): string | null {
  if (problem === "old data") {
    return "the witness's record shows that this member's data directory is an old copy, as after a revert of its VM or disk: put the newest copy back";
  }
  if (problem !== null) return `this member cannot use the witness (${error?.message ?? `its record is ${problem}`})`;
  if (lacksEntriesOf === null) return null;
  const holder = voters.find(({ id }) => id === lacksEntriesOf);
  const name = holder === undefined ? idText(lacksEntriesOf) : nameOf(holder);
  return `the witness does not vote for this member: ${name} may have acknowledged writes that this member lacks`;
}

function observersWaitOf(
  { connections, isFetching }: NonNullable<StartedMember["upstream"]>,
  hasLeader: boolean,
): Wait {
  if (isFetching) return { text: "waiting for a member's database to arrive", isStuck: false, fields: {} };
  if (hasLeader) return { text: "waiting for the cluster's latest entries", isStuck: false, fields: {} };
  const problems = connections
    .filter(({ status }) => status === null)
    .map(({ urls, problem }) => `${urls.join(" or ")}: ${problem || "no answer yet"}`);
  const what = problems.length < connections.length ? "the members to have a leader" : "a member to follow";
  return { text: [`waiting for ${what}`, ...problems].join("; "), isStuck: problems.length > 0, fields: {} };
}

function nameOf({ id, name }: ClusterMember): string {
  return name === "" ? idText(id) : name;
}

function addressOf(member: ClusterMember): string {
  return `${nameOf(member)} at ${member.peerUrls.join(" or ")}`;
}
