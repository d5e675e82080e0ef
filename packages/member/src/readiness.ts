/** Decides when a member is ready for clients: it has published its name, or has caught up, and knows the cluster version. */
import type { Consensus } from "./consensus/consensus.ts";
import type { MemberView } from "./member-view.ts";
import { Publisher } from "./peer-manager.ts";
import type { Proposals } from "./proposals/proposals.ts";
import type { SpaceQuota } from "./proposals/space-quota.ts";

interface StartingMember extends Pick<MemberView, "id" | "isStopping" | "options" | "state" | "upstream"> {
  readonly consensus: Consensus;
  readonly proposals: Proposals;
  readonly spaceQuota: SpaceQuota;
}

interface ReadinessCallbacks {
  isRemoved(): boolean;
  /** Called once. */
  ready(): void;
}

export class Readiness {
  readonly #member: StartingMember;
  readonly #callbacks: ReadinessCallbacks;
  readonly #publisher: Publisher;
  /**
   * The end of the initial log of a member that has never heard from a leader; Infinity for any other. It publishes
   * its name only once it has applied a leader's entry. So a published member that starts without one has lost its disk,
   * and is rejected (lifecycle/src/bootstrap/discover-cluster.ts, identity/identity-monitor.ts).
   */
  #publishesAfterIndex = Number.POSITIVE_INFINITY;
  #isPublished = false;
  #isReady = false;

  constructor(member: StartingMember, callbacks: ReadinessCallbacks) {
    this.#callbacks = callbacks;
    this.#member = member;
    this.#publisher = new Publisher(
      { ...member.options, memberId: member.id },
      {
        propose: (op, bytes, handler) => member.proposals.proposeOwn(op, bytes, handler),
        mayPropose: () => !member.isStopping && !callbacks.isRemoved(),
        published: () => this.#announced(),
      },
    );
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  /** Call when the entries that the WAL records as committed have been applied. */
  start(): void {
    const { consensus, upstream } = this.#member;
    const { appliedIndex, lastEntry, term } = consensus;
    if (term === 1 && upstream === null) this.#publishesAfterIndex = lastEntry.index;
    else if (appliedIndex === 0) this.#publishesAfterIndex = 0;
    else this.#announce();
  }

  turnEnded(): void {
    if (this.#member.consensus.appliedIndex <= this.#publishesAfterIndex) return;

    this.#publishesAfterIndex = Number.POSITIVE_INFINITY;
    this.#announce();
  }

  stateReplaced(): void {
    const { id, state } = this.#member;
    this.#publisher.replaced(state.membership.member(id));
  }

  clusterVersionSet(): void {
    this.#becomeReady();
  }

  /**
   * Publishes this member's name and client URLs to the cluster. An observer has nothing to publish, and instead uses a
   * linearizable read to confirm that it has caught up.
   */
  #announce(): void {
    const { consensus, upstream, isStopping } = this.#member;
    if (upstream === null) return this.#publisher.begin();

    if (!isStopping) consensus.read({ readReady: () => this.#announced(), readFailed: () => this.#announce() });
  }

  #announced(): void {
    this.#isPublished = true;
    this.#becomeReady();
  }

  /** This waits until the cluster version is decided, because client tools request that version first. */
  #becomeReady(): void {
    const { state, spaceQuota } = this.#member;
    if (this.#isReady || !this.#isPublished || state.membership.clusterVersion === null) return;

    this.#isReady = true;
    spaceQuota.started();
    this.#callbacks.ready();
  }
}
