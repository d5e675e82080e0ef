/** Counts how many things of one kind, such as leases, each client holds. */

/** A client that holds something. All its things refer to this one object, so its name is stored once. */
export interface Holder {
  readonly name: string;
  readonly count: number;
}

/** Returns the name under which a client holds things: its user, or else its address. */
export function holderName({ user, address }: { readonly user: string; readonly address: string }): string {
  return user === "" ? `address ${address}` : `user ${user}`;
}

/** The inverse of {@link holderName}. */
export function parseHolderName(text: string): { readonly kind: "user" | "address"; readonly name: string } {
  return { kind: text.startsWith("user ") ? "user" : "address", name: text.slice(text.indexOf(" ") + 1) };
}

export class Holders {
  readonly #byName = new Map<string, { readonly name: string; count: number }>();

  /** Counts one more thing for the client with this name. */
  add(name: string): Holder {
    const holder = this.#byName.get(name) ?? { name, count: 0 };
    if (holder.count === 0) this.#byName.set(name, holder);
    holder.count++;
    return holder;
  }

  remove(name: string): void {
    const holder = this.#byName.get(name)!;
    holder.count--;
    if (holder.count === 0) this.#byName.delete(name);
  }

  clear(): void {
    this.#byName.clear();
  }

  countOf(name: string): number {
    return this.#byName.get(name)?.count ?? 0;
  }

  /** Returns the clients that hold something. */
  all(): Iterable<Holder> {
    return this.#byName.values();
  }

  /** Returns the client that holds the most, or null if none holds anything. */
  largest(): Holder | null {
    let largest: Holder | null = null;
    for (const holder of this.#byName.values()) if (holder.count > (largest?.count ?? 0)) largest = holder;
    return largest;
  }
}
