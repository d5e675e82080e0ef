/**
 * Checks the limits of one team's role against the revision ledger, through faults, restarts and snapshots:
 * - every member counts the team's storage and leases exactly;
 * - of the requests that reach a member together, no more succeed than the limits leave;
 * - a refused put has no effect.
 */
import { limitNamedIn } from "@quorate/api";
import { KeyValue } from "@quorate/api/messages";
import { RECORD_OVERHEAD_BYTES } from "@quorate/mvcc";
import { Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Change } from "./revision-ledger.ts";

/** The name of the team's user and of its role. */
export const TEAM = "team";
export const TEAM_PREFIX = "team/";
export const TEAM_LIMITS = { storage: 700, requests: 6, watches: 2, leases: 3 } as const;
/** The IDs of the team's leases, which no other client grants. */
export const TEAM_LEASES: readonly bigint[] = Array.from({ length: 12 }, (_, i) => 2n ** 40n + BigInt(i));

/** One of several puts of new keys that were sent to a member together, and its error or null. */
export interface BurstPut {
  readonly key: string;
  readonly error: string | null;
}

export class LimitRules extends Checker<Cluster> {
  protected readonly oracle = "limits";
  readonly #refusedKeys = new Set<string>();

  constructor(cluster: Cluster) {
    super(cluster);
    cluster.ledger.onChange(({ events }) => {
      for (const { key } of events) this.#checkUnrefused(key);
    });
  }

  /** Checks what a member says that the team holds. */
  checkHoldings({ name, member }: SimNode): void {
    const { store, lessor } = member.state;
    if (store.isWriting || member.consensus.isApplyBlocked) return;

    const expected = {
      storage: this.#bytesAt(store.revision),
      leases: TEAM_LEASES.filter((id) => lessor.exists(id)).length,
    };
    for (const { limit, used } of member.userLimits.holdings(TEAM)) {
      const detail = `${name} counts ${used} of ${limit} at revision ${store.revision}`;
      if ((limit === "storage" || limit === "leases") && used !== expected[limit]) {
        this.fail("a member counts what a team holds", `${detail}, expected ${expected[limit]}`);
      }
      if (limit === "watches" && used > TEAM_LIMITS.watches)
        this.fail("a user has no more watches than its limit", detail);
    }
  }

  /** Checks the puts of a burst, once all are answered. The member was at `revision` when they were sent. */
  putsAnswered(at: SimNode, revision: number, puts: readonly BurstPut[]): void {
    for (const { key, error } of puts) {
      if (error === null || limitNamedIn(error) === undefined) continue;

      this.#refusedKeys.add(key);
      for (const { events } of this.#changesAfter(revision))
        if (events.some((each) => each.key === key)) this.#checkUnrefused(key);
    }

    const admitted = new Set(puts.filter(({ error }) => error === null).map(({ key }) => key));
    const detail = `${at.name} admitted ${[...admitted]} after revision ${revision}`;
    if (admitted.size > TEAM_LIMITS.requests) this.fail("a burst of puts gets at most a second's requests", detail);

    let leastBytes = this.#bytesAt(revision);
    let admittedBytes = 0;
    for (const change of this.#changesAfter(revision)) {
      leastBytes = Math.min(leastBytes, this.#bytesAt(change.revision));
      for (const { key, state } of change.events) {
        // The member could not know the revisions of the record, so they are left out.
        if (state !== null && admitted.has(key))
          admittedBytes += RECORD_OVERHEAD_BYTES + key.length + state.value.length;
      }
    }
    if (admittedBytes > Math.max(0, TEAM_LIMITS.storage - leastBytes)) {
      this.fail(
        "a member admits no more than the storage limit leaves",
        `${detail}, with at least ${leastBytes} bytes used`,
      );
    }
  }

  /** Checks how many of the grants that were sent to a member together have succeeded. */
  grantsAnswered(at: SimNode, grantedCount: number): void {
    if (grantedCount <= TEAM_LIMITS.leases) return;
    this.fail("a member grants no more leases than the limit", `${at.name} granted ${grantedCount} at once`);
  }

  /** Call if a request succeeded at a member on which its user was suspended from the call to the response. */
  servedWhileSuspended(at: SimNode): never {
    return this.fail("a suspended user is served nothing", at.name);
  }

  #checkUnrefused(key: string): void {
    if (this.#refusedKeys.has(key)) this.fail("a put that a limit refused has no effect", key);
  }

  *#changesAfter(revision: number): Generator<Change> {
    const { ledger } = this.cluster;
    for (let next = revision + 1; next <= ledger.revision; next++) {
      const change = ledger.change(next);
      if (change?.events.some(({ key }) => key.startsWith(TEAM_PREFIX))) yield change;
    }
  }

  #bytesAt(revision: number): number {
    const sizes = this.cluster.ledger.keysAt(revision, TEAM_PREFIX).map(({ key, value, ...revisions }) => {
      const record = KeyValue.encode({
        key: Buffer.from(key, "latin1"),
        value: Buffer.from(value, "latin1"),
        ...revisions,
      });
      return RECORD_OVERHEAD_BYTES + record.length;
    });
    return sizes.reduce((sum, bytes) => sum + bytes, 0);
  }
}
