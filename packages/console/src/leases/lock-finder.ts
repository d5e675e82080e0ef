/**
 * Discovers locks and elections. No API lists them, but each holder and waiter has a key `<name>/<lease ID>` attached
 * to that lease. With many leases the scan is spread over several rounds, to keep each round cheap.
 */
import type { KeyRecord } from "../keys/key-calls.ts";
import { keyOfText, textOfKey } from "../member/bytes.ts";
import type { Lease } from "./lease-calls.ts";

const NEW_LEASES_A_ROUND = 200;
const KNOWN_LEASES_A_ROUND = 50;
/** When scanning leases for lock keys, one poll stops reading further leases once it has seen this many keys. */
const KEYS_A_ROUND = 5000;
const AT_ONCE = 5;
const NAMES_MAX = 1000;

type ReadLease = (id: string, signal: AbortSignal) => Promise<Lease | null>;

export class LockFinder {
  /** The names of the locks and elections found so far, as display text. */
  readonly #names = new Set<string>();
  /** The leases already scanned, least recently scanned first. */
  #seen = new Set<string>();

  /** The lock names found, sorted. */
  get names(): readonly string[] {
    return [...this.#names].sort();
  }

  get lookedAt(): number {
    return this.#seen.size;
  }

  /** Scans a batch of leases: first new ones, then the least recently scanned. */
  async look(ids: readonly string[], readLease: ReadLease, signal: AbortSignal): Promise<void> {
    const known = new Set(ids);
    this.#seen = new Set([...this.#seen].filter((id) => known.has(id)));
    const chosen = ids.filter((id) => !this.#seen.has(id)).slice(0, NEW_LEASES_A_ROUND);
    chosen.push(...[...this.#seen].slice(0, KNOWN_LEASES_A_ROUND));
    let keyCount = 0;
    for (let at = 0; at < chosen.length && keyCount < KEYS_A_ROUND && !signal.aborted; at += AT_ONCE) {
      const some = chosen.slice(at, at + AT_ONCE);
      const leases = await Promise.all(some.map((id) => readLease(id, signal)));
      for (const id of some) {
        this.#seen.delete(id);
        this.#seen.add(id);
      }
      for (const lease of leases) {
        for (const key of lease?.keys ?? []) this.#note(key, lease!.id);
        keyCount += lease?.keys?.length ?? 0;
      }
    }
  }

  /** Removes a lock that no longer has a holder or waiters. */
  forget(name: string): void {
    this.#names.delete(name);
  }

  #note(key: Uint8Array, lease: string): void {
    const name = lockNameOf(key, lease);
    if (name !== null && this.#names.size < NAMES_MAX) this.#names.add(name);
  }
}

/**
 * Returns the name of the lock or election that `key`, attached to `lease`, belongs to. Returns null if the key is not
 * a lock or election key.
 */
export function lockNameOf(key: Uint8Array, lease: string): string | null {
  const slash = key.lastIndexOf(0x2f);
  // A lock's key contains the lease ID in signed hexadecimal, without leading zeros.
  const digits = BigInt.asIntN(64, BigInt(`0x${lease}`)).toString(16);
  if (slash < 1 || textOfKey(key.subarray(slash + 1)) !== digits) return null;
  return textOfKey(key.subarray(0, slash));
}

/** Matches the value that `quorate exec` stores in its lock key. */
const EXEC = /, process \d+, since \S+Z$/;

/**
 * True if the key belongs to an election candidate rather than to a lock's holder or waiter. Candidates have a
 * non-empty value. `quorate exec` also stores a value in its lock key, so its values are excluded.
 */
export function isCandidate({ lease, value }: Pick<KeyRecord, "lease" | "value">): boolean {
  return lease !== null && value.length > 0 && !EXEC.test(new TextDecoder().decode(value));
}

/** Returns the route path of the lock with this name. */
export function pathOfLock(name: string): string {
  return `lock/${name}`;
}

/** The view that a route path selects. */
type Shown =
  | { readonly kind: "all" }
  | { readonly kind: "lease"; readonly id: string }
  | { readonly kind: "lock"; readonly name: Uint8Array; readonly text: string };

export function shownAt(place: string): Shown {
  if (place.startsWith("lock/") && place.length > 5) {
    const name = keyOfText(place.slice(5));
    return { kind: "lock", name, text: textOfKey(name) };
  }
  const id = idOfText(place);
  return id === null ? { kind: "all" } : { kind: "lease", id };
}

/** Parses a lease ID from user input and pads it with leading zeros. Returns null if it is invalid. */
export function idOfText(text: string): string | null {
  const digits = /^\s*(?:0x)?([0-9a-f]{1,16})\s*$/i.exec(text)?.[1];
  return digits === undefined ? null : digits.toLowerCase().padStart(16, "0");
}
