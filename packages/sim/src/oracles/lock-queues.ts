/**
 * Checks mutual exclusion for locks and elections. It derives the wait queues from the simulator's reference history of
 * all keys. The oldest key under a lock's name belongs to the holder, and that key's create revision is the fencing
 * token. Client responses, and writes guarded by a fencing token, are compared with those queues.
 *
 *   lock/7 (created 12) ◀─ holds      lock/9 (created 15) ◀─ waits      fenced/lock = "12" ◀─ written only while 12 holds
 */
import { type Actor, Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { LeaderAvailability, Leadership } from "./leader-availability.ts";
import type { LeaseLifetimes, Lifetime } from "./lease-lifetimes.ts";
import type { Change, KeyState } from "./revision-ledger.ts";

export const LOCK = "lock";
export const ELECTION = "election";
/** The holders of a lock or election write the key `fenced/<name>`, with their fencing token as the value. */
export const FENCED = "fenced/";

/** A key in a wait queue. Times are simulated time, and infinite until the event has happened. */
interface QueueEntry {
  readonly key: string;
  readonly token: number;
  readonly lifetime: Lifetime | undefined;
  readonly enteredMs: number;
  firstMs: number;
  endedMs: number;
  endIndex: number;
}

/** A call of Lock or Campaign. */
export interface Wait {
  readonly key: string;
  readonly at: SimNode;
  readonly sentMs: number;
  /** The member's auth state (enabled flag and auth revision) when the call was sent. */
  readonly auth: string;
  /** The time at which the call completed. Infinite until then. */
  endedMs: number;
  outcome: "waits" | "holds" | "failed" | "gave up";
}

/**
 * An available leader must respond to a waiter, or remove it from the queue, within this time plus two election
 * timeouts.
 */
const REACTS_WITHIN_MS = 2000;

export class LockQueues extends Checker<Cluster> implements Actor {
  protected readonly oracle = "one-holder";
  readonly #lifetimes: LeaseLifetimes;
  /** The wait queue of each lock or election name, oldest entry first. */
  readonly #queues = new Map<string, QueueEntry[]>([LOCK, ELECTION].map((name) => [name, []]));
  /** For each name, the time at which its queue last became non-empty. */
  readonly #filledMs = new Map<string, number>();
  /** All queue entries that have ever existed, by key. */
  readonly #entries = new Map<string, QueueEntry[]>();
  readonly #waits = new Map<string, Wait[]>();
  /** The keys for which Unlock was sent, and the fencing tokens for which Resign was sent. */
  readonly #released = new Set<string | number>();
  #ended: QueueEntry[] = [];

  constructor(cluster: Cluster, lifetimes: LeaseLifetimes, leader: LeaderAvailability) {
    super(cluster);
    this.#lifetimes = lifetimes;
    cluster.ledger.onChange((change) => this.#changed(change));
    leader.onPoll.push((leadership) => this.#poll(leadership));
  }

  /** Call before sending Lock or Campaign. The caller records the outcome in the returned object. */
  waiting(key: string, at: SimNode): Wait {
    const sentMs = this.sim.time.nowMs;
    const wait: Wait = { key, at, sentMs, auth: authOf(at), endedMs: Number.POSITIVE_INFINITY, outcome: "waits" };
    this.#waits.set(key, [...(this.#waits.get(key) ?? []), wait]);
    return wait;
  }

  /** Call before sending Unlock (with its key) or Resign (with its fencing token). */
  releasing(keyOrToken: string | number): void {
    this.#released.add(keyOrToken);
  }

  /**
   * Checks a response that names `key` as the holder of a lock or election. `sentMs` is the time at which the request
   * was sent. `token` is the fencing token in the response, if any. Returns the holder's token.
   */
  checkHolder(key: string, token: number | null, sentMs: number): number {
    const { time } = this.sim;
    const held = (entry: QueueEntry): boolean => entry.firstMs <= time.nowMs && entry.endedMs >= sentMs;
    const entry = this.#entries.get(key)?.findLast((each) => held(each) && (token ?? each.token) === each.token);
    if (entry !== undefined) return entry.token;
    const detail = `${key} was not the first of its queue at any time since ${sentMs.toFixed(1)}`;
    this.fail("only the first in the queue is reported as the holder", detail);
  }

  /**
   * Checks a response which reports that an election has no leader. `sentMs` is the time at which the request was sent.
   */
  checkNoHolder(name: string, sentMs: number): void {
    const [first] = this.#queues.get(name)!;
    if (first === undefined || this.#filledMs.get(name)! >= sentMs) return;
    this.fail("an election with a candidate has a leader", first.key);
  }

  /**
   * Checks a leader that an Observe stream has delivered. `tokenBefore` is the fencing token of the stream's previous
   * leader.
   */
  observed({ key, createRevision, modRevision, value }: KeyState, tokenBefore: number): void {
    this.checkHolder(key, createRevision, 0);
    if (createRevision < tokenBefore) this.fail("tokens rise", `${createRevision} follows ${tokenBefore}`);
    if (this.cluster.ledger.keyAt(key, modRevision)?.value === value) return;
    this.fail("Observe streams deliver only proclaimed values", `${key} never was ${value}`);
  }

  verify(): void {
    this.#checkEnded();
  }

  #changed({ events, index, atMs }: Change): void {
    if (this.cluster.ledger.era > 0) return;
    for (const { key, state } of events) {
      if (key.startsWith(FENCED) && state !== null) this.#checkFenced(key.slice(FENCED.length), Number(state.value));
      const name = key.slice(0, key.indexOf("/"));
      const queue = this.#queues.get(name);
      if (queue === undefined) continue;
      if (state === null) {
        const at = queue.findIndex((each) => each.key === key);
        const [entry] = queue.splice(at, 1);
        this.#ended.push(Object.assign(entry!, { endedMs: atMs, endIndex: index }));
      } else if (state.version === 1) {
        const never = Number.POSITIVE_INFINITY;
        const lifetime = this.#lifetimes.living.get(state.lease);
        const token = state.createRevision;
        const entry = { key, token, lifetime, enteredMs: atMs, firstMs: never, endedMs: never, endIndex: 0 };
        if (queue.push(entry) === 1) this.#filledMs.set(name, atMs);
        this.#entries.set(key, [...(this.#entries.get(key) ?? []), entry]);
      }
    }
    for (const [first] of this.#queues.values()) if (first !== undefined) first.firstMs = Math.min(first.firstMs, atMs);
  }

  #checkFenced(name: string, token: number): void {
    const holder = this.#queues.get(name)![0]?.token;
    if (holder === token) return;
    this.fail("a fenced write of a former holder fails", `token ${token} writes while ${holder} holds`);
  }

  #poll(leadership: Leadership): void {
    const { time, config } = this.sim;
    const longAgoMs = time.nowMs - REACTS_WITHIN_MS - 2 * config.electionMs;
    this.#checkEnded();
    for (const [key, waits] of this.#waits) {
      const wait = waits.at(-1)!;
      if (wait.at !== leadership.node || wait.sentMs <= leadership.beganMs || leadership.availableSinceMs >= longAgoMs)
        continue;
      const entry = this.#entries.get(key)?.at(-1);
      if (entry === undefined || entry.enteredMs < wait.sentMs) continue;
      if (wait.outcome === "waits" && Math.min(entry.firstMs, entry.endedMs) < longAgoMs) {
        this.fail("a waiter is answered when its key is the first or is gone", `${key} at ${wait.at.name}`);
      }
      // A waiter that gave up must leave the lock's wait queue, with two exceptions. First, its key might be left over
      // from an earlier call that failed (`isOwn` is false). Second, the member's deletion of the key might have been
      // lost (`mayBeLost`). For example, the deletion is rejected if the auth state changes in the meantime.
      const isOwn = waits.every((each) => each === wait || each.outcome === "holds");
      const mayBeLost = authOf(wait.at) !== wait.auth || wait.sentMs <= leadership.availableSinceMs;
      const isLeft = wait.outcome === "gave up" && wait.endedMs < longAgoMs && entry.endIndex === 0;
      if (isLeft && isOwn && !mayBeLost) {
        this.fail("a waiter that gives up leaves the queue", `${key} at ${wait.at.name}`);
      }
    }
  }

  /**
   * Checks that there was a valid reason for each deletion of a key from a lock's wait queue. Any failed or abandoned
   * call with that key counts as a valid reason, because a member deletes the key of such a call, possibly long after
   * the client has called again.
   */
  #checkEnded(): void {
    for (const { key, token, lifetime, endIndex } of this.#ended) {
      if (lifetime?.endIndex === endIndex || this.#released.has(key) || this.#released.has(token)) continue;
      if (this.#waits.get(key)!.some(({ outcome }) => outcome !== "holds")) continue;
      this.fail("a holder loses its key only with its lease or by releasing it", `${key}, token ${token}`);
    }
    this.#ended = [];
  }
}

function authOf({ member }: SimNode): string {
  return `${member.state.auth.isEnabled} ${member.state.auth.revision}`;
}
