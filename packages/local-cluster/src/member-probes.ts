/** What members tell about themselves over HTTP: whether they serve, which leader they follow, and who the members are. */
import { get } from "node:http";

/** A member that answers later is busy or about to be killed. */
const RESPONSE_TIMEOUT_MS = 2000;

/** Whether the member knows a leader and reads go through. `query` may leave something out: `?exclude=NOSPACE`. */
export async function isServing(clientUrl: string, query = ""): Promise<boolean> {
  return (await httpGet(`${clientUrl}/health${query}`))?.status === 200;
}

/** What a member that answers says of the leader. */
export interface RaftStatus {
  readonly name: string;
  /** Its own, and the one it takes for the leader; "0" for none. */
  readonly id: string;
  readonly leader: string;
  readonly term: number;
}

/** Null if the member does not answer; one that starts keeps the question until it serves. */
export async function raftStatusOf({
  name,
  clientUrl,
}: {
  name: string;
  clientUrl: string;
}): Promise<RaftStatus | null> {
  const response = await httpGet(`${clientUrl}/debug/vars`);
  if (response?.status !== 200) return null;
  const { id, lead, term } = JSON.parse(response.text)["raft.status"];
  return { name, id, leader: lead, term };
}

/**
 * The member that says it leads and is followed by a majority, itself included, of those it reaches; undefined if there is none. A
 * leader that was paused, killed or cut off may still be named by others: it does not answer, or reaches too few.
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

/** A member in the cluster's own list. */
export interface ListedMember {
  /** "" until it has started. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
}

/** The members that the one at `peerUrl` knows, which it tells without a password and without a majority. Null if it does not answer. */
export async function membersAt(peerUrl: string): Promise<readonly ListedMember[] | null> {
  const response = peerUrl.startsWith("http://") ? await httpGet(`${peerUrl}/members`) : null;
  if (response?.status !== 200) return null;
  try {
    const members: { name?: string; peerURLs: string[]; isLearner?: boolean }[] = JSON.parse(response.text);
    return members.map(({ name = "", peerURLs, isLearner = false }) => ({ name, peerUrls: [...peerURLs], isLearner }));
  } catch {
    return null;
  }
}

/** Null if no answer comes in time. */
function httpGet(url: string): Promise<{ readonly status: number | undefined; readonly text: string } | null> {
  return new Promise((resolve) => {
    const request = get(url, { agent: false, timeout: RESPONSE_TIMEOUT_MS }, (response) => {
      let text = "";
      response.setEncoding("utf8");
      response.on("data", (chunk: string) => {
        text += chunk;
      });
      response.on("end", () => resolve({ status: response.statusCode, text }));
    });
    request.on("timeout", () => request.destroy());
    request.on("close", () => resolve(null));
    request.on("error", () => {});
  });
}
