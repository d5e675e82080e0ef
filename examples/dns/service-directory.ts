/**
 * Finds the services of a name in a replica of the store. Keys are names from right to left, so that all names below another stand
 * together: www.example.local is local/example/www.
 */
import type { Event, Replica } from "@quorate/client";
import { isName, keyOf, nameOf } from "./names.ts";
import type { Service } from "./service.ts";

export interface NamedService extends Service {
  /** The name that its own key stands for. */
  readonly name: string;
}

/** What ends with a lease may be gone soon, so others remember it only for so long. */
const LEASED_TTL_S = 30;
/** No answer has room for more. */
const SERVICES_MAX = 10_000;

export class ServiceDirectory {
  readonly #replica: Replica<Service>;
  /** In order. */
  readonly #keys: string[];

  constructor(replica: Replica<Service>) {
    this.#replica = replica;
    this.#keys = [...replica.keys()].filter((key) => isName(nameOf(key))).sort();
  }

  /** To be called with all changes of the replica since then. */
  changed(changes: readonly Event<Service>[]): void {
    for (const { key, type } of changes) {
      const index = firstFrom(this.#keys, key);
      const isKnown = this.#keys[index] === key;
      if (type === "delete" && isKnown) this.#keys.splice(index, 1);
      if (type === "put" && !isKnown && isName(nameOf(key))) this.#keys.splice(index, 0, key);
    }
  }

  /** The store's revision from which answers are. */
  get revision(): number {
    return this.#replica.revision;
  }

  /** The service at this very name. Undefined if there is no such name. */
  at(name: string): NamedService[] | undefined {
    const { path, matches } = search(name);
    return this.#replica.has(path) ? this.#services([path], matches) : undefined;
  }

  /**
   * The services at all names below this one, or else at the name itself. `*` and `any` stand for any one label. Undefined if there is
   * no such name. Throws CodecError if a value is no service.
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

/** The key of what stands behind the last wildcard of a name, and which of the keys below it are meant. */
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

/** Where the first of the sorted keys stands that is not before `key`. */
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
