/**
 * Simulates what an observer's server does besides replicating (server/src/observer/observer-controller.ts): it finds its
 * cluster, and asks whether a recovery has replaced that cluster while it has no leader.
 */
import type { Interruption } from "@quorate/lifecycle";
import { lineageOf } from "@quorate/lifecycle/disaster-recovery/lineage";
import { listOfSeeds } from "@quorate/lifecycle/observer/discovery";
import { findReplacement, type ReplacementSearch } from "@quorate/lifecycle/observer/resync";
import type { WalIdentity } from "@quorate/member";
import type { Bootstrap } from "@quorate/member/testing";
import { sleep } from "@quorate/platform";
import { NO_NODE } from "@quorate/raft";
import { type Caller, type Fleet, randomId } from "./machine-fleet.ts";
import { type MemberServer, type ServerMachine, TICK_MS } from "./member-server.ts";

export class ObserverTasks {
  readonly #fleet: Fleet<ServerMachine>;
  readonly #machine: ServerMachine;
  /** The cluster that has replaced the observer's, which it must enter even if the old one still responds. */
  #successorId = "";

  constructor(fleet: Fleet<ServerMachine>, machine: ServerMachine) {
    this.#fleet = fleet;
    this.#machine = machine;
  }

  async identify(stored: WalIdentity | null): Promise<Bootstrap> {
    if (stored !== null) return { ...stored, members: [], token: "" };
    const { node, sim } = this.#machine;
    for (;;) {
      const search = { seeds: this.#fleet.memberUrls(), clusterId: this.#successorId };
      const list = await listOfSeeds(search, this.#clientOf(node));
      const memberId = node.requests === null ? node.id : randomId(sim.prngs.get("observers' discovery"));
      if (typeof list !== "string") return { ...list, kind: "observer", memberId, token: "" };
      await sleep(node.process, TICK_MS);
    }
  }

  /** Resolves with the reason to resync, if there is one. */
  async check(server: MemberServer): Promise<Interruption | null> {
    const fleet = this.#fleet;
    const { consensus, state, upstream } = server.member;
    if (consensus.leader !== NO_NODE) return null;
    const sender = server.sender();
    const found = await findReplacement({
      seeds: fleet.memberUrls(),
      connected: upstream!.connections.flatMap(({ urls, status }) => (status === null ? [] : urls)),
      clusterId: server.clusterId,
      hasData: consensus.lastEntry.index > 0,
      client: this.#clientOf(server),
      lineage: lineageOf(state),
      supersession: (url, clusterId) => {
        const asker = clusterId ? { ...sender, clusterId, position: `${sender.position}@${sender.clusterId}` } : sender;
        return fleet.request(server, [url], 2000, ({ running }) => running?.monitor.noticeFor(asker, true) ?? null);
      },
      isOtherCaFound: async () => false,
    });
    if (found === null) return null;
    this.#successorId = found.clusterId ?? "";
    return { kind: "obsolete", cause: "superseded", why: found.why };
  }

  #clientOf(caller: Caller): ReplacementSearch["client"] {
    const listAt = ({ running, isForeign }: ServerMachine) => {
      const membership = running?.isOpenToClients && !isForeign ? running.member.state.membership : null;
      return (
        membership && { kind: "answered" as const, clusterId: membership.clusterId, members: membership.members() }
      );
    };
    const silent = { kind: "unreachable", message: "no response" } as const;
    return { members: async (urls, limitMs) => (await this.#fleet.request(caller, urls, limitMs, listAt)) ?? silent };
  }
}
