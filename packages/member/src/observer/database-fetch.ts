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
import type { PeerNetworkOwner } from "../consensus/peer-network.ts";
import type { MemberOptions } from "../member-options.ts";
import type { MemberLine } from "./member-connection.ts";
import type { FetchedDatabase, UpstreamLink } from "./replication-stream.ts";

export interface DatabaseFetchParts {
  readonly observerId: bigint;
  readonly consensus: Pick<Consensus, "lastEntry" | "term">;
  readonly link: Pick<UpstreamLink, "fetchDatabase">;
  readonly snapshots: Pick<PeerNetworkOwner, "receiveSnapshot">;
}

export interface DatabaseFetchOwner {
  /** The file has come from this member, and is being read. */
  arrived(giver: MemberLine): void;
  /** Raft may have forgotten its leader over the snapshot, and has to be told again within this call. */
  ended(): void;
}

/** After a failure the next attempt waits: 1, 3, 7 … ticks, up to so many election timeouts. */
const PAUSE_ELECTIONS_MAX = 30;

export class DatabaseFetch {
  /** How many databases were fetched and installed. */
  count = 0;
  readonly #parts: DatabaseFetchParts;
  readonly #options: Pick<MemberOptions, "electionTicks" | "log">;
  readonly #owner: DatabaseFetchOwner;
  /** Not null from the request for a database until raft has heard of it. `index` is the database's once it has come, and 0 before. */
  #underWay: { readonly giver: MemberLine; readonly cancel: () => void; index: number } | null = null;
  /** How often each member's database could not be fetched since the last success. */
  #failures = new WeakMap<MemberLine, number>();
  /** In ticks. */
  readonly #backoff: Backoff;
  #failureCount = 0;
  #waitTicks = 0;
  #isStopped = false;

  constructor(
    parts: DatabaseFetchParts,
    options: Pick<MemberOptions, "electionTicks" | "log">,
    owner: DatabaseFetchOwner,
  ) {
    this.#parts = parts;
    this.#options = options;
    this.#owner = owner;
    this.#backoff = new Backoff({ minMs: 1, maxMs: PAUSE_ELECTIONS_MAX * options.electionTicks + 1 });
  }

  get isUnderWay(): boolean {
    return this.#underWay !== null;
  }

  /** The index of this member's database that is being read; 0 if there is none. */
  indexFrom(line: MemberLine): number {
    return line === this.#underWay?.giver ? this.#underWay.index : 0;
  }

  /**
   * Returns the members among `lines` that may be asked for their database now. Only those that have failed least often count, because
   * a member's standing does not show that its database is damaged, or that its disk has no room for a copy.
   */
  giversAmong(lines: readonly MemberLine[]): MemberLine[] {
    if (this.#waitTicks > 0) return [];
    const ahead = lines.filter(({ standing }) => standing!.appliedIndex > this.#parts.consensus.lastEntry.index);
    const fewest = Math.min(...ahead.map((line) => this.#failuresOf(line)));
    return ahead.filter((line) => this.#failuresOf(line) === fewest);
  }

  begin(giver: MemberLine): void {
    const { consensus, link } = this.#parts;
    const lastIndex = consensus.lastEntry.index;
    this.#options.log.info("fetching the database of a member whose log does not reach back far enough", {
      "remote-peer-id": idText(giver.standing!.id),
      "last-index": lastIndex,
    });
    const cancel = link.fetchDatabase(giver.urls, lastIndex + 1, (outcome) => {
      if (outcome instanceof Error) this.#end(outcome);
      else this.#install(outcome);
    });
    this.#underWay = { giver, cancel, index: 0 };
  }

  /** Gives a transfer up whose giver's line has ended. A giver that is merely silent may be busy with the file. */
  checkGiver(): void {
    if (this.#underWay?.giver.standing === null) this.#underWay.cancel();
  }

  /** Call once a heartbeat. */
  tick(): void {
    if (this.#waitTicks > 0) this.#waitTicks--;
  }

  stop(): void {
    this.#isStopped = true;
    this.#underWay?.cancel();
  }

  #failuresOf(line: MemberLine): number {
    return this.#failures.get(line) ?? 0;
  }

  #install({ path, metadata, checkpoint }: FetchedDatabase): void {
    const { consensus, observerId, snapshots } = this.#parts;
    this.#options.log.info("reading the database of a member", { "checkpoint-bytes": checkpoint?.length ?? 0 });
    const underWay = this.#underWay!;
    underWay.index = metadata.index;
    this.#owner.arrived(underWay.giver);
    // Raft takes the sender for its leader, and who leads may change while the file is read.
    const message = new Message(MessageType.Snap, observerId, NO_NODE);
    message.term = term(Math.max(consensus.term, metadata.term));
    message.snapshot = { data: NO_BYTES, metadata };
    snapshots.receiveSnapshot(message, path, (error) => this.#end(error), checkpoint);
  }

  #end(error: Error | null): void {
    const { log } = this.#options;
    if (this.#isStopped) return;
    const { giver } = this.#underWay!;
    this.#underWay = null;
    if (error === null) {
      this.count++;
      this.#failures = new WeakMap();
      this.#failureCount = 0;
    } else {
      log.warn("failed to get the database of a member", { error });
      this.#failures.set(giver, this.#failuresOf(giver) + 1);
      this.#failureCount++;
    }
    this.#waitTicks = this.#backoff.delayMs(this.#failureCount + 1) - 1;
    this.#owner.ended();
  }
}
