/**
 * Downloads a member's whole database for an observer, when no member still has the Raft entries that the observer
 * needs next. The member that provides the database is called the donor. Only one download runs at a time.
 *
 * 1. The observer downloads the database file from the donor.
 * 2. The file is passed to the observer's Raft instance as a snapshot, and is installed as on a follower.
 * 3. If either step fails, the observer backs off and then tries another donor.
 *
 * A member that repairs its corrupt database (startup/database-repair.ts) uses the same transfer, but retries
 * differently. That member is not serving, so it polls for donors, drops a donor that has failed, and as a last resort
 * rejoins the cluster. An observer keeps running, knows the members' log positions from its replication streams, and
 * retries forever.
 */

import { areOtherHistories } from "@quorate/api";
import { idText } from "@quorate/membership";
import { Backoff, NO_BYTES } from "@quorate/platform";
import { Message, MessageType, NO_NODE, term } from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { PeerNetworkCallbacks } from "../consensus/peer-network.ts";
import { nameHistory } from "../history-ids.ts";
import type { MemberOptions } from "../member-options.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { continuesCluster } from "./divergence-check.ts";
import type { MemberConnection } from "./member-connection.ts";
import type { FetchedDatabase, UpstreamLink } from "./replication-stream.ts";

export interface DatabaseFetchDeps {
  readonly observerId: bigint;
  readonly consensus: Pick<Consensus, "lastEntry" | "term">;
  readonly link: Pick<UpstreamLink, "fetchDatabase">;
  readonly snapshots: Pick<PeerNetworkCallbacks, "receiveSnapshot">;
  readonly state: Pick<StateMachine, "confState">;
}

export interface DatabaseFetchListener {
  /** Called when the database file has arrived from `donor`, the member that provides it, and is being loaded. */
  arrived(donor: MemberConnection): void;
  /**
   * Called when the database download has succeeded or failed. Raft may have forgotten its leader while handling the
   * snapshot, so this callback must synchronously tell Raft again who the leader is.
   */
  ended(): void;
  /** Called at most once per tick for each member that has failed to show the observer's history in time. */
  unproven(member: MemberConnection): void;
}

/** The maximum backoff after a failed fetch, in election timeouts. The delay grows as 1, 3, 7 … ticks. */
const BACKOFF_ELECTIONS_MAX = 30;
/** How long an observer waits for a donor with its history ID, in election timeouts. */
const HISTORY_WAIT_ELECTIONS = 30;

export class DatabaseFetch {
  /** The number of databases fetched and installed. */
  count = 0;
  readonly #deps: DatabaseFetchDeps;
  readonly #options: MemberOptions;
  readonly #listener: DatabaseFetchListener;
  /**
   * The fetch in progress, from the request until Raft has processed the snapshot. `index` is the database's applied
   * index once the file has arrived, and 0 before.
   */
  #underWay: { readonly donor: MemberConnection; readonly cancel: () => void; index: number } | null = null;
  /** The number of failed database downloads from each member since the last successful download. */
  #failures = new WeakMap<MemberConnection, number>();
  /** Computes the retry delay, in ticks. */
  readonly #backoff: Backoff;
  #failureCount = 0;
  #waitTicks = 0;
  /** For how many ticks in a row the observer has found only members that may have another history. */
  #historyWaitTicks = 0;
  /** True if {@link donorsAmong} has found that in the current tick. */
  #awaitsHistory = false;
  #isStopped = false;

  constructor(deps: DatabaseFetchDeps, options: MemberOptions, listener: DatabaseFetchListener) {
    this.#deps = deps;
    this.#options = options;
    this.#listener = listener;
    this.#backoff = new Backoff({ minMs: 1, maxMs: BACKOFF_ELECTIONS_MAX * options.electionTicks + 1 });
  }

  get isUnderWay(): boolean {
    return this.#underWay !== null;
  }

  /** Returns the applied index of the database that is being loaded from this member; 0 if there is none. */
  indexFrom(connection: MemberConnection): number {
    return connection === this.#underWay?.donor ? this.#underWay.index : 0;
  }

  /**
   * Returns the members from which the observer may download a database now: those with the fewest failed downloads.
   * Past failures are the only guide, because a member's status does not show that its database is corrupt or that its
   * disk has no space for a copy.
   *
   * A download overwrites the observer's data, which may be the last copy of another history's writes, and a member
   * with a short Raft log cannot notice that. So a donor must have the observer's history ID. An ID may stay unknown,
   * as while etcd is a member, and then the donor must prove that it {@link continuesCluster}. If no member qualifies
   * in time, the observer counts as diverged.
   */
  donorsAmong(connections: readonly MemberConnection[]): MemberConnection[] {
    const { electionTicks, identity, log } = this.#options;
    const { consensus, state } = this.#deps;
    const own = identity?.historyId ?? 0n;
    const hasWaited = this.#historyWaitTicks >= HISTORY_WAIT_ELECTIONS * electionTicks;
    const statuses = connections.map(({ status }) => status!);
    const all = connections.filter(({ status }) => status!.appliedIndex > consensus.lastEntry.index);
    const ahead = all.filter(({ status }) =>
      own === 0n || (hasWaited && status!.historyId === 0n)
        ? consensus.lastEntry.index === 0 || continuesCluster(status!, statuses, state.confState)
        : status!.historyId === own && !areOtherHistories(nameHistory(identity), nameHistory(status!)),
    );
    const hasLeader = all.some(({ status }) => status!.leader !== NO_NODE);
    if (ahead.length === 0 && hasLeader && !this.#awaitsHistory) {
      if (this.#historyWaitTicks === 0)
        log.info("waiting for a member to show this observer's history, before fetching its database");
      if (hasWaited) for (const connection of all) this.#listener.unproven(connection);
    }
    this.#awaitsHistory ||= hasLeader && (ahead.length === 0 || hasWaited);
    if (this.#waitTicks > 0) return [];
    const fewest = Math.min(...ahead.map((connection) => this.#failuresOf(connection)));
    return ahead.filter((connection) => this.#failuresOf(connection) === fewest);
  }

  begin(donor: MemberConnection): void {
    const { consensus, link } = this.#deps;
    const lastIndex = consensus.lastEntry.index;
    this.#options.log.info("fetching a member's database, because its Raft log does not reach back far enough", {
      "remote-peer-id": idText(donor.status!.id),
      "last-index": lastIndex,
    });
    const cancel = link.fetchDatabase(donor.urls, lastIndex + 1, (outcome) => {
      if (outcome instanceof Error) this.#end(outcome);
      else this.#install(outcome);
    });
    this.#underWay = { donor, cancel, index: 0 };
  }

  /**
   * Cancels the download if the replication stream to the member that provides the database has closed, or that
   * member has found a divergence. A stream that is open but silent does not cancel the download, because that member
   * might be busy writing the file.
   */
  checkDonor(): void {
    if (this.#underWay !== null && this.#underWay.donor.status?.hasDiverged !== false) this.#underWay.cancel();
  }

  /** Advances the backoff and the wait for a history ID. Call once per heartbeat interval. */
  tick(): void {
    this.#historyWaitTicks = this.#awaitsHistory ? this.#historyWaitTicks + 1 : 0;
    this.#awaitsHistory = false;
    if (this.#waitTicks > 0) this.#waitTicks--;
  }

  stop(): void {
    this.#isStopped = true;
    this.#underWay?.cancel();
  }

  #failuresOf(connection: MemberConnection): number {
    return this.#failures.get(connection) ?? 0;
  }

  #install({ path, metadata, checkpoint }: FetchedDatabase): void {
    const { consensus, observerId, snapshots } = this.#deps;
    this.#options.log.info("reading the database of a member", { "checkpoint-bytes": checkpoint?.length ?? 0 });
    const underWay = this.#underWay!;
    underWay.index = metadata.index;
    this.#listener.arrived(underWay.donor);
    // The snapshot message has no sender, because Raft would treat the sender as its leader, and the leader may change
    // while the file is loaded.
    const message = new Message(MessageType.Snap, observerId, NO_NODE);
    message.term = term(Math.max(consensus.term, metadata.term));
    message.snapshot = { data: NO_BYTES, metadata };
    snapshots.receiveSnapshot(message, path, (error) => this.#end(error), checkpoint);
  }

  #end(error: Error | null): void {
    const { log } = this.#options;
    if (this.#isStopped) return;
    const { donor } = this.#underWay!;
    this.#underWay = null;
    if (error === null) {
      this.count++;
      this.#failures = new WeakMap();
      this.#failureCount = 0;
    } else {
      log.warn("failed to get the database of a member", { error });
      this.#failures.set(donor, this.#failuresOf(donor) + 1);
      this.#failureCount++;
    }
    this.#waitTicks = this.#backoff.delayMs(this.#failureCount + 1) - 1;
    this.#listener.ended();
  }
}
