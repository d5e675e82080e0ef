/**
 * Gets an observer a member's whole database when no member has the entries that it needs next. Raft sees it as the leader's snapshot, and
 * it is installed as a follower's is (snapshots/snapshot-installation.ts). One is fetched at a time.
 *
 *   begin ─▶ the file arrives ─▶ it is read, and raft takes it up ─▶ ended
 *                 └─ failed ─────────────┴─▶ ended: the next attempt waits, and asks another member
 *
 * A repair (startup/database-repair.ts) uses the same transfer, with other retries: its member is closed, so it polls for offers, drops a donor that
 * has failed, and gives up in favour of a rejoin. An observer runs, knows the members' positions from its streams, and never gives up.
 */
import { idText } from "@quorate/membership";
import { Backoff, NO_BYTES } from "@quorate/platform";
import { Message, MessageType, NO_NODE, term } from "@quorate/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { PeerNetworkCallbacks } from "../consensus/peer-network.ts";
import type { MemberOptions } from "../member-options.ts";
import type { MemberConnection } from "./member-connection.ts";
import type { FetchedDatabase, UpstreamLink } from "./replication-stream.ts";

export interface DatabaseFetchDeps {
  readonly observerId: bigint;
  readonly consensus: Pick<Consensus, "lastEntry" | "term">;
  readonly link: Pick<UpstreamLink, "fetchDatabase">;
  readonly snapshots: Pick<PeerNetworkCallbacks, "receiveSnapshot">;
}

export interface DatabaseFetchListener {
  /** The file has come from this member, and is being read. */
  arrived(donor: MemberConnection): void;
  /** Raft may have forgotten its leader over the snapshot, and has to be told again within this call. */
  ended(): void;
}

/** After a failure the next attempt waits: 1, 3, 7 … ticks, up to so many election timeouts. */
const BACKOFF_ELECTIONS_MAX = 30;

export class DatabaseFetch {
  /** How many databases were fetched and installed. */
  count = 0;
  readonly #deps: DatabaseFetchDeps;
  readonly #options: Pick<MemberOptions, "electionTicks" | "log">;
  readonly #listener: DatabaseFetchListener;
  /** Not null from the request for a database until raft has heard of it. `index` is the database's once it has come, and 0 before. */
  #underWay: { readonly donor: MemberConnection; readonly cancel: () => void; index: number } | null = null;
  /** How often each member's database could not be fetched since the last success. */
  #failures = new WeakMap<MemberConnection, number>();
  /** In ticks. */
  readonly #backoff: Backoff;
  #failureCount = 0;
  #waitTicks = 0;
  #isStopped = false;

  constructor(
    deps: DatabaseFetchDeps,
    options: Pick<MemberOptions, "electionTicks" | "log">,
    listener: DatabaseFetchListener,
  ) {
    this.#deps = deps;
    this.#options = options;
    this.#listener = listener;
    this.#backoff = new Backoff({ minMs: 1, maxMs: BACKOFF_ELECTIONS_MAX * options.electionTicks + 1 });
  }

  get isUnderWay(): boolean {
    return this.#underWay !== null;
  }

  /** The index of this member's database that is being read; 0 if there is none. */
  indexFrom(connection: MemberConnection): number {
    return connection === this.#underWay?.donor ? this.#underWay.index : 0;
  }

  /**
   * Returns the members among `connections` that may be asked for their database now. Only those that have failed least often count, because
   * a member's standing does not show that its database is damaged, or that its disk has no room for a copy.
   */
  donorsAmong(connections: readonly MemberConnection[]): MemberConnection[] {
    if (this.#waitTicks > 0) return [];
    const ahead = connections.filter(({ status }) => status!.appliedIndex > this.#deps.consensus.lastEntry.index);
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

  /** Gives a transfer up whose giver's line has ended. A giver that is merely silent may be busy with the file. */
  checkDonor(): void {
    if (this.#underWay?.donor.status === null) this.#underWay.cancel();
  }

  /** Call once a heartbeat. */
  tick(): void {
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
    // Raft takes the sender for its leader, and who leads may change while the file is read.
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
