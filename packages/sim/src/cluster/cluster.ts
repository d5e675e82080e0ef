/**
 * One simulated cluster: its machines, the network between them, and the way in for clients. Actors and oracles are built from it,
 * and learn what happens in it through hooks.
 */
import type { Exit } from "@quorate/lifecycle";
import { type Bootstrap, identityOf, type MemberResources, type ProcessPlatform } from "@quorate/member/testing";
import { type NodeId, Role, roleName } from "@quorate/raft";
import { Calls } from "../clients/rpc-calls.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { Operator } from "../operator/operator.ts";
import { Durability } from "../oracles/durability.ts";
import { RaftInvariants } from "../oracles/raft-invariants.ts";
import { Ledger } from "../oracles/revision-ledger.ts";
import { SimRepairs } from "./database-repair.ts";
import { addListeners, type ClusterHooks, type ClusterView, type Listeners, noListeners } from "./hooks.ts";
import { simLeaderLink } from "./leader-link.ts";
import { SimNetwork } from "./network.ts";
import { type NodeHost, peerUrlOf, SimNode, type SimNodeListener } from "./node.ts";
import { SimReplicationStreams } from "./replication-streams.ts";
import { ServiceManager } from "./service-manager.ts";
import { SimHost } from "./supervisor-host.ts";

export class Cluster implements ClusterView, SimNodeListener {
  readonly sim: SimRun;
  readonly nodes: SimNode[] = [];
  /** Every machine of an observer there has been. */
  readonly observers: SimNode[] = [];
  readonly on: Listeners = noListeners();
  readonly network: SimNetwork;
  readonly streams: SimReplicationStreams;
  readonly durability: Durability;
  readonly invariants: RaftInvariants;
  readonly serviceManager: ServiceManager;
  readonly calls: Calls;
  readonly operator: Operator;
  readonly ledger: Ledger = new Ledger();
  readonly repairs: SimRepairs = new SimRepairs(this);

  /** `initialMembers` are the identities of the first members by their names. Default: those of a new cluster, as the scenario has it. */
  constructor(sim: SimRun, initialMembers: ReadonlyMap<string, Bootstrap> = initialMembersOf(sim.config.memberCount)) {
    this.sim = sim;
    this.network = new SimNetwork(this);
    this.streams = new SimReplicationStreams(this, this.network, () =>
      this.operator.history.latest.members.map(({ peerUrls }) => peerUrls[0]!),
    );
    this.durability = new Durability(this);
    this.invariants = new RaftInvariants(this, this.durability);
    this.serviceManager = new ServiceManager(this);
    this.calls = new Calls(this);
    for (const [name, identity] of initialMembers) this.addNode(name, identity);
    this.operator = new Operator(this);
  }

  listen(hooks: ClusterHooks): () => void {
    return addListeners(this.on, hooks);
  }

  trigger(node: SimNode, name: string): void {
    for (const listener of this.on.trigger) listener(node, name);
  }

  /** Makes a machine, whose member the caller starts. */
  addNode(name: string, identity: Bootstrap): SimNode {
    const node = new SimNode(this, name, identity);
    (node.isObserver ? this.observers : this.nodes).push(node);
    return node;
  }

  get machines(): readonly SimNode[] {
    return this.observers.length === 0 ? this.nodes : [...this.nodes, ...this.observers];
  }

  /** The members whose machines are not scrapped. */
  live(): SimNode[] {
    return this.nodes.filter((node) => node.state !== "retired");
  }

  /** The members that take calls now. */
  runningMembers(): SimNode[] {
    return this.nodes.filter((node) => node.state === "up");
  }

  /** The observers whose machines are not scrapped. */
  liveObservers(): SimNode[] {
    return this.observers.filter((node) => node.state !== "retired");
  }

  /** The members and observers that take calls now. Clients choose among these. */
  runningNodes(): SimNode[] {
    return this.machines.filter((node) => node.state === "up");
  }

  /** The running member that believes that it leads, in the highest term if there are several. */
  leader(): SimNode | null {
    let found: SimNode | null = null;
    for (const node of this.nodes) {
      if (node.state !== "up" || node.raft.role !== Role.Leader) continue;
      if (found === null || node.raft.term > found.raft.term) found = node;
    }
    return found;
  }

  /** The other members that run, and that this one can reach. */
  reachedBy(node: SimNode): SimNode[] {
    return this.runningMembers().filter((other) => other !== node && this.network.isConnected(node.id, other.id));
  }

  nameOf(id: NodeId): string {
    return this.machines.find((node) => node.id === id)?.name ?? id.toString(16);
  }

  /** Says in one line how every member and observer stands. */
  describe(): string {
    const describeNode = (node: SimNode): string => {
      if (node.state !== "up") return `${node.name} ${node.state}`;
      const { consensus, state } = node.member;
      const { role, term, lastIndex } = node.raft;
      return `${node.name} ${roleName(role)} term ${term} last ${lastIndex} commit ${consensus.commitIndex} applied ${consensus.appliedIndex} flushed ${state.backend.flushedIndex}`;
    };
    return [...this.live(), ...this.liveObservers()].map(describeNode).join("; ");
  }

  linksOf(node: SimNode): Pick<ProcessPlatform, "leaderLink" | "peerDeps" | "survivors"> {
    const survivorOf = ({ id, name, member }: SimNode) => ({
      member: { id, name, peerUrls: [peerUrlOf(name)], clientUrls: [], isLearner: member.isLearner },
      url: peerUrlOf(name),
      revision: member.state.store.revision,
    });
    return {
      survivors: node.machine.settings.forceNewCluster ? this.reachedBy(node).map(survivorOf) : [],
      leaderLink: simLeaderLink(node, this, this.network),
      peerDeps: {
        network: (owner) => this.network.endpoint(node, owner),
        upstream: node.isObserver ? this.streams.linkOf(node) : undefined,
        fetchVersions: (members, done) =>
          this.#askVersions(
            node,
            members.map(({ id }) => id),
            done,
          ),
      },
    };
  }

  opening(node: SimNode): void {
    for (const listener of this.on.opening) listener(node);
  }

  opened(_node: SimNode, parts: MemberResources): void {
    this.durability.opened(parts);
  }

  hostOf(node: SimNode): NodeHost {
    return new SimHost(node, this, this.repairs);
  }

  failed(node: SimNode, rule: string, error: unknown): void {
    this.serviceManager.checkFailure(node, rule, error);
  }

  exited(node: SimNode, exit: Exit): void {
    this.serviceManager.exited(node, exit);
  }

  started(node: SimNode): void {
    this.sim.trace.line(
      node.name,
      () => `is up at term ${node.raft.term}, applied ${node.member.state.backend.appliedIndex}`,
    );
    for (const listener of this.on.started) listener(node);
    this.trigger(node, "started");
  }

  afterEvent(node: SimNode): void {
    // A member that has failed may hold a part of an entry, so no later hook looks at it.
    for (const listener of this.on.afterEvent) if (!node.process.isEnded && !node.host.isInterrupted) listener(node);
  }

  ended(node: SimNode): void {
    for (const listener of this.on.ended) listener(node, node.process);
  }

  /** Asks members for their versions. Never calls `done` synchronously. */
  #askVersions(from: SimNode, ids: readonly NodeId[], done: (versions: readonly (string | null)[]) => void): void {
    const versionOf = (id: NodeId): string | null => {
      const asked = this.runningMembers().find((node) => node.id === id);
      return asked !== undefined && this.network.isConnected(from.id, id) ? asked.member.options.serverVersion : null;
    };
    this.sim.time.after(2 * this.network.conditions.delayMs, () => done(ids.map(versionOf)), from.process);
  }
}

/** Makes a machine of which no hook of the cluster hears. */
export function createDetachedNode(
  cluster: Cluster,
  name: string,
  identity: Bootstrap,
  callbacks: Partial<SimNodeListener>,
): SimNode {
  const ignore = (): void => {};
  const owner: SimNodeListener = {
    sim: cluster.sim,
    hostOf: (node) => new SimHost(node, owner, cluster.repairs),
    linksOf: (node) => cluster.linksOf(node),
    ...{ opening: ignore, opened: ignore, failed: ignore, started: ignore, afterEvent: ignore, ended: ignore },
    exited: (node) => node.kill(),
    ...callbacks,
  };
  return new SimNode(owner, name, identity);
}

/** The members m1, m2 and so on of a new cluster with this --initial-cluster-token. */
export function initialMembersOf(count: number, token?: string): Map<string, Bootstrap> {
  const names = Array.from({ length: count }, (_each, at) => `m${at + 1}`);
  const urls = Object.fromEntries(names.map((name) => [name, peerUrlOf(name)]));
  return new Map(names.map((name) => [name, identityOf(name, urls, token)]));
}
