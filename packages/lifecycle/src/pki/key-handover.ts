/**
 * Keeps the built-in CA's key in the cluster while its voters change, however they are removed:
 *
 * - A voter that lacks the key fetches it ({@link KeyFetcher}).
 * - A removed voter deletes its keys only if a remaining voter holds them ({@link handoverOf}).
 *
 * The planner (health/src/membership-plan.ts) also delays the removal of the last holder, but a MemberRemove request and
 * a scale-down do not consult it about keys. rotation-controller.ts fetches the key of a CA that does not issue yet.
 */
import { type CaReport, caReportOf } from "@quorate/health";
import type { RotationDeps, RotationHost } from "./rotation-controller.ts";

export interface KeyFetcherDeps {
  readonly host: Pick<RotationHost, "id" | "members">;
  /** Returns the fingerprint of the CA that issues certificates here. */
  readonly issuer: () => string;
  readonly fetchKey: RotationDeps["fetchKey"];
}

export class KeyFetcher {
  readonly #deps: KeyFetcherDeps;
  /** The peer URLs of the other voters at any attempt so far, by ID. */
  readonly #seenVoters = new Map<string, readonly string[]>();

  constructor(deps: KeyFetcherDeps) {
    this.#deps = deps;
  }

  /**
   * Asks the other voters once for the issuing CA's key. Resolves with null if none sends it, or if this member is not a
   * voter. Call it on a learner too, so that it knows the voters that are removed right after its promotion.
   */
  async attempt(): Promise<string | null> {
    const { host, issuer, fetchKey } = this.#deps;
    const voters = host.members().filter(({ isLearner }) => !isLearner);
    const others = voters.filter(({ id }) => id !== host.id);
    for (const { id, peerUrls } of others) this.#seenVoters.set(id, peerUrls);
    if (others.length === voters.length) return null;
    // A removed voter runs on for a moment, and may be the only holder. It is asked last, because it is usually gone.
    const urls = new Set([...others.flatMap(({ peerUrls }) => peerUrls), ...[...this.#seenVoters.values()].flat()]);
    const ca = issuer();
    const key = await fetchKey([...urls], ca);
    // A rotation may have replaced the CA during the request.
    return ca === issuer() ? key : null;
  }
}

/**
 * Whether the remaining voters hold the current CA keys that a removed voter holds:
 *
 * - complete: they do, so the removed voter may delete its keys
 * - incomplete: all that report their keys lack one of them
 * - unknown: none reports its keys
 */
export type Handover = "complete" | "incomplete" | "unknown";

/** `own` is the report of a removed voter that has a key file. `remaining` are those of the voters that have responded. */
export function handoverOf(own: CaReport, remaining: readonly CaReport[]): Handover {
  const reporting = remaining.filter(({ heldKeys }) => heldKeys !== undefined);
  const currentKeys = Object.keys(caReportOf([own, ...reporting].map((ca) => ({ report: { ca } })))?.heldKeys ?? {});
  const isHeld = (key: string): boolean => reporting.some(({ heldKeys }) => heldKeys?.[key] === true);
  // If the file holds none of the keys, it may only be unreadable, as after a copy by root, and still be the last copy.
  const ownKeys = own.heldKeys ?? {};
  const isUnreadable = !Object.values(ownKeys).includes(true);
  const mayHold = (key: string): boolean => (isUnreadable ? key in ownKeys : ownKeys[key] === true);
  if (currentKeys.every((key) => !mayHold(key) || isHeld(key))) return "complete";
  return reporting.length > 0 ? "incomplete" : "unknown";
}
