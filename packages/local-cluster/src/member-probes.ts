/** HTTP probes of a member: whether it is serving, which leader it follows, and its member list. */
import { text } from "node:stream/consumers";

// An ES import of node:http would load its lazy exports too, such as WebSocket, which slows down every start.
const { get } = process.getBuiltinModule("node:http");

/** The timeout of an HTTP probe. A member that takes longer to respond is overloaded or about to be killed. */
const RESPONSE_TIMEOUT_MS = 2000;

/**
 * Resolves with true if the member has a leader and serves reads. `query` can exclude checks, as in `?exclude=NOSPACE`.
 */
export async function isServing(clientUrl: string, query = ""): Promise<boolean> {
  return (await httpGet(`${clientUrl}/health${query}`)) !== null;
}

/** Resolves with true if the member serves the web console. etcd has none, and a flag or variable may disable it. */
export async function servesConsole(clientUrl: string): Promise<boolean> {
  return (await httpGet(`${clientUrl}/ui/`)) !== null;
}

/** A member's view of who the Raft leader is. */
export interface RaftStatus {
  readonly name: string;
  /** The member's own ID. `leader` is the ID of its leader, or "0" if it has none. */
  readonly id: string;
  readonly leader: string;
  readonly term: number;
}

/**
 * Fetches a member's view of who the Raft leader is. Resolves with null if the member does not respond in time. A
 * member that is starting delays its response until it is ready.
 */
export async function raftStatusOf(name: string, clientUrl: string): Promise<RaftStatus | null> {
  const body = await httpGet(`${clientUrl}/debug/vars`);
  if (body === null) return null;
  const { id, lead, term } = JSON.parse(body)["raft.status"];
  return { name, id, leader: lead, term };
}

/**
 * Returns the member that claims leadership and has a quorum of connected followers, itself included; undefined if
 * there is none. Followers may still name a leader that was paused, killed or partitioned, but such a leader does not
 * respond, or reaches too few followers.
 */
export function leaderOf(
  seen: readonly RaftStatus[],
  majority: number,
  connects: (a: string, b: string) => boolean,
): RaftStatus | undefined {
  return seen.find((leading) => {
    const followers = seen.filter((each) => follows(each, leading) && connects(leading.name, each.name));
    return leading.leader === leading.id && followers.length >= majority;
  });
}

export function follows({ leader, term }: RaftStatus, leading: RaftStatus): boolean {
  return leader === leading.id && term === leading.term;
}

/** An entry in the cluster's member list. */
export interface ListedMember {
  /** The member's name; empty until the member has started. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
}

/**
 * Fetches the member list from `peerUrl`. This request needs neither a password nor a quorum. Resolves with null if
 * there is no response.
 */
export async function membersAt(peerUrl: string): Promise<readonly ListedMember[] | null> {
  const body = peerUrl.startsWith("http://") ? await httpGet(`${peerUrl}/members`) : null;
  if (body === null) return null;
  try {
    const members: { name?: string; peerURLs: string[]; isLearner?: boolean }[] = JSON.parse(body);
    return members.map(({ name = "", peerURLs, isLearner = false }) => ({ name, peerUrls: [...peerURLs], isLearner }));
  } catch {
    return null;
  }
}

/** Sends an HTTP GET, and resolves with the body. Resolves with null unless the status is 200, or after a timeout. */
function httpGet(url: string): Promise<string | null> {
  return new Promise((resolve) => {
    const request = get(url, { agent: false, timeout: RESPONSE_TIMEOUT_MS }, (response) => {
      const body = text(response).catch(() => null);
      resolve(response.statusCode === 200 ? body : null);
    });
    request.on("timeout", () => request.destroy());
    request.on("close", () => resolve(null));
    request.on("error", () => {});
  });
}
