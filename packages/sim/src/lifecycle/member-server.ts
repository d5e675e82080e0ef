/**
 * Simulates the server around one opened member (server/src/process/running-server.ts). The server dials the member's
 * peers, serves the peer port, and opens to clients. This file only transports requests; packages/lifecycle makes the
 * decisions. After the member is opened:
 *
 *   1. If the member has moved to a new address, the server fences off the old address.
 *   2. The server dials its peers and accepts their dials. A disaster recovery may have replaced the member's cluster
 *      with a new one. A peer in the new cluster then rejects the first dial, which interrupts the member.
 *   3. Once the member is ready, the server asks the peers that are not connected whether the cluster was replaced.
 *   4. The server opens to clients.
 */
import type { SelfReport } from "@quorate/health";
import {
  DivergedPeers,
  type Interruption,
  type LockAnswer,
  markerPath,
  RecoveryLock,
  stagedIn,
  withdraw,
} from "@quorate/lifecycle";
import { Move } from "@quorate/lifecycle/address/address-change";
import { cachedMemberListOf, encodeCachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { isForming, lineageOf, type Supersession } from "@quorate/lifecycle/disaster-recovery/lineage";
import { hasLiveLeader } from "@quorate/lifecycle/disaster-recovery/staged-rescue";
import { positionText, withRecord } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { IdentityMonitor } from "@quorate/lifecycle/identity/identity-monitor";
import {
  type IdentityRequest,
  type InquiryOutcome,
  parseIdentityRequest,
  parseIdentityResponse,
  type Sender,
} from "@quorate/lifecycle/identity/identity-protocol";
import { MemberIdentity } from "@quorate/lifecycle/identity/member-identity";
import {
  CHECK_EVERY_MS,
  disconnectedFrom,
  ownClusterOf,
  SplitDetector,
} from "@quorate/lifecycle/identity/split-brain-detector";
import { decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { membersAtLogEnd } from "@quorate/member";
import { type Member, type MemberResources, peerRequestsOf } from "@quorate/member/testing";
import { idText, type Member as Peer } from "@quorate/membership";
import { NO_NODE, type NodeId } from "@quorate/raft";
import type { Routing } from "../cluster/peer-endpoint.ts";
import type { SimProcess } from "../cluster/process.ts";
import { DATA } from "../cluster/supervisor-host.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import type { DataDirectory } from "./data-directory.ts";
import type { Addressed, Caller, Fleet } from "./machine-fleet.ts";

export interface ServerMachine extends Addressed {
  readonly sim: SimRun;
  readonly directory: DataDirectory;
  /** The server if its peer port is open, otherwise null. */
  readonly running: MemberServer | null;
  /** Like `running`, but also while the member waits for the confirmation of its new address. */
  readonly openServer: MemberServer | null;
  readonly joiner: { readonly flag: string | null; untilVoter(server: MemberServer): Promise<void> };
  /** The peer URLs of --new-addresses. */
  readonly newUrls: readonly string[];
  /** True if the machine runs a cluster with a different CA, which no client trusts. */
  readonly isForeign: boolean;
  readonly observer: { check(server: MemberServer): Promise<Interruption | null> } | null;
}

/** The response to a request for a peer stream. `header` is the identity that the responding process claims. */
type DialResponse =
  | { readonly kind: "accepted"; readonly header: string; readonly server: MemberServer }
  | { readonly kind: "rejected"; readonly header: string; readonly duplicateOf: string }
  | { readonly kind: "superseded"; readonly news: Supersession };

/** The interval for dialing peers and checking the data directory. The real server dials more often, and checks less. */
export const TICK_MS = 250;

export class MemberServer implements Routing, Caller {
  readonly id: NodeId;
  readonly process: SimProcess;
  readonly memberId: NodeId;
  readonly identity: MemberIdentity;
  readonly monitor: IdentityMonitor;
  readonly diverged: DivergedPeers;
  /** The cluster ID in hexadecimal. */
  readonly clusterId: string;
  /** The time at which the server opened to clients, or null before that. */
  servingSinceMs: number | null = null;
  /** False while the member waits to move to a new address, and responds only to identity queries. */
  hasStarted = false;
  /** The clusters that this one has replaced. Empty until the server opens to clients: a joining member learns them late. */
  replaces: readonly string[] = [];
  readonly #fleet: Fleet<ServerMachine>;
  readonly #machine: ServerMachine;
  readonly #lock: RecoveryLock;
  /** The servers that this one has dialed, by member ID; null while the dial is in progress. */
  readonly #streams = new Map<NodeId, MemberServer | null>();
  /** The servers whose dials this one has accepted, by member ID. They get its messages for those members. */
  readonly #callers = new Map<NodeId, MemberServer>();
  readonly #splits: SplitDetector;
  readonly #listedMembers: readonly Peer[];
  #isListed = false;
  #savedMemberCache = "";
  #isReady = false;

  constructor(fleet: Fleet<ServerMachine>, machine: ServerMachine, parts: MemberResources) {
    this.#fleet = fleet;
    this.#machine = machine;
    this.id = machine.node.id;
    this.process = machine.node.process;
    this.memberId = parts.id;
    this.clusterId = idText(parts.state.membership.clusterId);
    this.#lock = new RecoveryLock(this.process.monotonicMs());
    const { directory, node, url } = machine;
    const platform = node.machine.platformOf({ clock: this.process, timers: this.process });
    this.#listedMembers = membersAtLogEnd(parts, node.machine.settings.maxLearners);
    this.diverged = new DivergedPeers(DATA, () => this.member.state.membership, platform);
    this.identity = new MemberIdentity(parts, node.isObserver ? "" : url, DATA, platform);
    // A crash at one of these disk calls would be an exception in a promise that nobody awaits.
    const update = this.identity.update.bind(this.identity);
    this.identity.update = (change) => !this.process.isEnded && node.diskCalls.unwatched(() => update(change));
    this.monitor = new IdentityMonitor({
      identity: this.identity,
      member: () => this.member,
      inquire: (...request) => this.#inquire(...request),
      firstPeers: parts.initialPeers,
      canMove: !node.isObserver,
      unmerged: (record) => {
        directory.unmerged = withRecord(directory.unmerged, record);
      },
      interrupt: (interruption) => this.#interrupt(interruption),
    });
    const electionTimeoutMs = fleet.sim.config.electionMs;
    this.#splits = new SplitDetector({
      own: () => ownClusterOf(this.member),
      disconnected: () => disconnectedFrom(this.member),
      unfenced: () => this.monitor.unfenced,
      exchange: (summary) =>
        fleet.request(this, [summary.claimedUrl], electionTimeoutMs, ({ running }) =>
          running === null ? null : running.#splits.answer(summary),
        ),
      electionTimeoutMs,
      ...platform,
    });
    this.monitor.gate.attach({
      disconnect: (id) => {
        this.#callers.delete(id);
        this.#closeStream(id);
      },
      moved: () => {},
    });
  }

  get member(): Member {
    return this.#machine.node.member;
  }

  /**
   * A name by which the checkers tell clusters apart. The cluster ID alone is not enough, because a start with
   * --force-new-cluster creates a second cluster with the same ID. So the name also includes the number of such starts.
   * The production code tells these clusters apart by a history ID, but the checkers cannot rely on that ID, because it
   * is under test.
   */
  get cluster(): string {
    const { membership } = this.member.state;
    const count = this.#fleet.forcedOut.findLastIndex((ids) => ids.every((id) => membership.isRemoved(id))) + 1;
    return count === 0 ? this.clusterId : `${this.clusterId} after forced start ${count}`;
  }

  get isOpenToClients(): boolean {
    return this.servingSinceMs !== null && !this.#isEnding;
  }

  get #isEnding(): boolean {
    return this.#machine.openServer !== this || this.#machine.node.host.isInterrupted;
  }

  start(): void {
    const { observer } = this.#machine;
    this.process.deliver(() => (observer === null ? this.#fleet.watch(this.#moveAndStart()) : this.#observe(observer)));
  }

  /** Call after each event of the process. */
  afterEvent(): void {
    const { sim } = this.#fleet;
    // An address change is asynchronous, so microtasks must run after each event until the address change completes.
    if (!this.#isListed) sim.time.wantMicrotasks();
    if (this.#isReady || !this.#isListed || !this.#machine.node.machine.isReady) return;
    this.#isReady = true;
    this.#fleet.trigger(this.#machine.node, "caught up");
    const open = (): void => {
      if (this.#isEnding) return;
      this.saveMemberCache();
      this.servingSinceMs = sim.time.nowMs;
      this.replaces = lineageOf(this.member.state)?.replaces ?? [];
      sim.trace.line(this.#machine.name, () => "opens to clients");
      if (this.#machine.observer === null) this.#fleet.watch(this.#machine.joiner.untilVoter(this));
    };
    this.#fleet.watch(this.monitor.ready().then(() => this.process.deliver(open)));
  }

  saveMemberCache(): void {
    const encoded = encodeCachedMemberList(cachedMemberListOf(this.member));
    if (encoded !== this.#savedMemberCache && this.#machine.directory.saveMemberCache(encoded))
      this.#savedMemberCache = encoded;
  }

  machineOf(memberId: NodeId, urls: readonly string[]): NodeId {
    const caller = this.#callers.get(memberId);
    if (caller !== undefined && !caller.process.isEnded) return caller.id;
    return this.#fleet.machineAt(this.monitor.gate.urlsOf(memberId, urls))?.node.id ?? NO_NODE;
  }

  /** Accepts any Raft message on a stream that this member has dialed, and checks any other like a peer request. */
  admits(sender: Routing): boolean {
    const server = sender as MemberServer;
    const { memberId } = server;
    const [own, other] = [this.#machine, server.#machine];
    if (!this.hasStarted || !this.#fleet.admits(own, other) || !this.#fleet.admits(other, own)) return false;
    if (this.#streams.get(memberId) === server || this.member.state.membership.isRemoved(memberId)) return true;
    return this.monitor.gate.judgeRequest(memberId, server.identity.header, server.#machine.url).kind === "admitted";
  }

  isOtherHistory(peer: Routing): boolean {
    return this.monitor.gate.isOtherHistory((peer as MemberServer).identity.claim);
  }

  hasStream(memberId: NodeId): boolean {
    const other = this.#streams.get(memberId) ?? null;
    if (other === null) return false;
    const isOpen = !other.process.isEnded && other.#callers.get(this.memberId) === this;
    if (isOpen && this.#fleet.network.isConnected(this.id, other.id) && this.admits(other)) return true;
    this.#closeStream(memberId);
    return false;
  }

  followerAhead(memberId: NodeId): void {
    this.diverged.add(memberId);
  }

  takeLock(clusterId: string, holder: string): LockAnswer {
    if (clusterId !== this.clusterId) return { kind: "replaced" };
    return this.#lock.take(holder, this.process.monotonicMs(), isForming(this.member));
  }

  report(): SelfReport {
    const { unmerged } = this.#machine.directory;
    return peerRequestsOf(this.member, () => ({
      unmerged,
      foreignClusters: this.#splits.foreignClusters,
      divergedPeers: this.diverged.ids,
    })).selfReport();
  }

  #observe(observer: NonNullable<ServerMachine["observer"]>): void {
    this.member.start();
    this.hasStarted = this.#isListed = true;
    const tick = (): void => {
      if (this.#isEnding) return;
      this.monitor.tick();
      this.#fleet.watch(observer.check(this).then((news) => news && this.#interrupt(news)));
      this.process.after(4 * TICK_MS, tick);
    };
    tick();
  }

  async #moveAndStart(): Promise<void> {
    const { process, member } = this;
    const { joiner, newUrls, name, sim } = this.#machine;
    const move = new Move({
      member,
      identity: this.identity,
      monitor: this.monitor,
      members: this.#listedMembers,
      newUrls,
      seeds: [],
      joinsAs: joiner.flag === null ? null : decodeJoinToken(joiner.flag).memberId,
      hasCertificate: true,
      begins: () => sim.count("movesBegun"),
      waiting: (text) => sim.trace.line(name, () => text),
      isEnding: () => this.#isEnding,
    });
    const refusal = await move.fenceOldAddress();
    if (refusal !== null) this.#interrupt(refusal);
    if (this.#isEnding) return;
    member.start();
    this.hasStarted = true;
    this.#fleet.trigger(this.#machine.node, "peer port opens");
    const tick = (): void => {
      if (this.#machine.openServer !== this) return;
      this.saveMemberCache();
      for (const peer of member.state.membership.members()) if (peer.id !== member.id) this.#dial(peer);
      this.#checkStaged();
      if (!this.#isEnding) this.monitor.tick();
      process.after(TICK_MS, tick);
    };
    process.nextTurn(tick);
    const checkSplits = (): void => {
      if (this.#isEnding) return;
      this.#fleet.watch(this.#splits.check());
      process.after(CHECK_EVERY_MS, checkSplits);
    };
    process.after(CHECK_EVERY_MS, checkSplits);
    await move.updateMemberList();
    this.#isListed = true;
  }

  /** Sends an identity query. Requests and responses are serialized, so that they go through the production parsers. */
  async #inquire(url: string, request: IdentityRequest, limitMs: number, sender?: Sender): Promise<InquiryOutcome> {
    const text = JSON.stringify(request);
    const respond = async (to: ServerMachine): Promise<InquiryOutcome | null> => {
      const { openServer } = to;
      if (openServer === null) return null;
      const isTrusted = this.#fleet.admits(to, this.#machine);
      const news = sender && openServer.monitor.noticeFor(sender, isTrusted);
      const [monitor, asked] = [openServer.monitor, parseIdentityRequest(text)!];
      const response = news ? null : isTrusted ? await monitor.answer(asked) : monitor.answerUntrusted(asked);
      const answer = response && parseIdentityResponse(JSON.stringify(response))!;
      if (!this.#fleet.admits(this.#machine, to)) return { kind: "untrusted", ...(answer && { answer }) };
      return news ? { kind: "superseded", news } : answer && { kind: "answered", answer };
    };
    return (await this.#fleet.request(this, [url], limitMs, respond)) ?? { kind: "unreachable" };
  }

  /** Requests a stream from a peer. A dial across a partition fails after an election timeout. */
  #dial({ id, peerUrls }: Peer): void {
    if (this.#streams.get(id) === null || this.hasStream(id)) return;
    const fleet = this.#fleet;
    const { gate } = this.monitor;
    const url = fleet.sim.prngs.get("dials").pick(gate.urlsOf(id, peerUrls));
    const [sender, header] = [this.sender(), gate.header];
    const respond = (to: ServerMachine) =>
      to.running === null || !fleet.admits(this.#machine, to)
        ? null
        : to.running.#respondToDial(this, sender, header, id);
    this.#streams.set(id, null);
    const dialled = fleet.request(this, [url], fleet.sim.config.electionMs, respond).then((answer) => {
      this.#streams.delete(id);
      if (answer === null || this.#isEnding) return;
      if (answer.kind === "rejected") gate.dialRejected(url, answer.header, answer.duplicateOf);
      else if (answer.kind === "superseded") {
        fleet.sim.count("dialsRejectedWithNews");
        this.monitor.rejectedBy(id, answer.news);
      } else if (gate.acceptsStream(id, answer.header, url)) this.#streams.set(id, answer.server);
    });
    fleet.watch(dialled);
  }

  #respondToDial(caller: MemberServer, sender: Sender, claim: string, to: NodeId): DialResponse | null {
    const { gate } = this.monitor;
    const isTrusted = this.#fleet.admits(this.#machine, caller.#machine);
    const news = this.monitor.noticeFor(sender, isTrusted);
    if (news !== null) return { kind: "superseded", news };
    if (sender.clusterId !== this.clusterId || !isTrusted) return null;
    const rejected = (duplicateOf = ""): DialResponse => ({ kind: "rejected", header: gate.header, duplicateOf });
    if (to !== this.memberId || this.member.state.membership.isRemoved(caller.memberId)) return rejected();
    const verdict = gate.judgeRequest(caller.memberId, claim, sender.peerUrl);
    if (verdict.kind !== "admitted") return rejected(verdict.kind === "duplicate" ? verdict.peerUrl : "");
    this.#callers.set(caller.memberId, caller);
    return { kind: "accepted", header: gate.header, server: this };
  }

  #closeStream(id: NodeId): void {
    if ((this.#streams.get(id) ?? null) === null) return;
    this.#streams.delete(id);
    this.monitor.gate.streamClosed(id);
  }

  #checkStaged(): void {
    const { directory, node } = this.#machine;
    if (node.disk.exists(markerPath(DATA, "switchRequested"))) return this.#interrupt({ kind: "staged" });
    const kind = stagedIn(DATA, node.disk);
    if (kind === null) return;
    if (kind === "rescued" && hasLiveLeader(this.member)) withdraw(DATA, kind, directory.files);
    else this.#interrupt({ kind: "staged" });
  }

  #interrupt(interruption: Interruption): void {
    const { name, node, sim } = this.#machine;
    if (this.#machine.openServer !== this || !node.host.interrupt(interruption)) return;
    sim.trace.line(name, () => `is interrupted: ${interruption.kind}`);
  }

  sender(): Sender {
    const { clusterId, memberId, member } = this;
    return { clusterId, memberId: idText(memberId), peerUrl: this.#machine.url, position: positionText(member) };
  }
}
