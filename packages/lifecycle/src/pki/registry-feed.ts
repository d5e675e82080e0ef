/**
 * Serves a member's stored certificate registry to the members and observers that pull it (registry-puller.ts), and
 * tracks what each observer has confirmed. Observers get no records of issued credentials.
 */
import type { Timer, Timers } from "@quorate/platform";
import type { Registry } from "./registry.ts";
import { HOLD_MS, type RegistryRequest, type RegistryResponse } from "./registry-deps.ts";
import type { RegistryReplica } from "./registry-replica.ts";

export interface RegistryCaller {
  /** The member ID or observer ID that the caller claims. */
  readonly id: string;
  readonly isObserver: boolean;
}

interface HeldRequest {
  readonly caller: RegistryCaller;
  readonly request: RegistryRequest;
  readonly respond: (response: RegistryResponse) => void;
  readonly timer: Timer;
}

/** The maximum number of observers whose confirmation is remembered. It is several times what a member accepts. */
const OBSERVERS_MAX = 4096;

export class RegistryFeed {
  readonly #replica: RegistryReplica;
  readonly #timers: Timers;
  readonly #held = new Set<HeldRequest>();
  /** What each observer has confirmed, by its ID, with the most recent one last. */
  readonly #confirmed = new Map<string, Registry>();

  constructor(replica: RegistryReplica, timers: Timers) {
    this.#replica = replica;
    this.#timers = timers;
  }

  /** Calls `respond` at most once, possibly before it returns. Call the result if the caller goes away. */
  answer(caller: RegistryCaller, request: RegistryRequest, respond: HeldRequest["respond"]): () => void {
    const { digest, waits } = request;
    const isCurrent = digest === this.#replica.served(caller.isObserver).digest;
    if (caller.isObserver && isCurrent) this.#recordConfirmation(caller.id);
    if (!waits || !isCurrent) {
      respond(this.#responseTo(caller, request));
      return () => {};
    }
    const timer = this.#timers.after(HOLD_MS, () => this.#release(held));
    const held: HeldRequest = { caller, request, respond, timer };
    this.#held.add(held);
    return () => this.#forget(held);
  }

  /** Responds to the held requests whose callers lack something that is stored. */
  publish(): void {
    for (const held of this.#held) {
      if (held.request.digest !== this.#replica.served(held.caller.isObserver).digest) this.#release(held);
    }
  }

  /** Returns a registry whose revocations and rotation state the observer has stored, or null if none is known. */
  confirmedBy(observerId: string): Registry | null {
    return this.#confirmed.get(observerId) ?? null;
  }

  /** Forgets the held requests, whose connections the caller closes. */
  stop(): void {
    for (const held of this.#held) this.#forget(held);
  }

  #recordConfirmation(id: string): void {
    this.#confirmed.delete(id);
    this.#confirmed.set(id, this.#replica.stored);
    if (this.#confirmed.size > OBSERVERS_MAX) this.#confirmed.delete(this.#confirmed.keys().next().value!);
  }

  #forget(held: HeldRequest): void {
    held.timer.cancel();
    this.#held.delete(held);
  }

  #release(held: HeldRequest): void {
    this.#forget(held);
    held.respond(this.#responseTo(held.caller, held.request));
  }

  #responseTo({ isObserver }: RegistryCaller, { digest, acceptsDelta }: RegistryRequest): RegistryResponse {
    const replica = this.#replica;
    const response = { kind: "registry", isLost: replica.isStoredLost } as const;
    const { digest: wholeDigest, encoded } = replica.served(isObserver);
    if (digest === wholeDigest) return { ...response, encoded: null };
    const delta = acceptsDelta === true ? replica.encodedSince(digest, isObserver) : null;
    return delta === null ? { ...response, encoded } : { ...response, encoded: delta, wholeDigest };
  }
}
