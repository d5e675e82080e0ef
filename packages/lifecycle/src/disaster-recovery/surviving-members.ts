/**
 * Detects members that are still running, before --force-new-cluster removes them from the cluster.
 *
 * A process that accepts connections at a member's peer URL is assumed to be that member, unless its response shows
 * that it is another service. So the member is considered running even if the process hangs or is starting, or if this
 * member's certificates have expired. The exception is a port that closes an idle connection, as a TCP proxy does when
 * its backend is down.
 *
 * Incoming requests also reveal running members. If this member was down while all other members were replaced, it
 * knows none of the new members. But the new members know this member and dial it several times a second.
 */
import type { SelfReport } from "@quorate/health";
import { fanOut, type Survivor, type Unreachable } from "@quorate/member";
import { type Member, type Membership, parseUrls } from "@quorate/membership";
import { assert, sleep, type Timers } from "@quorate/platform";
import { headerOf, idOf, type ReceivedHeaders } from "../identity/compatibility.ts";

/**
 * How many times, by default, --force-new-cluster checks whether other members are still running. The checks are one
 * second apart. After a power failure, machines start within a few seconds of each other.
 */
const ROUNDS = 10;
const PAUSE_MS = 1_000;

/** Probes of a peer URL. Each call settles within a timeout, and none rejects. */
export interface PeerProbes {
  isListening(url: string): Promise<boolean>;
  members(url: string): Promise<{ readonly kind: "answered"; readonly clusterId: bigint } | Unreachable>;
  /**
   * Resolves with true if the peer closes an idle connection immediately, without sending a byte, as a TCP proxy does
   * when its backend is down. A real member never does that. Even a hung member waits for a request or handshake, and a
   * member at its connection limit sends an empty line.
   */
  hangsUp(url: string): Promise<boolean>;
  /** Resolves with true if the machine at `url` has lost its data, and is waiting to be admitted to a cluster. */
  isWaitingToJoin(url: string): Promise<boolean>;
  /** Fetches the member's status report; null if it provides none or does not respond. */
  report(url: string, memberId: bigint, clusterId: bigint): Promise<SelfReport | null>;
}

interface Search {
  readonly probes: PeerProbes;
  readonly timers: Timers;
  /**
   * This member's own peer URLs. They are not probed even if they are also listed for another member, because this
   * machine may have taken over the address of a lost member.
   */
  readonly ownUrls: readonly string[];
  readonly callers: Pick<Callers, "members">;
  /** The number of probe rounds, one second apart. Default: 10. */
  readonly rounds?: number;
}

/**
 * Records the members that have sent peer requests to this member, except members whose removal is in this member's
 * Raft log.
 */
export class Callers {
  readonly #membership: Pick<Membership, "clusterId" | "isRemoved">;
  readonly #members = new Map<bigint, Member>();

  constructor(membership: Pick<Membership, "clusterId" | "isRemoved">) {
    this.#membership = membership;
  }

  get members(): readonly Member[] {
    return [...this.#members.values()];
  }

  /**
   * Records the sender of a peer request, as identified by the request's headers. Anyone can send such a request, so
   * malformed headers are ignored.
   */
  heard(headers: ReceivedHeaders): void {
    const id = idOf(headerOf(headers, "x-server-from"));
    const isOfCluster = idOf(headerOf(headers, "x-etcd-cluster-id")) === this.#membership.clusterId;
    if (id === null || !isOfCluster || this.#membership.isRemoved(id)) return;
    try {
      const peerUrls = parseUrls(headerOf(headers, "x-peerurls")).map(({ text }) => text);
      // Only Raft requests carry the sender's peer URLs. A GET /members/lineage request has none, and must not erase
      // the URLs that were recorded earlier.
      if (peerUrls.length > 0) this.#members.set(id, { id, name: "", peerUrls, clientUrls: [], isLearner: false });
    } catch {}
  }
}

/**
 * Probes for running members. Resolves as soon as any is found, or with an empty list after all rounds (by default at
 * least ten seconds).
 */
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

/** A member that was found running. */
export interface RunningPeer {
  readonly member: Member;
  /** The peer URL at which the member was found. */
  readonly url: string;
  /** The member's status report; null if it provides none. */
  readonly report: SelfReport | null;
}

/** Probes each of `members` once, and resolves with those that are running. */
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
    // A learner never campaigns, so it keeps reporting a leader that is gone.
    return { member, url, report: report !== null && member.isLearner ? { ...report, leader: null } : report };
  }
  return null;
}
