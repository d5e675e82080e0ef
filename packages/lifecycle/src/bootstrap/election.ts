/**
 * The bootstrap election: machines without data agree on which one of them creates a new cluster. Each machine
 * repeatedly asks all the others for their status (one round of discovery handshakes). After each round, this file
 * decides whether the machine joins an existing cluster, waits, or bootstraps a new cluster. When in doubt the machine
 * waits, because a second cluster would be a split brain.
 *
 * 1. A machine takes part once it has found enough machines, and all of them respond and have no data.
 * 2. The machine with the lowest peer URL becomes the candidate. It announces a candidacy, which is a unique ID for
 *    this attempt.
 * 3. The other machines vote for that candidacy.
 * 4. The candidate bootstraps the cluster once all machines that it finds vote for its candidacy.
 *
 * Invariants:
 * - a machine keeps voting for one candidacy until the machine at the candidate's URL reports a different candidacy or
 *   none;
 * - a candidate never returns to a candidacy that it has withdrawn;
 * - a machine that has ever learned of a cluster neither votes nor bootstraps, and reports that cluster to the other
 *   machines.
 *
 * So no machine votes for two candidates that both bootstrap a cluster, even if the machines see different DNS records.
 * No single machine can check that, so election.test.ts does.
 */
import { assert } from "@quorate/platform";
import { decodeJoinToken, peerOf } from "../join/join-token.ts";
import type { EmptyStatus, PeerStatus } from "./peer-status.ts";

/** The results of one round of discovery handshakes, one handshake per address. */
export interface Round {
  /** The status of each address that responded, including this machine's own. */
  readonly statuses: readonly PeerStatus[];
  /**
   * The problems that leave this round incomplete: one message for each DNS name that does not resolve, and one for
   * each address that does not respond.
   */
  readonly doubts: readonly string[];
  /**
   * A new cluster is bootstrapped only when `count` machines have found each other, including all machines in `names`.
   */
  readonly count: number;
  readonly names: readonly string[];
}

export type Decision =
  | { readonly kind: "join"; readonly token: string }
  | { readonly kind: "bootstrap" }
  /** `why` is the human-readable reason to wait. */
  | { readonly kind: "wait"; readonly why: string };

type Identity = Pick<EmptyStatus, "name" | "peerUrl" | "run">;

export class BootstrapElection {
  readonly #own: Identity;
  #knowsCluster: boolean;
  #candidacyCount = 0;
  #vote: { readonly peerUrl: string; readonly candidacy: string } | null = null;

  /** `knowsCluster` is true if this machine's files show that a cluster exists. */
  constructor(own: Identity, knowsCluster: boolean) {
    this.#own = own;
    this.#knowsCluster = knowsCluster;
  }

  get status(): PeerStatus {
    if (this.#knowsCluster) return { kind: "cluster", invitation: null };
    const backs = this.#vote?.candidacy ?? null;
    return {
      kind: "empty",
      ...this.#own,
      backs,
      candidacy: this.#vote?.peerUrl === this.#own.peerUrl ? backs : null,
    };
  }

  /**
   * Decides whether this machine joins a cluster, bootstraps one or waits. `round` holds the results of querying all
   * other machines once. Those queries must have started after the previous call of this method.
   */
  decide(round: Round): Decision {
    this.#knowsCluster ||= round.statuses.some(({ kind }) => kind === "cluster");
    if (this.#knowsCluster) return joinOrWait(round);
    // Deduplicate the statuses by process ID, because one machine may respond at several addresses.
    const machines = [...new Map((round.statuses as readonly EmptyStatus[]).map((each) => [each.run, each])).values()];
    const obstacle = this.#obstacle(machines, round);
    const [first] = machines.sort((a, b) => (a.peerUrl < b.peerUrl ? -1 : 1));
    const isFirst = obstacle === null && first!.run === this.#own.run;
    this.#withdrawVote(machines, isFirst);
    if (obstacle !== null) return wait(obstacle);
    if (this.#vote === null) {
      const candidacy = isFirst ? `${this.#own.run}/${++this.#candidacyCount}` : first!.candidacy;
      if (candidacy !== null) this.#castVote(first!.peerUrl, candidacy);
    }
    if (this.#vote?.peerUrl !== this.#own.peerUrl) {
      return wait(`${peerOf((this.#vote ?? first!).peerUrl)} is to begin the cluster`);
    }
    const { candidacy } = this.#vote;
    assert(isFirst && !this.#knowsCluster, "only the first machine is a candidate, and only if it knows of no cluster");
    assert(candidacy === `${this.#own.run}/${this.#candidacyCount}`, "a withdrawn candidacy is not taken up again");
    const others = machines.filter(({ backs }) => backs !== candidacy).map(({ peerUrl }) => peerOf(peerUrl));
    return others.length === 0
      ? { kind: "bootstrap" }
      : wait(`${others.join(", ")} must agree that this machine begins the cluster`);
  }

  #castVote(peerUrl: string, candidacy: string): void {
    assert(this.#vote === null, "a machine votes for one candidacy at a time");
    assert(!this.#knowsCluster, "a machine that knows of a cluster does not vote");
    this.#vote = { peerUrl, candidacy };
  }

  /**
   * Withdraws this machine's vote in the bootstrap election if the machine that it voted for has given up that attempt
   * to bootstrap the cluster. If this machine is the candidate itself, it gives up when `isFirst` is false: it does not
   * have the lowest peer URL, or no cluster may be bootstrapped at the moment.
   */
  #withdrawVote(machines: readonly EmptyStatus[], isFirst: boolean): void {
    if (this.#vote === null) return;
    const { peerUrl, candidacy } = this.#vote;
    const there = machines.filter((each) => each.peerUrl === peerUrl);
    const isOver =
      peerUrl === this.#own.peerUrl
        ? !isFirst
        : there.length > 0 && there.every((each) => each.candidacy !== candidacy);
    if (isOver) this.#vote = null;
  }

  /** Returns why these machines must not bootstrap a cluster; null if they may. */
  #obstacle(machines: readonly EmptyStatus[], { doubts, count, names }: Round): string | null {
    if (doubts.length > 0) return `no cluster begins while a machine may have data: ${doubts.join("; ")}`;
    if (!machines.some(({ run, peerUrl }) => run === this.#own.run && peerUrl === this.#own.peerUrl))
      return "the names of --join do not lead to this machine yet";
    const urls = machines.map(({ peerUrl }) => peerUrl);
    const twice = urls.find((url, at) => urls.indexOf(url) !== at);
    if (twice !== undefined) return `two machines have the --address of ${peerOf(twice)}`;
    if (machines.length < count) {
      return `${machines.length} of the ${count} machines that begin a cluster are there (--join-count): ${urls.map(peerOf).join(", ")}`;
    }
    const missing = names.filter((name) => !machines.some((each) => each.name === name));
    return missing.length === 0 ? null : `no cluster begins without ${missing.join(", ")}, which may have data`;
  }
}

/**
 * Decides what a machine does if it knows that a cluster exists. The machine joins if one of the responding members has
 * sent a join token, and otherwise waits.
 */
export function joinOrWait({ statuses, doubts }: Pick<Round, "statuses" | "doubts">): Decision {
  const tokens = statuses.flatMap((each) => (each.kind === "cluster" ? (each.invitation ?? []) : []));
  const fingerprints = new Set(tokens.map((each) => decodeJoinToken(each).authority.toString("hex")));
  if (fingerprints.size === 1) return { kind: "join", token: tokens[0]! };
  if (fingerprints.size > 1) return wait("the names of --join lead to members of different clusters");
  return wait(["a cluster exists, and none of its voters that knows a leader answers", ...doubts].join("; "));
}

function wait(why: string): Decision {
  return { kind: "wait", why };
}
