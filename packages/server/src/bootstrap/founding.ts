/**
 * Decides, round after round, what a machine without data does about the others that it has found: join them, wait, or begin a cluster.
 * Waiting costs time, and a second cluster costs the truth, so any doubt means waiting.
 *
 * A machine that finds enough others, all of them answering and none with data, backs the one with the lowest peer URL. That one first
 * announces a candidacy, and begins the cluster when all that it finds back this candidacy.
 *
 * Invariants:
 *  - a machine backs one candidacy, until the machine at the candidate's URL says that it has another or none; a candidacy that was
 *    given up is never taken up again. So two founders have no machine in common, however their views of DNS differ;
 *  - a machine that has once heard of a cluster neither backs nor begins one, and tells the others.
 */
import { decodeJoinToken, peerOf } from "@quorate/lifecycle/join/join-token";
import type { Empty, Standing } from "./greeting.ts";

/** What one round of questions has brought. */
export interface Round {
  /** One for each address that has answered, this machine's own included. */
  readonly standings: readonly Standing[];
  /** For people, one for each name that does not resolve and each address that does not answer. */
  readonly doubts: readonly string[];
  /** So many machines have to be there, and among them those with these names. */
  readonly count: number;
  readonly names: readonly string[];
}

export type Decision =
  | { readonly kind: "join"; readonly invitation: string }
  | { readonly kind: "begin" }
  /** `why`: for people. */
  | { readonly kind: "wait"; readonly why: string };

type Identity = Pick<Empty, "name" | "peerUrl" | "run">;

export class Founding {
  readonly #own: Identity;
  #knowsCluster: boolean;
  #candidacyCount = 0;
  #backed: { readonly peerUrl: string; readonly candidacy: string } | null = null;

  /** `knowsCluster`: this machine's files show that there is one. */
  constructor(own: Identity, knowsCluster: boolean) {
    this.#own = own;
    this.#knowsCluster = knowsCluster;
  }

  get standing(): Standing {
    if (this.#knowsCluster) return { kind: "cluster", invitation: null };
    const backs = this.#backed?.candidacy ?? null;
    return {
      kind: "empty",
      ...this.#own,
      backs,
      candidacy: this.#backed?.peerUrl === this.#own.peerUrl ? backs : null,
    };
  }

  /** A round has to begin after the decision on the one before. */
  decide(round: Round): Decision {
    this.#knowsCluster ||= round.standings.some(({ kind }) => kind === "cluster");
    if (this.#knowsCluster) return invitedBy(round);
    // A machine may have several addresses.
    const machines = [...new Map((round.standings as readonly Empty[]).map((each) => [each.run, each])).values()];
    const obstacle = this.#obstacle(machines, round);
    const [first] = machines.sort((a, b) => (a.peerUrl < b.peerUrl ? -1 : 1));
    const isFirst = obstacle === null && first!.run === this.#own.run;
    this.#release(machines, isFirst);
    if (obstacle !== null) return wait(obstacle);
    if (this.#backed === null) {
      const candidacy = isFirst ? `${this.#own.run}/${++this.#candidacyCount}` : first!.candidacy;
      if (candidacy !== null) this.#backed = { peerUrl: first!.peerUrl, candidacy };
    }
    if (this.#backed?.peerUrl !== this.#own.peerUrl) {
      return wait(`${peerOf((this.#backed ?? first!).peerUrl)} is to begin the cluster`);
    }
    const { candidacy } = this.#backed;
    const others = machines.filter(({ backs }) => backs !== candidacy).map(({ peerUrl }) => peerOf(peerUrl));
    return others.length === 0
      ? { kind: "begin" }
      : wait(`${others.join(", ")} must agree that this machine begins the cluster`);
  }

  /** Ends the backing of a candidacy that is over. */
  #release(machines: readonly Empty[], isFirst: boolean): void {
    if (this.#backed === null) return;
    const { peerUrl, candidacy } = this.#backed;
    const there = machines.filter((each) => each.peerUrl === peerUrl);
    const isOver =
      peerUrl === this.#own.peerUrl
        ? !isFirst
        : there.length > 0 && there.every((each) => each.candidacy !== candidacy);
    if (isOver) this.#backed = null;
  }

  /** Why these machines must not begin a cluster; null if they may. */
  #obstacle(machines: readonly Empty[], { doubts, count, names }: Round): string | null {
    if (doubts.length > 0) return `no cluster begins while a machine may have data: ${doubts.join("; ")}`;
    if (!machines.some(({ run }) => run === this.#own.run))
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

/** What a machine does that knows of a cluster. */
export function invitedBy({ standings, doubts }: Pick<Round, "standings" | "doubts">): Decision {
  const invitations = standings.flatMap((each) => (each.kind === "cluster" ? (each.invitation ?? []) : []));
  const authorities = new Set(invitations.map((each) => decodeJoinToken(each).authority.toString("hex")));
  if (authorities.size === 1) return { kind: "join", invitation: invitations[0]! };
  if (authorities.size > 1) return wait("the names of --join lead to members of different clusters");
  return wait(["a cluster exists, and none of its voters that knows a leader answers", ...doubts].join("; "));
}

function wait(why: string): Decision {
  return { kind: "wait", why };
}
