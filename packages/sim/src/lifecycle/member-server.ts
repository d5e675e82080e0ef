/**
 * The server around one opened member, as server/src/running/running-server.ts has it: it dials the member's peers, answers at its peer
 * port, and opens to clients. It carries requests, and leaves the decisions to packages/lifecycle.
 *
 *   opened ─▶ dials, and is dialled ─▶ ready ─▶ asks those without a stream ─▶ open to clients
 *                └── a cluster that has replaced this one rejects the first dial, and says so ──▶ the supervisor is interrupted
 */
import type { SelfReport } from "@quorate/health";
import {
  type Interruption,
  type LockAnswer,
  RecoveryLock,
  readMarker,
  stagedIn,
  withdraw,
  writeMarker,
} from "@quorate/lifecycle";
import { encodeRoster, rosterOf } from "@quorate/lifecycle/directory/roster";
import {
  isForming,
  LineageInquiry,
  lineageOf,
  newsFor,
  type Supersession,
} from "@quorate/lifecycle/disaster-recovery/lineage";
import { hasLiveLeader } from "@quorate/lifecycle/disaster-recovery/staged-rescue";
import { positionIn, positionText, withCaller } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { type Member, type MemberParts, peerRequestsOf } from "@quorate/member/testing";
import { idText, type Member as Peer } from "@quorate/membership";
import { NO_NODE, type NodeId } from "@quorate/raft";
import type { Routing } from "../cluster/endpoint.ts";
import { DATA } from "../cluster/host.ts";
import type { SimProcess } from "../cluster/process.ts";
import type { World } from "../world/world.ts";
import type { DataDirectory } from "./data-directory.ts";
import type { Addressed, Caller, Fleet } from "./fleet.ts";

/** What the headers of a request say of its sender. Ids are hexadecimal. */
export interface Sender {
  readonly clusterId: string;
  readonly memberId: string;
  readonly peerUrl: string;
  /** "" from a process without an open member. */
  readonly position: string;
}

export interface ServerMachine extends Addressed {
  readonly world: World;
  readonly directory: DataDirectory;
  /** The server if its peer port is open. */
  readonly running: MemberServer | null;
  readonly joiner: { untilVoter(server: MemberServer): Promise<void> };
}

/** The server dials more often, and looks at its directory less often. */
export const TICK_MS = 250;

export class MemberServer implements Routing, Caller {
  readonly id: NodeId;
  readonly process: SimProcess;
  readonly memberId: NodeId;
  /** Hexadecimal. */
  readonly clusterId: string;
  /** When it was opened to clients (ms); null before that. */
  servingSinceMs: number | null = null;
  readonly #fleet: Fleet<ServerMachine>;
  readonly #machine: ServerMachine;
  readonly #lock: RecoveryLock;
  /** By peer, the server that has accepted a stream, or null while a dial is under way. */
  readonly #streams = new Map<NodeId, MemberServer | null>();
  #inquiry: LineageInquiry | null = null;
  #keptRoster = "";
  #isReady = false;

  constructor(fleet: Fleet<ServerMachine>, machine: ServerMachine, parts: MemberParts) {
    this.#fleet = fleet;
    this.#machine = machine;
    this.id = machine.node.id;
    this.process = machine.node.process;
    this.memberId = parts.id;
    this.clusterId = idText(parts.state.membership.clusterId);
    this.#lock = new RecoveryLock(this.process.monotonicMs());
  }

  get member(): Member {
    return this.#machine.node.member;
  }

  get isOpenToClients(): boolean {
    return this.servingSinceMs !== null && this.#machine.running === this && !this.#machine.node.host.isInterrupted;
  }

  start(): void {
    const { process, member } = this;
    this.#inquiry = new LineageInquiry({
      member,
      client: {
        supersession: async (urls, _clusterId, _memberId, limitMs, { position }) => {
          const sender = { ...this.#sender(), position };
          const news = await this.#fleet.request(this, urls, limitMs, (to) => to.running?.newsFor(sender) ?? null);
          return news === null ? { kind: "unreachable" } : { kind: "answered", news };
        },
      },
      replaced: (news) => this.#interrupt(news),
    });
    const tick = (): void => {
      if (this.#machine.running !== this) return;
      this.keepRoster();
      for (const peer of member.state.membership.members()) if (peer.id !== member.id) this.#dial(peer);
      this.#lookForStaged();
      process.after(TICK_MS, tick);
    };
    // The member is started by an event that is yet to come.
    process.nextTurn(tick);
  }

  /** Call after each event of the process. */
  ran(): void {
    if (this.#isReady || !this.#machine.node.machine.isReady) return;
    this.#isReady = true;
    const { world } = this.#fleet;
    const open = (): void => {
      if (this.#machine.running !== this || this.#machine.node.host.isInterrupted) return;
      this.keepRoster();
      this.servingSinceMs = world.time.nowMs;
      world.trace.line(this.#machine.name, () => "opens to clients");
      this.#fleet.watch(this.#machine.joiner.untilVoter(this));
    };
    this.#fleet.watch(this.#inquiry!.askOthers().then(() => this.process.deliver(open)));
  }

  keepRoster(): void {
    const encoded = encodeRoster(rosterOf(this.member));
    if (encoded !== this.#keptRoster) this.#machine.directory.keepRoster(encoded);
    this.#keptRoster = encoded;
  }

  machineAt(urls: readonly string[]): NodeId {
    return this.#fleet.machineAt(urls)?.node.id ?? NO_NODE;
  }

  hasStream(memberId: NodeId): boolean {
    const other = this.#streams.get(memberId) ?? null;
    if (other === null || other.process.isEnded) return false;
    if (this.#fleet.network.isConnected(this.id, other.id)) return true;
    this.#streams.delete(memberId);
    return false;
  }

  followerAhead(memberId: NodeId): void {
    this.#keepDiverged([...this.#diverged(), idText(memberId)]);
  }

  /** What every request gets whose sender's cluster this one has replaced; null for any other. */
  newsFor({ clusterId, memberId, peerUrl, position }: Sender): Supersession | null {
    const { directory } = this.#machine;
    const news = newsFor(this.member, clusterId, memberId);
    const reached = positionIn(position);
    if (news !== null && reached !== null) {
      const caller = { ...reached, clusterId, peerUrl };
      directory.unmerged = withCaller(directory.unmerged, lineageOf(this.member.state)!, caller);
    }
    return news;
  }

  /** Returns whether the sender was removed. */
  hearDivergence({ clusterId, memberId }: Sender, isMerged: boolean): boolean {
    if (clusterId !== this.clusterId) return false;
    if (this.member.state.membership.isRemoved(BigInt(`0x${memberId}`))) return true;
    const others = this.#diverged().filter((id) => id !== memberId);
    this.#keepDiverged(isMerged ? others : [...others, memberId]);
    return false;
  }

  takeLock(clusterId: string, holder: string): LockAnswer {
    if (clusterId !== this.clusterId) return { kind: "replaced" };
    return this.#lock.take(holder, this.process.monotonicMs(), isForming(this.member));
  }

  report(): SelfReport {
    const { unmerged } = this.#machine.directory;
    return peerRequestsOf(this.member, () => ({ unmerged, divergedPeers: this.#diverged() })).selfReport();
  }

  /** The request for a stream. A dial into a partition fails after an election timeout. */
  #dial({ id, peerUrls }: Peer): void {
    if (this.#streams.get(id) === null || this.hasStream(id)) return;
    const fleet = this.#fleet;
    const sender = this.#sender();
    const answer = ({ running }: ServerMachine) => running && { server: running, news: running.newsFor(sender) };
    this.#streams.set(id, null);
    const dialled = fleet.request(this, peerUrls, fleet.world.scenario.electionMs, answer).then((answered) => {
      const { server, news } = answered ?? { server: null, news: null };
      if (server?.clusterId === this.clusterId && server.memberId === id) this.#streams.set(id, server);
      else this.#streams.delete(id);
      if (news === null || this.#machine.running !== this) return;
      fleet.world.count("dialsRejectedWithNews");
      this.#inquiry!.rejectedBy(id, news);
    });
    fleet.watch(dialled);
  }

  #lookForStaged(): void {
    const { directory, node } = this.#machine;
    const kind = stagedIn(DATA, node.disk);
    if (kind === null) return;
    if (kind === "rescued" && hasLiveLeader(this.member)) withdraw(DATA, kind, directory.files);
    else this.#interrupt({ kind: "staged" });
  }

  #interrupt(interruption: Interruption): void {
    const { name, node, world } = this.#machine;
    if (this.#machine.running !== this || !node.host.interrupt(interruption)) return;
    world.trace.line(name, () => `is interrupted: ${interruption.kind}`);
  }

  #sender(): Sender {
    const { clusterId, memberId, member } = this;
    return { clusterId, memberId: idText(memberId), peerUrl: this.#machine.url, position: positionText(member) };
  }

  #diverged(): string[] {
    return readMarker(DATA, "divergedPeers", this.#machine.node.disk)?.match(/\w+/g) ?? [];
  }

  #keepDiverged(ids: readonly string[]): void {
    writeMarker(DATA, "divergedPeers", [...new Set(ids)].join("\n"), this.#machine.directory.files);
  }
}
