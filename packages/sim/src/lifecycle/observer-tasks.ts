/**
 * Simulates what an observer's server does besides replicating (server/src/observer/observer-controller.ts): it finds its
 * cluster, and asks whether a recovery has replaced that cluster while it has no leader.
 */
import type { Interruption } from "@quorate/lifecycle";
import { lineageOf } from "@quorate/lifecycle/disaster-recovery/lineage";
import { findReplacement } from "@quorate/lifecycle/observer/resync";
import type { WalIdentity } from "@quorate/member";
import type { Bootstrap } from "@quorate/member/testing";
import { sleep } from "@quorate/platform";
import { NO_NODE } from "@quorate/raft";
import { type Fleet, randomId } from "./machine-fleet.ts";
import { type MemberServer, type ServerMachine, TICK_MS } from "./member-server.ts";

export class ObserverTasks {
  readonly #fleet: Fleet<ServerMachine>;
  readonly #machine: ServerMachine;
  /** The cluster that has replaced the observer's, which it must enter even if the old one still responds. */
  #successorId: string | null = null;

  constructor(fleet: Fleet<ServerMachine>, machine: ServerMachine) {
    this.#fleet = fleet;
    this.#machine = machine;
  }

  async identify(stored: WalIdentity | null): Promise<Bootstrap> {
    if (stored !== null) return { ...stored, members: [], token: "" };
    const { node, sim } = this.#machine;
    const rng = sim.prngs.get("observers' discovery");
    const listAt = ({ running, isForeign }: ServerMachine) => {
      if (!running?.isOpenToClients || isForeign) return null;
      const { membership } = running.member.state;
      const isWanted =
        this.#successorId === null || [running.clusterId, ...running.replaces].includes(this.#successorId);
      return isWanted || rng.oneIn(20) ? { clusterId: membership.clusterId, members: membership.members() } : null;
    };
    for (;;) {
      const list = await this.#fleet.request(node, [rng.pick(this.#fleet.all).url], sim.config.electionMs * 2, listAt);
      const memberId = node.requests === null ? node.id : randomId(rng);
      if (list !== null) return { kind: "observer", memberId, ...list, token: "" };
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
      lineage: lineageOf(state),
      supersession: (url, clusterId) => {
        const asker =
          clusterId === undefined
            ? sender
            : { ...sender, clusterId, position: `${sender.position}@${sender.clusterId}` };
        return fleet.request(server, [url], 2000, ({ running }) => running?.supersessionFor(asker) ?? null);
      },
      isOtherCaFound: async () => false,
    });
    if (found === null) return null;
    this.#successorId = found.clusterId;
    return { kind: "obsolete", cause: "superseded", why: found.why };
  }
}
