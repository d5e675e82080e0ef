/**
 * Simulates the requests that members forward to the leader outside of Raft: lease renewals, TTL queries and learner
 * promotions. Requests and responses are subject to the same network faults as Raft messages, except duplication. A
 * request without a response fails after the client request timeout.
 */
import type { LeaderLink, PeerRequests } from "@quorate/member/testing";
import type { ClusterView } from "./hooks.ts";
import type { SimNetwork } from "./network.ts";
import { peerUrlOf, type SimNode } from "./node.ts";

interface Failed {
  readonly kind: "failed";
  readonly message: string;
}

/** Creates the link to the leader for the node's current process. */
export function simLeaderLink(asker: SimNode, cluster: ClusterView, network: SimNetwork): LeaderLink {
  const { process } = asker;
  const ask = <Outcome>(
    urls: readonly string[],
    done: (outcome: Outcome | Failed) => void,
    request: (requests: PeerRequests, answer: (outcome: Outcome | Failed) => void) => void,
  ): void => {
    let isDone = false;
    const end = (outcome: Outcome | Failed): void =>
      process.deliver(() => {
        if (isDone) return;
        isDone = true;
        timeout.cancel();
        done(outcome);
      });
    const broken = (): void => end({ kind: "failed", message: "the connection broke" });
    const timeout = process.after(asker.member.requestTimeoutMs, () => end({ kind: "failed", message: "timed out" }));
    const asked = cluster.nodes.find((node) => node.state === "up" && urls.includes(peerUrlOf(node.name)));
    if (asked === undefined) return broken();
    const { process: askedProcess, requests } = asked;
    const answer = (outcome: Outcome | Failed): void =>
      network.carryResponse(asked.id, asker.id, () => end(outcome), broken);
    const arrive = (): void =>
      askedProcess.deliver(() => (asked.state === "up" ? request(requests!, answer) : broken()));
    network.carryRequest(asker.id, asked.id, arrive, broken);
  };
  return {
    leaseKeepAlive: (urls, ids, done) => ask(urls, done, (leader, answer) => leader.leaseKeepAlive(ids, answer)),
    leaseTimeToLive: (urls, id, withKeys, done) =>
      ask(urls, done, (leader, answer) => leader.leaseTimeToLive(id, withKeys, answer)),
    promote: (urls, id, token, done) => ask(urls, done, (leader, answer) => leader.promote(id, token, answer)),
  };
}
