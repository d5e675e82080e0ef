/**
 * Follows one member's certificate registry by long polling, and merges it into the local replica. Pulling is the only
 * way in which a registry travels, so no caller can push state into a machine.
 *
 *   request that does not wait ──▶ request that waits for a change ──▶ merge, store ──┐
 *        ▲                            │ fails      ▲                                  │
 *        └───────── backoff ◀─────────┘            └──────────────────────────────────┘
 *
 * A request names the digest that the caller has stored, which tells the member that the caller has confirmed it.
 * The response holds only what has changed since, if the member still knows that digest.
 */
import { Backoff } from "@quorate/platform";
import { Registry } from "./registry.ts";
import { CorruptRegistry, decodeRegistry, digestIn } from "./registry-codec.ts";
import type { FetchOutcome, RegistryDeps, RegistryMember, RegistryRequest } from "./registry-deps.ts";
import type { PullState } from "./registry-quorum.ts";
import type { RegistryReplica } from "./registry-replica.ts";

/** The backoff while Raft or replication reaches the member, and a revocation could therefore come from it. */
const WHILE_CONNECTED = new Backoff({ minMs: 200, maxMs: 1000 });
/** The backoff otherwise. A new connection to the member cuts it short. */
const WHILE_DISCONNECTED = new Backoff({ minMs: 500, maxMs: 10_000 });

interface Fetched {
  readonly outcome: FetchOutcome;
  /** What the member was known to hold when the request was sent. A delta adds to that. */
  readonly base: Registry;
}

export class RegistryPuller {
  state: PullState = "unreachable";
  /** True once a request has ended, whatever its outcome. */
  hasAsked = false;
  /** The reason for the state "rejected". */
  rejection = "";
  #member: RegistryMember;
  readonly #replica: RegistryReplica;
  readonly #deps: RegistryDeps;
  readonly #answered: () => void;
  #held: Registry | null = null;
  #digest = "";
  /** Aborts the polling loop. Null while the loop does not run. */
  #loop: AbortController | null = null;
  #failureCount = 0;
  #retryAtMs = 0;

  /** `answered` is called after each request, whatever its outcome. */
  constructor(member: RegistryMember, replica: RegistryReplica, deps: RegistryDeps, answered: () => void) {
    this.#member = member;
    this.#replica = replica;
    this.#deps = deps;
    this.#answered = answered;
  }

  /** The revocations and rotation state that the member is known to have stored; null if nothing is known. */
  get held(): Registry | null {
    return this.#held;
  }

  /** Takes the member's latest description, and starts the polling loop if it is due. */
  tick(member: RegistryMember): void {
    const { activeSinceMs, peerUrls } = this.#member;
    this.#member = member;
    // After a partition, the waiting request may hang on a dead connection for a minute.
    const hasReconnected = member.activeSinceMs !== null && member.activeSinceMs !== activeSinceMs;
    if (hasReconnected || member.peerUrls.join() !== peerUrls.join()) {
      this.stop();
      this.#failureCount = 0;
      this.#retryAtMs = 0;
    }
    if (this.#loop === null && this.#deps.clock.monotonicMs() >= this.#retryAtMs) void this.#poll();
  }

  stop(): void {
    this.#loop?.abort();
    this.#loop = null;
  }

  /** Fetches and merges the member's registry once, without waiting for a change or for the local disk. */
  async pull(): Promise<PullState> {
    return this.#take(await this.#fetch({ waits: false })).state;
  }

  /** Like {@link pull}, but has the member ask a majority of the voters first. Resolves with true if it could. */
  async pullFromMajority(): Promise<boolean> {
    const fetched = await this.#fetch({ waits: false, needsMajority: true });
    const { outcome } = fetched;
    return this.#take(fetched).state === "intact" && outcome.kind === "registry" && outcome.hasMajority === true;
  }

  async #poll(): Promise<void> {
    for (let waits = false; ; waits = true) {
      const loop = new AbortController();
      this.#loop = loop;
      const fetched = await this.#fetch({ waits }, loop.signal);
      if (loop.signal.aborted) return;
      const { state, digest } = this.#take(fetched);
      const isStored = (state === "intact" || state === "lost") && (digest === null || (await this.#replica.save()));
      if (loop.signal.aborted) return;
      if (isStored) this.#digest = digest ?? this.#digest;
      // A member that has lost its registry is asked again soon, because its recovery need not change its digest.
      if (!isStored || state === "lost") break;
      if (waits) this.#failureCount = 0;
    }
    this.#loop = null;
    const isNeeded = this.#member.activeSinceMs !== null;
    const delayMs = (isNeeded ? WHILE_CONNECTED : WHILE_DISCONNECTED).delayMs(++this.#failureCount);
    this.#retryAtMs = this.#deps.clock.monotonicMs() + delayMs;
  }

  async #fetch(request: Omit<RegistryRequest, "digest">, signal?: AbortSignal): Promise<Fetched> {
    const base = this.#held ?? Registry.EMPTY;
    const asked = { ...request, digest: this.#digest, acceptsDelta: this.#held !== null };
    return { outcome: await this.#deps.fetch(this.#member, asked, signal), base };
  }

  /** Merges a response. `digest` is that of the member's registry, or null if the response has none. */
  #take({ outcome, base }: Fetched): { readonly state: PullState; readonly digest: string | null } {
    let digest: string | null = null;
    let state: PullState = outcome.kind !== "registry" ? outcome.kind : outcome.isLost ? "lost" : "intact";
    if (outcome.kind === "rejected") this.rejection = outcome.why;
    if (outcome.kind === "registry" && outcome.encoded !== null) {
      const registry = this.#decode(outcome.encoded);
      if (registry === null) state = "unreachable";
      else {
        this.#replica.merge(this.#deps.admit(this.#replica.current, registry));
        // Two requests can be in flight, and the older response may arrive last.
        const held = this.#held ?? (outcome.wholeDigest === undefined ? Registry.EMPTY : base);
        this.#held = held.merge(registry.withoutIssued().sharingWith(this.#replica.current));
        digest = outcome.wholeDigest ?? digestIn(outcome.encoded);
      }
    }
    if (state === "lost") {
      this.#held = null;
      this.#digest = "";
      digest = null;
    }
    this.state = state;
    this.hasAsked = true;
    this.#answered();
    return { state, digest };
  }

  #decode(encoded: string): Registry | null {
    try {
      return decodeRegistry(encoded);
    } catch (error) {
      if (!(error instanceof CorruptRegistry)) throw error;
      if (this.#failureCount === 0) {
        this.#deps.log.warn("cannot read a member's certificate registry", { "member-id": this.#member.id, error });
      }
      return null;
    }
  }
}
