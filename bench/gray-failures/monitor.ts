/** Asks each member once a second who leads, and whether it is ready. */
import type { ClusterMember } from "../../tests/harness/cluster.ts";

const POLL_MS = 1000;
/** Longer than a member's own request timeout of 7 s. */
const TIMEOUT_MS = 8000;

/** One member's answers, which are filled in as they arrive. */
export interface Poll {
  readonly member: string;
  readonly sentMs: number;
  /** `leader` is a member's name, or undefined if there is none. */
  raft?: { readonly term: number; readonly leader: string | undefined };
  /** `text` is "ok", or the checks that failed. */
  readyz?: { readonly text: string; readonly tookMs: number };
}

/** Resolves with a list that grows for as long as the process runs. */
export async function monitor(members: readonly ClusterMember[]): Promise<readonly Poll[]> {
  const names = new Map<bigint, string>();
  for (const member of members) names.set(await member.id(), member.name);

  const polls: Poll[] = [];
  const ask = (member: ClusterMember): void => {
    const poll: Poll = { member: member.name, sentMs: Date.now() };
    polls.push(poll);
    member.status(TIMEOUT_MS).then(
      ({ raftTerm, leader }) => {
        poll.raft = { term: raftTerm, leader: names.get(leader) };
      },
      () => {},
    );
    void readyz(member).then((text) => {
      poll.readyz = { text, tookMs: Date.now() - poll.sentMs };
    });
  };
  setInterval(() => members.forEach(ask), POLL_MS).unref();
  return polls;
}

/** Returns the leader of each term that had one, in order. A leader of less than a second may be missing. */
export function leadersOf(polls: readonly Poll[]): string[] {
  const byTerm = new Map<number, string>();
  // A member whose disk stalls reports the new leader with its old term.
  for (const { member, raft } of polls) if (raft?.leader === member) byTerm.set(raft.term, member);
  return [...byTerm].sort(([a], [b]) => a - b).map(([, leader]) => leader);
}

async function readyz({ metricsUrl }: ClusterMember): Promise<string> {
  try {
    const response = await fetch(`${metricsUrl}/readyz`, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    const body = await response.text();
    return response.ok ? "ok" : (body.match(/^\[-\].*/gm)?.join(" ") ?? body.trim());
  } catch {
    return "no response";
  }
}
