/**
 * One simulated cluster: its machines, the network between them, and the RPC layer for clients. Simulated clients,
 * fault injectors and checkers receive the cluster in their constructors, and get its events through hooks.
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
import { ClusterView } from "./hooks.ts";
import { simLeaderLink } from "./leader-link.ts";
import { SimNetwork } from "./network.ts";
import { type NodeHost, peerUrlOf, SimNode, type SimNodeListener } from "./node.ts";
import { SimReplicationStreams } from "./replication-streams.ts";
import { ServiceManager } from "./service-manager.ts";
import { SimHost } from "./supervisor-host.ts";
import { SimWitnesses } from "./witness-storage.ts";

export class Cluster extends ClusterView implements SimNodeListener {
  readonly network: SimNetwork;
  readonly streams: SimReplicationStreams;
  readonly witnesses: SimWitnesses;
  readonly durability: Durability;
  readonly invariants: RaftInvariants;
  readonly serviceManager: ServiceManager;
  readonly calls: Calls;
  readonly operator: Operator;
  readonly ledger: Ledger = new Ledger();
  readonly repairs: SimRepairs = new SimRepairs(this);

  /**
   * `initialMembers` maps the names of the first members to their identities. The default is a new cluster of the
   * configured size.
   */
  constructor(sim: SimRun, initialMembers: ReadonlyMap<string, Bootstrap> = initialMembersOf(sim.config.memberCount)) {
    super(sim);
    this.network = new SimNetwork(this);
    this.streams = new SimReplicationStreams(this, this.network, () => this.memberUrls());
    this.witnesses = new SimWitnesses(this);
    this.durability = new Durability(this);
    this.invariants = new RaftInvariants(this, this.durability);
    this.serviceManager = new ServiceManager(this);
    this.calls = new Calls(this);
    for (const [name, identity] of initialMembers) this.addNode(name, identity);
    this.operator = new Operator(this);
  }

  /** Creates a machine. The caller starts its member. */
  addNode(name: string, identity: Bootstrap): SimNode {
    const node = new SimNode(this, name, identity);
    (node.isObserver ? this.observers : this.nodes).push(node);
    return node;
  }

  /** Returns the addresses that the operator gives to an observer. */
  memberUrls(): string[] {
    return this.operator.history.latest.members.map(({ peerUrls }) => peerUrls[0]!);
  }

  /** Returns the members whose machines are not retired, whether or not they are running. */
  live(): SimNode[] {
    return this.nodes.filter((node) => node.state !== "retired");
  }

  /** Returns the members that are up and accept calls. */
  runningMembers(): SimNode[] {
    return this.nodes.filter((node) => node.state === "up");
  }

  /** Returns the observers whose machines have not been decommissioned. */
  liveObservers(): SimNode[] {
    return this.observers.filter((node) => node.state !== "retired");
  }

  /** Returns the members and observers that are up and accept calls. Clients choose among these. */
  runningNodes(): SimNode[] {
    return this.machines.filter((node) => node.state === "up");
  }

  /**
   * Returns the running member that believes it is the leader. If there are several, returns the one with the highest
   * term.
   */
  leader(): SimNode | null {
    let found: SimNode | null = null;
    for (const node of this.nodes) {
      if (node.state !== "up" || node.raft.role !== Role.Leader) continue;
      if (found === null || node.raft.term > found.raft.term) found = node;
    }
    return found;
  }

  /** Returns the other running members that this node can reach. */
  reachedBy(node: SimNode): SimNode[] {
    return this.runningMembers().filter((other) => other !== node && this.network.isConnected(node.id, other.id));
  }

  nameOf(id: NodeId): string {
    return (
      this.machines.find((node) => node.id === id || node.memberId === id)?.name ??
      this.witnesses.get(id)?.name ??
      id.toString(16)
    );
  }

  /** Returns a one-line summary of the state of every member and observer. */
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
        openWitness: ({ id }) => this.witnesses.open(node, id),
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

  opened(node: SimNode, parts: MemberResources): void {
    for (const listener of this.on.opened) listener(node, parts);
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
    // Skip the remaining hooks once the member has failed, because it might have applied only part of an entry.
    for (const listener of this.on.afterEvent) if (!node.process.isEnded && !node.host.isInterrupted) listener(node);
  }

  ended(node: SimNode): void {
    for (const listener of this.on.ended) listener(node, node.process);
  }

  /** Queries the members' server versions. Never calls `done` synchronously. */
  #askVersions(from: SimNode, ids: readonly NodeId[], done: (versions: readonly (string | null)[]) => void): void {
    const versionOf = (id: NodeId): string | null => {
      const asked = this.runningMembers().find((node) => node.memberId === id);
      return asked !== undefined && this.network.isConnected(from.id, asked.id)
        ? asked.member.options.serverVersion
        : null;
    };
    this.sim.time.after(2 * this.network.conditions.delayMs, () => done(ids.map(versionOf)), from.process);
  }
}

/** Creates a machine on the cluster's network whose events do not reach the cluster's hooks. */
export function createDetachedNode(
  cluster: Cluster,
  name: string,
  identity: Bootstrap,
  callbacks: Partial<SimNodeListener>,
): SimNode {
  const ignore = (): void => {};
  const listener: SimNodeListener = {
    sim: cluster.sim,
    hostOf: (node) => new SimHost(node, listener, cluster.repairs),
    linksOf: (node) => cluster.linksOf(node),
    ...{ opening: ignore, opened: ignore, failed: ignore, started: ignore, afterEvent: ignore, ended: ignore },
    exited: (node) => node.kill(),
    ...callbacks,
  };
  return new SimNode(listener, name, identity);
}

/** Returns the identities of the members m1, m2, … of a new cluster with this --initial-cluster-token. */
export function initialMembersOf(count: number, token?: string): Map<string, Bootstrap> {
  const names = Array.from({ length: count }, (_each, at) => `m${at + 1}`);
  const urls = Object.fromEntries(names.map((name) => [name, peerUrlOf(name)]));
  return new Map(names.map((name) => [name, identityOf(name, urls, token)]));
}
