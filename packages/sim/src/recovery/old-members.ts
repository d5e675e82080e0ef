/**
 * Simulates the members of an old cluster after `cluster rescue` (recovery from quorum loss) has replaced it with a new
 * cluster. The old members that were lost restart, and may form a majority again.
 *
 *   1. An old member dials its peers as soon as it starts.
 *   2. Once it is ready, it asks its peers whether its cluster was replaced.
 *   3. It opens to clients.
 *
 * At any of these steps, a peer that belongs to the new cluster may reject the old member. If the new cluster lists the
 * old member, the old member then restarts in the new cluster. Otherwise it exits, and is never opened again. This file
 * only transports the requests. Production code creates the rejection (disaster-recovery/lineage.ts), and the
 * production supervisor acts on it.
 *
 * This file checks that a restarted old member accepts no write and exits. That depends on reaching the new cluster's
 * first member, the one that `cluster rescue` built. So the check is waived if the old member does not know the first
 * member's address, or if the first member was down or too slow in step 2. Quorate guarantees no more than that
 * (docs/internals/decisions/0011-recovery-makes-a-new-cluster.md).
 */
import type { Superseded } from "@quorate/lifecycle";
import { type Supersession, supersessionFor } from "@quorate/lifecycle/disaster-recovery/lineage";
import { IdentityMonitor } from "@quorate/lifecycle/identity/identity-monitor";
import type { InquiryOutcome } from "@quorate/lifecycle/identity/identity-protocol";
import { MemberIdentity } from "@quorate/lifecycle/identity/member-identity";
import { idText, type Member } from "@quorate/membership";
import type { Actor, PendingCondition } from "../actor.ts";
import { probe } from "../clients/liveness-probe.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import { DATA } from "../cluster/supervisor-host.ts";
import type { Prng } from "../engine/prng.ts";
import { copyDirectory, makeDurably } from "./file-operations.ts";

interface Rescued {
  readonly old: Cluster;
  readonly next: Cluster;
  /**
   * The first member of the new cluster. `cluster rescue` (recovery from quorum loss) built it from a surviving
   * member's data.
   */
  readonly first: SimNode;
  readonly lost: readonly SimNode[];
}

/** The state of one process of an old member. */
interface Running {
  readonly inquiry: IdentityMonitor;
  isReady: boolean;
  /**
   * True if this old member has tried and failed to ask the new cluster's first member whether the old cluster was
   * replaced. The old member may then be unaware of the replacement, and is allowed to accept writes.
   */
  mayBeUnaware: boolean;
}

const DIAL_EVERY_MS = 500;
const FOLLOWING = `${DATA}/member.following`;

export class OldMembers implements Actor {
  readonly #old: Cluster;
  readonly #next: Cluster;
  readonly #first: SimNode;
  readonly #away: Set<SimNode>;
  readonly #running = new Map<SimNode, Running>();
  /** The old members that have learned that the new cluster continues without them. */
  readonly #superseded = new Set<SimNode>();

  constructor({ old, next, first, lost }: Rescued) {
    this.#old = old;
    this.#next = next;
    this.#first = first;
    this.#away = new Set(lost);
    old.listen(this);
    // The members that survived the disaster were never stopped, so they are already open to clients.
    for (const node of old.runningMembers()) this.#watch(node).isReady = true;
    next.sim.every("returns", 2 * next.sim.config.electionMs, (rng) => this.#restart(rng));
  }

  /**
   * Tells the simulator to accept a failed restart of an old member, if that member already knows that a new cluster
   * has replaced the old one. After such a failure, the operator decommissions the member's machine.
   */
  opening(node: SimNode): void {
    if (!this.#superseded.has(node)) return;
    const { sim } = this.#next;
    this.#old.serviceManager.allowFailure(node, (error) => {
      sim.count("oldMembersRefused");
      sim.time.after(0, () => node.retire());
      return `${error}`.includes("goes on without this member");
    });
  }

  started(node: SimNode): void {
    if (this.#superseded.has(node))
      throw this.#next.sim.verdict.violate("one-cluster", "a superseded member is not opened again", `${node.name} is`);
    this.#watch(node);
  }

  afterEvent(node: SimNode): void {
    const running = this.#running.get(node);
    if (running === undefined || running.isReady || !node.machine.isReady) return;
    running.isReady = true;
    const { sim } = this.#next;
    const { process } = node;
    sim.count("oldMembersReady");
    sim.time.wantMicrotasks();
    void running.inquiry.askOthers().then(() => process.deliver(() => this.#openToClients(node, running)));
  }

  pendingForService(): PendingCondition | null {
    const first = this.#first;
    const staying = this.#old.runningMembers().filter((node) => first.state !== "retired" && knows(node, first));
    if (staying.length === 0) return null;
    const rule = "old members exit or join once they reach the new cluster";
    return { oracle: "one-cluster", rule, detail: this.#old.describe() };
  }

  #restart(rng: Prng): boolean {
    const { sim } = this.#next;
    if (sim.phase !== "faults") return false;
    for (const node of rng.oneIn(3) ? [rng.pickIfAny([...this.#away])] : [...this.#away]) {
      if (node === null) continue;
      this.#away.delete(node);
      sim.trace.line(node.name, () => "of the old cluster RESTARTS");
      node.start();
    }
    return this.#away.size > 0;
  }

  #watch(node: SimNode): Running {
    const { process, member } = node;
    const platform = node.machine.platformOf({ clock: process, timers: process });
    const inquiry = new IdentityMonitor({
      identity: new MemberIdentity(
        { id: member.id, state: member.state, hasBootstrapped: false },
        peerUrlOf(node.name),
        DATA,
        platform,
      ),
      member: () => member,
      inquire: (url, _question, limitMs) => this.#ask(node, [url], member.state.membership.clusterId, limitMs),
      firstPeers: [],
      canMove: false,
      unmerged: () => {},
      interrupt: (news) => process.deliver(() => this.#replaced(node, news as Superseded)),
    });
    node.follow = (memberId) => this.#follow(node, idText(memberId));
    const running = { inquiry, isReady: false, mayBeUnaware: false };
    this.#running.set(node, running);
    const tick = (): void => {
      if (this.#next.sim.phase === "stopped") return node.retire();
      for (const peer of member.state.membership.members()) if (peer.id !== member.id) this.#dial(node, inquiry, peer);
      process.after(DIAL_EVERY_MS, tick);
    };
    // Start dialing in the next event-loop turn, because the member itself is started by a later event.
    process.nextTurn(tick);
    return running;
  }

  /**
   * Requests a Raft stream from a peer, without a timeout. If the peer belongs to the new cluster, its rejection tells
   * the old member that its cluster was replaced.
   */
  #dial(node: SimNode, inquiry: IdentityMonitor, { id, peerUrls }: Member): void {
    const { time, config } = this.#next.sim;
    const { process, member } = node;
    const asked = this.#next.runningMembers().find(({ name }) => peerUrls.includes(peerUrlOf(name)));
    if (asked === undefined) return;
    const answer = (): void => {
      const news = supersessionFor(asked.member, idText(member.state.membership.clusterId), idText(member.id));
      if (news !== null) time.after(config.network.delayMs, () => inquiry.rejectedBy(id, news), process);
    };
    time.after(config.network.delayMs, answer, asked.process);
  }

  #ask(asker: SimNode, urls: readonly string[], clusterId: bigint, limitMs: number): Promise<InquiryOutcome> {
    const { time, config } = this.#next.sim;
    const { delayMs } = config.network;
    const { process } = asker;
    const running = this.#running.get(asker)!;
    const asked = this.#next.runningMembers().find(({ name }) => urls.includes(peerUrlOf(name)));
    return new Promise((resolve) => {
      let isOver = false;
      const end = (news: Supersession | null, isReached: boolean): void => {
        if (isOver) return;
        isOver = true;
        running.mayBeUnaware ||= !isReached && urls.includes(peerUrlOf(this.#first.name));
        time.wantMicrotasks();
        resolve(news === null ? { kind: "unreachable" } : { kind: "superseded", news });
      };
      process.after(asked === undefined ? 2 * delayMs : limitMs, () => end(null, false));
      if (asked === undefined) return;
      const answer = (): void => {
        const { member } = asked;
        const news = supersessionFor(member, idText(clusterId), idText(asker.id));
        const isReached = asked === this.#first && !member.isStopping;
        time.after(delayMs, () => end(news, isReached), process);
      };
      time.after(delayMs, answer, asked.process);
    });
  }

  #openToClients(node: SimNode, running: Running): void {
    const { sim } = this.#next;
    if (node.state !== "up") return;
    if (running.mayBeUnaware || !knows(node, this.#first)) return sim.count("oldMembersUnwarned");
    sim.trace.line(node.name, () => "of the old cluster opens to clients");
    probe(this.#old, node, (isAccepted) => {
      if (!isAccepted) return;
      const rule = "an old member that can reach the new cluster accepts no write";
      throw sim.verdict.violate("one-cluster", rule, `${node.name} has; the old cluster: ${this.#old.describe()}`);
    });
  }

  #replaced(node: SimNode, news: Superseded): void {
    if (!node.host.interrupt(news) || news.memberId !== null) return;
    const { sim } = this.#next;
    this.#superseded.add(node);
    sim.trace.line(node.name, () => "of the old cluster learns that the new cluster continues without it");
    sim.count("oldMembersEnded");
  }

  /**
   * Moves a member of the old cluster into the new cluster that replaced it. The simulator represents the member's
   * machine by two nodes: `node` in the old cluster, and `successor` in the new one. `node` has prepared a data
   * directory for the new cluster. This method copies that directory to `successor`, and starts `successor`.
   */
  #follow(node: SimNode, memberId: string): void {
    const { sim, nodes, operator } = this.#next;
    node.retire();
    const successor = nodes.find(({ id }) => idText(id) === memberId);
    if (successor?.name !== node.name || successor.state !== "retired") {
      const rule = "a member ID of the new cluster is given once, to the surviving member that it was created for";
      throw sim.verdict.violate("one-cluster", rule, `${node.name} is given ${memberId}`);
    }
    // The operator may have removed the member in the meantime.
    if (operator.history.member(successor.id) === undefined || sim.phase === "stopped") return;
    sim.trace.line(node.name, () => "learns of the new cluster, and STARTS as a member of it");
    sim.count("oldMembersFollowed");
    makeDurably(successor.disk, FOLLOWING);
    node.diskCalls.unwatched(() => copyDirectory(node.disk, FOLLOWING, successor.disk, FOLLOWING));
    successor.start();
  }
}

/** True if the first node's member list contains the second node's address. */
export function knows({ member }: SimNode, { name }: SimNode): boolean {
  return member.state.membership.members().some(({ peerUrls }) => peerUrls.includes(peerUrlOf(name)));
}
