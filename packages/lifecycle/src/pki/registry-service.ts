/**
 * Keeps the certificate registry (registry.ts) of a member or observer in step with its cluster, and changes it.
 *
 *   commands ── spool ──▶ ┌─────────┐ ◀── a puller for each member ◀── that member's feed
 *   revoke, update ─────▶ │ replica │ ──▶ this member's feed ──▶ the pullers of members and observers
 *                         └─────────┘ ──▶ listeners, which close the connections of rejected certificates
 *
 * Invariants:
 * - A revocation is reported as held by a quorum only when at least a majority of the voters have stored it.
 * - {@link RegistryService.isSynced} becomes true only when the replica has every revocation that was acknowledged
 *   before the member caught up with its cluster (registry-quorum.ts).
 */
import { assert, Intervals } from "@quorate/platform";
import type { Registry, Revocation, RevocationTarget } from "./registry.ts";
import type { RegistryDeps, RegistryMember, RegistryRequest, RegistryResponse } from "./registry-deps.ts";
import { type RegistryCaller, RegistryFeed } from "./registry-feed.ts";
import { RegistryPuller } from "./registry-puller.ts";
import { hasHeardMajority, isAcknowledged, majorityOf, mayServe, type PullState } from "./registry-quorum.ts";
import { RegistryReplica } from "./registry-replica.ts";
import { planRevocation, RegistryRefusal } from "./revocation.ts";

/** A member or observer, and whether it has stored a change. */
export interface Holder {
  readonly role: "voter" | "learner" | "observer";
  readonly id: string;
  readonly name: string;
  readonly state: "confirmed" | "unreachable";
}

export interface Confirmations {
  /** True if so many members have stored the change that every machine learns of it before it serves. */
  readonly hasQuorum: boolean;
  readonly holders: readonly Holder[];
}

const TICK_MS = 250;
const SPOOL_EVERY_MS = 1000;
/** How long {@link RegistryService.confirm} waits for a machine that is not connected. */
const SHORT_WAIT_MS = 1000;
/** How long it waits for a connected machine, or for a quorum. Confirming takes two round trips and two fsyncs. */
const LONG_WAIT_MS = 8000;

export class RegistryService {
  readonly #deps: RegistryDeps;
  readonly #replica: RegistryReplica;
  readonly #feed: RegistryFeed;
  readonly #intervals: Intervals;
  readonly #pullers = new Map<string, RegistryPuller>();
  readonly #listeners: (() => void)[] = [];
  /** The checks of the pending {@link confirm} and {@link afterAskingVoters} calls. */
  readonly #waiters = new Set<() => void>();
  /** The responders of the pending requests with {@link RegistryRequest.needsMajority}. */
  readonly #majorityRequests = new Set<(hasMajority: boolean) => void>();
  #phase: "created" | "pulling" | "syncing" | "synced" | "stopped" = "created";
  #hasCaughtUp = false;
  #hasAskedVoters = false;
  #isAttemptingSync = false;
  #isAskingMajority = false;
  #isSaving = false;
  #spoolRead: Promise<void> = Promise.resolve();

  /** Loads the stored registry, and writes nothing before {@link start}. */
  constructor(deps: RegistryDeps) {
    this.#deps = deps;
    this.#replica = new RegistryReplica(deps.storage, deps.log, () => this.#changed());
    this.#feed = new RegistryFeed(this.#replica, deps.timers);
    this.#intervals = new Intervals(deps.timers);
    this.#replica.load();
  }

  /** The registry to enforce. It may be ahead of {@link stored}. */
  get current(): Registry {
    return this.#replica.current;
  }

  /** The registry that is durable here, which is the one that others pull. */
  get stored(): Registry {
    return this.#replica.stored;
  }

  /** False until this machine knows all revocations. Until then it must admit no client, observer or join request. */
  get isSynced(): boolean {
    return this.#phase === "synced";
  }

  /**
   * False from the start until a majority of the listed voters have sent their registries, or a request to each has
   * ended. Unlike {@link isSynced} it needs no Raft, so Raft can wait for it. It stays true.
   */
  get hasAskedVoters(): boolean {
    if (this.#hasAskedVoters || this.#phase === "created") return this.#hasAskedVoters;
    const own = { hasAsked: true, state: this.loss === null ? "intact" : "lost" };
    const voters = this.#voters().map(({ id }) => (id === this.#deps.cluster.selfId() ? own : this.#pullers.get(id)));
    const heard = voters.filter((each) => each?.state === "intact");
    this.#hasAskedVoters = heard.length >= majorityOf(voters.length) || voters.every((each) => each?.hasAsked);
    return this.#hasAskedVoters;
  }

  /** Calls `then` once {@link hasAskedVoters} is true, and the fetched registries are enforced; or when stopping. */
  afterAskingVoters(then: () => void): void {
    const check = (): void => {
      if (this.#phase !== "stopped" && !this.hasAskedVoters) return;
      this.#waiters.delete(check);
      then();
    };
    this.#waiters.add(check);
    check();
  }

  /** Says why this machine's stored registry is lost; null if it is intact or has been fetched again. */
  get loss(): string | null {
    return this.#replica.loss;
  }

  /** The reason for which a majority of the voters reject this observer's certificate; null if they do not. */
  get rejection(): string | null {
    const pullers = this.#voters().map(({ id }) => this.#pullers.get(id));
    const rejecting = pullers.filter((puller) => puller?.state === "rejected");
    return rejecting.length >= majorityOf(pullers.length) ? rejecting[0]!.rejection : null;
  }

  /** Calls `listener` after each change of {@link current}, {@link stored} or {@link isSynced}. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Starts pulling and storing. Call it when the member has started, and so holds the lock of its directory. */
  start(): void {
    // The directory's previous process may have written since the constructor ran.
    this.#replica.load();
    this.#phase = this.#hasCaughtUp ? "syncing" : "pulling";
    this.#intervals.every(TICK_MS, () => this.#tick());
    this.#intervals.every(SPOOL_EVERY_MS, () => void this.#mergeSpool());
    this.#changed();
    this.#tick();
  }

  /**
   * Begins to sync with the voters. Call it when the member has caught up with its cluster: a quorum of a stale member
   * list proves nothing.
   */
  caughtUp(): void {
    this.#hasCaughtUp = true;
    if (this.#phase !== "pulling") return;
    this.#phase = "syncing";
    void this.#attemptSync();
  }

  /** Resolves when everything is stored, as far as the disk allows. */
  async stop(): Promise<void> {
    const hasStarted = this.#phase !== "created";
    this.#phase = "stopped";
    this.#intervals.stop();
    this.#feed.stop();
    for (const puller of this.#pullers.values()) puller.stop();
    this.#checkWaiters();
    await this.#spoolRead;
    if (hasStarted) await this.#replica.close();
  }

  /** Serves a request of another machine's puller; see {@link RegistryFeed.answer}. */
  answer(caller: RegistryCaller, request: RegistryRequest, respond: (response: RegistryResponse) => void): () => void {
    if (request.needsMajority === true && this.isSynced) return this.#answerForMajority(caller, request, respond);
    const cancel = this.#feed.answer(caller, request, respond);
    this.#checkWaiters();
    return cancel;
  }

  /**
   * Merges the spool and the registries of a majority of the voters. Rejects with {@link RegistryRefusal} if no majority
   * responds.
   */
  async refresh(): Promise<void> {
    const [, isEnough] = await Promise.all([this.#mergeSpool(), this.#pullUntil(hasHeardMajority)]);
    if (isEnough) return;
    throw new RegistryRefusal(
      this.loss ??
        'most voters do not respond, so the list of certificates and revocations may be incomplete; "quorate cluster status" says how to go on',
    );
  }

  /**
   * Resolves when every member has stored every acknowledged revocation, as they must before a witness lets half of them
   * serve. Rejects with {@link RegistryRefusal} if one has not.
   */
  async replicateToAll(): Promise<void> {
    await this.refresh();
    const lacking = (await this.confirm()).holders.find(
      ({ role, state }) => role !== "observer" && state !== "confirmed",
    );
    if (lacking === undefined) return;
    throw new RegistryRefusal(
      `${lacking.name || lacking.id} has not stored the list of revoked certificates; see its log output`,
    );
  }

  /** Merges records that need not be durable at once. They are stored at the next tick ({@link TICK_MS}). */
  record(registry: Registry): void {
    this.#replica.merge(registry);
  }

  /**
   * Merges the result of `change`, and resolves when it is stored here. Rejects with {@link RegistryRefusal} if it cannot
   * be stored, or with the error of `change`.
   */
  async update(change: (registry: Registry) => Registry): Promise<void> {
    if (this.loss !== null) throw new RegistryRefusal(this.loss);
    this.#replica.merge(change(this.current));
    if (await this.#replica.save()) return;
    const cause = this.#replica.saveProblem ?? "it is stopping";
    throw new RegistryRefusal(
      `this member cannot store the change (${cause}), so only it may enforce it: repeat the command on another voter`,
    );
  }

  /**
   * Revokes the targets, and resolves when all reachable members and observers have confirmed, or after a timeout. `by`
   * names who asks. Rejects with {@link RegistryRefusal}.
   */
  async revoke(
    targets: readonly RevocationTarget[],
    by: string,
  ): Promise<Confirmations & { readonly revocations: readonly Revocation[] }> {
    const { cluster, clock, newId, log } = this.#deps;
    if (!this.#voters().some(({ id }) => id === cluster.selfId())) {
      throw new RegistryRefusal("only a voter can revoke: send the request to one");
    }
    await this.refresh();
    const context = { by, nowMs: clock.wallMs(), cas: cluster.cas(), newId };
    const { registry, revocations } = planRevocation(this.current, targets, context);
    await this.update(() => registry);
    for (const { kind, value, label } of revocations) log.info("revoked a credential", { kind, value, label, by });
    return { ...(await this.confirm()), revocations };
  }

  /** Waits until all members and observers have stored the revocations and rotation state of {@link current}. */
  confirm(): Promise<Confirmations> {
    const { clock, cluster } = this.#deps;
    const wanted = this.current.withoutIssued();
    const startMs = clock.monotonicMs();
    const included = new Map<Registry, boolean>();
    const isIn = (held: Registry | null): boolean => {
      if (held !== null && !included.has(held)) included.set(held, held.withoutIssued().includes(wanted));
      return held !== null && included.get(held)!;
    };
    return new Promise((resolve) => {
      const check = (): void => {
        const all = this.#holders(isIn);
        const hasQuorum = isAcknowledged(all, cluster.hasWitness());
        const waitedMs = clock.monotonicMs() - startMs;
        const isAwaited = ({ role, state, isConnected }: (typeof all)[number]): boolean => {
          const isWorthWaiting = isConnected || (role === "voter" && !hasQuorum);
          return state === "unreachable" && waitedMs < (isWorthWaiting ? LONG_WAIT_MS : SHORT_WAIT_MS);
        };
        if (this.#phase !== "stopped" && all.some(isAwaited)) return;
        this.#waiters.delete(check);
        const voters = all.filter(({ role }) => role === "voter");
        const storedCount = voters.filter(({ state }) => state === "confirmed").length;
        assert(!hasQuorum || 2 * storedCount > voters.length, "a majority of the voters store what a quorum holds");
        resolve({ hasQuorum, holders: all.map(({ role, id, name, state }) => ({ role, id, name, state })) });
      };
      this.#waiters.add(check);
      check();
    });
  }

  #answerForMajority(
    caller: RegistryCaller,
    { digest }: RegistryRequest,
    respond: (response: RegistryResponse) => void,
  ): () => void {
    const answer = (hasMajority: boolean): void =>
      void this.#feed.answer(caller, { digest, waits: false }, (response) => respond({ ...response, hasMajority }));
    this.#majorityRequests.add(answer);
    return () => void this.#majorityRequests.delete(answer);
  }

  /**
   * Asks a majority once for all requests that have arrived, so that no number of requests multiplies the load on the
   * voters. A request that arrives meanwhile waits for the next round, because this one may miss a later revocation.
   */
  async #askMajority(): Promise<void> {
    if (this.#isAskingMajority || this.#majorityRequests.size === 0) return;
    this.#isAskingMajority = true;
    const answers = [...this.#majorityRequests];
    // The feed serves only what is stored.
    const hasMajority = (await this.#pullUntil((states) => this.#mayServe(states))) && (await this.#replica.save());
    this.#isAskingMajority = false;
    if (this.#phase === "stopped") return;
    for (const answer of answers) if (this.#majorityRequests.delete(answer)) answer(hasMajority);
  }

  #holders(isIn: (held: Registry | null) => boolean): (Holder & { readonly isConnected: boolean })[] {
    const { cluster } = this.#deps;
    const stateOf = (held: Registry | null): Holder["state"] => (isIn(held) ? "confirmed" : "unreachable");
    const members = cluster.members().map(({ id, name, isVoter, activeSinceMs }) => {
      const puller = this.#pullers.get(id);
      const held = id === cluster.selfId() ? this.stored : (puller?.held ?? null);
      const state = stateOf(held);
      return { role: isVoter ? "voter" : "learner", id, name, state, isConnected: activeSinceMs !== null } as const;
    });
    const observers = cluster.observers().map(({ id, name, isConnected }) => {
      const state = stateOf(this.#feed.confirmedBy(id));
      return { role: "observer", id, name, state, isConnected } as const;
    });
    return [...members, ...observers];
  }

  #tick(): void {
    this.#followMembers();
    if (this.#phase === "syncing") void this.#attemptSync();
    void this.#askMajority();
    this.#checkWaiters();
    if (this.#isSaving || !this.#replica.isDirty) return;
    this.#isSaving = true;
    void this.#replica.save().then(() => {
      this.#isSaving = false;
    });
  }

  /** Keeps one puller for each other member. An observer pulls only from voters, where all changes begin. */
  #followMembers(): void {
    if (this.#phase === "created" || this.#phase === "stopped") return;
    const { cluster } = this.#deps;
    const members = cluster.members();
    const isMember = members.some(({ id }) => id === cluster.selfId());
    const sources = members.filter(({ id, isVoter }) => id !== cluster.selfId() && (isVoter || isMember));
    for (const [id, puller] of this.#pullers) {
      if (sources.some((each) => each.id === id)) continue;
      puller.stop();
      this.#pullers.delete(id);
    }
    for (const member of sources) {
      const puller =
        this.#pullers.get(member.id) ??
        new RegistryPuller(member, this.#replica, this.#deps, () => this.#checkWaiters());
      this.#pullers.set(member.id, puller);
      puller.tick(member);
    }
  }

  async #attemptSync(): Promise<void> {
    if (this.#isAttemptingSync) return;
    this.#isAttemptingSync = true;
    const hasMajority = await this.#pullUntil(
      // After a rescue or a promotion, a revocation may be on fewer than a majority, so no connected voter is left out.
      (states, pending) => this.#mayServe(states) && pending.every(({ activeSinceMs }) => activeSinceMs === null),
    );
    const isEnough = hasMajority || (this.#phase === "syncing" && (await this.#pullThroughVoter()));
    this.#isAttemptingSync = false;
    if (!isEnough || this.#phase !== "syncing") return;
    assert(this.#hasCaughtUp, "the registry is synced only after the member has caught up");
    if (this.loss !== null) {
      this.#replica.recovered();
      this.#deps.log.info("fetched the lost certificate registry from the voters");
    }
    this.#phase = "synced";
    this.#changed();
  }

  /**
   * Has a connected voter ask the majority that this machine cannot reach, as when a firewall lets an observer through to
   * only one. Resolves with true if this machine may serve.
   */
  async #pullThroughVoter(): Promise<boolean> {
    const connected = this.#voters().flatMap(({ id, activeSinceMs }) =>
      activeSinceMs === null ? [] : (this.#pullers.get(id) ?? []),
    );
    for (const puller of connected) if (puller.state === "intact" && (await puller.pullFromMajority())) return true;
    return false;
  }

  /** Pulls from all voters. Resolves with true as soon as `isEnough` says so, or with false when all requests have ended. */
  #pullUntil(
    isEnough: (states: readonly PullState[], pending: readonly RegistryMember[]) => boolean,
  ): Promise<boolean> {
    this.#followMembers();
    const voters = this.#voters();
    const own: PullState = this.loss === null ? "intact" : "lost";
    const states = voters.map(({ id }): PullState => (id === this.#deps.cluster.selfId() ? own : "unreachable"));
    return new Promise((resolve) => {
      const pending = new Set(voters);
      const pulls = voters.map(async (voter, at) => {
        const puller = this.#pullers.get(voter.id);
        if (puller !== undefined) states[at] = await puller.pull();
        pending.delete(voter);
        if (isEnough(states, [...pending])) resolve(true);
      });
      void Promise.all(pulls).then(() => resolve(false));
    });
  }

  #mergeSpool(): Promise<void> {
    this.#spoolRead = this.#spoolRead.then(async () => {
      const spool = this.#phase === "stopped" ? null : await this.#deps.storage.readSpool();
      if (spool === null) return;
      this.#replica.merge(spool.registry);
      if (await this.#replica.save()) await spool.remove();
    });
    return this.#spoolRead;
  }

  #mayServe(states: readonly PullState[]): boolean {
    return mayServe(states, this.#deps.cluster.hasWitness());
  }

  #voters(): RegistryMember[] {
    return this.#deps.cluster.members().filter(({ isVoter }) => isVoter);
  }

  #changed(): void {
    if (this.#phase === "stopped") return;
    for (const listener of this.#listeners) listener();
    this.#deps.enforce();
    this.#feed.publish();
    this.#checkWaiters();
  }

  #checkWaiters(): void {
    for (const check of this.#waiters) check();
  }
}
