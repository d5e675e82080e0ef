/**
 * Looks for the members that --force-new-cluster is about to throw out. Whatever accepts connections at a member's peer URL is taken
 * for that member, also if it hangs, is just starting, or if our certificates have expired: only an answer shows that somebody else has
 * the address now. The exception is a port that closes a connection on which nothing was sent: a TCP proxy does so when its backend is down.
 *
 * If this member was away while others were replaced, it knows none of the new ones. But they know it, and call it several times a
 * second.
 */
import type { SelfReport } from "@quorate/health";
import { fanOut, type Survivor, type Unreachable } from "@quorate/member";
import { type Member, type Membership, parseUrls } from "@quorate/membership";
import { assert, sleep, type Timers } from "@quorate/platform";
import { headerOf, idOf, type ReceivedHeaders } from "../identity/compatibility.ts";

/** After a power failure machines start within some seconds of each other. */
const ROUNDS = 10;
const PAUSE_MS = 1_000;

/** What can be found out about a peer URL. Each call settles within a time limit, and none rejects. */
export interface PeerProbes {
  isListening(url: string): Promise<boolean>;
  members(url: string): Promise<{ readonly kind: "answered"; readonly clusterId: bigint } | Unreachable>;
  /**
   * Whether the other end closes an idle connection at once, without a byte. A member waits for a request or a handshake, and so does one
   * that hangs. One that has no room for the connection sends an empty line.
   */
  hangsUp(url: string): Promise<boolean>;
  /** Whether the machine there has lost its data, and waits to be admitted. */
  isWaitingToJoin(url: string): Promise<boolean>;
  /** Null if the member makes none, or does not answer. */
  report(url: string, memberId: bigint, clusterId: bigint): Promise<SelfReport | null>;
}

interface Search {
  readonly probes: PeerProbes;
  readonly timers: Timers;
  /** Where this member itself is found: a machine may have taken over the address of one that is lost. */
  readonly ownUrls: readonly string[];
  readonly callers: Pick<Callers, "members">;
  /** How often they are looked for, a second apart. Default 10. */
  readonly rounds?: number;
}

/** The members that have called this one. Those that its own log has removed do not count. */
export class Callers {
  readonly #membership: Pick<Membership, "clusterId" | "isRemoved">;
  readonly #members = new Map<bigint, Member>();

  constructor(membership: Pick<Membership, "clusterId" | "isRemoved">) {
    this.#membership = membership;
  }

  get members(): readonly Member[] {
    return [...this.#members.values()];
  }

  /** Takes the headers of a request to the peer port. Anyone may send some, so nonsense is ignored. */
  heard(headers: ReceivedHeaders): void {
    const id = idOf(headerOf(headers, "x-server-from"));
    const isOfCluster = idOf(headerOf(headers, "x-etcd-cluster-id")) === this.#membership.clusterId;
    if (id === null || !isOfCluster || this.#membership.isRemoved(id)) return;
    try {
      const peerUrls = parseUrls(headerOf(headers, "x-peerurls")).map(({ text }) => text);
      // Only raft's requests name them. The question for the lineage comes between those, and must not make us forget them.
      if (peerUrls.length > 0) this.#members.set(id, { id, name: "", peerUrls, clientUrls: [], isLearner: false });
    } catch {}
  }
}

/** Resolves as soon as one is found, or with none after ten seconds and more. */
export async function findSurvivors(
  others: readonly Member[],
  clusterId: bigint,
  search: Search,
): Promise<readonly Survivor[]> {
  const { rounds = ROUNDS } = search;
  assert(rounds >= 1, "survivors are looked for at least once");
  for (let round = 1; ; round++) {
    const strangers = search.callers.members.filter(({ id }) => others.every((each) => each.id !== id));
    const found = await probeAll([...others, ...strangers], clusterId, search);
    const survivors = found.map(({ member, url, report }) => ({ member, url, revision: report?.revision ?? null }));
    if (survivors.length > 0 || round === rounds) return survivors;
    await sleep(search.timers, PAUSE_MS);
  }
}

/** A member that runs. */
export interface RunningPeer {
  readonly member: Member;
  /** Where it was found. */
  readonly url: string;
  /** Null if it does not tell. */
  readonly report: SelfReport | null;
}

/** Looks once, and resolves with those of `members` that run. */
export async function probeAll(
  members: readonly Member[],
  clusterId: bigint,
  search: Pick<Search, "probes" | "ownUrls">,
): Promise<RunningPeer[]> {
  return [...(await fanOut(members, (member) => probeMember(member, clusterId, search))).answers.values()];
}

async function probeMember(
  member: Member,
  clusterId: bigint,
  { probes, ownUrls }: Pick<Search, "probes" | "ownUrls">,
): Promise<RunningPeer | null> {
  for (const url of member.peerUrls) {
    if (ownUrls.includes(url) || !(await probes.isListening(url))) continue;
    const answer = await probes.members(url);
    if (answer.kind === "answered" ? answer.clusterId !== clusterId : answer.isOtherService) continue;
    if (answer.kind === "unreachable" && ((await probes.hangsUp(url)) || (await probes.isWaitingToJoin(url)))) continue;
    const report = await probes.report(url, member.id, clusterId);
    // A learner stands for no election, so it never forgets a leader that is gone.
    return { member, url, report: report !== null && member.isLearner ? { ...report, leader: null } : report };
  }
  return null;
}
