/**
 * Looks up the services of a DNS name in a replica of the store. Keys are names with their labels reversed, so that
 * subdomains sort together: www.example.local is local/example/www.
 */
import type { Replica, WatchEvent } from "@quorate/client";
import { isName, keyOf, nameOf } from "./names.ts";
import type { Service } from "./service.ts";

export interface NamedService extends Service {
  /** The DNS name of the service's own key. */
  readonly name: string;
}

/** The maximum DNS TTL of a key with a lease, which may expire soon. */
const LEASED_TTL_S = 30;
/** More services would not fit in a response. */
const SERVICES_MAX = 10_000;

export class ServiceDirectory {
  readonly #replica: Replica<Service>;
  /** The keys of all valid names, sorted. */
  readonly #keys: string[];

  constructor(replica: Replica<Service>) {
    this.#replica = replica;
    this.#keys = [...replica.keys()].filter((key) => isName(nameOf(key))).sort();
  }

  /** Updates the index. Call it with every batch of the replica's changes. */
  changed(changes: readonly WatchEvent<Service>[]): void {
    for (const { key, type } of changes) {
      const index = firstFrom(this.#keys, key);
      const isKnown = this.#keys[index] === key;
      if (type === "delete" && isKnown) this.#keys.splice(index, 1);
      if (type === "put" && !isKnown && isName(nameOf(key))) this.#keys.splice(index, 0, key);
    }
  }

  /** The store revision that lookups reflect. */
  get revision(): number {
    return this.#replica.revision;
  }

  /** Returns the service at exactly this name; undefined if the name does not exist. */
  at(name: string): NamedService[] | undefined {
    const { path, matches } = search(name);
    return this.#replica.has(path) ? this.#services([path], matches) : undefined;
  }

  /**
   * Returns the services of all subdomains of `name`, or else of the name itself. `*` and `any` match any one label.
   * Returns undefined if the name does not exist.
   */
  below(name: string): NamedService[] | undefined {
    const { path, matches } = search(name);
    const keys = this.#startingWith(`${path}/`);
    return keys.length > 0 ? this.#services(keys, matches) : this.at(name);
  }

  #services(keys: readonly string[], matches: (key: string) => boolean): NamedService[] {
    const chosen = keys.filter(matches).slice(0, SERVICES_MAX);
    return chosen.map((key) => {
      const { value, lease } = this.#replica.entry(key)!;
      return { ...value, name: nameOf(key), ttl: lease === 0n ? value.ttl : Math.min(value.ttl, LEASED_TTL_S) };
    });
  }

  #startingWith(prefix: string): string[] {
    const start = firstFrom(this.#keys, prefix);
    let end = start;
    while (this.#keys[end]?.startsWith(prefix)) end++;
    return this.#keys.slice(start, end);
  }
}

/** Returns the key of the labels after the last wildcard, and a filter for the keys below it. */
function search(name: string): { path: string; matches: (key: string) => boolean } {
  const labels = name.split(".");
  const wildcard = labels.findLastIndex(isWildcard);
  const path = keyOf(labels.slice(wildcard + 1).join("."));
  if (wildcard === -1) return { path, matches: () => true };
  const pattern = keyOf(name).split("/");
  const matches = (key: string): boolean => {
    const parts = key.split("/");
    return parts.length >= pattern.length && pattern.every((label, i) => isWildcard(label) || label === parts[i]);
  };
  return { path, matches };
}

function isWildcard(label: string): boolean {
  return label === "*" || label === "any";
}

/** Binary search: returns the index of the first key that is not less than `key`. */
function firstFrom(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (keys[middle]! < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
