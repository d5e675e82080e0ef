/**
 * Runs the production cluster discovery (server/src/bootstrap) for a machine with an empty WAL. The running members
 * respond to its requests over the simulated network. Also checks that a member which has run before cannot start again
 * without its data.
 */

import { discoverAgain, discoverCluster } from "@quorate/lifecycle/bootstrap/discover-cluster";
import type { DiscoveryDeps, MemberList } from "@quorate/lifecycle/bootstrap/discovery-deps";
import { BootstrapError, type WalIdentity } from "@quorate/member";
import type { Bootstrap, PeerRequests } from "@quorate/member/testing";
import { silentLog } from "@quorate/platform";
import type { Cluster } from "../cluster/cluster.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import type { Listed } from "../oracles/member-history.ts";

/** The flags --initial-cluster-state and --initial-cluster. */
export interface FirstFlags {
  readonly state: "new" | "existing";
  readonly members: readonly Listed[];
}

/**
 * Thrown to abort a simulated member's start if discovery might have succeeded only because none of the members with
 * newer information responded. Quorate guarantees nothing in that case.
 */
export class StartAborted extends Error {}

export function isRejectedStart(error: unknown): boolean {
  return error instanceof BootstrapError || error instanceof StartAborted;
}

/**
 * Discovers the node's identity. Rejects with an error that {@link isRejectedStart} accepts, or with a Violation. Never
 * settles if the process exits in the meantime.
 */
export async function discover(
  cluster: Cluster,
  node: SimNode,
  flags: FirstFlags,
  stored: WalIdentity | null,
): Promise<Bootstrap> {
  const { settings } = node.machine;
  const initialCluster = flags.members.map(({ peerUrls }) => ({ name: new URL(peerUrls[0]!).hostname, peerUrls }));
  const config = {
    ...settings,
    advertisePeerUrls: initialCluster.find(({ name }) => name === node.name)?.peerUrls ?? [],
    initialCluster,
    initialClusterState: flags.state,
    initialClusterToken: "etcd-cluster",
    discoverySrv: null,
    discoverySrvName: "",
    discovery: null,
  };
  const knows = ({ id, member }: SimNode): boolean => {
    const clientUrls = member.state.membership.member(node.id)?.clientUrls ?? [];
    return id !== node.id && clientUrls.length > 0 && flags.members.some((each) => each.id === id);
  };
  const knowing = cluster.runningMembers().filter(knows);
  const witnesses = new Map(knowing.map((each) => [peerUrlOf(each.name), { witness: each, process: each.process }]));
  const deps = discoveryDepsOf(cluster, node, (url) => witnesses.delete(url));
  const found = await (stored === null ? discoverCluster(config, deps) : discoverAgain(stored, config, deps));
  for (const [url, { witness, process }] of witnesses) {
    // Skip this check if the peer that should know this member (`witness`) has exited or has applied this member's
    // removal. Either may have happened before the request arrived.
    if (process.isEnded || !knows(witness)) continue;
    const rule = "a member does not start without its data while another that it can ask knows that it has run";
    throw cluster.sim.verdict.violate("membership", rule, `${node.name} starts, and ${url} knows`);
  }
  if (found.memberId !== node.id) throw new StartAborted("the member that answered had an old list");
  return found;
}

/**
 * Returns the simulated dependencies of discovery. `unanswered` is called with each URL whose request got no response.
 */
function discoveryDepsOf(cluster: Cluster, node: SimNode, unanswered: (url: string) => void): DiscoveryDeps {
  const { process } = node;
  const { time } = cluster.sim;
  const { network } = cluster;
  const ask = <Response>(
    url: string,
    timeoutMs: number,
    request: (requests: PeerRequests, asked: SimNode, answer: (answer: Response) => void) => void,
  ): Promise<Response | null> =>
    new Promise((resolve) => {
      const asked = cluster.runningMembers().find((each) => peerUrlOf(each.name) === url && each.id !== node.id);
      const limit = process.after(asked === undefined ? network.conditions.delayMs : timeoutMs, () => {
        unanswered(url);
        resolve(null);
      });
      if (asked === undefined || !network.isConnected(node.id, asked.id)) return;
      const answer = (value: Response): void => {
        const arrive = (): void => {
          limit.cancel();
          resolve(value);
        };
        time.after(network.conditions.delayMs, arrive, process);
      };
      time.after(network.conditions.delayMs, () => request(asked.requests!, asked, answer), asked.process);
    });
  const query =
    <Response>(request: Parameters<typeof ask<Response>>[2]) =>
    async (urls: readonly string[], timeoutMs: number) => {
      for (const url of urls) {
        const response = await ask(url, timeoutMs, request);
        if (response !== null) return { kind: "answered", ...response } as const;
      }
      return { kind: "unreachable", message: "no response" } as const;
    };
  const absent = (): never => {
    throw new Error("simulated machines are named by --initial-cluster");
  };
  return {
    peers: {
      members: query<MemberList>((requests, { member }, answer) =>
        answer({ clusterId: member.state.membership.clusterId, members: requests.members() }),
      ),
      version: query<{ cluster: string | null }>((_requests, { member }, answer) =>
        answer({ cluster: member.state.membership.clusterVersion }),
      ),
      downgradeEnabled: query<{ isEnabled: boolean }>((requests, _asked, answer) =>
        requests.downgradeEnabled((outcome) => outcome.kind === "answered" && answer(outcome)),
      ),
    },
    names: { services: absent, addresses: (host) => Promise.resolve([`10.0.0.${host.slice(1)}`]) },
    openRegistry: absent,
    clock: process,
    timers: process,
    log: silentLog,
  };
}
