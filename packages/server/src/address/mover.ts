/**
 * Takes a member with --address or --join to a new address. Its certificate is already renewed, and it publishes its name and client URLs as
 * at every start. lifecycle/src/address/move.ts decides; witness.ts is the other members' side.
 *
 *   the member list has another URL ─▶ ask the others ─▶ start Raft ─▶ propose the new peer URL ─▶ serve clients
 *                                           └─ the original runs: reject the start
 *
 * Raft needs a connection in one direction only, so the members that have stayed hear the proposal. Members that have moved too are
 * dialled at the URLs of --new-addresses until the member list has those. No file is changed by hand, so a crash at any step loses nothing.
 */
import {
  type Claim,
  decideMove,
  type MoveDecision,
  type Occupant,
  type Sighting,
  sightingOf,
} from "@quorate/lifecycle/address/move";
import { BootstrapError, type Member, Reconfiguration, type World } from "@quorate/member";
import { idText, type Member as ListedMember, parseUrl } from "@quorate/membership";
import { NO_NODE } from "@quorate/raft";
import { sleep } from "@quorate/world";
import { Authority } from "../authority/authority.ts";
import { type Config, electionMsOf } from "../config/config.ts";
import type { PeerClient } from "../peers/peer-client.ts";
import { readRoster } from "../recovery/roster.ts";
import { type Standpoint, Witness } from "./witness.ts";

/** A witness connects, shakes hands and asks before it answers, and may then check whether a silent port is open. */
const WITNESS_ROUND_TRIPS = 5;
/** A proposal that Raft has dropped is repeated after a doubling number of election timeouts, up to this one. */
const BACKOFF_MAX = 16;
/** Nothing listens at this port. A member is listed there for a moment if it swaps addresses with another. */
const PARKING_PORT = 1;

/** What one round of questions has found. */
interface Survey {
  readonly members: readonly ListedMember[];
  readonly sightings: ReadonlyMap<bigint, Sighting>;
  /** A member of a cluster that has replaced this one has answered. */
  readonly isSuperseded: boolean;
}

export class Mover {
  readonly witness: Witness;
  readonly #config: Config;
  readonly #member: Member;
  readonly #client: PeerClient;
  readonly #world: World;
  readonly #claim: Claim;
  readonly #electionMs: number;
  readonly #newUrls: readonly string[];
  /** The newest list that is known before the start. The database may lack the last changes, which the roster has. */
  #members: readonly ListedMember[];
  #isStarted = false;
  #isMoving = false;

  /** `config` has an `authority`. */
  constructor(config: Config, member: Member, client: PeerClient, world: World) {
    this.#config = config;
    this.#member = member;
    this.#client = client;
    this.#world = world;
    const { membership } = member.state;
    this.#claim = { clusterId: membership.clusterId, memberId: member.id, peerUrl: config.advertisePeerUrls[0]! };
    this.#electionMs = electionMsOf(config);
    this.#newUrls = config.authority!.newPeerUrls;
    const roster = readRoster(config.dataDirectory);
    const isOwn =
      roster?.memberId === member.id && roster.clusterId === membership.clusterId && roster.members.length > 0;
    const members = isOwn ? roster.members : membership.members();
    this.#members = config.forceNewCluster ? members.filter(({ id }) => id === member.id) : members;
    const own = (): Standpoint => this.#standpoint();
    this.witness = new Witness({
      own,
      client,
      clock: world.clock,
      log: world.log,
      electionTimeoutMs: this.#electionMs,
    });
  }

  /** Whether the member list has another peer URL for this member. */
  get hasNewAddress(): boolean {
    return this.#listedUrls(this.#standpoint().members).some((_, __, urls) => !urls.includes(this.#claim.peerUrl));
  }

  /**
   * Call before the member starts, if it {@link hasNewAddress}. Resolves when it may start, or when `isEnding` returns true. `waiting` gets
   * a line for people. Rejects with BootstrapError for a clone; the cluster has not changed then.
   */
  async untilCleared(isEnding: () => boolean, waiting: (text: string) => void): Promise<void> {
    const { log, timers } = this.#world;
    const { peerUrl, memberId } = this.#claim;
    const from = this.#listedUrls(this.#members).join();
    const { directory, host } = this.#config.authority!;
    const isSameHost = this.#listedUrls(this.#members).some((url) => parseUrl(url).host === host);
    if (!isSameHost && !new Authority(directory).hasKey) {
      throw new BootstrapError(
        `this member is a learner at ${from}, and only a voter can issue its certificate for a new address: ${this.#joinAdvice()}`,
      );
    }
    log.info("this member has a new address, and checks that it no longer runs at the old one", { from, to: peerUrl });
    for (let told = ""; !isEnding(); await sleep(timers, this.#electionMs / 2)) {
      const { members, sightings, isSuperseded } = await this.#survey();
      this.#members = members;
      // Raft's first requests tell a member that was removed or superseded what happens to it.
      if (isSuperseded || members.every(({ id }) => id !== memberId)) return;
      const decision = decideMove({ memberId, members, sightings, isConfirmed: this.#newUrls.includes(peerUrl) });
      if (decision.kind === "reject") throw this.#duplicateError(decision.url);
      this.#isMoving = decision.kind === "move";
      if (decision.kind === "move") return;
      const text = this.#waitText(decision, sightings);
      if (text === told) continue;
      told = text;
      log.warn(text);
      waiting(text);
    }
  }

  /**
   * Call when the member has started. Resolves when the member list has its new URL, or another member's entry is in the way; at once if
   * it has not moved. `failed` is called if the cluster turns out to have this member at another URL.
   */
  start(failed: (error: Error) => void): Promise<void> {
    this.#isStarted = true;
    void this.#watch(failed);
    return this.#isMoving ? new Promise((resolve) => void this.#updatePeerUrl(resolve)) : Promise.resolve();
  }

  #standpoint(): Standpoint {
    const { state, consensus } = this.#member;
    const members = this.#isStarted ? state.membership.members() : this.#members;
    return { ...this.#claim, isStarted: this.#isStarted, appliedIndex: consensus.appliedIndex, members };
  }

  #listedUrls(members: readonly ListedMember[]): readonly string[] {
    return members.find(({ id }) => id === this.#claim.memberId)?.peerUrls ?? [];
  }

  async #updatePeerUrl(settled: () => void): Promise<void> {
    const member = this.#member;
    const { log, timers } = this.#world;
    const { peerUrl } = this.#claim;
    let isParked = false;
    let hasWarned = false;
    for (let backoff = 1; !member.isStopping; backoff = Math.min(2 * backoff, BACKOFF_MAX)) {
      while (member.consensus.leader === NO_NODE && !member.isStopping) await sleep(timers, this.#config.heartbeatMs);
      const outcome = await this.#propose(peerUrl, backoff * this.#electionMs);
      if (outcome === "applied") {
        log.info("the member list has this member's new peer URL", { "peer-url": peerUrl });
        break;
      }
      if (outcome === "lost") continue;
      const holder = member.state.membership.members().find(({ peerUrls }) => peerUrls.includes(peerUrl));
      if (holder !== undefined && member.network.activeSinceMs(holder.id) !== null) {
        // The holder has moved as well, and may be waiting for this member's old URL.
        if (!isParked)
          isParked = (await this.#propose(peerUrl.replace(/\d+$/, `${PARKING_PORT}`), this.#electionMs)) === "applied";
        backoff = 1;
      } else if (holder !== undefined && !hasWarned) {
        hasWarned = true;
        log.warn(`the member list has ${peerUrl} for another member: start that one at its new address, or remove it`, {
          "member-id": idText(holder.id),
        });
        settled();
      }
      await sleep(timers, backoff * this.#electionMs);
    }
    settled();
  }

  /** "lost": no outcome within `limitMs`. Raft drops a change of members while another is under way. */
  #propose(peerUrl: string, limitMs: number): Promise<"applied" | "rejected" | "lost"> {
    const member = this.#member;
    return new Promise((resolve) => {
      if (member.isStopping) return resolve("lost");
      const limit = this.#world.timers.after(limitMs, () => resolve("lost"));
      new Reconfiguration(member).updatePeerUrls(member.id, [peerUrl], null, (_members, error) => {
        limit.cancel();
        resolve(error === null ? "applied" : "rejected");
      });
      member.flush();
    });
  }

  /** Asks nobody while the member has a leader, unless a member that is not connected may be at one of the new addresses. */
  async #watch(failed: (error: Error) => void): Promise<void> {
    const member = this.#member;
    const isAway = ({ id }: ListedMember): boolean => id !== member.id && member.network.activeSinceMs(id) === null;
    for (let wasLed = true; !member.isStopping; await sleep(this.#world.timers, this.#electionMs)) {
      const isLed = member.consensus.leader !== NO_NODE;
      const members = member.state.membership.members();
      const isSeeking = this.#isMoving && members.some(isAway);
      if (isSeeking || (this.#newUrls.length > 0 && members.some(isAway))) await this.#findMembers(members);
      if (!isLed && !wasLed && members.length > 1) {
        const { sightings } = await this.#survey();
        for (const [id, sighting] of sightings) {
          const isLost = !member.isStopping && member.consensus.leader === NO_NODE;
          if (isLost && id !== member.id && sighting.kind === "runs") return failed(this.#duplicateError(sighting.url));
        }
      }
      wasLed = isLed;
    }
  }

  /** Resolves with the occupant of each listed and each new URL. Has the network dial members that are found at another URL than their listed one. */
  async #findMembers(members: readonly ListedMember[]): Promise<ReadonlyMap<string, Occupant>> {
    const urls = new Set([...members.flatMap(({ peerUrls }) => peerUrls), ...this.#newUrls]);
    urls.delete(this.#claim.peerUrl);
    const ask = async (url: string): Promise<readonly [string, Occupant]> => {
      const occupant = await this.witness.occupantOf(
        url,
        members.find(({ peerUrls }) => peerUrls.includes(url))?.id ?? null,
      );
      if (
        this.#isStarted &&
        occupant.kind === "member" &&
        occupant.clusterId === this.#claim.clusterId &&
        occupant.isStarted
      ) {
        const { network, state } = this.#member;
        const { memberId } = occupant;
        const isAway = state.membership.member(memberId) !== undefined && network.activeSinceMs(memberId) === null;
        if (isAway && occupant.peerUrl === url) network.addPeer(memberId, [url]);
      }
      return [url, occupant];
    };
    return new Map(await Promise.all([...urls].map(ask)));
  }

  async #survey(): Promise<Survey> {
    const { clusterId, memberId } = this.#claim;
    let { members, appliedIndex } = this.#standpoint();
    const ownIndex = appliedIndex;
    const occupants = await this.#findMembers(members);
    const oldUrls = this.#listedUrls(members);
    const relevant = [...occupants].filter(([url, { kind }]) => kind === "member" || oldUrls.includes(url));
    const sightings = new Map([[memberId, sightingOf(this.#claim, new Map(relevant))]]);
    let isSuperseded = false;
    const ask = async ([url, occupant]: readonly [string, Occupant]): Promise<void> => {
      if (occupant.kind !== "member" || (occupant.clusterId === clusterId && occupant.memberId === memberId)) return;
      if (occupant.clusterId !== clusterId) {
        const answer = await this.#client.supersession([url], clusterId, memberId, this.#electionMs);
        if (answer.kind === "answered") isSuperseded = true;
      } else if (occupant.peerUrl === null) {
        const sighting = await this.#sightingByProbes(occupant.memberId, url, oldUrls);
        if (sighting !== null) sightings.set(occupant.memberId, sighting);
      } else {
        const answer = await this.#client.move([url], this.#claim, WITNESS_ROUND_TRIPS * this.#electionMs);
        // A member that runs does not exit on the word of one with an older member list.
        if (answer.kind !== "answered" || (this.#isStarted && answer.appliedIndex < ownIndex)) return;
        sightings.set(occupant.memberId, answer.sighting);
        if (occupant.isStarted && answer.appliedIndex > appliedIndex) ({ members, appliedIndex } = answer);
      }
    };
    await Promise.all([...occupants].map(ask));
    return { members, sightings, isSuperseded };
  }

  /** An earlier release cannot be asked to look, but reports whether its last probe of this member's listed URL was answered. */
  async #sightingByProbes(id: bigint, url: string, oldUrls: readonly string[]): Promise<Sighting | null> {
    const { clusterId, memberId, peerUrl } = this.#claim;
    const answer = await this.#client.report(
      { id, peerUrls: [url] },
      clusterId,
      WITNESS_ROUND_TRIPS * this.#electionMs,
    );
    if (answer.kind !== "reported") return null;
    const link = answer.report.links?.find((each) => each.id === idText(memberId));
    if (link === undefined || link.isCut) return { kind: "absent" };
    const list = await this.#client.members([url], this.#electionMs);
    const isListed = list.kind === "answered" && this.#listedUrls(list.members).includes(peerUrl);
    return isListed ? { kind: "absent" } : { kind: "unidentified", url: oldUrls.join() };
  }

  #waitText(
    decision: Extract<MoveDecision, { kind: `wait${string}` }>,
    sightings: ReadonlyMap<bigint, Sighting>,
  ): string {
    const lead = `waiting to move this member to ${this.#claim.peerUrl}`;
    if (decision.kind === "waitForOldUrl")
      return `${lead}: it may still run at ${decision.url}. Stop what listens there; if this machine is a clone, ${this.#joinAdvice()}`;
    const whom = decision.missing.map((id) => {
      const urls = this.#members.find((each) => each.id === id)!.peerUrls.join(" or ");
      return sightings.has(id) ? `${urls} (it cannot reach the new address: check the firewall and --address)` : urls;
    });
    const flag = decision.isQuorum
      ? `If they are down and this machine is no clone, add --new-addresses ${this.#claim.peerUrl.replace(/^https:\/\/|:2380$/g, "")}`
      : "If they have moved too, start each member with --new-addresses and the new addresses of all";
    return `${lead}: ${decision.count} more of the voters at ${whom.join(", ")} must confirm that it no longer runs at its old address. ${flag}`;
  }

  #duplicateError(url: string): BootstrapError {
    return new BootstrapError(
      `the member of ${this.#config.dataDirectory} runs at ${url}, so this is a copy of its data. To move the member here, stop it there ` +
        `and bring its current data directory. To add this machine as a new member, ${this.#joinAdvice()}`,
    );
  }

  #joinAdvice(): string {
    const how =
      this.#config.authority!.gathering === null
        ? 'run what "quorate cluster invite" prints on a member'
        : "start again";
    return `move ${this.#config.dataDirectory} out of the way, and ${how}`;
  }
}
