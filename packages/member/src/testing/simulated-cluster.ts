/**
 * Several simulated members on one clock, driven by the test, for services that involve several members. The network
 * delivers messages in the next event-loop turn, except to or from a partitioned member. For random faults, see
 * packages/sim.
 *
 *   machine ── send ──▶ next turn ──▶ another machine        leader link ──▶ next turn ──▶ peerRequestsOf(leader)
 */

import type { Init, MessageType } from "@quorate/api/messages";
import { memberIdOf } from "@quorate/membership";
import { assert, silentLog } from "@quorate/platform";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import { type Message, NO_NODE, newWitnessRecord } from "@quorate/raft";
import type { OutgoingSnapshot, PeerNetwork, PeerNetworkCallbacks } from "../consensus/peer-network.ts";
import { CorruptionMonitor } from "../corruption/corruption-monitor.ts";
import type { FetchHash } from "../corruption/hashes.ts";
import type { PeerDeps } from "../member-host.ts";
import type { MemberOptions } from "../member-options.ts";
import type { UpstreamLink } from "../observer/replication-stream.ts";
import type { LeaderLink, PeerRequests } from "../peers/peer-requests.ts";
import { peerRequestsOf } from "../services/cluster/peer-request-handlers.ts";
import type { Bootstrap } from "../startup/bootstrap.ts";
import { MemoryReplicationStream, throttled } from "./memory-replication-stream.ts";
import { MemoryWitness, type WitnessLink } from "./memory-witness.ts";
import {
  identityOf,
  type MachineSettings,
  type MachineSizes,
  MEMBER_DIRECTORY,
  SimulatedMachine,
} from "./simulated-machine.ts";

/** A machine of the cluster, and the state of its network. */
export class ClusterMachine extends SimulatedMachine {
  networkCallbacks: PeerNetworkCallbacks | null = null;
  requests: PeerRequests | null = null;
  isPartitioned = false;
  /** The version that the member reports to the leader. */
  serverVersion = "3.7.1";
  /** The time since which this machine has been reachable by its peers. */
  connectedSinceMs = 0;
  /** If this machine is an observer: the members that it cannot reach. */
  readonly unreached: Set<ClusterMachine> = new Set();
  /** If this machine is an observer: the bandwidth limit of each replication stream that it opens from now on. */
  streamBytesPerSecond: number = Number.POSITIVE_INFINITY;
  /** See {@link UpstreamLink.seeds}. */
  seeds: readonly string[] = [];
  /** If this machine is an observer: the number of databases that it has downloaded from members. */
  fetchCount = 0;
  /** Replaces this machine's link to witnesses, which responds in the next turn unless the machine is partitioned. */
  witnessLink: WitnessLink | null = null;

  get id(): bigint {
    return this.member.id;
  }
}

export class SimulatedCluster {
  readonly platform: ManualPlatform = new ManualPlatform();
  readonly machines: ClusterMachine[] = [];
  /**
   * The maximum latency of a Raft message; each message gets a random delay up to this. With 0, it arrives in the next
   * turn.
   */
  latencyMs = 0;
  /**
   * The simulated time that an observer takes to load a downloaded database. Applies to observers started from now on.
   */
  readingMs = 0;
  /** Selects the Raft messages to drop. Their sender is notified, as when a connection breaks. */
  isLost: (message: Message) => boolean = () => false;
  /** Returns a fixed one-way latency between two members, which replaces {@link latencyMs} unless it is 0. */
  linkDelayMs: (from: bigint, to: bigint) => number = () => 0;
  /** The storage of each witness, by its ID. */
  readonly witnesses: Map<bigint, MemoryWitness> = new Map();
  /** The locations at which a member has asked for a retired witness's record to be deleted. */
  readonly retiredLocations: string[] = [];
  readonly #latency = new SeededRandom(99);
  readonly #settings: Partial<MachineSettings>;
  readonly #memberOptions: Partial<MemberOptions>;

  /** The size overrides for the cluster's machines; see SimulatedMachineOptions. */
  #sizes: MachineSizes = {};

  private constructor(settings: Partial<MachineSettings>, memberOptions: Partial<MemberOptions>) {
    this.#settings = settings;
    this.#memberOptions = memberOptions;
  }

  /**
   * Creates a cluster of m1, m2, … and runs it until all are ready. `memberOptions` override the options derived from
   * `settings`. `members` is the number of members, or a list with each member's own settings.
   */
  static async serving(
    members: number | readonly Partial<MachineSettings>[],
    settings: Partial<MachineSettings> = {},
    memberOptions: Partial<MemberOptions> = {},
    sizes: MachineSizes = {},
  ): Promise<SimulatedCluster> {
    const cluster = new SimulatedCluster(settings, memberOptions);
    cluster.#sizes = sizes;
    const own = typeof members === "number" ? Array.from({ length: members }, () => ({})) : members;
    const names = own.map((_, i) => `m${i + 1}`);
    const urls = Object.fromEntries(names.map((name) => [name, peerUrlOf(name)]));
    for (const [i, name] of names.entries()) await cluster.#boot(name, identityOf(name, urls), own[i]);
    for (let i = 0; i < 100 && !cluster.machines.every((each) => each.isReady); i++) cluster.advance(100);
    assert(
      cluster.machines.every((each) => each.isReady),
      "every member of a new cluster becomes ready",
    );
    return cluster;
  }

  /** Starts a member that was already added to the cluster. Its only peer URL must be {@link peerUrlOf} of `name`. */
  async join(name: string, settings: Partial<MachineSettings> = {}): Promise<ClusterMachine> {
    const members = this.leader.member.state.membership.members();
    const added = members.find((each) => each.peerUrls.includes(peerUrlOf(name)));
    assert(added !== undefined, "a machine joins as the member that was added for it");
    const { clusterId } = this.leader.member.state.membership;
    const identity: Bootstrap = {
      kind: "join",
      memberId: added.id,
      clusterId,
      members,
      token: "",
    };
    return this.#boot(name, identity, settings);
  }

  /** Replaces a machine with one that bootstraps the same member on an empty disk, as etcd's flags make it do. */
  wipe(machine: ClusterMachine): Promise<ClusterMachine> {
    const urls = Object.fromEntries(this.machines.map(({ settings: { name } }) => [name, peerUrlOf(name)]));
    this.partition(machine);
    this.machines.splice(this.machines.indexOf(machine), 1);
    return this.#boot(machine.settings.name, identityOf(machine.settings.name, urls));
  }

  /** Starts an observer, which becomes ready after a little simulated time. */
  observe(name: string, settings: Partial<MachineSettings> = {}): Promise<ClusterMachine> {
    const { membership } = this.leader.member.state;
    const memberId = memberIdOf([peerUrlOf(name)], "");
    const members = membership.members();
    return this.#boot(
      name,
      { kind: "observer", memberId, clusterId: membership.clusterId, members, token: "" },
      settings,
    );
  }

  /** Creates a witness, and runs until the leader has added it. */
  addWitness(): MemoryWitness {
    const { state, proposals } = this.leader.member;
    const id = BigInt(this.witnesses.size + 1);
    const stored = new MemoryWitness(newWitnessRecord({ clusterId: state.membership.clusterId, witnessId: id }));
    this.witnesses.set(id, stored);
    const witness = { id, location: "memory", voterCount: state.membership.voters().length, sequence: 0 };
    proposals.proposeChange({ kind: "addWitness", witness }, { applied: () => {}, failed: () => {} }, null);
    this.advance(200);
    assert(state.membership.witness?.id === id, "the witness was added");
    return stored;
  }

  /** The leader among the machines that are not partitioned. */
  get leader(): ClusterMachine {
    const leader = this.machines.find((each) => !each.isPartitioned && each.member.consensus.isLeader);
    assert(leader !== undefined, "the cluster has a leader");
    return leader;
  }

  get followers(): ClusterMachine[] {
    return this.machines.filter(({ member }) => !member.consensus.isLeader && !member.isObserver);
  }

  partition(machine: ClusterMachine): void {
    machine.isPartitioned = true;
  }

  reconnect(machine: ClusterMachine): void {
    machine.isPartitioned = false;
    machine.connectedSinceMs = this.platform.nowMs;
  }

  /**
   * Calls a unary method, runs until idle, and decodes the response. Throws "code: text" if the call failed, and also
   * throws if it is still pending.
   */
  call<Request extends object, Response extends object>(
    machine: ClusterMachine,
    path: string,
    requestType: MessageType<Request>,
    request: Init<Request>,
    responseType: MessageType<Response>,
  ): Response {
    const call = machine.send(path, requestType, request);
    this.settle();
    if (call.status === null) throw new Error(`${path} waits`);
    if (call.status.code !== 0) throw new Error(`${call.status.code}: ${call.status.message}`);
    return responseType.decode(call.messages[0]!, 0, call.messages[0]!.length);
  }

  /** Runs all machines until they are idle, without advancing time. */
  settle(): void {
    for (let i = 0; i < 100_000; i++) {
      let isBusy = this.platform.runTurn();
      for (const { disk, databases } of this.machines) {
        if (disk.pendingCount > 0) {
          disk.runPending(1);
          isBusy = true;
        }
        if (databases.step()) isBusy = true;
      }
      if (!isBusy) return;
    }
    throw new Error("the cluster does not become idle");
  }

  /** Advances time, running until idle after each timer. */
  advance(ms: number): void {
    const untilMs = this.platform.nowMs + ms;
    while (this.platform.fireNext(untilMs)) this.settle();
    this.settle();
  }

  /** Returns the function with which a machine's corruption checks fetch the peers' hashes. */
  hashFetcherOf(machine: ClusterMachine): FetchHash {
    return ({ id }, _clusterId, revision, done) =>
      this.platform.nextTurn(() => {
        const reached = this.#reached(machine, id);
        if (reached === null) done({ kind: "unreachable", message: "partitioned" });
        else reached.requests!.hashKv(revision, done);
      });
  }

  async #boot(name: string, identity: Bootstrap, settings: Partial<MachineSettings> = {}): Promise<ClusterMachine> {
    const machine = new ClusterMachine({
      random: new SeededRandom(this.machines.length + 1),
      settings: { name, ...this.#settings, ...settings },
      ...this.#sizes,
    });
    machine.connectedSinceMs = this.platform.nowMs;
    let isOpen = false;
    const opening = machine
      .openOver({
        clock: this.platform,
        timers: this.platform,
        identity,
        leaderLink: this.#linkOf(machine),
        memberOptions: {
          fetchReport: ({ id }, done) =>
            this.platform.nextTurn(() => done(this.#reached(machine, id)?.requests?.selfReport() ?? "unreachable")),
          ...this.#memberOptions,
        },
        peerDeps: this.#peerDepsOf(machine),
      })
      .finally(() => {
        isOpen = true;
      });
    for (let i = 0; i < 100 && !isOpen; i++) {
      machine.disk.runPending();
      await Promise.resolve();
    }
    await opening;
    const { readingMs } = this;
    if (readingMs > 0 && identity.kind === "observer") {
      const { databases } = machine.resources;
      const receive = databases.receive.bind(databases);
      databases.receive = (...given) => void this.platform.after(readingMs, () => receive(...given));
    }
    machine.requests = peerRequestsOf(machine.member);
    this.machines.push(machine);
    machine.member.start();
    const { corruptCheckMs, compactHashCheckMs } = machine.settings;
    const fetchHash = this.hashFetcherOf(machine);
    new CorruptionMonitor(machine.member, {
      corruptCheckMs,
      compactHashCheckMs,
      fetchHash,
      log: silentLog,
    }).start();
    this.settle();
    return machine;
  }

  #peerDepsOf(machine: ClusterMachine): PeerDeps {
    return {
      network: (owner) => {
        machine.networkCallbacks = owner;
        return this.#networkOf(machine);
      },
      fetchVersions: (members, done) => {
        this.platform.nextTurn(() => done(members.map(({ id }) => this.#reached(machine, id)?.serverVersion ?? null)));
      },
      upstream: this.#upstreamOf(machine),
      witnessRetired: ({ location }) => void this.retiredLocations.push(location),
      openWitness: ({ id }) =>
        this.witnesses.get(id)!.storageOver((operation) => {
          if (machine.witnessLink !== null) machine.witnessLink(operation);
          else if (!machine.isPartitioned) this.platform.nextTurn(() => operation.execute()());
        }),
    };
  }

  /**
   * Creates the simulated network between an observer and the members. Once a stream has lost a frame, it delivers
   * nothing more, and neither end is notified.
   */
  #upstreamOf(observer: ClusterMachine): UpstreamLink {
    const reachedAt = (urls: readonly string[]): ClusterMachine | null => {
      const member = this.machines.find((each) => urls.includes(peerUrlOf(each.settings.name)));
      return member === undefined || observer.unreached.has(member) ? null : this.#reached(observer, member.id);
    };
    return {
      get seeds() {
        return observer.seeds;
      },
      dial: (urls, owner) => {
        let isBroken = false;
        const deliver = (arrive: () => void): void =>
          this.platform.nextTurn(() => {
            isBroken ||= reachedAt(urls) === null;
            if (!isBroken) arrive();
          });
        const rate = observer.streamBytesPerSecond;
        const back = Number.isFinite(rate)
          ? throttled(deliver, rate, this.platform, () => ofObserver.owner?.arriving())
          : deliver;
        const { ofObserver, ofMember }: ReturnType<typeof MemoryReplicationStream.pair> = MemoryReplicationStream.pair(
          deliver,
          back,
        );
        ofObserver.owner = owner;
        this.platform.nextTurn(() => {
          const feeds = reachedAt(urls)?.member.replicationSender;
          if (feeds?.canAccept === true) ofMember.owner = feeds.accept(ofMember);
          else ofObserver.owner?.closed("connection refused");
        });
        return ofObserver;
      },
      fetchDatabase: (urls, leastIndex, done) => {
        this.platform.nextTurn(() => {
          const donor = reachedAt(urls);
          if (donor === null) return done(new Error("connection refused"));
          donor.requests!.database({ memberId: NO_NODE, leastIndex, form: "files" }, (outcome) => {
            if (outcome.kind !== "given") return done(new Error(outcome.kind));
            observer.fetchCount++;
            const { metadata } = outcome.snapshot!.message.snapshot!;
            done({ path: this.#copy(outcome.snapshot!, donor, observer), metadata });
          });
        });
        return () => {};
      },
    };
  }

  /** Copies a snapshot file to another machine, and returns the path of the copy. */
  #copy(snapshot: OutgoingSnapshot, from: ClusterMachine, to: ClusterMachine): string {
    const path = `${MEMBER_DIRECTORY}/incoming-${snapshot.message.snapshot!.metadata.index}.db`;
    const bytes = from.disk.contents(snapshot.path);
    snapshot.release();
    to.disk.open(path, "create").write(bytes, 0, bytes.length, 0);
    return path;
  }

  #networkOf(machine: ClusterMachine): PeerNetwork {
    return {
      send: (message) => {
        const arrive = (): void => this.#deliver(machine, message);
        const delayMs = this.linkDelayMs(machine.id, message.to);
        if (delayMs > 0) this.platform.after(delayMs, arrive);
        else if (this.latencyMs === 0) this.platform.nextTurn(arrive);
        else this.platform.after(1 + this.#latency.below(this.latencyMs), arrive);
      },
      flush: () => {},
      addPeer: () => {},
      addRemote: () => {},
      removePeer: () => {},
      activeSinceMs: (id) => {
        const other = this.#reached(machine, id);
        return other === null ? null : Math.max(machine.connectedSinceMs, other.connectedSinceMs);
      },
      probe: (id, { vitals }, done) => {
        const roundTripMs = this.linkDelayMs(machine.id, id) + this.linkDelayMs(id, machine.id);
        this.platform.after(roundTripMs, () => {
          if (machine.member.isStopping) return;

          const other = this.#reached(machine, id);
          if (other === null) done({ kind: "unconnected" });
          else if (other.member.isStopping) done({ kind: "refused" });
          else
            done({ kind: "answered", roundTripMs, vitals: other.networkCallbacks!.exchangeVitals(machine.id, vitals) });
        });
      },
      stop: () => {},
    };
  }

  #deliver(from: ClusterMachine, message: Message): void {
    const to = this.#reached(from, message.to);
    if (to === null || this.isLost(message)) {
      from.networkCallbacks!.reportUnreachable(message.to);
      if (message.snapshot !== null) from.networkCallbacks!.reportSnapshot(message.to, "failed");
    } else if (to.networkCallbacks!.isRemoved(from.id)) from.networkCallbacks!.removedFromCluster(to.id);
    else if (message.snapshot !== null) this.#deliverSnapshot(from, to, message);
    else to.networkCallbacks!.step(message);
  }

  #deliverSnapshot(from: ClusterMachine, to: ClusterMachine, message: Message): void {
    from.networkCallbacks!.openSnapshot(message, (error, snapshot) => {
      if (error !== null || snapshot === null) return from.networkCallbacks!.reportSnapshot(to.id, "failed");
      to.networkCallbacks!.receiveSnapshot(snapshot.message, this.#copy(snapshot, from, to), (useless) => {
        from.networkCallbacks!.reportSnapshot(to.id, useless === null ? "finished" : "failed");
      });
    });
  }

  #linkOf(machine: ClusterMachine): LeaderLink {
    const ask = <Outcome>(
      urls: readonly string[],
      done: (outcome: Outcome | { kind: "failed"; message: string }) => void,
      question: (requests: PeerRequests) => void,
    ): void =>
      this.platform.nextTurn(() => {
        const asked = this.machines.find((each) => urls.includes(peerUrlOf(each.settings.name)));
        const reached = asked === undefined ? null : this.#reached(machine, asked.id);
        if (reached === null) done({ kind: "failed", message: "unreachable" });
        else question(reached.requests!);
      });
    return {
      leaseKeepAlive: (urls, ids, done) => ask(urls, done, (leader) => leader.leaseKeepAlive(ids, done)),
      leaseTimeToLive: (urls, id, withKeys, done) =>
        ask(urls, done, (leader) => leader.leaseTimeToLive(id, withKeys, done)),
      promote: (urls, id, token, done) => ask(urls, done, (leader) => leader.promote(id, token, done)),
    };
  }

  /** Returns the machine with this ID, or null if there is none or either machine is partitioned. */
  #reached(from: ClusterMachine, id: bigint): ClusterMachine | null {
    const other = this.machines.find((each) => each.id === id);
    return other === undefined || other.isPartitioned || from.isPartitioned ? null : other;
  }
}

export function peerUrlOf(name: string): string {
  return `http://${name}:2380`;
}
